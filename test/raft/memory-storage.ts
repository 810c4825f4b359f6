import { assert } from "../../src/primitives/assert.ts";
import type { InitialState, Storage } from "../../src/raft/core/config.ts";
import { type ConfState, type Entry, type HardState, limitBytes, type Snapshot } from "../../src/raft/core/entry.ts";
import { NO_MEMBERS } from "../../src/raft/core/membership.ts";
import { NO_BYTES } from "../../src/raft/core/message.ts";

/** An in-memory `Storage` for tests and simulations. */
export class MemoryStorage implements Storage {
  #hardState: HardState = { term: 0, vote: 0, commit: 0 };
  #snapshot: Snapshot = { data: NO_BYTES, metadata: { index: 0, term: 0, confState: NO_MEMBERS } };
  /** The entry before the first one. Its term is needed to compare logs. */
  #before = { index: 0, term: 0 };
  #entries: Entry[] = [];

  /**
   * Creates storage for a founding member, with its initial state at `index`. If `index` is at least 1, other nodes can
   * join later: their logs are empty, so they first receive that state and its membership as a snapshot.
   */
  static of(members: Partial<ConfState>, index = 0, term = index === 0 ? 0 : 1): MemoryStorage {
    const storage = new MemoryStorage();
    storage.#snapshot = { data: NO_BYTES, metadata: { index, term, confState: { ...NO_MEMBERS, ...members } } };
    storage.#before = { index, term };
    storage.#hardState = { term, vote: 0, commit: index };
    return storage;
  }

  initialState(): InitialState {
    return { hardState: this.#hardState, confState: this.#snapshot.metadata.confState };
  }

  entries(lo: number, hi: number, maxBytes: number): readonly Entry[] {
    assert(lo >= this.firstIndex() && hi <= this.lastIndex() + 1 && lo < hi, `No entries from ${lo} to ${hi}`);
    const first = this.firstIndex();
    return limitBytes(this.#entries.slice(lo - first, hi - first), maxBytes);
  }

  term(index: number): number {
    if (index === this.#before.index) return this.#before.term;
    const entry = this.#entries[index - this.firstIndex()];
    assert(entry !== undefined, `No term for entry ${index}`);
    return entry.term;
  }

  firstIndex(): number {
    return this.#before.index + 1;
  }

  lastIndex(): number {
    return this.#before.index + this.#entries.length;
  }

  snapshot(): Snapshot {
    return this.#snapshot;
  }

  /** Stores the hard state from a `Ready`. */
  setHardState(hardState: HardState): void {
    this.#hardState = hardState;
  }

  /** Appends `entries`, overwriting everything from their first index onward. */
  append(entries: readonly Entry[]): void {
    const first = entries[0];
    if (first === undefined) return;
    const retainedCount = first.index - this.firstIndex();
    assert(
      retainedCount >= 0 && retainedCount <= this.#entries.length,
      `Entry ${first.index} does not follow ${this.lastIndex()}`,
    );
    // Setting `length` is O(n), even when it doesn't change.
    if (retainedCount < this.#entries.length) this.#entries.length = retainedCount;
    for (const entry of entries) this.#entries.push(entry);
  }

  /** Replaces the whole log with a snapshot from the leader. */
  applySnapshot(snapshot: Snapshot): void {
    const { index, term } = snapshot.metadata;
    assert(index > this.#snapshot.metadata.index, "A snapshot must be newer than the last one");
    this.#snapshot = snapshot;
    this.#before = { index, term };
    this.#entries = [];
  }

  /** Records a snapshot at `index`, which must be applied. Doesn't change the log. */
  createSnapshot(index: number, confState: ConfState, data: Uint8Array = NO_BYTES): void {
    assert(index >= this.#snapshot.metadata.index, "A snapshot must not be older than the last one");
    this.#snapshot = { data, metadata: { index, term: this.term(index), confState } };
  }

  /** Removes the entries up to `index`, which the snapshot must cover. */
  compact(index: number): void {
    assert(index >= this.firstIndex() && index <= this.lastIndex(), `Entry ${index} is outside the log`);
    assert(index <= this.#snapshot.metadata.index, `Entry ${index} isn't covered by a snapshot`);
    const term = this.term(index);
    this.#entries = this.#entries.slice(index - this.#before.index);
    this.#before = { index, term };
  }
}
