/**
 * Which of many timers is due next. An indexed 4-ary min-heap over typed arrays: 20 bytes an item, no
 * allocation per operation, no object the garbage collector would have to visit.
 *
 * Items are small integers (slots in the caller's tables), so memory follows the largest item ever set, not
 * the number of items. Of equal due times the one with the smaller rank comes first, then the smaller item, whatever the
 * order of insertion, so that the order of work depends on the state alone and not on its history.
 *
 *     index      0 1 2   3     4 5 6 7        8 9 10 11   12 …
 *                unused  root  its children   children of 4, of 5 …
 *
 * With the root at 3 the children of `i` are `4i - 8 …  4i - 5`: four due times that start at a multiple of
 * four and so share a cache line. It also leaves position 0 to mean "not in the queue".
 */

import { assert } from "../../primitives/assert.ts";
import { wordColumn } from "../state/column.ts";

const root = 3;
/** Memory above this is freed when the queue is empty: a million items may be due at a start, but rarely later. */
const keptLengthMax = 2 ** 16;

/** Items must be below this; it bounds what one wrong slot number could make the queue allocate. */
export const dueQueueItemMax = 2 ** 28;

/** A priority queue of integer items by due time; see the head of this file. */
export class DueQueue {
  #dueMs: Float64Array;
  /** The low 32 bits of the rank, and the item, by heap index: side by side, as a comparison of equal due times needs both. */
  #words: Uint32Array;
  /** Heap index by item; 0 when the item is not in the queue. */
  #positions: Uint32Array;
  /** One past the last heap index in use. */
  #end = root;

  /** `capacity`: the number of items that fit before the queue first grows. */
  constructor(capacity = 16) {
    assert(Number.isInteger(capacity) && capacity >= 1 && capacity <= dueQueueItemMax, "capacity is in range");
    this.#dueMs = new Float64Array(root + capacity);
    this.#words = new Uint32Array(2 * (root + capacity));
    this.#positions = new Uint32Array(capacity);
  }

  get size(): number {
    return this.#end - root;
  }

  /**
   * Puts `item` into the queue, or moves it, so that it is due at `dueMs` (finite). `rank`: its order among those due at the same time, a
   * whole number. These ranks should differ by less than 2^31, because only 32 bits are kept.
   */
  set(item: number, dueMs: number, rank = 0): void {
    checkItem(item, dueMs);
    if (item >= this.#positions.length) this.#growItems(item + 1);
    const position = wordAt(this.#positions, item);
    if (position === 0) {
      if (this.#end === this.#dueMs.length) this.#growHeap();
      this.#end += 1;
      this.#rise(this.#end - 1, item, dueMs, rank);
    } else {
      this.#settle(position, item, dueMs, rank);
    }
  }

  /** Takes `item` out; false when it was not in. */
  remove(item: number): boolean {
    const position = this.#positions[item] ?? 0;
    if (position === 0) return false;
    this.#positions[item] = 0;
    this.#end -= 1;
    const end = this.#end;
    // The last item fills the hole; it may belong above or below it.
    if (position < end) {
      this.#settle(position, this.#itemAt(end), msAt(this.#dueMs, end), this.#rankAt(end));
    } else if (end === root && this.#dueMs.length > keptLengthMax) {
      this.#giveBack();
    }
    return true;
  }

  has(item: number): boolean {
    return (this.#positions[item] ?? 0) !== 0;
  }

  /** The item that is due first, or -1 when the queue is empty. */
  peek(): number {
    return this.#end === root ? -1 : this.#itemAt(root);
  }

  /** When the first item is due, or `Infinity` when the queue is empty. */
  peekDueMs(): number {
    return this.#end === root ? Number.POSITIVE_INFINITY : msAt(this.#dueMs, root);
  }

  /** Whether an item would come before all that are here. */
  wouldBeFirst(item: number, dueMs: number, rank: number): boolean {
    return this.#end === root || this.#isBefore(dueMs, rank, item, root);
  }

  /** How many items are due at `dueMs` or before. The work grows with that number, not with the queue. */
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

  /** Takes the first item out and returns it, or -1 when the queue is empty. */
  pop(): number {
    const item = this.peek();
    if (item >= 0) this.remove(item);
    return item;
  }

  #settle(position: number, item: number, dueMs: number, rank: number): void {
    const isEarlier = position > root && this.#isBefore(dueMs, rank, item, parentOf(position));
    if (isEarlier) this.#rise(position, item, dueMs, rank);
    else this.#sink(position, item, dueMs, rank);
  }

  /** Writes the item at `position` or at that of an ancestor that is due after it. */
  #rise(from: number, item: number, dueMs: number, rank: number): void {
    let position = from;
    for (let parent = parentOf(position); position > root; parent = parentOf(position)) {
      if (!this.#isBefore(dueMs, rank, item, parent)) break;
      this.#write(position, this.#itemAt(parent), msAt(this.#dueMs, parent), this.#rankAt(parent));
      position = parent;
    }
    this.#write(position, item, dueMs, rank);
  }

  /**
   * Writes the item at `position` or at that of a descendant that is due before it. Most items belong near the leaves. So the earliest
   * children move up all the way, without a comparison with the item, which then rises.
   */
  #sink(from: number, item: number, dueMs: number, rank: number): void {
    const times = this.#dueMs;
    const words = this.#words;
    const end = this.#end;
    let position = from;
    for (let first = 4 * position - 8; first < end; first = 4 * position - 8) {
      const afterLast = Math.min(first + 4, end);
      let child = first;
      for (let other = first + 1; other < afterLast; other++) {
        const lead =
          msAt(times, other) - msAt(times, child) ||
          (wordAt(words, 2 * other) - wordAt(words, 2 * child)) | 0 ||
          wordAt(words, 2 * other + 1) - wordAt(words, 2 * child + 1);
        if (lead < 0) child = other;
      }
      this.#write(position, wordAt(words, 2 * child + 1), msAt(times, child), wordAt(words, 2 * child));
      position = child;
    }
    this.#rise(position, item, dueMs, rank);
  }

  /** Whether an item comes before the one at a heap index. */
  #isBefore(dueMs: number, rank: number, item: number, index: number): boolean {
    return isBefore(dueMs, rank, item, msAt(this.#dueMs, index), this.#rankAt(index), this.#itemAt(index));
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

  #giveBack(): void {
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

function checkItem(item: number, dueMs: number): void {
  assert(item >= 0 && item < dueQueueItemMax && Number.isInteger(item), "item is a slot number");
  assert(Number.isFinite(dueMs), "a due time is finite");
}

function isBefore(
  dueMs: number,
  rank: number,
  item: number,
  otherMs: number,
  otherRank: number,
  other: number,
): boolean {
  if (dueMs !== otherMs) return dueMs < otherMs;
  // As a signed number of 32 bits, the difference is right also where the low bits of a rank start from 0 again.
  const lead = (rank - otherRank) | 0;
  return lead === 0 ? item < other : lead < 0;
}

function parentOf(index: number): number {
  return (index >> 2) + 2;
}

// The compiler cannot know that each index is below the length. Two functions, so that each stays fast for one type of
// array.
function msAt(numbers: Float64Array, index: number): number {
  return numbers[index] as number;
}

function wordAt(words: Uint32Array, index: number): number {
  return words[index] as number;
}

/** Stands for an item that has left a line. */
const gap = -1;
const placesMin = 4;

/**
 * A `DueQueue` for a backlog, whose items mostly come in the order in which they are due. These are kept in a sorted array, the line, where
 * a change takes constant time. Only items that come out of order go into a heap.
 */
export class DueLine implements Omit<DueQueue, "wouldBeFirst"> {
  readonly #others = new DueQueue(1);
  /** By place, from `#first` to before `#end`. Place 0 is unused. Neither end of the line is a gap. */
  #dueMs = new Float64Array(placesMin);
  #ranks = new Uint32Array(placesMin);
  #items = new Int32Array(placesMin);
  /** By item; 0 when it is not in the line. */
  #places = wordColumn();
  #first = 1;
  #end = 1;
  #count = 0;

  get size(): number {
    return this.#count + this.#others.size;
  }

  set(item: number, dueMs: number, rank = 0): void {
    checkItem(item, dueMs);
    this.remove(item);
    const last = this.#end - 1;
    if (
      this.#count > 0 &&
      isBefore(dueMs, rank, item, msAt(this.#dueMs, last), wordAt(this.#ranks, last), this.#itemAt(last))
    ) {
      this.#others.set(item, dueMs, rank);
      return;
    }
    if (this.#end === this.#items.length) this.#fit();
    this.#append(item, dueMs, rank);
    this.#count += 1;
  }

  remove(item: number): boolean {
    const place = this.#places.get(item);
    if (place === 0) return this.#others.size > 0 && this.#others.remove(item);
    this.#places.set(item, 0);
    this.#items[place] = gap;
    this.#count -= 1;
    if (this.#count > 0) {
      while (this.#itemAt(this.#first) === gap) this.#first += 1;
      while (this.#itemAt(this.#end - 1) === gap) this.#end -= 1;
      return true;
    }
    this.#first = 1;
    this.#end = 1;
    if (this.#items.length > keptLengthMax) this.#giveBack();
    return true;
  }

  has(item: number): boolean {
    return this.#places.get(item) !== 0 || this.#others.has(item);
  }

  peek(): number {
    if (this.#count === 0) return this.#others.peek();
    const first = this.#first;
    const item = this.#itemAt(first);
    return this.#others.wouldBeFirst(item, msAt(this.#dueMs, first), wordAt(this.#ranks, first))
      ? item
      : this.#others.peek();
  }

  peekDueMs(): number {
    const othersMs = this.#others.peekDueMs();
    return this.#count === 0 ? othersMs : Math.min(othersMs, msAt(this.#dueMs, this.#first));
  }

  countUntil(dueMs: number): number {
    let count = this.#others.countUntil(dueMs);
    for (let at = this.#first; at < this.#end && msAt(this.#dueMs, at) <= dueMs; at++) {
      if (this.#itemAt(at) !== gap) count += 1;
    }
    return count;
  }

  pop(): number {
    const item = this.peek();
    if (item >= 0) this.remove(item);
    return item;
  }

  #append(item: number, dueMs: number, rank: number): void {
    const place = this.#end++;
    this.#dueMs[place] = dueMs;
    this.#ranks[place] = rank;
    this.#items[place] = item;
    this.#places.set(item, place);
  }

  /** Moves the items to the first places, without gaps, so that at least as many places are free as there are items. */
  #fit(): void {
    const [dueMs, ranks, items, first, end] = [this.#dueMs, this.#ranks, this.#items, this.#first, this.#end];
    const length = placesMin + 2 * this.#count;
    if (length > items.length) this.#allocate(length);
    this.#first = 1;
    this.#end = 1;
    for (let at = first; at < end; at++) {
      if (items[at] !== gap) this.#append(items[at] as number, msAt(dueMs, at), wordAt(ranks, at));
    }
  }

  #giveBack(): void {
    this.#allocate(placesMin);
    this.#places = wordColumn();
  }

  #allocate(length: number): void {
    this.#dueMs = new Float64Array(length);
    this.#ranks = new Uint32Array(length);
    this.#items = new Int32Array(length);
  }

  #itemAt(place: number): number {
    return this.#items[place] as number;
  }
}

/** Objects by due time. The number from `add` removes one again. */
export class TimedSet<T> {
  readonly #queue = new DueLine();
  readonly #items: (T | undefined)[] = [];
  readonly #free: number[] = [];

  get size(): number {
    return this.#queue.size;
  }

  /** The earliest due time; Infinity when it is empty. */
  peekDueMs(): number {
    return this.#queue.peekDueMs();
  }

  /** The earliest item, or undefined when it is empty. */
  peek(): T | undefined {
    return this.#queue.size === 0 ? undefined : this.#items[this.#queue.peek()];
  }

  /** Holds `item` until `dueMs`; returns the handle for `remove`. `rank`: its order among those due at the same time. */
  add(item: T, dueMs: number, rank = 0): number {
    const handle = this.#free.pop() ?? this.#items.length;
    this.#items[handle] = item;
    this.#queue.set(handle, dueMs, rank);
    return handle;
  }

  /** Removes an item, if it is still there. */
  remove(handle: number): void {
    if (!this.#queue.remove(handle)) return;
    this.#items[handle] = undefined;
    this.#free.push(handle);
  }

  /** Takes the earliest item out if it is due at `nowMs`. */
  takeDue(nowMs: number): T | undefined {
    if (this.#queue.size === 0 || this.#queue.peekDueMs() > nowMs) return undefined;
    const handle = this.#queue.pop();
    const item = this.#items[handle];
    this.#items[handle] = undefined;
    this.#free.push(handle);
    return item;
  }
}
