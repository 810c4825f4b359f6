/**
 * Implements the Raft core's `Storage`. Recent entries come from an in-memory cache, and older ones from the journal.
 */

import type { ReplicaJournal } from "../../ports.ts";
import type { InitialState, Storage } from "../core/config.ts";
import { type ConfState, type Entry, limitBytes, type Snapshot } from "../core/entry.ts";

/** Size of the cache of recent entries, which serves followers that are nearly caught up. */
const maxTailBytes = 4 * 1024 * 1024;
/** Estimated per-entry overhead: four objects and an allocation. */
const entryOverheadBytes = 500;

/** The part of a node's Raft log that's on disk. */
export class StableLog implements Storage {
  readonly #journal: ReplicaJournal;
  readonly #confState: ConfState;
  readonly #snapshot: () => Snapshot | undefined;
  readonly #maxTailBytes: number;
  #tail: Entry[] = [];
  /** Estimated memory use. */
  #tailBytes = 0;

  /**
   * `confState` is the membership as of the last applied entry. `snapshot` provides a snapshot for followers that are
   * too far behind.
   */
  constructor(
    journal: ReplicaJournal,
    confState: ConfState,
    snapshot: () => Snapshot | undefined,
    maxBytes = maxTailBytes,
  ) {
    this.#journal = journal;
    this.#confState = confState;
    this.#snapshot = snapshot;
    this.#maxTailBytes = maxBytes;
  }

  initialState(): InitialState {
    return { hardState: this.#journal.state, confState: this.#confState };
  }

  entries(lo: number, hi: number, maxBytes: number): readonly Entry[] {
    const first = this.#tail[0]?.index ?? Number.POSITIVE_INFINITY;
    if (lo >= first) return limitBytes(this.#tail.slice(lo - first, hi - first), maxBytes);
    return this.#journal.read(lo, Math.min(hi, first), maxBytes).map(withTerm);
  }

  term(index: number): number {
    const first = this.#tail[0]?.index ?? Number.POSITIVE_INFINITY;
    return this.#tail[index - first]?.term ?? termOf(index, this.#journal.term(index));
  }

  firstIndex(): number {
    return this.#journal.firstIndex;
  }

  lastIndex(): number {
    return this.#journal.lastIndex;
  }

  snapshot(): Snapshot | undefined {
    return this.#snapshot();
  }

  /** Call after writing `entries` to the journal. They replace any existing entries from their first index on. */
  onWritten(entries: readonly Entry[]): void {
    const from = entries[0]?.index;
    if (from === undefined) return;

    const first = this.#tail[0]?.index ?? from;
    if (from < first) {
      this.#tail = [];
      this.#tailBytes = 0;
    }
    while ((this.#tail.at(-1)?.index ?? 0) >= from) this.#tailBytes -= memoryBytes(this.#tail.pop() as Entry);

    for (const entry of entries) {
      this.#tail.push(entry);
      this.#tailBytes += memoryBytes(entry);
    }

    if (this.#tailBytes > this.#maxTailBytes) this.#evictHalf();
  }

  /** Evicts half of the cache at once, to amortize the cost of copying the rest. */
  #evictHalf(): void {
    let count = 0;
    while (count < this.#tail.length - 1 && this.#tailBytes > this.#maxTailBytes / 2) {
      this.#tailBytes -= memoryBytes(this.#tail[count] as Entry);
      count += 1;
    }
    this.#tail = this.#tail.slice(count);
  }
}

function memoryBytes({ data }: Entry): number {
  return entryOverheadBytes + data.length;
}

/**
 * Entries that predate the cluster have term 0 in the journal, but in Raft that means "no entry". We treat them as term
 * 1, which only the bootstrap node can have led.
 */
function termOf(index: number, term: number): number {
  return index === 0 ? 0 : Math.max(1, term);
}

function withTerm(entry: Entry): Entry {
  return entry.term === 0 ? { ...entry, term: 1 } : entry;
}
