/**
 * What a runtime needs from its log, whether that's a local journal, a cluster node or PostgreSQL. It ties together the journal, snapshots
 * and history, so it lives in the lowest layer that can see all three.
 */

import type { ClusterControl } from "../engine/cluster-control.ts";
import type { Engine } from "../engine/engine.ts";
import type { LockLog } from "../journal/journal.ts";
import type { CheckpointedJournal, CheckpointKeeper } from "../snapshot/checkpointer.ts";
import type { OpenedSnapshot } from "../snapshot/open-snapshot.ts";
import type { Archive } from "./archive.ts";

/** The parts that a log needs from its runtime. */
export interface Beginning {
  readonly engine: Engine;
  /** Identifies this runtime. */
  readonly boot: string;
  /** Makes the engine lead. Call it when all entries are applied. */
  readonly lead: () => void;
  readonly snapshot: OpenedSnapshot;
  readonly snapshots: CheckpointKeeper;
}

/** The log, as a runtime uses it. */
export interface RuntimeJournal extends CheckpointedJournal {
  /** Entries without an outcome. */
  readonly pendingCount: number;
  /** Whether the log is in a database, and its directory is removed at the end; default no. */
  readonly isRemote?: boolean;
  /** Where its history is kept; default its directory. */
  readonly archive?: Archive;
  /** Names the log in the lines of the logger; default its directory. */
  readonly logFields?: object;
  /** The members of the cluster, for snapshots; undefined without a cluster. */
  members?(): Uint8Array;
  /** The cluster, for its operations; undefined without one. */
  cluster?(): ClusterControl | undefined;
  /** Starts to accept entries from the engine, which schedules when this node leads. */
  begin(beginning: Beginning): Promise<void>;
  /**
   * Transfers the leadership before this runtime waits for its runs, so that another node can start new ones. Undefined
   * without a cluster.
   */
  retire?(): Promise<void>;
  /** Resolves when all proposals are synced or refused. No more are accepted. */
  drain(): Promise<void>;
  close(): Promise<void>;
}

/** Locks the log of a runtime. */
export type LockRuntimeJournal = LockLog<RuntimeJournal>;
