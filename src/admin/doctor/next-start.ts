/** Finds out whether the next start is possible, and from which files, and describes the journal and the snapshots. */

import { basename } from "node:path";
import { refuseLater } from "../../core/model/record-shape.ts";
import { type FoundJournal, hex, type Skipped } from "../../journal/format/base.ts";
import { type JournalReading, readJournal } from "../../journal/reader.ts";
import { isKronError } from "../../primitives/errors.ts";
import type { ExaminedSnapshot } from "../../snapshot/inspect-snapshots.ts";
import { baseOf, type ReadingContext, readSnapshot } from "../../snapshot/read-snapshot.ts";

/** The next start, according to the files. */
export type Start =
  | { readonly isPossible: true; readonly from: "snapshot" | "older-snapshot" | "journal"; readonly baseIndex: number }
  | {
      readonly isPossible: false;
      readonly why: string;
      /** A writer has dropped files before they were read, so everything must be read again. */
      readonly isStale: boolean;
    };

/** Whether a writer was active, so that the results are from different times. */
export function isStale({ reading, start }: { readonly reading: JournalReading; readonly start: Start }): boolean {
  return reading.verdict.kind === "dropped" || (!start.isPossible && start.isStale);
}

/** The results of the audit. */
export interface AuditedJournal {
  readonly reading: JournalReading;
  readonly baseIndex: number;
  /** The entry that could not be replayed; 0 for none. */
  readonly failedAt: number;
}

/** Decides by the rules of a start. Rejects with `KRON_DATA_VERSION`, and with errors of the disk. */
export async function judgeStart(
  context: ReadingContext,
  found: FoundJournal,
  audited: AuditedJournal,
): Promise<Start> {
  const { directory, disk } = context;
  try {
    const snapshot = await readSnapshot(context, found);
    await snapshot.file?.store.close();
    const base = baseOf(snapshot);
    const baseIndex = base?.index ?? 0;
    const reading =
      audited.baseIndex === baseIndex
        ? audited.reading
        : readJournal(directory, disk, refuseLater, base === undefined ? {} : { base });
    const { kind } = reading.verdict;
    // The snapshot was chosen for the journal as it was then. If the journal begins later now, its beginning was dropped meanwhile.
    const isStale = kind === "dropped" || reading.firstIndex > baseIndex + 1;
    if (isStale || kind === "corrupt") return { isPossible: false, why: verdictText(reading), isStale };
    if (audited.failedAt > baseIndex) {
      return { isPossible: false, why: `entry ${audited.failedAt} cannot be replayed`, isStale };
    }
    const generation = snapshot.file?.generation;
    const from = generation === undefined ? "journal" : generation === "newest" ? "snapshot" : "older-snapshot";
    return { isPossible: true, from, baseIndex };
  } catch (error) {
    if (!isKronError(error) || error.code === "KRON_DATA_VERSION") throw error;
    return { isPossible: false, why: error.message, isStale: false };
  }
}

/** The end of the journal, in one line. */
export function verdictText({ verdict, skipped }: JournalReading): string {
  switch (verdict.kind) {
    case "clean":
      return skipped === undefined ? "clean, all checksums are correct" : "all entries that are needed are correct";
    case "torn":
      return `correct up to an unfinished write at ${verdict.segment}:${verdict.offset}, which holds nothing that was confirmed as synced`;
    case "corrupt": {
      const { firstIndex, lastIndex, segment, offset, fault } = verdict;
      return `DAMAGED: acknowledged entries ${firstIndex} to ${lastIndex} cannot be read, from ${segment}:${offset} on (${fault})`;
    }
    case "dropped":
      return `entries before ${verdict.firstIndex} were replaced by a snapshot in the meantime; run the command again`;
    default:
      return "there is no journal";
  }
}

/** Damage that a start skips, in one line. */
export function skippedText({ segment, offset, fault }: Skipped): string {
  return `the journal is damaged at ${segment}:${offset} (${fault}), but nothing there is needed, so nothing is lost`;
}

/** A reading as JSON; the journal's id as hexadecimal digits. */
export function readingJson({ uuid, skipped, ...reading }: JournalReading): object {
  return { ...reading, skipped: skipped ?? null, uuid: uuid === undefined ? null : hex(uuid) };
}

/** The snapshots for `--json`. */
export function snapshotsJson(snapshots: readonly ExaminedSnapshot[]): object[] {
  return snapshots.map(({ path, kind, generation, fileBytes, error, meta, digest, verified }) => ({
    name: basename(path),
    kind,
    generation,
    bytes: fileBytes,
    usable: digest !== undefined,
    error: isKronError(error) ? { code: error.code, message: error.message } : null,
    appliedIndex: meta?.appliedIndex ?? null,
    writtenAtMs: meta?.writtenAtMs ?? null,
    digest: digest ?? null,
    values: verified?.values ?? null,
  }));
}
