/**
 * Reads a journal without taking the lock. A writer may be active, so a growing file or an incomplete last frame isn't
 * an error.
 */

import { join } from "node:path";
import type { Entry } from "../core/model/record.ts";
import { activeName } from "../disk/files.ts";
import type { Disk, Progress } from "../ports.ts";
import type { Base, Damage, SkippedDamage } from "./format/base.ts";
import { inspectJournal, planScan } from "./inspect.ts";
import { type JournalFiles, readJournalFiles } from "./journal-files.ts";

export interface EntryLocation {
  readonly segment: string;
  readonly offset: number;
  readonly bytes: number;
}

/** How the journal ends. */
export type JournalVerdict =
  | { readonly kind: "clean" }
  /** The last valid entry is followed by a torn write. */
  | { readonly kind: "torn"; readonly segment: string; readonly offset: number; readonly bytes: number }
  /** Acknowledged entries are unreadable. */
  | ({ readonly kind: "corrupt" } & Damage)
  /**
   * A writer took a snapshot and dropped the entries we needed next, so the journal now starts at `firstIndex`. The
   * entries emitted so far are valid. Load the newest snapshot and read again. If no snapshot reaches `firstIndex - 1`,
   * the directory is damaged.
   */
  | { readonly kind: "dropped"; readonly firstIndex: number }
  | { readonly kind: "missing" };

export interface JournalReadResult {
  readonly verdict: JournalVerdict;
  /** Damage that didn't affect any of the requested entries. */
  readonly skipped: SkippedDamage | undefined;
  /** The journal's 16-byte ID, or undefined if it's unreadable. */
  readonly uuid: Uint8Array | undefined;
  readonly entries: number;
  /** The first entry the journal should contain. */
  readonly firstIndex: number;
  /** The last valid index, or `firstIndex - 1` if there is none. */
  readonly lastIndex: number;
  /**
   * The term at `lastIndex`. `kron journal verify --json` reports it, so operators can pick the most up-to-date node in
   * disaster recovery.
   */
  readonly lastTerm: number;
  /** The highest index known to be synced. */
  readonly durableIndex: number;
  readonly segments: number;
  /** Total size of all segments, including preallocated space. */
  readonly bytes: number;
}

export interface ReadOptions {
  /** The first entry to emit. Segments that end before it aren't read, and earlier damage is skipped. */
  readonly from?: number;
  /** The snapshot that was loaded. The journal must continue from it, and only later entries are emitted. */
  readonly base?: Base | undefined;
  /** Also emit a cluster node's entries that may not be committed. */
  readonly withUncommitted?: boolean;
  /** An entry that's known to be committed, even if a cluster node's journal doesn't record that yet. */
  readonly committed?: Pick<Base, "index" | "term"> | undefined;
}

/** How many times to reread apparent damage, which may be a write in progress. */
const maxRereads = 3;

/**
 * Calls `onEntry` for each requested entry, in order, stopping at the first damaged one, and returns how the journal
 * ends. Throws `KRON_DATA_VERSION`, `KRON_SNAPSHOT_FOREIGN`, or a disk error.
 */
export function readJournal(
  directory: string,
  disk: Disk,
  onEntry: (index: number, term: number, entry: Entry, location: EntryLocation) => void,
  options: ReadOptions = {},
): JournalReadResult {
  if (!disk.exists(directory)) return emptyResult();

  let entries = 0;
  const files = readJournalFiles(
    directory,
    disk,
    (segment, index, term, entry, { offset, bytes }) => {
      entries += 1;
      onEntry(index, term, entry, { segment, offset, bytes });
    },
    { ...options, rereads: maxRereads },
  );

  const { chain, syncMarker, firstIndex, segments, bytes } = files;
  return {
    verdict: verdictOf(files),
    skipped: files.skipped,
    uuid: chain.uuid ?? syncMarker?.uuid,
    entries,
    firstIndex,
    lastIndex: chain.index,
    lastTerm: chain.term,
    durableIndex: Math.max(chain.durable, syncMarker?.durable ?? 0),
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

function emptyResult(): JournalReadResult {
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

// Progress reporting, based on the number of bytes read from disk.

/** Wraps `disk` so that reads are reported to `progress`, if there is one. */
export function withReadProgress(disk: Disk, progress: Progress | undefined): Disk {
  if (progress === undefined) return disk;

  const read: Disk["read"] = (file, into, position) => {
    const count = disk.read(file, into, position);
    progress.add(count, "bytes");
    return count;
  };
  return overrideDisk(disk, { read });
}

/** Returns a view of `disk` with some methods overridden. */
export function overrideDisk(disk: Disk, methods: Partial<Disk>): Disk {
  // `disk` may be a class instance, so spreading it would lose its methods.
  const fallback = new Proxy(disk, {
    get(target, name) {
      const value: unknown = Reflect.get(target, name);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
  // Overrides are own properties, so the journal's write path bypasses the slow proxy.
  return Object.setPrototypeOf({ ...methods }, fallback) as Disk;
}

/** Returns a view of `disk` for reading, in which the files at `paths` don't exist. */
export function withoutFiles(disk: Disk, paths: readonly string[]): Disk {
  return overrideDisk(disk, {
    exists: (path) => !paths.includes(path) && disk.exists(path),
    list: (directory) => disk.list(directory).filter((name) => !paths.includes(join(directory, name))),
    openRead(path) {
      if (paths.includes(path)) throw Object.assign(new Error(`${path} is hidden`), { code: "ENOENT" });
      return disk.openRead(path);
    },
  });
}

/** Starts the progress phase for reading the journal after `base`. Throws the same errors as `inspectJournal`. */
export function beginJournalProgress(
  progress: Progress | undefined,
  directory: string,
  disk: Disk,
  base: Pick<Base, "index"> | undefined,
): void {
  progress?.begin("reading the journal", "bytes", bytesToRead(directory, disk, (base?.index ?? 0) + 1));
}

/**
 * Returns the total size of the segments that hold the entries from `from` on, including preallocated space. Throws the
 * same errors as `inspectJournal`.
 */
export function bytesToRead(directory: string, disk: Disk, from: number): number {
  const layout = inspectJournal(directory, disk);
  let bytes = 0;
  if (layout.activeFile !== undefined) {
    bytes = disk.size(layout.activeFile);
    disk.close(layout.activeFile);
  }

  const { position } = planScan(layout, from);
  for (const segment of layout.sealed.slice(position)) bytes += segment.bytes;
  return bytes;
}
