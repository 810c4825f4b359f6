/** Reads the snapshot and journal of a directory into a state, and changes nothing. */

import { isKronError } from "../core/errors.ts";
import { everyRow, type HistorySource } from "../core/history.ts";
import { Recurrences } from "../engine/recurrences.ts";
import { nodeDisk } from "../journal/node-disk.ts";
import type { Progress } from "../ports.ts";
import { type DirectoryReading, historyOfFiles, readDirectory } from "../runtime/read-directory.ts";
import { systemClock } from "../system/system.ts";
import { systemZones } from "../system/zone-source.ts";
import { checkDirectory, checkThere, findRuntime, type RuntimePresence } from "./presence.ts";

/** A data directory to work on. */
export interface DirectoryOptions {
  readonly dataDir: string;
  readonly progress: Progress;
  /** The current time, in epoch milliseconds. */
  readonly nowMs: () => number;
}

/** The content of a directory: its state, the snapshot, and the later entries of the journal. */
export interface Offline extends DirectoryReading {
  /** All rows, from the journal and from the files of history. */
  readonly history: HistorySource;
  readonly recurrences: Recurrences;
  readonly runtime: RuntimePresence;
  close(): Promise<void>;
}

/** The most tries: a writer with many checkpoints may change the files several times. */
const triesMax = 20;

/** Reads a directory. Rejects with `KRON_PATH_NOT_FOUND` if it has no journal, and as `readDirectory` does. */
export async function openOffline(options: DirectoryOptions): Promise<Offline> {
  const { dataDir, progress } = options;
  checkDirectory(dataDir);
  return offlineOf(options, await readDirectory(dataDir, nodeDisk, systemClock(), { progress, withHistory: true }));
}

/** A directory that was read, for commands. Throws `KRON_PATH_NOT_FOUND` if it has no journal. */
export function offlineOf(options: DirectoryOptions, directory: DirectoryReading): Offline {
  const { state, snapshot, reading } = directory;
  const store = snapshot.file?.store;
  // A restored directory has a snapshot, and no segment before its first start.
  if (store === undefined) checkThere(options.dataDir, reading);
  return {
    ...directory,
    recurrences: new Recurrences(systemZones()),
    runtime: findRuntime(options.dataDir, state),
    history: historyOfFiles(options.dataDir, nodeDisk, { state, retention: everyRow, clock: { nowMs: options.nowMs } }),
    close: async () => store?.close(),
  };
}

/** Repeats `read` if a writer has changed the files meanwhile. Then `read` fails, or `isStale` is true for its result. */
export async function retriedBesideWriter<T>(
  read: () => Promise<T>,
  isStale: (result: T) => boolean = () => false,
): Promise<T> {
  for (let tries = triesMax; ; tries -= 1) {
    try {
      const result = await read();
      if (tries === 1 || !isStale(result)) return result;
    } catch (error) {
      if (tries === 1 || !isKronError(error, "KRON_SNAPSHOT_FAILED")) throw error;
    }
  }
}
