/** The log on a node's disk, as the core reads it: recent entries from memory, older ones from the journal. */

import type { ReplicaJournal } from "../../ports.ts";
import type { InitialState, Storage } from "../core/config.ts";
import { type ConfState, type Entry, limitBytes, type Snapshot } from "../core/entry.ts";

/** Memory for recent entries, which followers that are nearly up to date need. */
const tailBytesMax = 4 * 1024 * 1024;
/** Memory of an entry besides its data: four objects and an allocation. */
const bytesAnEntry = 500;

/** The storage of one node. */
export class StableLog implements Storage {
  readonly #journal: ReplicaJournal;
  readonly #confState: ConfState;
  readonly #snapshot: () => Snapshot | undefined;
  readonly #tailBytesMax: number;
  #tail: Entry[] = [];
  /** The memory that it uses. */
  #tailBytes = 0;

  /**
   * `confState` is that of the last applied entry. `snapshot` returns the snapshot for followers that lack too much.
   */
  constructor(
    journal: ReplicaJournal,
    confState: ConfState,
    snapshot: () => Snapshot | undefined,
    bytesMax = tailBytesMax,
  ) {
    this.#journal = journal;
    this.#confState = confState;
    this.#snapshot = snapshot;
    this.#tailBytesMax = bytesMax;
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

  /** The journal now has `entries`, which replace everything from the first of them on. */
  wrote(entries: readonly Entry[]): void {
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
    if (this.#tailBytes > this.#tailBytesMax) this.#forgetHalf();
  }

  /** Removes half at a time, so that each entry is moved about once. */
  #forgetHalf(): void {
    let count = 0;
    while (count < this.#tail.length - 1 && this.#tailBytes > this.#tailBytesMax / 2) {
      this.#tailBytes -= memoryBytes(this.#tail[count] as Entry);
      count += 1;
    }
    this.#tail = this.#tail.slice(count);
  }
}

function memoryBytes({ data }: Entry): number {
  return bytesAnEntry + data.length;
}

/**
 * Entries from before there was a cluster have term 0 in the journal, which means "no entry" in Raft. They count as
 * written in term 1, in which only the founder was leader.
 */
function termOf(index: number, term: number): number {
  return index === 0 ? 0 : Math.max(1, term);
}

function withTerm(entry: Entry): Entry {
  return entry.term === 0 ? { ...entry, term: 1 } : entry;
}
