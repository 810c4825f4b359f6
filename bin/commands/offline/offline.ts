/** Reads the snapshot and journal of a directory into a state, and changes nothing. */

import { isKronError, messageOf } from "../../../src/core/errors.ts";
import { everyRow, type HistorySource } from "../../../src/core/history.ts";
import type { Recurrences } from "../../../src/engine/recurrences.ts";
import { nodeDisk } from "../../../src/journal/node-disk.ts";
import { type DirectoryReading, historyOfFiles, readDirectory } from "../../../src/runtime/read-directory.ts";
import { systemClock } from "../../../src/system/system.ts";
import type { CommandContext } from "../../context.ts";
import { ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { printable } from "../../text/printable.ts";
import { skippedText } from "../doctor/doctor-start.ts";
import { makeRecurrences } from "../recurrences.ts";
import { checkDirectory, checkThere, findRuntime, type RuntimePresence, type Source } from "../runtime-presence.ts";
import { type DisplayZone, displayZone, warnOfDamagedHistory } from "../times.ts";

/** The content of a directory: its state, the snapshot, and the later entries of the journal. */
export interface Offline extends DirectoryReading {
  /** All rows, from the journal and from the files of history. */
  readonly history: HistorySource;
  readonly recurrences: Recurrences;
  readonly runtime: RuntimePresence;
  /** The zone in which times are shown. */
  readonly zone: DisplayZone;
  close(): Promise<void>;
}

/** The most tries: a writer with many checkpoints may change the files several times. */
const triesMax = 20;

/** Reads the directory of `context`. Rejects with a `CommandError` without a journal, and as `readDirectory` does. */
export async function openOffline(context: CommandContext): Promise<Offline> {
  const { dataDir, progress } = context;
  const zone = displayZone(context);
  checkDirectory(dataDir);
  return offlineOf(
    context,
    await readDirectory(dataDir, nodeDisk, systemClock(), { progress, withHistory: true }),
    zone,
  );
}

/** A directory that was read, for commands. Throws a `CommandError` if it has no journal. */
export function offlineOf(context: CommandContext, directory: DirectoryReading, zone: DisplayZone): Offline {
  const { state, snapshot, reading } = directory;
  const store = snapshot.file?.store;
  // A restored directory has a snapshot, and no segment before its first start.
  if (store === undefined) checkThere(context.dataDir, reading);
  return {
    ...directory,
    zone,
    recurrences: makeRecurrences(),
    runtime: findRuntime(context.dataDir, state),
    history: historyOfFiles(context.dataDir, nodeDisk, { state, retention: everyRow, clock: { nowMs: context.nowMs } }),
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

/** Prints on standard error what is missing from the answer, and returns the exit code for it. */
export function reportReading(context: CommandContext, { reading, state, snapshot, history }: Offline): ExitCodeValue {
  const { verdict, skipped } = reading;
  if (skipped !== undefined) context.output.message(`note: ${skippedText(skipped)}`);
  if (snapshot.cause !== undefined) {
    const generation = snapshot.file?.generation;
    const source = generation === undefined ? "the journal" : "the older snapshot and the journal";
    const why = printable(messageOf(snapshot.cause));
    const message = `the newest snapshot cannot be used (${why}); this comes from ${source}`;
    context.output.message(`kron: ${message}\nhint: run \`kron doctor\``);
  }
  if (history.isDamaged) warnOfDamagedHistory(context);
  if (verdict.kind !== "corrupt") return ExitCode.OK;
  const { segment, offset, firstIndex, lastIndex, fault } = verdict;
  context.output.message(
    `kron: acknowledged entries ${firstIndex} to ${lastIndex} cannot be read (${segment}:${offset}, ${fault}); ` +
      `this is the state before them, as of entry ${state.appliedIndex}\nhint: run \`kron doctor\``,
  );
  return ExitCode.PROBLEMS;
}

/** The files as a source. */
export function sourceOfFiles({ runtime, state }: Pick<Offline, "runtime" | "state">): Source {
  const { appliedIndex, atMs, pauses } = state;
  const paused = pauses.all.length > 0 && { pauses: pauses.all };
  return { ...runtime, asOfEntry: appliedIndex, asOfMs: atMs, via: "files", ...paused };
}
