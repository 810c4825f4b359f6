/** Notes on stderr about where a result came from, and about damage that was found on the way. */

import { skippedText } from "../../src/admin/doctor/next-start.ts";
import type { DirectoryNotice, LockOptions } from "../../src/admin/locked-directory.ts";
import type { Offline } from "../../src/admin/offline.ts";
import { messageOf } from "../../src/primitives/errors.ts";
import { bytesText } from "../../src/text/format.ts";
import type { CommandContext } from "../context.ts";
import { ExitCode, type ExitCodeValue } from "../exit-codes.ts";
import { printable } from "../format/printable.ts";
import { warnOfDamagedHistory } from "../format/times.ts";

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

/** Options for locking the command's data directory. Notices are printed as notes. */
export function lockOptions({ dataDir, progress, output }: CommandContext): LockOptions {
  return { dataDir, progress, onNotice: (notice) => output.message(`note: ${noticeText(notice)}`) };
}

function noticeText(notice: DirectoryNotice): string {
  const why = "cause" in notice ? printable(messageOf(notice.cause)) : "";
  switch (notice.kind) {
    case "torn-tail-cut": {
      const saved = notice.savedAs === undefined ? "" : `, set aside as ${printable(notice.savedAs)}`;
      return `an unfinished write of ${bytesText(notice.bytes)} ended the journal${saved}`;
    }
    case "damage-skipped":
      return skippedText(notice);
    case "modes-not-kept":
      return `the file system of ${printable(notice.directory)} has no modes: how it is mounted decides who can read it`;
    case "sidecar-rebuilt":
      return `${printable(notice.path)} was created again`;
    case "drop-failed":
      return `${printable(notice.file)} could not be removed: ${why}`;
    case "snapshot-set-aside": {
      const source = notice.rebuiltFrom === "journal" ? "the journal" : "the older snapshot and the journal";
      return `the newest snapshot could not be used and is now ${printable(notice.path)}; it was created again from ${source} (${why})`;
    }
    case "history-damaged":
      return "some history is damaged";
    case "history-missing":
      return `some history is missing (rows: ${notice.rows})`;
    case "snapshot-in-plain-file":
      return `a plain file keeps the snapshot: ${printable(notice.reason)}`;
    case "checkpoint-failed":
      return `a checkpoint failed: ${why}`;
    default:
      return `the journal reports ${notice.kind}`;
  }
}

/** Prints that no runtime is running, with the directory: the user may have meant another one. */
export function sayNoRuntime(context: CommandContext, more: string): void {
  context.output.message(`note: no Kron runtime is running ${printable(locationText(context))}; ${more}`);
}

/** "in /var/lib/kron", or "on this store". */
export function locationText({ dataDir, store }: CommandContext): string {
  return store === undefined ? `in ${dataDir}` : "on this store";
}
