import { type Entry, entryBytes, readEntry, taskHashBits, writeEntry } from "./tombstone-entries.ts";

/** Twelve bits of an ID's hash select its part, which leaves room in the entry for its task's. */
export const partCount = 1 << taskHashBits;

const cacheLineBytes = 64;
/** Up to this size, a loop moves entries faster than `copyWithin`. */
const maxMovedBytes = 24 * entryBytes;

/** Returns the next capacity for a part: an eighth more, but at least 24 more entries, since allocation is slow. */
export function grownCapacity(length: number): number {
  return length + Math.max(length >> 3, 24 * entryBytes);
}

/** An array of encoded entries, sorted by hash. Positions are byte offsets. It also serves to collect a group. */
export class Part {
  length: number;
  /** Restored parts are sorted lazily, since sorting would otherwise dominate startup time. */
  isSorted = true;
  /** Whether a checkpoint holds a reference to it, in which case it must not change. */
  isFrozen = false;
  #bytes: Uint8Array;
  #view: DataView;

  /** Copies `bytes`. */
  constructor(bytes: Uint8Array, capacity: number) {
    this.length = bytes.length;
    this.#bytes = new Uint8Array(capacity);
    this.#bytes.set(bytes);
    this.#view = new DataView(this.#bytes.buffer, 0, capacity);
  }

  get bytes(): Uint8Array {
    return this.#bytes.subarray(0, this.length);
  }

  get view(): DataView {
    return this.#view;
  }

  /** Estimates the index of a hash from its first word. Hashes are uniformly distributed. */
  #estimateIndex(word: number): number {
    return Math.floor((word / 2 ** 32) * (this.length / entryBytes));
  }

  /** Prefetches the bytes around a hash's expected position into the CPU cache. */
  prefetch(word: number): number {
    if (this.length === 0) return 0;
    const at = this.#estimateIndex(word) * entryBytes;
    const view = this.#view;
    const before = Math.max(0, at - cacheLineBytes);
    const after = Math.min(this.length - 1, at + cacheLineBytes);
    return view.getUint8(before) ^ view.getUint8(at) ^ view.getUint8(after) ^ view.getUint8(this.length - 1);
  }

  /** Returns a hash's position, or the bitwise complement of its insertion point if it's missing. */
  find(hash: Uint32Array): number {
    this.sorted();
    let at = this.#estimateIndex(hash[0] as number) * entryBytes;
    while (at > 0 && this.#compare(at - entryBytes, hash) >= 0) at -= entryBytes;
    while (at < this.length && this.#compare(at, hash) < 0) at += entryBytes;
    return at < this.length && this.#compare(at, hash) === 0 ? at : ~at;
  }

  #compare(at: number, hash: Uint32Array): number {
    const view = this.#view;
    const first = view.getUint32(at, true) - (hash[0] as number);
    return first === 0 ? (view.getUint32(at + 4, true) >>> taskHashBits) - (hash[1] as number) : first;
  }

  read(at: number): Entry {
    return readEntry(this.#view, at);
  }

  /** Replaces an entry with another of the same ID. */
  update(at: number, entry: Entry): void {
    writeEntry(this.#view, at, entry);
  }

  insert(at: number, hash: Uint32Array, entry: Entry): void {
    this.#makeRoom(at);
    this.#view.setUint32(at, hash[0] as number, true);
    this.#view.setUint32(at + 4, (hash[1] as number) << taskHashBits, true);
    this.update(at, entry);
  }

  #makeRoom(at: number): void {
    if (this.length + entryBytes > this.#bytes.length) this.#resize(grownCapacity(this.length));
    const view = this.#view;
    if (this.length - at > maxMovedBytes) this.#bytes.copyWithin(at + entryBytes, at, this.length);
    else {
      for (let from = this.length - 4; from >= at; from -= 4) {
        view.setInt32(from + entryBytes, view.getInt32(from, true), true);
      }
    }
    this.length += entryBytes;
  }

  remove(at: number): void {
    this.#bytes.copyWithin(at, at + entryBytes, this.length);
    this.length -= entryBytes;
  }

  /** Copies one entry. For 16 bytes this is faster than `copyWithin`. */
  copy(source: DataView, from: number, to: number): void {
    const view = this.#view;
    for (let at = 0; at < entryBytes; at += 4) view.setInt32(to + at, source.getInt32(from + at, true), true);
  }

  /** Appends an entry, overwriting its bytes 12 and 13 with `value`. */
  append(source: DataView, from: number, value: number): void {
    const at = this.length;
    if (at + entryBytes > this.#bytes.length) this.#resize(grownCapacity(this.length));
    this.copy(source, from, at);
    this.#view.setUint16(at + 12, value, true);
    this.length += entryBytes;
    this.isSorted = false;
  }

  sorted(): this {
    if (!this.isSorted) this.#sort();
    this.isSorted = true;
    return this;
  }

  /** Sorts by hash, using a counting sort on the estimated index and an insertion sort to break ties. */
  #sort(): void {
    const source = new DataView(this.bytes.slice().buffer, 0, this.length);
    const ends = new Uint32Array(this.length / entryBytes + 1);
    for (let at = 0; at < this.length; at += entryBytes) {
      (ends[this.#estimateIndex(source.getUint32(at, true)) + 1] as number) += entryBytes;
    }
    for (let bucket = 1; bucket < ends.length; bucket++) (ends[bucket] as number) += ends[bucket - 1] as number;

    // Zeroed entries sort before every hash.
    this.#bytes.fill(0);
    const hash = new Uint32Array(2);
    for (let at = 0; at < this.length; at += entryBytes) {
      hash[0] = source.getUint32(at, true);
      hash[1] = source.getUint32(at + 4, true) >>> taskHashBits;
      const bucket = this.#estimateIndex(hash[0]);
      let to = ends[bucket] as number;
      ends[bucket] = to + entryBytes;
      for (; to > 0 && this.#compare(to - entryBytes, hash) > 0; to -= entryBytes) {
        this.copy(this.#view, to - entryBytes, to);
      }
      this.copy(source, at, to);
    }
  }

  /** Truncates to `length` bytes, and shrinks the buffer if less than half of it is still in use. */
  truncate(length: number): void {
    this.length = length;
    if (2 * length < this.#bytes.length) this.#resize(length);
  }

  #resize(capacity: number): void {
    const resized = new Part(this.bytes, capacity);
    this.#bytes = resized.#bytes;
    this.#view = resized.#view;
  }
}
