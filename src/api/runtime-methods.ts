/** The methods about the runtime itself, and the size of its directory. */

import { join } from "node:path";
import type { Engine } from "../engine/engine.ts";
import { activeName, findSealed } from "../journal/files.ts";
import type { Disk } from "../ports.ts";
import { olderSnapshotPath, snapshotPath, storeKinds } from "../snapshot/snapshot-files.ts";
import { packageVersion } from "../system/version.ts";
import type { InputOf, OutputOf } from "./operations.ts";
import type { DirectorySizes, RuntimeStatus, RuntimeView } from "./results.ts";
import type { ServedRuntime } from "./served-runtime.ts";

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
  await snapshots.compact();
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
