/**
 * A two-way map between IDs and timer indexes that allocates no string or object per ID. Each ID costs 12 bytes plus its UTF-8.
 *
 * The bytes live in a slab. They're indexed by a hash table whose buckets are chains through the timer indexes. The table grows by one
 * bucket per ID (Litwin, "Linear hashing", VLDB 1980), splitting buckets in order, so it never rehashes everything at once, and removals
 * leave no tombstones.
 *
 *     link = tag * 2^24 + index     tag: 1 to 255, from the hash, which avoids nearly all failed comparisons;
 *                                   0 ends a chain
 */

import { assert } from "../../primitives/assert.ts";
import { copyBytes, isAscii, readUtf8, sameBytes, writeUtf8 } from "../../primitives/bytes.ts";
import { wordColumn } from "./column.ts";
import { IdSlab, slabEntryBytesMax } from "./id-slab.ts";

const slotsMax = 2 ** 24;
const slotMask = slotsMax - 1;
const bucketsMin = 16;
/** In UTF-16 code units, each of which takes at most three bytes. */
const unitsMax = slabEntryBytesMax;
/** How many IDs to cache as strings: a power of two, and more than the usual number of concurrent runs. */
const latestCount = 2_048;
/** Restored IDs are linked in partitions of 2^15 buckets. */
const partShift = 15;
/** A sink for the loop that prefetches chains into the CPU cache. Without it, V8 would eliminate the loop. */
const fetched = new Uint32Array(1);

/** Stores IDs of 1 to 255 UTF-8 bytes, each at an index below 2^24. */
export class IdTable {
  readonly #slab = new IdSlab();
  /** Each ID's position in the slab, or 0 if the index is unused. */
  readonly #positions = wordColumn();
  /** The next link in each ID's chain. For a restored ID that isn't linked yet, its hash. */
  readonly #next = wordColumn();
  /** The first link in each bucket's chain. */
  readonly #heads = wordColumn();
  #bucketCount = bucketsMin;
  /** The bucket count rounded up to a power of two, minus one. */
  #bucketMask = bucketsMin - 1;
  #size = 0;
  /** Scratch space for encoding the caller's ID. */
  readonly #scratch = new DataView(new ArrayBuffer(3 * unitsMax));
  /** The last ID that `slotOf` didn't find, with its hash and its end offset in the scratch space. It's likely to be inserted next. */
  #missing: string | undefined;
  #missingHash = 0;
  #missingEnd = 0;
  /** A direct-mapped cache of recently read IDs, and their indexes plus 1. Each run reads its timer's ID several times. */
  readonly #latestIds: string[] = Array.from({ length: latestCount }, () => "");
  readonly #latestSlots = new Uint32Array(latestCount);

  get size(): number {
    return this.#size;
  }

  /** The bytes allocated for the IDs themselves. */
  get textBytes(): number {
    return this.#slab.bytes;
  }

  /** Whether an index is in use. */
  has(slot: number): boolean {
    return this.#positionOf(slot) !== 0;
  }

  slotOf(id: string): number | undefined {
    // Creating a timer checks several times whether it exists.
    if (id === this.#missing) return undefined;
    this.#missing = undefined;
    if (id.length > unitsMax) return undefined;
    const end = writeUtf8(id, this.#scratch, 0);
    const hash = idHash(this.#scratch, 0, end);
    const slot = this.#find(this.#scratch, 0, end, hash);
    if (slot >= 0) return slot;
    this.#missing = id;
    this.#missingHash = hash;
    this.#missingEnd = end;
    return undefined;
  }

  /** Returns the ID at an index. A cache miss allocates a string, which takes about 0.1 µs. */
  idOf(slot: number): string | undefined {
    const cell = slot % latestCount;
    if (this.#latestSlots[cell] === slot + 1) return this.#latestIds[cell];
    if (!this.has(slot)) return undefined;
    const id = this.read(slot);
    this.#latestSlots[cell] = slot + 1;
    this.#latestIds[cell] = id;
    return id;
  }

  /** Like `idOf`, but bypasses the cache, for one-off reads. The index must be in use. */
  read(slot: number): string {
    const position = this.#positionOf(slot);
    const offset = this.#slab.offsetAt(position);
    return readUtf8(this.#slab.bytesAt(position), offset, offset + this.#slab.lengthAt(position));
  }

  /**
   * Returns the part of an ID before the first `mark`, which must not be ASCII. Returns undefined, without allocating, if there's no
   * `mark`.
   */
  partBefore(slot: number, mark: DataView): string | undefined {
    const position = this.#positionOf(slot);
    if (position === 0) return undefined;
    const bytes = this.#slab.bytesAt(position);
    const from = this.#slab.offsetAt(position);
    const to = from + this.#slab.lengthAt(position);
    if (isAscii(bytes, from, to)) return undefined;
    const last = to - mark.byteLength;
    for (let at = from; at <= last; at++) if (isPartAt(mark, bytes, at)) return readUtf8(bytes, from, at);
    return undefined;
  }

  /** Returns an ID's length in UTF-8 bytes, or 0 if the index is unused. */
  byteLengthOf(slot: number): number {
    const position = this.#positionOf(slot);
    return position === 0 ? 0 : this.#slab.lengthAt(position);
  }

  /** Copies an ID's UTF-8 into `target` at offset `at`, and returns the end offset. There must be enough room. */
  copyInto(slot: number, target: DataView, at: number): number {
    const position = this.#positionOf(slot);
    assert(position !== 0, "the index is in use");
    const offset = this.#slab.offsetAt(position);
    const length = this.#slab.lengthAt(position);
    copyBytes(this.#slab.bytesAt(position), offset, target, at, length);
    return at + length;
  }

  /** Inserts a new ID at an unused index. */
  insert(slot: number, id: string): void {
    if (id !== this.#missing) assert(this.slotOf(id) === undefined, "the ID is new");
    assert(this.#missing !== undefined, "an ID has at most 255 bytes");
    this.#put(slot, this.#scratch, 0, this.#missingEnd, this.#missingHash);
  }

  /** Inserts an ID from `bytes[from..to)` while restoring a snapshot. It can't be looked up until `linkRestored` is called. */
  restore(slot: number, bytes: DataView, from: number, to: number): void {
    this.#enter(slot, bytes, from, to);
    this.#next.set(slot, idHash(bytes, from, to));
  }

  /**
   * Builds the hash table once every ID has been restored, at indexes below `slotCount`. Returns false if there's a duplicate.
   *
   * IDs are linked in approximate bucket order, so that the working set fits in the CPU cache. That halves the time for a million IDs.
   */
  linkRestored(slotCount: number): boolean {
    this.#bucketCount = Math.max(bucketsMin, this.#size);
    while (this.#bucketMask < this.#bucketCount - 1) this.#bucketMask = this.#bucketMask * 2 + 1;
    const ends = new Uint32Array((this.#bucketCount >>> partShift) + 2);
    for (let slot = 0; slot < slotCount; slot++) {
      if (this.has(slot)) (ends[this.#partOf(this.#nextOf(slot)) + 1] as number) += 1;
    }
    for (let part = 1; part < ends.length; part++) (ends[part] as number) += ends[part - 1] as number;
    const slots = new Uint32Array(this.#size);
    const hashes = new Uint32Array(this.#size);
    for (let slot = 0; slot < slotCount; slot++) {
      if (!this.has(slot)) continue;
      const hash = this.#nextOf(slot);
      const part = this.#partOf(hash);
      const at = ends[part] as number;
      ends[part] = at + 1;
      slots[at] = slot;
      hashes[at] = hash;
    }
    for (let i = 0; i < slots.length; i++) {
      if (!this.#linkNew(slots[i] as number, hashes[i] as number)) return false;
    }
    return true;
  }

  /** Removes the IDs at these indexes. */
  remove(slots: readonly number[]): void {
    const buckets = slots.map((slot) => this.#bucketOf(this.#hashOf(slot)));
    // Cache misses dominate here. A read-only pass lets the CPU overlap them.
    for (const bucket of buckets) fetched[0] = this.#nextOf(this.#heads.get(bucket) & slotMask);
    for (let i = 0; i < slots.length; i++) this.#empty(slots[i] as number, buckets[i] as number);
    this.#compact();
  }

  #empty(slot: number, bucket: number): void {
    const position = this.#positionOf(slot);
    assert(position !== 0, "the index is in use");
    this.#unlink(slot, bucket);
    this.#positions.set(slot, 0);
    this.#next.set(slot, 0);
    this.#slab.drop(position);
    if (this.#latestSlots[slot % latestCount] === slot + 1) this.#latestSlots[slot % latestCount] = 0;
    this.#size -= 1;
  }

  #put(slot: number, bytes: DataView, from: number, to: number, hash: number): void {
    this.#enter(slot, bytes, from, to);
    this.#link(slot, hash);
    if (this.#size > this.#bucketCount) this.#splitNext();
    this.#compact();
  }

  #enter(slot: number, bytes: DataView, from: number, to: number): void {
    assert(Number.isInteger(slot) && slot >= 0 && slot < slotsMax, "the index is below 2^24");
    assert(!this.has(slot), "the index is unused");
    this.#missing = undefined;
    this.#positions.set(slot, this.#slab.put(bytes, from, to));
    this.#size += 1;
  }

  /** Links a restored ID. Returns false if it's a duplicate. */
  #linkNew(slot: number, hash: number): boolean {
    const tag = tagOf(hash);
    for (let link = this.#heads.get(this.#bucketOf(hash)); link !== 0; link = this.#nextOf(link & slotMask)) {
      if (link >>> 24 === tag && this.#isSame(slot, link & slotMask)) return false;
    }
    this.#link(slot, hash);
    return true;
  }

  #find(bytes: DataView, from: number, to: number, hash: number): number {
    const tag = tagOf(hash);
    let link = this.#heads.get(this.#bucketOf(hash));
    while (link !== 0) {
      const slot = link & slotMask;
      if (link >>> 24 === tag && this.#isAt(slot, bytes, from, to)) return slot;
      link = this.#nextOf(slot);
    }
    return -1;
  }

  /** Whether two indexes hold the same ID. */
  #isSame(slot: number, other: number): boolean {
    const position = this.#positionOf(other);
    const offset = this.#slab.offsetAt(position);
    return this.#isAt(slot, this.#slab.bytesAt(position), offset, offset + this.#slab.lengthAt(position));
  }

  #isAt(slot: number, bytes: DataView, from: number, to: number): boolean {
    const position = this.#positionOf(slot);
    const length = this.#slab.lengthAt(position);
    if (length !== to - from) return false;
    return sameBytes(this.#slab.bytesAt(position), this.#slab.offsetAt(position), bytes, from, length);
  }

  #bucketOf(hash: number): number {
    const bucket = hash & this.#bucketMask;
    return bucket < this.#bucketCount ? bucket : bucket & (this.#bucketMask >>> 1);
  }

  /** A partition is a run of adjacent buckets. */
  #partOf(hash: number): number {
    return this.#bucketOf(hash) >>> partShift;
  }

  #link(slot: number, hash: number): void {
    const bucket = this.#bucketOf(hash);
    this.#next.set(slot, this.#heads.get(bucket));
    this.#heads.set(bucket, tagOf(hash) * slotsMax + slot);
  }

  #unlink(slot: number, bucket: number): void {
    const next = this.#nextOf(slot);
    let before = this.#heads.get(bucket) & slotMask;
    if (before === slot) {
      this.#heads.set(bucket, next);
      return;
    }
    while ((this.#nextOf(before) & slotMask) !== slot) before = this.#nextOf(before) & slotMask;
    this.#next.set(before, next);
  }

  /** Adds a bucket by splitting an existing bucket's chain. */
  #splitNext(): void {
    if (this.#bucketCount > this.#bucketMask) this.#bucketMask = this.#bucketMask * 2 + 1;
    const from = this.#bucketCount & (this.#bucketMask >>> 1);
    this.#bucketCount += 1;
    let link = this.#heads.get(from);
    this.#heads.set(from, 0);
    while (link !== 0) {
      const slot = link & slotMask;
      link = this.#nextOf(slot);
      this.#link(slot, this.#hashOf(slot));
    }
  }

  /** Moves live entries out of sparse blocks. That can fill up the current block, which may then be sparse itself. */
  #compact(): void {
    for (let block = this.#slab.takeSparse(); block >= 0; block = this.#slab.takeSparse()) {
      this.#slab.visit(block, (position) => this.#move(position));
      this.#slab.release(block);
    }
  }

  /** Reinserts the entry at `position` into the slab if it's still live. */
  #move(position: number): void {
    const bytes = this.#slab.bytesAt(position);
    const from = this.#slab.offsetAt(position);
    const to = from + this.#slab.lengthAt(position);
    let link = this.#heads.get(this.#bucketOf(idHash(bytes, from, to)));
    while (link !== 0 && this.#positionOf(link & slotMask) !== position) link = this.#nextOf(link & slotMask);
    if (link !== 0) this.#positions.set(link & slotMask, this.#slab.put(bytes, from, to));
  }

  #positionOf(slot: number): number {
    return this.#positions.get(slot);
  }

  #nextOf(slot: number): number {
    return this.#next.get(slot);
  }

  #hashOf(slot: number): number {
    const position = this.#positionOf(slot);
    const offset = this.#slab.offsetAt(position);
    return idHash(this.#slab.bytesAt(position), offset, offset + this.#slab.lengthAt(position));
  }
}

function isPartAt(part: DataView, bytes: DataView, at: number): boolean {
  for (let i = 0; i < part.byteLength; i++) if (bytes.getUint8(at + i) !== part.getUint8(i)) return false;
  return true;
}

function tagOf(hash: number): number {
  return Math.max(1, hash >>> 24);
}

/** `idHash` values are never persisted, so these seeds can change between versions. */

const seedA = 0x243f6a88;
const seedB = 0x85a308d3 | 0;

/**
 * Returns a 32-bit hash of `bytes[from..to)`.
 *
 * It runs two 32-bit lanes over four-byte words, then applies MurmurHash3's finalizer. With 64 bits of state, an attacker can't build
 * colliding IDs out of colliding pieces, as they can with FNV or MurmurHash3.
 */
export function idHash(bytes: DataView, from: number, to: number): number {
  let a = seedA ^ (to - from);
  let b = seedB;
  for (let at = from; at < to; at += 4) {
    // A short final word is zero-padded. The length in the seed distinguishes the padding from real zeros.
    const word = at + 4 <= to ? bytes.getInt32(at, true) : lastWord(bytes, at, to);
    a = Math.imul(a ^ word, 0x2545f491);
    a = (a << 13) | (a >>> 19);
    b = Math.imul((b + word) | 0, 0x3c6ef373) ^ a;
    b = (b << 17) | (b >>> 15);
  }
  let hash = a ^ Math.imul(b, 0x9e3779b1);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}

function lastWord(bytes: DataView, at: number, to: number): number {
  let word = 0;
  for (let i = at; i < to; i++) word |= bytes.getUint8(i) << (8 * (i - at));
  return word;
}
