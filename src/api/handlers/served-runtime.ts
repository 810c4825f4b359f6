/** What the API needs of its runtime, which may be embedded, supervised or a server. */

import { join } from "node:path";
import type { HistorySource } from "../../core/model/history.ts";
import type { ClusterControl } from "../../engine/cluster-control.ts";
import type { Commands } from "../../engine/commands/commands.ts";
import type { Engine } from "../../engine/engine.ts";
import type { EventHub } from "../../engine/events/event-hub.ts";
import { activeName, findSealed } from "../../journal/fs/files.ts";
import type { Clock, Disk } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { olderSnapshotPath, snapshotPath, storeKinds } from "../../snapshot/backends/snapshot-files.ts";
import type { CheckpointKeeper } from "../../snapshot/checkpointer.ts";
import { packageVersion } from "../../system/version.ts";
import type { InputOf, OutputOf } from "../contract/operations.ts";
import type { DirectorySizes, ProcessView, RuntimeStatus, RuntimeView } from "../contract/results.ts";
import type { AppService, AppServiceOptions, TaskHolder } from "../workers/app-service.ts";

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

// The methods about the runtime itself, and the size of its directory.

/** The figures of the runtime with this engine. */
export function engineFigures(engine: Engine): Omit<RuntimeView, "state" | "dataDir"> {
  const { data, dispatcher, scheduler, ledger, clock, concurrency } = engine;
  return {
    timers: data.timers.size,
    running: engine.runningCount,
    concurrency,
    waiting: scheduler.waitingCount,
    due: scheduler.dueCount(clock.nowMs()),
    abandoned: dispatcher.abandonedCount + engine.apps.abandonedCount,
    isWritable: ledger.isWritable,
  };
}

/** The state of the runtime. */
export function runtimeStatus(runtime: ServedRuntime): RuntimeStatus {
  const { engine, mode, dataDir, uuid, startedAtMs } = runtime;
  return {
    state: runtime.phase(),
    mode,
    dataDir,
    uuid,
    pid: process.pid,
    version: packageVersion(),
    startedAtMs,
    ...engineFigures(engine),
    drainMs: runtime.drainMs(),
    rssBytes: process.memoryUsage.rss(),
    apps: runtime.apps(),
    hosts: runtime.hosts(),
    pauses: engine.data.pauses.all,
    cluster: runtime.cluster?.()?.view() ?? null,
    clockDistrustedUntilMs: engine.data.distrust?.untilMs ?? null,
    lastIndex: engine.data.appliedIndex,
    lastAtMs: engine.data.atMs,
  };
}

/** Answers when all runs have ended or were stopped. The connection is closed after that. */
export async function shutdown(
  runtime: ServedRuntime,
  { drainMs = runtime.drainMs() }: InputOf<"runtime.shutdown">,
): Promise<OutputOf<"runtime.shutdown">> {
  const { engine } = runtime;
  const running = engine.runningCount;
  await runtime.shutdown(drainMs);
  return { pid: process.pid, running, cutRuns: engine.cutRuns };
}

/** Writes a snapshot, and removes segments that the journal no longer needs. */
export async function compact({ dataDir, disk, snapshots }: ServedRuntime): Promise<OutputOf<"journal.compact">> {
  const before = directorySizes(dataDir, disk);
  await snapshots.compact({ writeOffMissing: true });
  return { asOfEntry: snapshots.snapshotIndex, before, after: directorySizes(dataDir, disk) };
}

/** Measures `directory`. */
export function directorySizes(directory: string, disk: Disk): DirectorySizes {
  const names = disk.list(directory);
  const bytesOf = (path: string): number => disk.stat(path)?.bytes ?? 0;
  const segments = [...findSealed(names).map(({ name }) => name), ...names.filter((name) => name === activeName)];
  const snapshots = storeKinds.flatMap((kind) => [snapshotPath(directory, kind), olderSnapshotPath(directory, kind)]);
  const sum = (sizes: readonly number[]): number => sizes.reduce((total, size) => total + size, 0);
  return {
    segments: segments.length,
    journalBytes: sum(segments.map((name) => bytesOf(join(directory, name)))),
    snapshotBytes: sum(snapshots.map(bytesOf)),
  };
}

/** The cluster of a runtime. Throws `KRON_CONFLICT` if there is none. */
export function clusterOf(runtime: { readonly cluster?: () => ClusterControl | undefined }): ClusterControl {
  const cluster = runtime.cluster?.();
  if (cluster !== undefined) return cluster;
  throw new KronError("KRON_CONFLICT", "This runtime is not a node of a cluster", {
    hint: "Start it with `kron server join`, or begin a cluster with `kron server start --raft`",
  });
}
