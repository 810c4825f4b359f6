/**
 * Finds which of many items is due next. This is an indexed 4-ary min-heap over typed arrays: 20 bytes per item, no
 * allocation per operation, and no objects for the garbage collector to visit.
 *
 * Items are small integers (indexes into the caller's tables), so memory grows with the largest item ever set, not with
 * the item count. Ties on due time are broken by rank and then by item, never by insertion order, so that the order of
 * work depends only on the state.
 *
 *     index      0 1 2   3     4 5 6 7        8 9 10 11   12 …
 *                unused  root  its children   children of 4, of 5 …
 *
 * With the root at 3, the children of `i` are `4i - 8 … 4i - 5`. Their due times start at a multiple of four, and so
 * share a cache line. It also frees position 0 to mean "not in the queue".
 */

import { assert } from "../../primitives/assert.ts";

const root = 3;
/** Larger arrays are freed once the queue is empty. A million items may be due at startup, but rarely after that. */
const maxRetainedLength = 2 ** 16;

/** The exclusive upper bound on items, which limits how much memory one bad index can make the queue allocate. */
export const dueQueueItemLimit = 2 ** 28;

/** A priority queue of integer items, ordered by due time. */
export class DueQueue {
  #dueMs: Float64Array;
  /** The rank's low 32 bits and the item, interleaved by heap index, since breaking a tie needs both. */
  #words: Uint32Array;
  /** Each item's heap index, or 0 if it isn't in the queue. */
  #positions: Uint32Array;
  /** One past the last heap index in use. */
  #end = root;

  /** `capacity` is how many items fit before the queue first grows. */
  constructor(capacity = 16) {
    assert(Number.isInteger(capacity) && capacity >= 1 && capacity <= dueQueueItemLimit, "capacity is in range");
    this.#dueMs = new Float64Array(root + capacity);
    this.#words = new Uint32Array(2 * (root + capacity));
    this.#positions = new Uint32Array(capacity);
  }

  get size(): number {
    return this.#end - root;
  }

  /**
   * Inserts `item`, or moves it if it's already queued. `dueMs` must be finite. `rank` is an integer that breaks ties.
   * Only 32 bits of it are stored, so tied ranks should differ by less than 2^31.
   */
  set(item: number, dueMs: number, rank = 0): void {
    assert(item >= 0 && item < dueQueueItemLimit && Number.isInteger(item), "the item is a valid index");
    assert(Number.isFinite(dueMs), "a due time is finite");

    if (item >= this.#positions.length) this.#growItems(item + 1);
    const position = wordAt(this.#positions, item);
    if (position === 0) {
      if (this.#end === this.#dueMs.length) this.#growHeap();
      this.#end += 1;
      this.#siftUp(this.#end - 1, item, dueMs, rank);
    } else {
      this.#sift(position, item, dueMs, rank);
    }
  }

  /** Removes `item`. Returns false if it wasn't in the queue. */
  remove(item: number): boolean {
    const position = this.#positions[item] ?? 0;
    if (position === 0) return false;

    this.#positions[item] = 0;
    this.#end -= 1;
    const end = this.#end;

    // The last item fills the hole, and may need to move either up or down.
    if (position < end) {
      this.#sift(position, this.#itemAt(end), msAt(this.#dueMs, end), this.#rankAt(end));
    } else if (end === root && this.#dueMs.length > maxRetainedLength) {
      this.#shrink();
    }
    return true;
  }

  has(item: number): boolean {
    return (this.#positions[item] ?? 0) !== 0;
  }

  /** Returns the item that's due first, or -1 if the queue is empty. */
  peek(): number {
    return this.#end === root ? -1 : this.#itemAt(root);
  }

  /** Returns the earliest due time, or Infinity if the queue is empty. */
  peekDueMs(): number {
    return this.#end === root ? Number.POSITIVE_INFINITY : msAt(this.#dueMs, root);
  }

  /** Counts the items due at or before `dueMs`, in time proportional to the result. */
  countUntil(dueMs: number): number {
    const open = [root];
    let count = 0;
    for (let at = open.pop(); at !== undefined; at = open.pop()) {
      if (at >= this.#end || msAt(this.#dueMs, at) > dueMs) continue;
      count += 1;
      const first = 4 * at - 8;
      open.push(first, first + 1, first + 2, first + 3);
    }
    return count;
  }

  /** Removes and returns the first item, or returns -1 if the queue is empty. */
  pop(): number {
    const item = this.peek();
    if (item >= 0) this.remove(item);
    return item;
  }

  #sift(position: number, item: number, dueMs: number, rank: number): void {
    const isEarlier = position > root && this.#isBefore(dueMs, rank, item, parentOf(position));
    if (isEarlier) this.#siftUp(position, item, dueMs, rank);
    else this.#siftDown(position, item, dueMs, rank);
  }

  /** Sifts the item up from heap index `from`. */
  #siftUp(from: number, item: number, dueMs: number, rank: number): void {
    let position = from;
    for (let parent = parentOf(position); position > root; parent = parentOf(position)) {
      if (!this.#isBefore(dueMs, rank, item, parent)) break;
      this.#write(position, this.#itemAt(parent), msAt(this.#dueMs, parent), this.#rankAt(parent));
      position = parent;
    }
    this.#write(position, item, dueMs, rank);
  }

  /**
   * Sifts the item down, bottom-up. Most items belong near the leaves, so we move the hole all the way down without
   * comparing against the item, then sift it back up.
   */
  #siftDown(from: number, item: number, dueMs: number, rank: number): void {
    const times = this.#dueMs;
    const words = this.#words;
    const end = this.#end;

    let position = from;
    for (let first = 4 * position - 8; first < end; first = 4 * position - 8) {
      const afterLast = Math.min(first + 4, end);
      let child = first;
      for (let other = first + 1; other < afterLast; other++) {
        const order =
          msAt(times, other) - msAt(times, child) ||
          (wordAt(words, 2 * other) - wordAt(words, 2 * child)) | 0 ||
          wordAt(words, 2 * other + 1) - wordAt(words, 2 * child + 1);
        if (order < 0) child = other;
      }
      this.#write(position, wordAt(words, 2 * child + 1), msAt(times, child), wordAt(words, 2 * child));
      position = child;
    }

    this.#siftUp(position, item, dueMs, rank);
  }

  /** Whether an item comes before the one at `index` in the heap. */
  #isBefore(dueMs: number, rank: number, item: number, index: number): boolean {
    const otherMs = msAt(this.#dueMs, index);
    if (dueMs !== otherMs) return dueMs < otherMs;

    // Taking the difference as a signed 32-bit integer keeps it correct when a rank's low bits wrap around.
    const order = (rank - this.#rankAt(index)) | 0;
    return order === 0 ? item < this.#itemAt(index) : order < 0;
  }

  #write(index: number, item: number, dueMs: number, rank: number): void {
    this.#dueMs[index] = dueMs;
    this.#words[2 * index] = rank;
    this.#words[2 * index + 1] = item;
    this.#positions[item] = index;
  }

  #rankAt(index: number): number {
    return wordAt(this.#words, 2 * index);
  }

  #itemAt(index: number): number {
    return wordAt(this.#words, 2 * index + 1);
  }

  #shrink(): void {
    this.#dueMs = new Float64Array(root + 16);
    this.#words = new Uint32Array(2 * (root + 16));
    this.#positions = new Uint32Array(16);
  }

  #growItems(needed: number): void {
    const positions = new Uint32Array(Math.max(needed, this.#positions.length * 2));
    positions.set(this.#positions);
    this.#positions = positions;
  }

  #growHeap(): void {
    const length = root + (this.#dueMs.length - root) * 2;
    const dueMs = new Float64Array(length);
    const words = new Uint32Array(2 * length);

    dueMs.set(this.#dueMs);
    words.set(this.#words);
    this.#dueMs = dueMs;
    this.#words = words;
  }
}

function parentOf(index: number): number {
  return (index >> 2) + 2;
}

// The compiler can't prove that these indexes are in bounds. There are two functions so that each stays monomorphic.
function msAt(numbers: Float64Array, index: number): number {
  return numbers[index] as number;
}

function wordAt(words: Uint32Array, index: number): number {
  return words[index] as number;
}

/** A set of objects ordered by due time. `add` returns a handle for `remove`. */
export class TimedSet<T> {
  readonly #queue = new DueQueue(1);
  readonly #items: (T | undefined)[] = [];
  readonly #free: number[] = [];

  get size(): number {
    return this.#queue.size;
  }

  /** Returns the earliest due time, or Infinity if the set is empty. */
  peekDueMs(): number {
    return this.#queue.peekDueMs();
  }

  /** Returns the earliest item, or undefined if the set is empty. */
  peek(): T | undefined {
    return this.#queue.size === 0 ? undefined : this.#items[this.#queue.peek()];
  }

  /** Adds `item` and returns a handle for `remove`. `rank` breaks ties between equal due times. */
  add(item: T, dueMs: number, rank = 0): number {
    const handle = this.#free.pop() ?? this.#items.length;
    this.#items[handle] = item;
    this.#queue.set(handle, dueMs, rank);
    return handle;
  }

  /** Removes an item if it's still in the set. */
  remove(handle: number): void {
    if (!this.#queue.remove(handle)) return;
    this.#items[handle] = undefined;
    this.#free.push(handle);
  }

  /** Removes and returns the earliest item if it's due by `nowMs`. */
  takeDue(nowMs: number): T | undefined {
    if (this.#queue.size === 0 || this.#queue.peekDueMs() > nowMs) return undefined;

    const handle = this.#queue.pop();
    const item = this.#items[handle];
    this.#items[handle] = undefined;
    this.#free.push(handle);
    return item;
  }
}
