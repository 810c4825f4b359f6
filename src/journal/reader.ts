/**
 * Reads a journal without the lock, for `kron journal`, `kron doctor` and backups. It writes nothing. A writer may be
 * active, so an incomplete last frame or a growing file is no error.
 */

import type { Entry } from "../core/model/record.ts";
import type { Disk, Progress } from "../ports.ts";
import type { Base, Damage, Skipped } from "./format/base.ts";
import { activeName } from "./fs/files.ts";
import { planReading, surveyJournal } from "./inspect.ts";
import { type JournalFiles, readJournalFiles } from "./journal-files.ts";

/** The place of an entry. */
export interface EntryWhere {
  readonly segment: string;
  readonly offset: number;
  readonly bytes: number;
}

/** The kinds of end that a reading can find. */
export type JournalVerdict =
  | { readonly kind: "clean" }
  /** An incomplete write follows the last good entry. */
  | { readonly kind: "torn"; readonly segment: string; readonly offset: number; readonly bytes: number }
  /** Acknowledged entries cannot be read. */
  | ({ readonly kind: "corrupt" } & Damage)
  /**
   * A writer has dropped the next entries after a snapshot, and the journal now begins at `firstIndex`. The entries
   * passed on so far are correct. Load the newest snapshot and read again. If no snapshot reaches `firstIndex - 1`, the
   * directory is damaged.
   */
  | { readonly kind: "dropped"; readonly firstIndex: number }
  | { readonly kind: "missing" };

/** The result of a reading. */
export interface JournalReading {
  readonly verdict: JournalVerdict;
  /** Damage that cost none of the requested entries. */
  readonly skipped: Skipped | undefined;
  /** 16 bytes; undefined if it cannot be read. */
  readonly uuid: Uint8Array | undefined;
  readonly entries: number;
  /** The first entry that the journal should have. */
  readonly firstIndex: number;
  /** The last good index; `firstIndex - 1` when there is none. */
  readonly lastIndex: number;
  /** The term of that entry. `kron journal verify` prints it, to choose the newest node after a disaster. */
  readonly lastTerm: number;
  /** The highest index known to be synced. */
  readonly durableIndex: number;
  readonly segments: number;
  /** Bytes of all segments, with preallocated space. */
  readonly bytes: number;
}

/** What to read. */
export interface ReadOptions {
  /** The first entry to pass on. Segments that end before it are not read, and damage before it is skipped. */
  readonly from?: number;
  /** The snapshot that was loaded. Entries after it are passed on, and must continue from it. */
  readonly base?: Base | undefined;
  /** Whether to pass on entries of a node that may not be committed. */
  readonly withUncommitted?: boolean;
}

/** How often to read apparent damage again, as a writer may be active. */
const readAgain = 3;

/**
 * Passes all good entries to `onEntry`, in order, and returns how the journal ends. Throws `KRON_DATA_VERSION`,
 * `KRON_SNAPSHOT_FOREIGN`, and errors of the disk.
 */
export function readJournal(
  directory: string,
  disk: Disk,
  onEntry: (index: number, term: number, entry: Entry, where: EntryWhere) => void,
  options: ReadOptions = {},
): JournalReading {
  if (!disk.exists(directory)) return emptyReading();
  let entries = 0;
  const files = readJournalFiles(
    directory,
    disk,
    (segment, index, term, entry, { offset, bytes }) => {
      entries += 1;
      onEntry(index, term, entry, { segment, offset, bytes });
    },
    { ...options, again: readAgain },
  );
  const { chain, sidecar, firstIndex, segments, bytes } = files;
  return {
    verdict: verdictOf(files),
    skipped: files.skipped,
    uuid: chain.uuid ?? sidecar?.uuid,
    entries,
    firstIndex,
    lastIndex: chain.index,
    lastTerm: chain.term,
    durableIndex: Math.max(chain.durable, sidecar?.durable ?? 0),
    segments,
    bytes,
  };
}

function verdictOf({ active, damage, droppedTo, hasSegments, isTorn }: JournalFiles): JournalVerdict {
  if (damage !== undefined) return { kind: "corrupt", ...damage };
  if (droppedTo !== undefined) return { kind: "dropped", firstIndex: droppedTo };
  if (!hasSegments) return { kind: "missing" };
  if (active === undefined || !isTorn) return { kind: "clean" };
  const { offset } = active.end;
  return { kind: "torn", segment: activeName, offset, bytes: Math.max(0, active.bytes - offset) };
}

function emptyReading(): JournalReading {
  return {
    verdict: { kind: "missing" },
    skipped: undefined,
    uuid: undefined,
    entries: 0,
    firstIndex: 1,
    lastIndex: 0,
    lastTerm: 0,
    durableIndex: 0,
    segments: 0,
    bytes: 0,
  };
}

// Reports the progress of reading a directory, by counting the bytes that are read from disk.

/** `disk`, with every byte read reported to `progress`; `disk` itself without `progress`. */
export function countedDisk(disk: Disk, progress: Progress | undefined): Disk {
  if (progress === undefined) return disk;
  const read: Disk["read"] = (file, into, position) => {
    const count = disk.read(file, into, position);
    progress.add(count, "bytes");
    return count;
  };
  return changedDisk(disk, { read });
}

/** `disk` with some other methods. */
export function changedDisk(disk: Disk, methods: Partial<Disk>): Disk {
  // A disk may be an instance of a class. A copy would not have its methods.
  const others = new Proxy(disk, {
    get(target, name) {
      const value: unknown = Reflect.get(target, name);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
  // Each write of the journal calls changed methods, so these are found without the slow proxy.
  return Object.setPrototypeOf({ ...methods }, others) as Disk;
}

/** Reports that the journal after `base` is read next, and its size. Throws as `surveyJournal`. */
export function beginJournal(
  progress: Progress | undefined,
  directory: string,
  disk: Disk,
  base: Pick<Base, "index"> | undefined,
): void {
  progress?.begin("reading the journal", "bytes", bytesToRead(directory, disk, (base?.index ?? 0) + 1));
}

/** Bytes of the segments to read for the entries from `from` on, with preallocated space. Throws as `surveyJournal`. */
export function bytesToRead(directory: string, disk: Disk, from: number): number {
  const survey = surveyJournal(directory, disk);
  let bytes = 0;
  if (survey.activeFile !== undefined) {
    bytes = disk.size(survey.activeFile);
    disk.close(survey.activeFile);
  }
  const { position } = planReading(survey, from);
  for (const segment of survey.sealed.slice(position)) bytes += segment.bytes;
  return bytes;
}
