/**
 * The index of a plain snapshot file. It has an entry for every large payload, so entries stay packed in memory just as
 * they are in the file, at about 22 bytes each.
 *
 *     entry   u8 key size, key, u64 position and u32 size of its sealed value
 */

import { wordColumn } from "../../core/state/column.ts";
import { maxKeyBytes, sealBytes } from "../codec/keys.ts";

/** An entry's size without its key. */
const entryBytes = 13;

/** A sealed value's location in the file. */
export interface ValueLocation {
  readonly position: number;
  readonly bytes: number;
}

/** A list of keys and their locations. Lookups need it to be sorted. */
export class PagesIndex {
  #packed: Buffer = Buffer.alloc(1_024);
  #usedBytes = 0;
  /** Where each entry starts in `#packed`. */
  readonly #offsets = wordColumn();
  #size = 0;

  /**
   * Adopts the index that was read from a file whose values are in `[from, to)`, or returns a description of its fault.
   */
  static parse(packed: Buffer, entries: number, { from, to }: Record<"from" | "to", number>): PagesIndex | string {
    const index = new PagesIndex();
    index.#packed = packed;

    for (let entry = 0; entry < entries; entry++) {
      const keyBytes = packed[index.#usedBytes] ?? 0;
      const at = index.#claim(keyBytes);
      if (keyBytes === 0 || keyBytes > maxKeyBytes || index.#usedBytes > packed.length) return "invalid entry size";
      if (entry > 0 && index.#compareEntries(index.#offsets.get(entry - 1), at) >= 0) return "keys out of order";

      const { position, bytes } = index.locationOf(entry);
      if (!(position >= from && bytes >= sealBytes && position + bytes <= to)) return "value out of bounds";
    }

    return index.#usedBytes === packed.length ? index : "trailing bytes";
  }

  get size(): number {
    return this.#size;
  }

  /** Appends an entry, copying `key`. */
  add(key: Uint8Array, { position, bytes }: ValueLocation): void {
    const at = this.#claim(key.length);
    if (this.#usedBytes > this.#packed.length) this.#packed = Buffer.concat([this.#packed], 2 * this.#usedBytes);

    this.#packed[at] = key.length;
    this.#packed.set(key, at + 1);
    writeU64(this.#packed, at + 1 + key.length, position);
    this.#packed.writeUInt32LE(bytes, at + 9 + key.length);
  }

  /** Sorts the entries by key. Of those with the same key, only the last one added remains. */
  sort(): void {
    const offsets = Array.from({ length: this.#size }, (_, entry) => this.#offsets.get(entry));
    offsets.sort((a, b) => this.#compareEntries(a, b));

    this.#size = 0;
    offsets.forEach((at, entry) => {
      const next = offsets[entry + 1];
      if (next === undefined || this.#compareEntries(at, next) !== 0) this.#offsets.set(this.#size++, at);
    });
  }

  /** Returns the entry for `key` among the first `count`, or undefined. */
  find(key: Uint8Array, count = this.#size): number | undefined {
    const entry = this.lowerBound(key, count);
    return entry < count && this.#compare(this.#offsets.get(entry), key, 0, key.length) === 0 ? entry : undefined;
  }

  /** Returns the first entry whose key is greater than or equal to `key`, or `count`. */
  lowerBound(key: Uint8Array, count = this.#size): number {
    let low = 0;
    let high = count;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#compare(this.#offsets.get(middle), key, 0, key.length) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  keyOf(entry: number): Uint8Array {
    const at = this.#offsets.get(entry);
    return this.#packed.subarray(at + 1, at + 1 + this.#keyBytesAt(at));
  }

  locationOf(entry: number): ValueLocation {
    const at = this.#offsets.get(entry);
    const keyEnd = at + 1 + this.#keyBytesAt(at);
    return { position: readU64(this.#packed, keyEnd), bytes: readU32(this.#packed, keyEnd + 8) };
  }

  /** Returns an entry as the file stores it. */
  bytesOf(entry: number): Buffer {
    const at = this.#offsets.get(entry);
    return this.#packed.subarray(at, at + entryBytes + this.#keyBytesAt(at));
  }

  /** Counts one more entry, and returns its offset. */
  #claim(keyBytes: number): number {
    const at = this.#usedBytes;
    this.#offsets.set(this.#size++, at);
    this.#usedBytes += entryBytes + keyBytes;
    return at;
  }

  #keyBytesAt(at: number): number {
    return this.#packed[at] as number;
  }

  #compareEntries(at: number, otherAt: number): number {
    return this.#compare(at, this.#packed, otherAt + 1, this.#keyBytesAt(otherAt));
  }

  /**
   * Compares the key of the entry at offset `at` with `length` bytes of `other`. Keys are too short for
   * `Buffer.compare` to pay off.
   */
  #compare(at: number, other: Uint8Array, from: number, length: number): number {
    const keyBytes = this.#keyBytesAt(at);
    for (let i = 0; i < keyBytes && i < length; i++) {
      const difference = (this.#packed[at + 1 + i] as number) - (other[from + i] as number);
      if (difference !== 0) return difference;
    }
    return keyBytes - length;
  }
}

/** Writes a little-endian 64-bit integer. */
export function writeU64(into: Buffer, at: number, value: number): void {
  into.writeUInt32LE(value % 0x1_0000_0000, at);
  into.writeUInt32LE(Math.floor(value / 0x1_0000_0000), at + 4);
}

/** Reads a little-endian 64-bit integer, or NaN if it isn't a safe integer. */
export function readU64(from: Buffer, at: number): number {
  const high = readU32(from, at + 4);
  return high < 0x20_0000 ? high * 0x1_0000_0000 + readU32(from, at) : Number.NaN;
}

/** Much faster than `readUInt32LE` until the code has been optimized, and a start reads six of these for each job. */
function readU32(from: Uint8Array, at: number): number {
  const low = (from[at] as number) | ((from[at + 1] as number) << 8) | ((from[at + 2] as number) << 16);
  return low + (from[at + 3] as number) * 0x100_0000;
}
