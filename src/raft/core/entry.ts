/**
 * The Raft log's data types. Names and fields follow etcd-io/raft, in camel case. IDs, terms, and indexes are integers
 * starting at 1, and 0 means none.
 */

type EntryType = "EntryNormal" | "EntryConfChange";

/** A log entry. `data` is opaque to the core, except in membership changes. */
export interface Entry {
  readonly term: number;
  readonly index: number;
  readonly type: EntryType;
  readonly data: Uint8Array;
}

/**
 * The state that a node persists along with its log. It must be on disk before any message that depends on it is sent.
 */
export interface HardState {
  readonly term: number;
  /** The candidate this node voted for in `term`, or 0. */
  readonly vote: number;
  /** The highest index known to be committed. It's safe to lose, because it can be relearned. */
  readonly commit: number;
}

/** A group's membership. Learners receive every entry but don't vote. */
export interface ConfState {
  readonly voters: readonly number[];
  readonly learners: readonly number[];
}

/** The state as of some entry. It replaces all entries up to and including that one. */
export interface Snapshot {
  /** Whatever the application needs to fetch or restore the state. Opaque to the core. */
  readonly data: Uint8Array;
  readonly metadata: SnapshotMetadata;
}

/** A snapshot's last entry, and the membership as of that entry. */
export interface SnapshotMetadata {
  readonly index: number;
  readonly term: number;
  readonly confState: ConfState;
}

/** Per-entry overhead that counts toward size limits. Roughly the size of an entry's header on the wire. */
export const ENTRY_HEADER_BYTES = 24;

/** Returns how much `entry` counts toward message and batch size limits. */
export function entryBytes(entry: Entry): number {
  return ENTRY_HEADER_BYTES + entry.data.length;
}

/** Returns the total `entryBytes` of `entries`. */
export function bytesOf(entries: readonly Entry[]): number {
  let bytes = 0;
  for (const entry of entries) bytes += entryBytes(entry);
  return bytes;
}

/**
 * Returns the longest prefix of `entries` that fits in `maxBytes`. It always includes the first entry, so one large
 * entry can't stall the log.
 */
export function limitBytes(entries: readonly Entry[], maxBytes: number): readonly Entry[] {
  if (maxBytes === Number.POSITIVE_INFINITY) return entries;

  let bytes = 0;
  let count = 0;
  for (const entry of entries) {
    bytes += entryBytes(entry);
    if (bytes > maxBytes && count > 0) return entries.slice(0, count);
    count += 1;
  }
  return entries;
}
