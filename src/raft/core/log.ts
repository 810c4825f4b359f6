import { assert } from "../../primitives/assert.ts";
import { KronError } from "../../primitives/errors.ts";
import type { Storage } from "./config.ts";
import { type Entry, limitBytes, type Snapshot } from "./entry.ts";

const noEntries: readonly Entry[] = [];

/**
 * A node's complete log: the stable entries in storage, the unstable ones that aren't there yet, and the commit index.
 * Invariants: `applied ≤ committed ≤ lastIndex`, and committed entries never change.
 */
export class RaftLog {
  readonly unstable: Unstable;
  readonly #storage: Storage;
  #committed: number;
  #committedBeforeSnapshot = 0;

  /** `committed` is the commit index from before a restart. Throws `KRON_JOURNAL_CORRUPT` if storage ends before it. */
  constructor(storage: Storage, committed: number) {
    this.#storage = storage;
    const last = storage.lastIndex();
    if (committed > last) throw lostEntriesError(committed, last);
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
   * The highest index that's both committed and known to be on the local disk. The hard state's `commit` must not
   * exceed it.
   */
  get committedStable(): number {
    if (this.unstable.snapshot !== undefined) return this.#committedBeforeSnapshot;
    return Math.min(this.#committed, this.unstable.offset - 1);
  }

  /** Returns the term of the entry at `index`, or undefined if it's been compacted or doesn't exist. */
  term(index: number): number | undefined {
    if (index < this.firstIndex - 1 || index > this.lastIndex) return undefined;
    return this.unstable.term(index) ?? this.#storage.term(index);
  }

  /** Whether the entry at `index` has this `term`. If so, all earlier entries match too (Log Matching, 5.3). */
  matches(index: number, term: number): boolean {
    return this.term(index) === term;
  }

  /**
   * Whether a log with this last entry is at least as up to date as ours, comparing terms first and then indexes
   * (5.4.1).
   */
  isUpToDate(lastIndex: number, lastTerm: number): boolean {
    const ownTerm = this.lastTerm;
    return lastTerm > ownTerm || (lastTerm === ownTerm && lastIndex >= this.lastIndex);
  }

  /** Appends the leader's own entries. A leader never overwrites its log (Leader Append-Only, 5.3). */
  append(entries: readonly Entry[]): void {
    assert(entries[0]?.index === this.lastIndex + 1, "A leader only appends");
    this.unstable.append(entries);
  }

  /**
   * Appends the leader's entries after `index`. Returns the last index known to match the leader's log, or undefined if
   * the entry at `index` is missing or has a different term. The log is truncated only at an actual conflict, because
   * the message may be an old one (bug 29).
   */
  maybeAppend(index: number, term: number, entries: readonly Entry[]): number | undefined {
    if (!this.matches(index, term)) return undefined;

    const position = entries.findIndex((entry) => !this.matches(entry.index, entry.term));
    if (position >= 0) {
      const from = index + 1 + position;
      assert(from > this.#committed, `Entry ${from} is committed and can't be replaced`);
      this.unstable.append(position === 0 ? entries : entries.slice(position));
    }

    return index + entries.length;
  }

  /**
   * Finds the last entry at or before `index` whose term is at most `term`. Diverged logs can't match beyond that
   * point, so one round trip skips a whole term (end of 5.3). Uses binary search, since terms never decrease along the
   * log. The returned term is 0 if it's unknown.
   */
  findConflictByTerm(index: number, term: number): { readonly index: number; readonly term: number } {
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

  /** Advances the commit index. Throws `KRON_JOURNAL_CORRUPT` if the log ends before `index`. */
  commitTo(index: number): void {
    if (index <= this.#committed) return;
    if (index > this.lastIndex) throw lostEntriesError(index, this.lastIndex);
    this.#committed = index;
  }

  /** Returns the entries from `lo` on, limited like `slice`, or undefined if `lo` has been compacted. */
  entriesFrom(lo: number, maxBytes: number): readonly Entry[] | undefined {
    if (lo < this.firstIndex) return undefined;
    return lo > this.lastIndex ? noEntries : this.slice(lo, this.lastIndex + 1, maxBytes);
  }

  /** Returns a prefix of the entries in `[lo, hi)`, limited to `maxBytes` but always at least one. */
  slice(lo: number, hi: number, maxBytes: number): readonly Entry[] {
    assert(lo >= this.firstIndex && lo < hi && hi <= this.lastIndex + 1, `Entries ${lo} to ${hi} are out of bounds`);
    const { offset } = this.unstable;
    if (lo >= offset) return limitBytes(this.unstable.slice(lo, hi), maxBytes);

    const stable = this.#storage.entries(lo, Math.min(hi, offset), maxBytes);
    assert(stable.length > 0 && stable[0]?.index === lo, `Storage didn't return entry ${lo}`);
    // If storage returned fewer entries than requested, adding the unstable ones would leave a gap.
    if (hi <= offset || stable.length < offset - lo) return stable;
    return limitBytes([...stable, ...this.unstable.slice(offset, hi)], maxBytes);
  }

  /** Returns the latest snapshot, or undefined if none is available yet. */
  snapshot(): Snapshot | undefined {
    return this.unstable.snapshot ?? this.#storage.snapshot();
  }

  /** Replaces the whole log with a snapshot from the leader. */
  restore(snapshot: Snapshot): void {
    assert(snapshot.metadata.index > this.#committed, "A restored snapshot must be ahead of the commit index");
    this.#committedBeforeSnapshot = this.committedStable;
    this.#committed = snapshot.metadata.index;
    this.unstable.restore(snapshot);
  }
}

function lostEntriesError(committed: number, last: number): KronError {
  return new KronError(
    "KRON_JOURNAL_CORRUPT",
    `Entry ${committed} is committed, but this node's log ends at entry ${last}`,
    {
      hint: "This node's disk has lost acknowledged entries. Remove the node from the cluster, then rejoin with an empty data directory",
    },
  );
}

/**
 * The tail of the log that isn't in storage yet: possibly a received snapshot, and then entries.
 *
 * Some of it may be in progress, meaning that it was handed out in a `Ready` but the write hasn't been acknowledged. If
 * those entries are replaced in the meantime, the new ones must be handed out too, and the old acknowledgment must not
 * apply to them (bug 28).
 */
class Unstable {
  #snapshot: Snapshot | undefined;
  #snapshotInProgress = false;
  /** The index of the first unstable entry. Everything before it is stable. */
  #offset: number;
  #entries: Entry[] = [];
  /** Entries below this index have been handed out. */
  #offsetInProgress: number;

  constructor(offset: number) {
    this.#offset = offset;
    this.#offsetInProgress = offset;
  }

  /** The index of the first unstable entry, or of the next entry if there are none. */
  get offset(): number {
    return this.#offset;
  }

  /** The pending snapshot, until it's stable. */
  get snapshot(): Snapshot | undefined {
    return this.#snapshot;
  }

  /** The pending snapshot, until it has been handed out. */
  get nextSnapshot(): Snapshot | undefined {
    return this.#snapshotInProgress ? undefined : this.#snapshot;
  }

  get isEmpty(): boolean {
    return this.#entries.length === 0;
  }

  /** The last unstable index, or undefined if everything is in storage. */
  get lastIndex(): number | undefined {
    if (this.#entries.length > 0) return this.#offset + this.#entries.length - 1;
    return this.#snapshot?.metadata.index;
  }

  /** Returns the term of the entry at `index`, or undefined if it isn't unstable. */
  term(index: number): number | undefined {
    if (index >= this.#offset) return this.#entries[index - this.#offset]?.term;
    return this.#snapshot?.metadata.index === index ? this.#snapshot.metadata.term : undefined;
  }

  /** Returns the entries in `[lo, hi)`, which must all be unstable. */
  slice(lo: number, hi: number): readonly Entry[] {
    assert(
      lo >= this.#offset && hi <= this.#offset + this.#entries.length,
      `Entries ${lo} to ${hi} aren't all unstable`,
    );
    return this.#entries.slice(lo - this.#offset, hi - this.#offset);
  }

  get hasNext(): boolean {
    return this.#offsetInProgress < this.#offset + this.#entries.length;
  }

  /** Returns the entries that haven't been handed out yet. */
  next(): readonly Entry[] {
    return this.#entries.slice(this.#offsetInProgress - this.#offset);
  }

  /** Marks everything as handed out. */
  acceptInProgress(): void {
    this.#offsetInProgress = this.#offset + this.#entries.length;
    this.#snapshotInProgress = true;
  }

  /** Appends `entries`, replacing any existing ones from their first index on. */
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

    this.#offsetInProgress = Math.min(this.#offsetInProgress, from);
    for (const entry of entries) this.#entries.push(entry);
  }

  /** Replaces everything with a snapshot. */
  restore(snapshot: Snapshot): void {
    this.#snapshot = snapshot;
    this.#snapshotInProgress = false;
    this.#offset = snapshot.metadata.index + 1;
    this.#offsetInProgress = this.#offset;
    this.#entries = [];
  }

  /** Marks the entries up to `index` as stable. Does nothing if the entry there no longer has this `term`. */
  stableTo(index: number, term: number): void {
    if (index < this.#offset || this.term(index) !== term) return;

    this.#entries.splice(0, index + 1 - this.#offset);
    this.#offset = index + 1;
    this.#offsetInProgress = Math.max(this.#offsetInProgress, this.#offset);
  }

  /** Marks the snapshot at `index` as stable. Does nothing if a newer one has replaced it. */
  snapshotStableTo(index: number): void {
    if (this.#snapshot?.metadata.index !== index) return;
    this.#snapshot = undefined;
    this.#snapshotInProgress = false;
  }
}
