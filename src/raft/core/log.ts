import { assert } from "../../primitives/assert.ts";
import { KronError } from "../../primitives/errors.ts";
import type { Storage } from "./config.ts";
import { type Entry, limitBytes, type Snapshot } from "./entry.ts";

const noEntries: readonly Entry[] = [];

/**
 * The whole log of a node: the stable part in storage, the entries that are not there yet, and the commit index.
 * `applied ≤ committed ≤ lastIndex` always holds, and committed entries never change.
 */
export class RaftLog {
  readonly unstable: Unstable;
  readonly #storage: Storage;
  #committed: number;
  #committedBeforeSnapshot = 0;

  /**
   * `committed` and `applied` are the values from before a restart. Throws `KRON_JOURNAL_CORRUPT` if entries are
   * missing.
   */
  constructor(storage: Storage, committed: number) {
    this.#storage = storage;
    const last = storage.lastIndex();
    if (committed > last) throw lostEntries(committed, last);
    this.#committed = Math.max(committed, storage.firstIndex() - 1);
    this.unstable = new Unstable(last + 1);
  }

  /** The highest index known to be committed. */
  get committed(): number {
    return this.#committed;
  }

  get firstIndex(): number {
    const { snapshot } = this.unstable;
    return snapshot === undefined ? this.#storage.firstIndex() : snapshot.metadata.index + 1;
  }

  get lastIndex(): number {
    return this.unstable.lastIndex ?? this.#storage.lastIndex();
  }

  get lastTerm(): number {
    return this.term(this.lastIndex) ?? 0;
  }

  /**
   * The highest index that is committed and known to be on this node's disk. The hard state may contain no higher one.
   */
  get committedStable(): number {
    if (this.unstable.snapshot !== undefined) return this.#committedBeforeSnapshot;
    return Math.min(this.#committed, this.unstable.offset - 1);
  }

  /** The term of the entry at `index`; undefined if it was compacted or does not exist. */
  term(index: number): number | undefined {
    if (index < this.firstIndex - 1 || index > this.lastIndex) return undefined;
    return this.unstable.term(index) ?? this.#storage.term(index);
  }

  /**
   * Whether the log has an entry of `term` at `index`. Then all entries before it are the same too (Log Matching, 5.3).
   */
  matches(index: number, term: number): boolean {
    return this.term(index) === term;
  }

  /** Whether a log with this end has everything that this one could have committed: the term counts first (5.4.1). */
  isUpToDate(lastIndex: number, lastTerm: number): boolean {
    const ownTerm = this.lastTerm;
    return lastTerm > ownTerm || (lastTerm === ownTerm && lastIndex >= this.lastIndex);
  }

  /** Adds a leader's own entries: a leader never replaces any (Leader Append-Only, 5.3). */
  append(entries: readonly Entry[]): void {
    assert(entries[0]?.index === this.lastIndex + 1, "A leader only appends");
    this.unstable.append(entries);
  }

  /**
   * Appends a leader's entries after the one at `index`. Returns the last index up to which this log is then known to
   * equal the leader's, or undefined if the entry at `index` differs or is missing. Entries that are already here stay,
   * and so do those after them, as the message may be an old one (bug 29).
   */
  accept(index: number, term: number, entries: readonly Entry[]): number | undefined {
    if (!this.matches(index, term)) return undefined;
    const position = entries.findIndex((entry) => !this.matches(entry.index, entry.term));
    if (position >= 0) {
      const from = index + 1 + position;
      assert(from > this.#committed, `Entry ${from} is committed and cannot be replaced`);
      this.unstable.append(position === 0 ? entries : entries.slice(position));
    }
    return index + entries.length;
  }

  /**
   * The last index up to `index` whose term is at most `term`. Logs that differ agree no later than there, so one
   * message skips a whole term (end of 5.3). Binary search, as terms never decrease along a log. Of term 0 if unknown.
   */
  lastNotAbove(index: number, term: number): { readonly index: number; readonly term: number } {
    let low = this.firstIndex - 1;
    const lowTerm = this.term(low);
    if (lowTerm === undefined || lowTerm > term) return { index: Math.max(0, low - 1), term: 0 };
    let high = Math.min(index, this.lastIndex);
    while (low < high) {
      const middle = Math.ceil((low + high) / 2);
      if ((this.term(middle) ?? Number.POSITIVE_INFINITY) <= term) low = middle;
      else high = middle - 1;
    }
    return { index: high, term: this.term(high) ?? 0 };
  }

  /** Commits everything up to `index`. Throws `KRON_JOURNAL_CORRUPT` if the log ends before it. */
  commitTo(index: number): void {
    if (index <= this.#committed) return;
    if (index > this.lastIndex) throw lostEntries(index, this.lastIndex);
    this.#committed = index;
  }

  /** Entries from `lo` on, up to `bytesMax` but at least one; undefined if `lo` was compacted. */
  entriesFrom(lo: number, bytesMax: number): readonly Entry[] | undefined {
    if (lo < this.firstIndex) return undefined;
    return lo > this.lastIndex ? noEntries : this.slice(lo, this.lastIndex + 1, bytesMax);
  }

  /** Entries from `lo` to before `hi`, up to `bytesMax` but at least one. */
  slice(lo: number, hi: number, bytesMax: number): readonly Entry[] {
    assert(lo >= this.firstIndex && lo < hi && hi <= this.lastIndex + 1, `No entries from ${lo} to ${hi}`);
    const { offset } = this.unstable;
    if (lo >= offset) return limitBytes(this.unstable.slice(lo, hi), bytesMax);
    const stable = this.#storage.entries(lo, Math.min(hi, offset), bytesMax);
    assert(stable.length > 0 && stable[0]?.index === lo, `Storage gave no entry ${lo}`);
    // If storage returned fewer, the limit is reached.
    if (hi <= offset || stable.length < offset - lo) return stable;
    return limitBytes([...stable, ...this.unstable.slice(offset, hi)], bytesMax);
  }

  /** The latest snapshot; undefined while none is available. */
  snapshot(): Snapshot | undefined {
    return this.unstable.snapshot ?? this.#storage.snapshot();
  }

  /** Replaces the whole log by a snapshot from a leader. */
  restore(snapshot: Snapshot): void {
    assert(snapshot.metadata.index > this.#committed, "A snapshot must be ahead of what is committed");
    this.#committedBeforeSnapshot = this.committedStable;
    this.#committed = snapshot.metadata.index;
    this.unstable.restore(snapshot);
  }
}

function lostEntries(committed: number, last: number): KronError {
  return new KronError("KRON_JOURNAL_CORRUPT", `Entry ${committed} is committed, but the log ends with ${last}`, {
    hint: "Acknowledged entries are gone from this node's disk: remove the node, and let it join again with an empty directory",
  });
}

/**
 * The end of a log that is not in storage yet: a received snapshot, and entries after it.
 *
 * Parts of it may have been returned to be written and are not confirmed yet. If they are replaced meanwhile, the new
 * ones must be returned too, and the old confirmation must not count for them (bug 28).
 */
class Unstable {
  #snapshot: Snapshot | undefined;
  #snapshotHandedOut = false;
  /** The index of the first entry here; all before it are stable. */
  #offset: number;
  #entries: Entry[] = [];
  /** Entries below this index were returned. */
  #handedOutTo: number;

  constructor(offset: number) {
    this.#offset = offset;
    this.#handedOutTo = offset;
  }

  /** The index of the first entry that is not stable, or of the next one. */
  get offset(): number {
    return this.#offset;
  }

  /** The snapshot until it is stable. */
  get snapshot(): Snapshot | undefined {
    return this.#snapshot;
  }

  /** The snapshot until it was returned. */
  get nextSnapshot(): Snapshot | undefined {
    return this.#snapshotHandedOut ? undefined : this.#snapshot;
  }

  get isEmpty(): boolean {
    return this.#entries.length === 0;
  }

  /** The last index here; undefined if only storage has entries. */
  get lastIndex(): number | undefined {
    if (this.#entries.length > 0) return this.#offset + this.#entries.length - 1;
    return this.#snapshot?.metadata.index;
  }

  /** The term of the entry at `index`; undefined if it is in storage. */
  term(index: number): number | undefined {
    if (index >= this.#offset) return this.#entries[index - this.#offset]?.term;
    return this.#snapshot?.metadata.index === index ? this.#snapshot.metadata.term : undefined;
  }

  /** Entries from `lo` to before `hi`, all of them here. */
  slice(lo: number, hi: number): readonly Entry[] {
    assert(lo >= this.#offset && hi <= this.#offset + this.#entries.length, `Entries ${lo} to ${hi} are not unstable`);
    return this.#entries.slice(lo - this.#offset, hi - this.#offset);
  }

  get hasNext(): boolean {
    return this.#handedOutTo < this.#offset + this.#entries.length;
  }

  /** The entries that were not returned yet. */
  next(): readonly Entry[] {
    return this.#entries.slice(this.#handedOutTo - this.#offset);
  }

  /** Marks everything as returned. */
  handOut(): void {
    this.#handedOutTo = this.#offset + this.#entries.length;
    this.#snapshotHandedOut = true;
  }

  /** Replaces everything from the first index of `entries` on. */
  append(entries: readonly Entry[]): void {
    const from = entries[0]?.index;
    if (from === undefined) return;
    const end = this.#offset + this.#entries.length;
    assert(from <= end, `Entry ${from} leaves a gap after ${end - 1}`);
    if (from <= this.#offset) {
      this.#offset = from;
      this.#entries = [];
    } else if (from < end) {
      this.#entries = this.#entries.slice(0, from - this.#offset);
    }
    this.#handedOutTo = Math.min(this.#handedOutTo, from);
    for (const entry of entries) this.#entries.push(entry);
  }

  /** Replaces everything by a snapshot. */
  restore(snapshot: Snapshot): void {
    this.#snapshot = snapshot;
    this.#snapshotHandedOut = false;
    this.#offset = snapshot.metadata.index + 1;
    this.#handedOutTo = this.#offset;
    this.#entries = [];
  }

  /** Storage has the log up to the entry at `index` of `term`. No effect if another entry is there now. */
  stableTo(index: number, term: number): void {
    if (index < this.#offset || this.term(index) !== term) return;
    this.#entries.splice(0, index + 1 - this.#offset);
    this.#offset = index + 1;
    this.#handedOutTo = Math.max(this.#handedOutTo, this.#offset);
  }

  /** Storage has the snapshot of `index`. No effect if there is a newer one. */
  snapshotStableTo(index: number): void {
    if (this.#snapshot?.metadata.index !== index) return;
    this.#snapshot = undefined;
    this.#snapshotHandedOut = false;
  }
}
