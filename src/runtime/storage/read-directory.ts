/** Reads the state of a data directory without its lock: the snapshot, then the journal. Another process may write meanwhile. */

import type { Applied } from "../../core/apply/applied.ts";
import { apply } from "../../core/apply/apply.ts";
import type { Entry } from "../../core/model/record.ts";
import { checkEntry } from "../../core/model/record-shape.ts";
import { State } from "../../core/state/state.ts";
import { History, type HistoryParts } from "../../history/history.ts";
import { RecentBlocks } from "../../history/recent-blocks.ts";
import { SegmentFiles } from "../../history/segment-files.ts";
import { type Base, emptyBase } from "../../journal/format/base.ts";
import { sidecarName } from "../../journal/fs/files.ts";
import { findJournal } from "../../journal/inspect.ts";
import { beginJournal, countedDisk, type JournalReading, readJournal } from "../../journal/reader.ts";
import type { Clock, Disk, Progress } from "../../ports.ts";
import { storeKinds } from "../../snapshot/backends/snapshot-files.ts";
import { isUnusable } from "../../snapshot/choose-snapshot.ts";
import {
  baseOf,
  type ReadingContext,
  type ReadSnapshot,
  readOlder,
  readSnapshot,
} from "../../snapshot/read-snapshot.ts";

/** A directory as of its last readable entry. */
export interface DirectoryReading {
  /** The state of the snapshot, with the later entries of the journal applied. */
  readonly state: State;
  /** Where the state began. The caller closes its store. */
  readonly snapshot: ReadSnapshot;
  /** The part of the journal after the snapshot. */
  readonly reading: JournalReading;
}

/** Called for each entry that was applied. */
export type OnApplied = (state: State, entry: Entry, applied: Applied) => void;

/** Observes a reading. */
export interface ReadingWatch {
  /** Called whenever the reading begins; returns what to call for entries after the snapshot. */
  readonly begin?: () => OnApplied;
  readonly progress?: Progress;
  /** Whether the rows of the entries are kept, for `historyOfFiles`. */
  readonly withHistory?: boolean;
  /** For a node of a cluster: also applies entries that may not be committed. */
  readonly withUncommitted?: boolean;
}

/** Tries if a writer drops the next segment meanwhile. */
const triesMax = 20;

/**
 * Reads `directory`. Rejects as `readSnapshot` does, with `KRON_DATA_VERSION`, and with errors of the disk. If the
 * journal is damaged, `verdict` says so, and the state is the one before the damage.
 */
export async function readDirectory(
  directory: string,
  uncounted: Disk,
  clock: Clock,
  watch: ReadingWatch = {},
): Promise<DirectoryReading> {
  const { progress } = watch;
  const disk = countedDisk(uncounted, progress);
  const context = { directory, disk, clock };
  for (let tries = triesMax; ; tries -= 1) {
    const found = findJournal(directory, disk);
    progress?.begin("reading the snapshot", "bytes");
    const snapshot = await readSnapshot(context, found);
    const base = baseOf(snapshot);
    const read = await replayBehind(context, snapshot, base, watch);
    const { verdict } = read.reading;
    if (verdict.kind !== "dropped") return read;
    // The journal already began there before the snapshot was chosen, so entries are missing.
    if (tries === 1 || verdict.firstIndex === found.firstIndex)
      return { ...read, reading: withGap(read.reading, verdict.firstIndex, base) };
    await snapshot.file?.store.close();
  }
}

/**
 * Reads `directory` by its older snapshot, if a writer is too fast for the newest. LMDB updates the newest in place; the older one is only
 * replaced as a whole, and the journal holds what follows. With `isLongest`, or without an older one, it begins with entry 1, if the journal
 * still has that. Undefined if a writer has dropped what is needed, or if it is damaged. Rejects as `readDirectory` does.
 */
export async function readByOlder(
  directory: string,
  uncounted: Disk,
  clock: Clock,
  watch: ReadingWatch,
  isLongest = false,
): Promise<DirectoryReading | undefined> {
  const disk = countedDisk(uncounted, watch.progress);
  const context = { directory, disk, clock };
  watch.progress?.begin("reading the snapshot", "bytes");
  const found = findJournal(directory, disk);
  let snapshot: ReadSnapshot | undefined;
  if (found.firstIndex > 1 || !isLongest) {
    for (const kind of storeKinds) snapshot ??= await readOlder(context, kind, found).catch(ignoreUnusable);
  }
  if (snapshot === undefined && found.firstIndex > 1) return undefined;
  snapshot ??= { state: new State(), file: undefined, cause: undefined };
  const read = await replayBehind(context, snapshot, baseOf(snapshot) ?? emptyBase(found), watch);
  const { kind } = read.reading.verdict;
  // The newest snapshot may have the damaged entries.
  if (kind !== "dropped" && kind !== "corrupt") return read;
  await snapshot.file?.store.close();
  return undefined;
}

/** The history of a directory that was read `withHistory`. It reads the files when it is asked, and need not be closed. */
export function historyOfFiles(directory: string, disk: Disk, parts: Omit<HistoryParts, "archive">): History {
  const count = RecentBlocks.of(parts.state).baseCount;
  return new History({ ...parts, archive: new SegmentFiles({ directory, disk, count }) });
}

function ignoreUnusable(error: unknown): undefined {
  if (!isUnusable(error)) throw error;
  return undefined;
}

/**
 * The entry from which the journal continues at the next start; undefined for its beginning. Rejects as `readSnapshot`.
 */
export async function readBase(directory: string, disk: Disk, clock: Clock): Promise<Base | undefined> {
  const snapshot = await readSnapshot({ directory, disk, clock }, findJournal(directory, disk));
  await snapshot.file?.store.close();
  return baseOf(snapshot);
}

/** Applies the journal behind `snapshot`, which is closed if that fails. */
async function replayBehind(
  { directory, disk }: Pick<ReadingContext, "directory" | "disk">,
  snapshot: ReadSnapshot,
  base: Base | undefined,
  { begin = () => () => undefined, progress, withUncommitted = false, withHistory = false }: ReadingWatch,
): Promise<DirectoryReading> {
  const { state } = snapshot;
  if (withHistory) RecentBlocks.of(state);
  let droppedTo: number | undefined;
  try {
    beginJournal(progress, directory, disk, base);
    const onApplied = begin();
    const replay = (index: number, term: number, entry: Entry): void => {
      // Without a snapshot, only this shows that the beginning of the journal was deleted meanwhile.
      if (index !== state.appliedIndex + 1) droppedTo ??= index;
      else onApplied(state, entry, apply(state, index, term, checkEntry(entry, `index ${index}`)));
    };
    const reading = readJournal(directory, disk, replay, { base, withUncommitted });
    if (droppedTo === undefined) return { state, snapshot, reading };
    return { state, snapshot, reading: { ...reading, verdict: { kind: "dropped", firstIndex: droppedTo } } };
  } catch (error) {
    await snapshot.file?.store.close();
    throw error;
  }
}

/** Reports missing entries between the snapshot and the journal as damage. */
function withGap(reading: JournalReading, journalFirst: number, base: Base | undefined): JournalReading {
  const firstIndex = (base?.index ?? 0) + 1;
  const fault = `the journal begins at ${journalFirst}, its snapshot ends at ${firstIndex - 1}`;
  const damage = { segment: sidecarName, offset: 0, firstIndex, lastIndex: journalFirst - 1, fault };
  return { ...reading, verdict: { kind: "corrupt", ...damage } };
}
