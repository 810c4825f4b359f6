/** What the API needs of its runtime, which may be embedded, supervised or a server. Types only. */

import type { ClusterControl } from "../cluster/cluster-control.ts";
import type { HistorySource } from "../core/history.ts";
import type { Commands } from "../engine/commands.ts";
import type { Engine } from "../engine/engine.ts";
import type { EventHub } from "../engine/event-hub.ts";
import type { Clock, Disk } from "../ports.ts";
import type { CheckpointKeeper } from "../snapshot/keeper.ts";
import type { AppService, AppServiceOptions, TaskHolder } from "./app-service.ts";
import type { ProcessView, RuntimeStatus, RuntimeView } from "./results.ts";

/** The state of a runtime, as in `kron.state`. */
export type RuntimePhase = RuntimeView["state"];

/** The listeners for attached applications that the owner of a runtime may set. */
export type AppListener = "isOwn" | "onReady" | "onBlocked";

/** What is needed to run callbacks in other processes. */
export interface Attaching extends Pick<AppServiceOptions, "output" | AppListener> {
  /** Called with the service for those applications, before one can attach. */
  readonly begin: (apps: AppService) => void;
}

/** A runtime whose directory is open. */
export interface ServedRuntime {
  readonly dataDir: string;
  /** The id of the journal, in hexadecimal digits. */
  readonly uuid: string;
  readonly mode: RuntimeStatus["mode"];
  readonly startedAtMs: number;
  readonly engine: Engine;
  readonly commands: Commands;
  readonly history: HistorySource;
  readonly snapshots: Pick<CheckpointKeeper, "snapshotIndex" | "compact" | "onWritten">;
  readonly events: EventHub;
  /** The disk of the directory. */
  readonly disk: Disk;
  /** Real time, even if the engine has a virtual clock: for waits and time slices on behalf of clients. */
  readonly realClock: Clock;
  phase(): RuntimePhase;
  /** The time for running attempts at a shutdown that names none. It is the same as after a signal. */
  drainMs(): number;
  /** Starts a shutdown. Resolves when all runs have ended or were stopped, before connections are closed. Never rejects. */
  shutdown(timeoutMs: number): Promise<void>;
  /** The attached applications, as plain data. */
  apps(): readonly ProcessView[];
  /** The tasks of this process and of each attached application. */
  taskHolders(): readonly TaskHolder[];
  /** The processes that execute attempts, as plain data. */
  hosts(): readonly ProcessView[];
  /** The cluster, if the runtime is one of its nodes. */
  readonly cluster?: () => ClusterControl | undefined;
  /** What attached applications need to run callbacks. Without it none can attach. */
  readonly attaching?: Attaching;
}
