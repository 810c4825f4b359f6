/**
 * A two-way map between IDs and item indexes that allocates no string or object per ID. Each ID costs about 14 bytes
 * plus its UTF-8.
 *
 * The bytes live in a slab. They're indexed by a hash table whose buckets are chains through the item indexes. The
 * table grows by one bucket per ID (Litwin, "Linear hashing", VLDB 1980), splitting buckets in order, so it never
 * rehashes everything at once, and removals leave no tombstones.
 *
 *     link = tag * 2^24 + index     tag: 1 to 255, from the hash, which avoids nearly all failed comparisons;
 *                                   0 ends a chain
 */

import { assert } from "../../../primitives/assert.ts";
import { copyBytes, isAscii, readUtf8, sameBytes, writeUtf8 } from "../../../primitives/bytes.ts";
import { maxTimerIdBytes } from "../../model/ids.ts";
import { wordColumn } from "../column.ts";
import { IdSlab } from "./id-slab.ts";

const maxIndexes = 2 ** 24;
const indexMask = maxIndexes - 1;
const minBuckets = 16;
/** In UTF-16 code units, each of which takes at most three bytes. */
const maxIdLength = maxTimerIdBytes;
/** How many IDs to cache as strings: a power of two, and more than the usual number of concurrent runs. */
const cacheSize = 2_048;
/** Restored IDs are linked in partitions of 2^15 buckets. */
const partitionShift = 15;
const idsPerYield = 4_096;
/** A sink for the loop that prefetches chains into the CPU cache. Without it, V8 would eliminate the loop. */
const prefetchSink = new Uint32Array(1);

/** Stores IDs of 1 to 1,024 UTF-8 bytes, each at an index below 2^24. */
export class IdTable {
  readonly #slab = new IdSlab();
  /** Each ID's position in the slab, or 0 if the index is unused. */
  readonly #positions = wordColumn();
  /** The next link in each ID's chain. For a restored ID that isn't linked yet, its hash. */
  readonly #next = wordColumn();
  /** The first link in each bucket's chain. */
  readonly #heads = wordColumn();
  #bucketCount = minBuckets;
  /** The bucket count rounded up to a power of two, minus one. */
  #bucketMask = minBuckets - 1;
  #size = 0;
  /** Whether every ID so far has been ASCII, as they usually are. */
  #isAllAscii = true;
  /** Scratch space for encoding the caller's ID. */
  readonly #scratch = new DataView(new ArrayBuffer(3 * maxIdLength));
  /**
   * The last ID that `indexOf` didn't find, with its hash and its end offset in the scratch space. It's likely to be
   * inserted next.
   */
  #lastMiss: string | undefined;
  #lastMissHash = 0;
  #lastMissEnd = 0;
  /**
   * A direct-mapped cache of recently read IDs, and their indexes plus 1. Each run reads its item's ID several times.
   */
  readonly #cachedIds: string[] = Array.from({ length: cacheSize }, () => "");
  readonly #cachedIndexes = new Uint32Array(cacheSize);

  get size(): number {
    return this.#size;
  }

  /** The bytes allocated for the IDs themselves. */
  get textBytes(): number {
    return this.#slab.bytes;
  }

  /** Whether an index is in use. */
  has(itemIndex: number): boolean {
    return this.#positionOf(itemIndex) !== 0;
  }

  indexOf(id: string): number | undefined {
    // Creating an item checks several times whether it exists.
    if (id === this.#lastMiss) return undefined;
    this.#lastMiss = undefined;
    if (id.length > maxIdLength) return undefined;

    const end = writeUtf8(id, this.#scratch, 0);
    const hash = idHash(this.#scratch, 0, end);
    const itemIndex = this.#find(this.#scratch, 0, end, hash);
    if (itemIndex >= 0) return itemIndex;

    this.#lastMiss = id;
    this.#lastMissHash = hash;
    this.#lastMissEnd = end;
    return undefined;
  }

  /** Returns the ID at an index. A cache miss allocates a string, which takes about 0.1 µs. */
  idOf(itemIndex: number): string | undefined {
    const cell = itemIndex % cacheSize;
    if (this.#cachedIndexes[cell] === itemIndex + 1) return this.#cachedIds[cell];
    if (!this.has(itemIndex)) return undefined;

    const id = this.read(itemIndex);
    this.#cachedIndexes[cell] = itemIndex + 1;
    this.#cachedIds[cell] = id;
    return id;
  }

  /** Like `idOf`, but bypasses the cache, for one-off reads. The index must be in use. */
  read(itemIndex: number): string {
    const position = this.#positionOf(itemIndex);
    const offset = this.#slab.offsetAt(position);
    return readUtf8(this.#slab.bytesAt(position), offset, offset + this.#slab.lengthAt(position));
  }

  /**
   * Returns the part of an ID before the first `separator`, which must not be ASCII. Returns undefined, without
   * allocating, if there's no `separator`.
   */
  prefixBefore(itemIndex: number, separator: DataView): string | undefined {
    if (this.#isAllAscii) return undefined;

    const position = this.#positionOf(itemIndex);
    if (position === 0) return undefined;

    const bytes = this.#slab.bytesAt(position);
    const from = this.#slab.offsetAt(position);
    const to = from + this.#slab.lengthAt(position);
    if (isAscii(bytes, from, to)) return undefined;

    const last = to - separator.byteLength;
    for (let at = from; at <= last; at++) if (matchesAt(separator, bytes, at)) return readUtf8(bytes, from, at);
    return undefined;
  }

  /** Returns an ID's length in UTF-8 bytes, or 0 if the index is unused. */
  byteLengthOf(itemIndex: number): number {
    const position = this.#positionOf(itemIndex);
    return position === 0 ? 0 : this.#slab.lengthAt(position);
  }

  /** Copies an ID's UTF-8 into `target` at offset `at`, and returns the end offset. There must be enough room. */
  copyInto(itemIndex: number, target: DataView, at: number): number {
    const position = this.#positionOf(itemIndex);
    assert(position !== 0, "the index is in use");
    const offset = this.#slab.offsetAt(position);
    const length = this.#slab.lengthAt(position);
    copyBytes(this.#slab.bytesAt(position), offset, target, at, length);
    return at + length;
  }

  /** Inserts a new ID at an unused index. */
  insert(itemIndex: number, id: string): void {
    if (id !== this.#lastMiss) assert(this.indexOf(id) === undefined, "the ID is new");
    assert(this.#lastMiss !== undefined, "an ID has at most 1,024 bytes");
    this.#put(itemIndex, this.#scratch, 0, this.#lastMissEnd, this.#lastMissHash);
  }

  /**
   * Inserts an ID from `bytes[from..to)` while restoring a snapshot. It can't be looked up until `linkRestored` is
   * called.
   */
  restore(itemIndex: number, bytes: DataView, from: number, to: number): void {
    this.#store(itemIndex, bytes, from, to);
    this.#next.set(itemIndex, idHash(bytes, from, to));
  }

  /**
   * Builds the hash table once every ID has been restored, at indexes below `indexCount`. Returns false if there's a
   * duplicate. The caller can pause wherever it yields, but mustn't use the table in the meantime.
   *
   * IDs are linked in approximate bucket order, so that the working set fits in the CPU cache. That halves the time for
   * a million IDs.
   */
  *linkRestored(indexCount: number): Generator<void, boolean, void> {
    this.#bucketCount = Math.max(minBuckets, this.#size);
    while (this.#bucketMask < this.#bucketCount - 1) this.#bucketMask = this.#bucketMask * 2 + 1;

    const ends = new Uint32Array((this.#bucketCount >>> partitionShift) + 2);
    for (let itemIndex = 0; itemIndex < indexCount; itemIndex++) {
      if (itemIndex % idsPerYield === 0) yield;
      if (this.has(itemIndex)) (ends[this.#partitionOf(this.#nextOf(itemIndex)) + 1] as number) += 1;
    }
    for (let part = 1; part < ends.length; part++) (ends[part] as number) += ends[part - 1] as number;

    const itemIndexes = new Uint32Array(this.#size);
    const hashes = new Uint32Array(this.#size);
    for (let itemIndex = 0; itemIndex < indexCount; itemIndex++) {
      if (itemIndex % idsPerYield === 0) yield;
      if (!this.has(itemIndex)) continue;
      const hash = this.#nextOf(itemIndex);
      const part = this.#partitionOf(hash);
      const at = ends[part] as number;
      ends[part] = at + 1;
      itemIndexes[at] = itemIndex;
      hashes[at] = hash;
    }

    for (let i = 0; i < itemIndexes.length; i++) {
      if (i % idsPerYield === 0) yield;
      if (!this.#linkNew(itemIndexes[i] as number, hashes[i] as number)) return false;
    }
    return true;
  }

  /** Removes the IDs at these indexes. */
  remove(itemIndexes: readonly number[]): void {
    const buckets = itemIndexes.map((itemIndex) => this.#bucketOf(this.#hashOf(itemIndex)));
    // Cache misses dominate here. A read-only pass lets the CPU overlap them.
    for (const bucket of buckets) prefetchSink[0] = this.#nextOf(this.#heads.get(bucket) & indexMask);
    for (let i = 0; i < itemIndexes.length; i++) this.#removeOne(itemIndexes[i] as number, buckets[i] as number);
    this.#compact();
  }

  #removeOne(itemIndex: number, bucket: number): void {
    const position = this.#positionOf(itemIndex);
    assert(position !== 0, "the index is in use");

    this.#unlink(itemIndex, bucket);
    this.#positions.set(itemIndex, 0);
    this.#next.set(itemIndex, 0);
    this.#slab.drop(position);
    if (this.#cachedIndexes[itemIndex % cacheSize] === itemIndex + 1) this.#cachedIndexes[itemIndex % cacheSize] = 0;
    this.#size -= 1;
  }

  #put(itemIndex: number, bytes: DataView, from: number, to: number, hash: number): void {
    this.#store(itemIndex, bytes, from, to);
    this.#link(itemIndex, hash);
    if (this.#size > this.#bucketCount) this.#splitNext();
    this.#compact();
  }

  #store(itemIndex: number, bytes: DataView, from: number, to: number): void {
    assert(Number.isInteger(itemIndex) && itemIndex >= 0 && itemIndex < maxIndexes, "the index is below 2^24");
    assert(!this.has(itemIndex), "the index is unused");
    this.#lastMiss = undefined;
    this.#positions.set(itemIndex, this.#slab.put(bytes, from, to));
    this.#size += 1;
    this.#isAllAscii &&= isAscii(bytes, from, to);
  }

  /** Links a restored ID. Returns false if it's a duplicate. */
  #linkNew(itemIndex: number, hash: number): boolean {
    const tag = tagOf(hash);
    for (let link = this.#heads.get(this.#bucketOf(hash)); link !== 0; link = this.#nextOf(link & indexMask)) {
      if (link >>> 24 === tag && this.#isSame(itemIndex, link & indexMask)) return false;
    }
    this.#link(itemIndex, hash);
    return true;
  }

  #find(bytes: DataView, from: number, to: number, hash: number): number {
    const tag = tagOf(hash);
    let link = this.#heads.get(this.#bucketOf(hash));
    while (link !== 0) {
      const itemIndex = link & indexMask;
      if (link >>> 24 === tag && this.#idEquals(itemIndex, bytes, from, to)) return itemIndex;
      link = this.#nextOf(itemIndex);
    }
    return -1;
  }

  /** Whether two indexes hold the same ID. */
  #isSame(itemIndex: number, other: number): boolean {
    const position = this.#positionOf(other);
    const offset = this.#slab.offsetAt(position);
    return this.#idEquals(itemIndex, this.#slab.bytesAt(position), offset, offset + this.#slab.lengthAt(position));
  }

  #idEquals(itemIndex: number, bytes: DataView, from: number, to: number): boolean {
    const position = this.#positionOf(itemIndex);
    const length = this.#slab.lengthAt(position);
    if (length !== to - from) return false;
    return sameBytes(this.#slab.bytesAt(position), this.#slab.offsetAt(position), bytes, from, length);
  }

  #bucketOf(hash: number): number {
    const bucket = hash & this.#bucketMask;
    return bucket < this.#bucketCount ? bucket : bucket & (this.#bucketMask >>> 1);
  }

  /** A partition is a run of adjacent buckets. */
  #partitionOf(hash: number): number {
    return this.#bucketOf(hash) >>> partitionShift;
  }

  #link(itemIndex: number, hash: number): void {
    const bucket = this.#bucketOf(hash);
    this.#next.set(itemIndex, this.#heads.get(bucket));
    this.#heads.set(bucket, tagOf(hash) * maxIndexes + itemIndex);
  }

  #unlink(itemIndex: number, bucket: number): void {
    const next = this.#nextOf(itemIndex);
    let before = this.#heads.get(bucket) & indexMask;
    if (before === itemIndex) {
      this.#heads.set(bucket, next);
      return;
    }

    while ((this.#nextOf(before) & indexMask) !== itemIndex) before = this.#nextOf(before) & indexMask;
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
      const itemIndex = link & indexMask;
      link = this.#nextOf(itemIndex);
      this.#link(itemIndex, this.#hashOf(itemIndex));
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
    while (link !== 0 && this.#positionOf(link & indexMask) !== position) link = this.#nextOf(link & indexMask);
    if (link !== 0) this.#positions.set(link & indexMask, this.#slab.put(bytes, from, to));
  }

  #positionOf(itemIndex: number): number {
    return this.#positions.get(itemIndex);
  }

  #nextOf(itemIndex: number): number {
    return this.#next.get(itemIndex);
  }

  #hashOf(itemIndex: number): number {
    const position = this.#positionOf(itemIndex);
    const offset = this.#slab.offsetAt(position);
    return idHash(this.#slab.bytesAt(position), offset, offset + this.#slab.lengthAt(position));
  }
}

function matchesAt(part: DataView, bytes: DataView, at: number): boolean {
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
 * It runs two 32-bit lanes over four-byte words, then applies MurmurHash3's finalizer. With 64 bits of state, an
 * attacker can't build colliding IDs out of colliding pieces, as they can with FNV or MurmurHash3.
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
