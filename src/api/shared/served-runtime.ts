/** The interface between the API and the runtime it serves, which may be embedded, supervised or a server. */

import { join } from "node:path";
import type { Absence } from "../../contract/results/dashboard-views.ts";
import type { Erasure, ErasureProgress } from "../../contract/results/erasure-results.ts";
import type {
  DirectorySizes,
  ProcessView,
  RetentionView,
  RuntimeStatus,
  RuntimeView,
} from "../../contract/results/results.ts";
import type { HistorySource } from "../../core/model/runs/history.ts";
import type { ProcessName } from "../../core/model/runs/run-details.ts";
import { activeName, findSealed } from "../../disk/files.ts";
import type { ClusterControl } from "../../engine/cluster-control.ts";
import type { Commands } from "../../engine/commands/commands.ts";
import type { Engine } from "../../engine/engine.ts";
import type { EventHub } from "../../engine/events/event-hub.ts";
import type { Clock, Disk } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { backendKinds, olderSnapshotPath, snapshotPath } from "../../snapshot/backends/snapshot-files.ts";
import type { Checkpointer } from "../../snapshot/checkpointer.ts";
import { processName } from "../../system/process/process-name.ts";
import { readRssBytes } from "../../system/process/resident-memory.ts";
import { packageVersion } from "../../system/version.ts";
import { findLosses } from "./lost-processes.ts";

const maxListedLosses = 100;

/** A runtime's lifecycle state, as in `kron.state`. */
export type RuntimePhase = RuntimeView["state"];

/** A runtime with an open data directory. */
export interface ServedRuntime {
  readonly dataDir: string;
  /** The journal's ID, in hex. */
  readonly uuid: string;
  readonly mode: RuntimeStatus["mode"];
  readonly startedAtMs: number;
  readonly engine: Engine;
  readonly commands: Commands;
  readonly history: HistorySource;
  readonly snapshots: Pick<Checkpointer, "snapshotIndex" | "compact" | "acceptMissingRows" | "addSubscriber">;
  /** See `host/erasure/eraser.ts`. */
  readonly eraser: {
    readonly progress: ErasureProgress | undefined;
    erase(): Promise<Erasure>;
    eraseIfStale(): Promise<Erasure | undefined>;
  };
  readonly events: EventHub;
  readonly disk: Disk;
  /** Real time, even if the engine has a virtual clock. Used for waits and time slices on behalf of clients. */
  readonly realClock: Clock;
  phase(): RuntimePhase;
  /** The default drain timeout, which also applies to a shutdown by signal. */
  drainMs(): number;
  /**
   * Starts a shutdown. Resolves once all runs have finished or been stopped, before connections close. Never rejects.
   */
  shutdown(timeoutMs: number): Promise<void>;
  /** The attached apps, as plain data. */
  apps(): readonly ProcessView[];
  /** The tasks defined by this process and by each attached app. */
  taskProcesses(): readonly TaskProcess[];
  /** The module host processes, as plain data. */
  hosts(): readonly ProcessView[];
  /** Returns the cluster, if this runtime is a cluster node. */
  readonly cluster?: () => ClusterControl | undefined;
  /** Returns the retention limits that are in force. Offline commands don't enforce any. */
  readonly retention?: () => RetentionView;
  /** True if the log is in PostgreSQL, where another process can take over at any time. */
  readonly hasStore?: boolean;
  /** Set if this is stored data. Says why no scheduler is serving it. */
  readonly absence?: () => Absence;
}

/** Returns the parts of `RuntimeView` that come from the engine. */
export function engineStats(engine: Engine): Omit<RuntimeView, "state" | "dataDir"> {
  const { state, dispatcher, scheduler, logWriter, clock, concurrency } = engine;
  return {
    timers: state.definitions.timerCount,
    running: engine.runningCount,
    concurrency,
    waiting: scheduler.waitingCount,
    due: scheduler.dueCount(clock.nowMs()),
    abandoned: dispatcher.abandonedCount + engine.apps.registry.abandonedCount,
    isWritable: logWriter.isWritable,
  };
}

export function runtimeStatus(runtime: ServedRuntime): RuntimeStatus {
  const { engine, mode, dataDir, uuid, startedAtMs } = runtime;
  return {
    state: runtime.phase(),
    mode,
    dataDir,
    uuid,
    pid: process.pid,
    process: processName(),
    version: packageVersion(),
    startedAtMs,
    ...engineStats(engine),
    drainMs: runtime.drainMs(),
    rssBytes: readRssBytes(),
    apps: runtime.apps(),
    hosts: runtime.hosts(),
    lost: findLosses(runtime, null).slice(0, maxListedLosses),
    pauses: engine.state.pauses.all,
    cluster: runtime.cluster?.()?.view() ?? null,
    retention: runtime.retention?.(),
    clockDistrustedUntilMs: engine.state.untrustedClock?.untilMs ?? null,
    lastIndex: engine.state.appliedIndex,
    lastAtMs: engine.state.atMs,
    ...(runtime.eraser.progress && { erasing: runtime.eraser.progress }),
  };
}

/** Measures the disk usage of a data directory's journal and snapshots. */
export function directorySizes(directory: string, disk: Disk): DirectorySizes {
  const names = disk.exists(directory) ? disk.list(directory) : [];
  const bytesOf = (path: string): number => disk.stat(path)?.bytes ?? 0;
  const segments = [...findSealed(names).map(({ name }) => name), ...names.filter((name) => name === activeName)];
  const snapshots = backendKinds.flatMap((kind) => [snapshotPath(directory, kind), olderSnapshotPath(directory, kind)]);

  const sum = (sizes: readonly number[]): number => sizes.reduce((total, size) => total + size, 0);
  return {
    segments: segments.length,
    journalBytes: sum(segments.map((name) => bytesOf(join(directory, name)))),
    snapshotBytes: sum(snapshots.map(bytesOf)),
  };
}

/** Returns the runtime's cluster. Throws `KRON_CONFLICT` if it isn't a cluster node. */
export function clusterOf(runtime: { readonly cluster?: () => ClusterControl | undefined }): ClusterControl {
  const cluster = runtime.cluster?.();
  if (cluster !== undefined) return cluster;
  throw new KronError("KRON_CONFLICT", "This Kron instance isn't part of a cluster", {
    hint: "Join a cluster with `kron cluster join`, or start one with `kron server start --raft`",
  });
}

/** A process and the tasks that it can currently execute. */
export interface TaskProcess {
  /** Null if unknown. */
  readonly pid: number | null;
  readonly process?: ProcessName | null;
  readonly tasks: readonly string[];
}
