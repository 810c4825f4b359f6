/** Read-only access to a data directory: loads the snapshot and replays the journal. */

import { unlimitedRetention } from "../core/model/runs/history.ts";
import { State } from "../core/state/state.ts";
import { nodeDisk } from "../disk/node-disk.ts";
import { Recurrences } from "../engine/scheduling/recurrences.ts";
import type { History } from "../history/history.ts";
import {
  type DirectoryReadResult,
  historyOfFiles,
  type ReadDirectoryOptions,
  readDirectory,
  readFromOlderSnapshot,
} from "../host/storage/read-directory.ts";
import type { Disk, Progress } from "../ports.ts";
import { isKronError } from "../primitives/errors.ts";
import { closeSnapshot } from "../snapshot/read-snapshot.ts";
import { systemClock } from "../system/system.ts";
import { systemZones } from "../system/zone-source.ts";
import { asRecovered, findPendingRecovery } from "./doctor/pending-recovery.ts";
import { checkDirectory, checkHasJournal, findRuntime, type RuntimePresence } from "./presence.ts";

export interface DirectoryOptions {
  readonly dataDir: string;
  readonly progress: Progress;
  /** The current time, in epoch milliseconds. */
  readonly nowMs: () => number;
}

/** The contents of a data directory or PostgreSQL store, loaded without a running scheduler. */
export interface Offline extends DirectoryReadResult {
  /** The run history, including the rows since the snapshot. A replay leaves those out. */
  readonly history: History;
  /** The data directory. For a store, a temporary directory that only has the downloaded snapshot. */
  readonly directory: string;
  readonly recurrences: Recurrences;
  readonly runtime: RuntimePresence;
  close(): Promise<void>;
}

/** Bounds the retries, since a writer that checkpoints often may replace the files several times. */
const maxAttempts = 20;

/**
 * Loads a data directory. Rejects with `KRON_PATH_NOT_FOUND` if it has no data, or with any error from `readDirectory`.
 */
export async function openOffline(options: DirectoryOptions): Promise<Offline> {
  const { dataDir, progress } = options;
  checkDirectory(dataDir);
  const view = await viewDirectory(dataDir);
  return toOffline(options, view, await view.read({ progress, withHistory: true }));
}

/** Reads a directory as its next start would, which may mean without some files that a copy or a restore left in it. */
export interface DirectoryView {
  readonly disk: Disk;
  /** See `readDirectory`. */
  read(options: ReadDirectoryOptions): Promise<DirectoryReadResult>;
  /** See `readFromOlderSnapshot`. */
  readOlder(options: ReadDirectoryOptions, preferFullReplay?: boolean): Promise<DirectoryReadResult | undefined>;
}

export async function viewDirectory(directory: string): Promise<DirectoryView> {
  const clock = systemClock();
  const recovery = await findPendingRecovery({ directory, disk: nodeDisk, clock });
  const disk = recovery?.disk ?? nodeDisk;
  return {
    disk,
    read: async (options) => {
      const result = await readDirectory(directory, disk, clock, options);
      // Kron may have started since, and changed the files.
      if (result.state.appliedIndex !== recovery?.lastIndex) return result;
      return { ...result, journalResult: asRecovered(result.journalResult, recovery) };
    },
    readOlder: (options, preferFullReplay) => readFromOlderSnapshot(directory, disk, clock, options, preferFullReplay),
  };
}

/** Reads only the state, which is empty if the directory is missing or empty. It stays open until the command exits. */
export async function readStateOrEmpty(options: DirectoryOptions): Promise<State> {
  const { dataDir } = options;
  if (nodeDisk.stat(dataDir) === undefined || nodeDisk.list(dataDir).length === 0) return new State();

  const offline = await openOffline(options);
  await offline.snapshot.file?.backend.close();
  return offline.state;
}

/** Stands in for a directory that Kron hasn't written to yet, and that may not exist. */
export function emptyDirectory(directory: string): Omit<Offline, keyof DirectoryReadResult> & Pick<Offline, "state"> {
  const state = new State();
  return {
    directory,
    state,
    recurrences: new Recurrences(systemZones()),
    runtime: findRuntime(directory, state),
    history: historyOfFiles(directory, nodeDisk, { state, retention: unlimitedRetention, clock: systemClock() }),
    close: () => Promise.resolve(),
  };
}

/**
 * Like `openOffline`, but starts from entry 1 or the older snapshot if it can, so that `watch` sees as many entries as
 * possible.
 */
export async function replayDirectory(options: DirectoryOptions, watch: ReadDirectoryOptions): Promise<Offline> {
  const { dataDir, progress } = options;
  checkDirectory(dataDir);

  const view = await viewDirectory(dataDir);
  const older = await view.readOlder({ ...watch, progress }, true);
  return toOffline(options, view, older ?? (await view.read({ ...watch, progress })));
}

/** Throws `KRON_PATH_NOT_FOUND` if the directory has neither a journal nor a snapshot. */
function toOffline(options: DirectoryOptions, { disk }: DirectoryView, directory: DirectoryReadResult): Offline {
  const { state, snapshot, journalResult } = directory;
  // A snapshot is enough, even if there are no journal segments.
  if (snapshot.file === undefined) checkHasJournal(options.dataDir, journalResult);

  return {
    ...directory,
    directory: options.dataDir,
    recurrences: new Recurrences(systemZones()),
    runtime: findRuntime(options.dataDir, state),
    history: historyOfFiles(options.dataDir, disk, {
      state,
      retention: unlimitedRetention,
      clock: { nowMs: options.nowMs },
    }),
    close: () => closeSnapshot(snapshot),
  };
}

/**
 * Calls `read`, retrying if a concurrent writer replaced the files. That shows up as `KRON_SNAPSHOT_FAILED`, or as a
 * result for which `isStale` is true.
 */
export async function retryOnConcurrentWrite<T>(
  read: () => Promise<T>,
  isStale: (result: T) => boolean = () => false,
): Promise<T> {
  for (let attemptsLeft = maxAttempts; ; attemptsLeft -= 1) {
    try {
      const result = await read();
      if (attemptsLeft === 1 || !isStale(result)) return result;
    } catch (error) {
      if (attemptsLeft === 1 || !isKronError(error, "KRON_SNAPSHOT_FAILED")) throw error;
    }
  }
}
