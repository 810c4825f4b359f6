/** Opens a directory for changes: locks and recovers it as a start does, but runs nothing. */

import { checkKronOptions } from "../../../src/config/kron-options.ts";
import { apply } from "../../../src/core/apply.ts";
import { messageOf } from "../../../src/core/errors.ts";
import { bytesText } from "../../../src/core/figures.ts";
import { everyRow } from "../../../src/core/history.ts";
import { checkEntry } from "../../../src/core/record-shape.ts";
import { lockJournal, type OpenedJournal } from "../../../src/journal/journal.ts";
import type { JournalNotice } from "../../../src/journal/problems.ts";
import { DirectoryOpening, type DirectorySettings, type OpenedDirectory } from "../../../src/runtime/open-directory.ts";
import type { SnapshotNotice } from "../../../src/snapshot/problems.ts";
import type { CommandContext } from "../../context.ts";
import { printable } from "../../text/printable.ts";
import { skippedText } from "../doctor/doctor-start.ts";

/**
 * Calls `work` with the data directory of `context`, which is created if it is missing, and closes it. Rejects with errors of journal and
 * snapshot.
 */
export async function withLockedDirectory<T>(
  { dataDir, output, progress }: CommandContext,
  work: (directory: OpenedDirectory, settings: DirectorySettings) => Promise<T>,
  more: Partial<DirectorySettings> = {},
): Promise<T> {
  const report = (notice: JournalNotice | SnapshotNotice): void => output.message(`note: ${noticeText(notice)}`);
  // The options of the runtime are unknown here, so no history is dropped that it may want to keep.
  const settings = {
    ...checkKronOptions({}),
    retention: everyRow,
    reportJournal: report,
    reportSnapshot: report,
    progress,
    ...more,
  };
  const directory = await openDirectory(dataDir, settings);
  try {
    return await work(directory, settings);
  } finally {
    directory.history.archive?.close();
    await directory.snapshot.store.close();
    await directory.journal.close();
  }
}

async function openDirectory(dataDir: string, settings: DirectorySettings): Promise<OpenedDirectory> {
  const opening = new DirectoryOpening<OpenedJournal>(dataDir, settings);
  try {
    const log = await opening.lock(lockJournal);
    const snapshot = await opening.loadSnapshot(log);
    return await opening.recover(log, snapshot, (index, term, entry) => {
      apply(snapshot.state, index, term, checkEntry(entry, `index ${index}`));
    });
  } catch (error) {
    return await opening.abandon(error);
  }
}

function noticeText(notice: JournalNotice | SnapshotNotice): string {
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
