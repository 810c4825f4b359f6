/**
 * Ids by slot and slots by id, without a string or an object for any of them: 12 bytes an id, and its text.
 *
 * The texts lie in a slab. A hash table leads to them whose buckets are chains through the slots. It grows by one
 * bucket with each id (Litwin, "Linear hashing", VLDB 1980): the buckets below the next power of two are split in
 * order, so growing never means moving them all, and taking out leaves no mark behind.
 *
 *     link = tag * 2^24 + slot      tag: 1 to 255, from the hash, so that nearly no text is compared in vain;
 *                                   0 ends a chain
 */

import { assert } from "../../primitives/assert.ts";
import { copyBytes, isAscii, readUtf8, sameBytes, writeUtf8 } from "../../primitives/bytes.ts";
import { wordColumn } from "./column.ts";
import { IdSlab, slabEntryBytesMax } from "./id-slab.ts";

const slotsMax = 2 ** 24;
const slotMask = slotsMax - 1;
const bucketsMin = 16;
/** A text of this many units has at most three times as many bytes. */
const unitsMax = slabEntryBytesMax;
/** How many ids are kept as strings: a power of two, and more than there usually are runs at a time. */
const latestCount = 2_048;
/** Restored ids are linked by parts of 2^15 buckets. */
const partShift = 15;
/** The result of the loop that brings chains into the cache of the processor. V8 would leave out a loop without a result. */
const fetched = new Uint32Array(1);

/** Ids of 1 to 255 bytes of UTF-8, each in a slot below 2^24. */
export class IdTable {
  readonly #slab = new IdSlab();
  /** The position in the slab by slot; 0 when the slot is empty. */
  readonly #positions = wordColumn();
  /** The next link of the chain, by slot; of a restored id that is not linked yet, its hash. */
  readonly #next = wordColumn();
  /** The first link of the chain, by bucket. */
  readonly #heads = wordColumn();
  #bucketCount = bucketsMin;
  /** One less than the least power of two that is not below the number of buckets. */
  #bucketMask = bucketsMin - 1;
  #size = 0;
  /** The bytes of the id that a caller gave as a string. */
  readonly #scratch = new DataView(new ArrayBuffer(3 * unitsMax));
  /** The id that `slotOf` looked for last, not found, with its hash and its end in the scratch: it is inserted next. */
  #missing: string | undefined;
  #missingHash = 0;
  #missingEnd = 0;
  /** The latest ids that were asked for, by the end of their slot's number, and these slots plus 1: a run asks several times. */
  readonly #latestIds: string[] = Array.from({ length: latestCount }, () => "");
  readonly #latestSlots = new Uint32Array(latestCount);

  get size(): number {
    return this.#size;
  }

  /** Bytes allocated for texts. */
  get textBytes(): number {
    return this.#slab.bytes;
  }

  /** Whether a slot holds an id. */
  has(slot: number): boolean {
    return this.#positionOf(slot) !== 0;
  }

  slotOf(id: string): number | undefined {
    // A caller that makes a timer asks several times whether it exists.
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

  /** The id in a slot: mostly a new string, 0.1 µs. */
  idOf(slot: number): string | undefined {
    const cell = slot % latestCount;
    if (this.#latestSlots[cell] === slot + 1) return this.#latestIds[cell];
    if (!this.has(slot)) return undefined;
    const id = this.read(slot);
    this.#latestSlots[cell] = slot + 1;
    this.#latestIds[cell] = id;
    return id;
  }

  /** The id in a slot that has one, for a caller that asks once. It does not use the cache of `idOf`. */
  read(slot: number): string {
    const position = this.#positionOf(slot);
    const offset = this.#slab.offsetAt(position);
    return readUtf8(this.#slab.bytesAt(position), offset, offset + this.#slab.lengthAt(position));
  }

  /** The text before the first `mark` in the id of a slot; undefined without one, and then no string is made. `mark` must not be ASCII. */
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

  /** Bytes of UTF-8 of the id in a slot; 0 when the slot is empty. */
  byteLengthOf(slot: number): number {
    const position = this.#positionOf(slot);
    return position === 0 ? 0 : this.#slab.lengthAt(position);
  }

  /** Copies the UTF-8 of the id in a slot to `target` from `at` on, where there is room; returns where it ends. */
  copyInto(slot: number, target: DataView, at: number): number {
    const position = this.#positionOf(slot);
    assert(position !== 0, "the slot holds an id");
    const offset = this.#slab.offsetAt(position);
    const length = this.#slab.lengthAt(position);
    copyBytes(this.#slab.bytesAt(position), offset, target, at, length);
    return at + length;
  }

  /** Puts an id, which must be new, into an empty slot. */
  insert(slot: number, id: string): void {
    if (id !== this.#missing) assert(this.slotOf(id) === undefined, "the id is new");
    assert(this.#missing !== undefined, "an id has at most 255 bytes");
    this.#put(slot, this.#scratch, 0, this.#missingEnd, this.#missingHash);
  }

  /** The same for an id in UTF-8, from `from` to before `to`, of a table that is being restored. It is found after `linkRestored`. */
  restore(slot: number, bytes: DataView, from: number, to: number): void {
    this.#enter(slot, bytes, from, to);
    this.#next.set(slot, idHash(bytes, from, to));
  }

  /**
   * Completes a table of which all ids were restored, in slots below `slotCount`. Returns false if one of them is there twice.
   *
   * Ids are linked in the order of their buckets, roughly sorted, so that the memory in use at a time fits into the cache of a processor.
   * With a million ids that takes half as long.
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

  /** Empties slots. */
  remove(slots: readonly number[]): void {
    const buckets = slots.map((slot) => this.#bucketOf(this.#hashOf(slot)));
    // Most of the time is the wait for memory. In a loop that only reads, the processor waits for many places at once.
    for (const bucket of buckets) fetched[0] = this.#nextOf(this.#heads.get(bucket) & slotMask);
    for (let i = 0; i < slots.length; i++) this.#empty(slots[i] as number, buckets[i] as number);
    this.#compact();
  }

  #empty(slot: number, bucket: number): void {
    const position = this.#positionOf(slot);
    assert(position !== 0, "the slot holds an id");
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
    assert(Number.isInteger(slot) && slot >= 0 && slot < slotsMax, "a slot is below 2^24");
    assert(!this.has(slot), "the slot is empty");
    this.#missing = undefined;
    this.#positions.set(slot, this.#slab.put(bytes, from, to));
    this.#size += 1;
  }

  /** Links a restored slot, unless the same id is linked already. */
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

  /** Whether two slots have the same id. */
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

  /** The buckets of a part are neighbours. */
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

  /** Adds a bucket and shares the chain of the one it is split from between the two. */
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

  /** Moves entries out of blocks that are mostly garbage. This may fill up another block, which may then be such a block itself. */
  #compact(): void {
    for (let block = this.#slab.takeSparse(); block >= 0; block = this.#slab.takeSparse()) {
      this.#slab.visit(block, (position) => this.#move(position));
      this.#slab.release(block);
    }
  }

  /** Puts the entry at `position` into the slab once more, if it is the id of a slot. */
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

/** Seeds of `idHash`, which only lives in memory, so it may change with each version. */

const seedA = 0x243f6a88;
const seedB = 0x85a308d3 | 0;

/**
 * A 32-bit hash of the bytes from `from` to before `to`.
 *
 * Two 32-bit lanes over words of four bytes, then the finaliser of MurmurHash3. With 64 bits of state, colliding ids
 * cannot be composed of colliding pieces, as with FNV or MurmurHash3.
 */
export function idHash(bytes: DataView, from: number, to: number): number {
  let a = seedA ^ (to - from);
  let b = seedB;
  for (let at = from; at < to; at += 4) {
    // The shorter last word is filled with zeros; the length in the seed tells it from real ones.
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
