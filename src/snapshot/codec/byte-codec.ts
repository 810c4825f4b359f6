/** Writes varints and length-prefixed blocks to a reusable, growing buffer, and reads them back with bounds checks. */

import { unpackValue } from "../../journal/format/codec.ts";
import { viewOf } from "../../primitives/bytes.ts";
import { KronError } from "../../primitives/errors.ts";

const initialBufferBytes = 16 * 1024;
const two28 = 2 ** 28;
const maxNumberBytes = 8;

/** An append-only byte buffer. */
export class ByteWriter {
  #buffer = Buffer.alloc(initialBufferBytes);
  #view = viewOf(this.#buffer);
  #length = 0;

  get length(): number {
    return this.#length;
  }

  /** Returns everything written since `clear`. The view is valid until the next method call. */
  bytes(): Uint8Array {
    return this.#buffer.subarray(0, this.#length);
  }

  clear(): void {
    this.#length = 0;
  }

  byte(value: number): void {
    this.#reserve(1);
    this.#buffer[this.#length] = value;
    this.#length += 1;
  }

  /** Writes an integer from 0 to 2^53 - 1 as an unsigned LEB128 varint. */
  number(value: number): void {
    if (this.#length + maxNumberBytes > this.#buffer.length) this.#reserve(maxNumberBytes);
    const buffer = this.#buffer;
    let at = this.#length;
    let rest = value;

    // Bitwise operators are fast, but only work on 32 bits.
    if (value >= two28) {
      rest = Math.floor(value / two28);
      const low = value - rest * two28;
      buffer[at] = (low & 0x7f) | 0x80;
      buffer[at + 1] = ((low >>> 7) & 0x7f) | 0x80;
      buffer[at + 2] = ((low >>> 14) & 0x7f) | 0x80;
      buffer[at + 3] = (low >>> 21) | 0x80;
      at += 4;
    }

    while (rest >= 0x80) {
      buffer[at] = (rest & 0x7f) | 0x80;
      rest >>>= 7;
      at += 1;
    }
    buffer[at] = rest;
    this.#length = at + 1;
  }

  /** Writes a signed integer as a zigzag varint. Its magnitude must be less than 2^52. */
  signed(value: number): void {
    this.number(value < 0 ? -2 * value - 1 : 2 * value);
  }

  /** Writes the deltas between consecutive integers in `numbers[from, to)`, each encoded like `signed`. */
  deltas(numbers: Float64Array, from: number, to: number): void {
    this.#reserve(maxNumberBytes * (to - from));
    const buffer = this.#buffer;
    let end = this.#length;
    for (let at = from + 1; at < to; at++) {
      const delta = (numbers[at] as number) - (numbers[at - 1] as number);
      // Inline the common case of a one-byte delta.
      if (delta >= -64 && delta < 64) buffer[end++] = (delta << 1) ^ (delta >> 31);
      else {
        this.#length = end;
        this.signed(delta);
        end = this.#length;
      }
    }
    this.#length = end;
  }

  /** Writes a length-prefixed block, whose bytes `fill` writes in place. */
  blockInPlace(length: number, fill: (target: DataView, at: number) => void): void {
    this.number(length);
    this.#reserve(length);
    fill(this.#view, this.#length);
    this.#length += length;
  }

  /** Writes a length-prefixed block. */
  block(bytes: Uint8Array, start = 0, end = bytes.length): void {
    this.number(end - start);
    this.raw(bytes, start, end);
  }

  raw(bytes: Uint8Array, start = 0, end = bytes.length): void {
    this.#reserve(end - start);
    this.#buffer.set(bytes.subarray(start, end), this.#length);
    this.#length += end - start;
  }

  #reserve(count: number): void {
    if (this.#length + count <= this.#buffer.length) return;

    const grown = Buffer.alloc(Math.max(this.#buffer.length * 2, this.#length + count));
    grown.set(this.#buffer.subarray(0, this.#length));
    this.#buffer = grown;
    this.#view = viewOf(grown);
  }
}

/** The number of value bits in a varint's first four bytes. */
const halfBits = 28;
const halfUnit = 2 ** halfBits;
const highLimit = 2 ** (53 - halfBits);
/** The continuation bit of each byte in a word. It's clear only in a varint's last byte. */
const topBits = 0x80808080;
const topBit = 1 << 31;

/** Reads what `ByteWriter` wrote. Every method throws `KRON_SNAPSHOT_CORRUPT` on invalid input. */
export class ByteReader {
  readonly bytes: Uint8Array;
  readonly view: DataView;
  readonly #description: string;
  #at = 0;

  /** `description` describes the value in error messages. */
  constructor(bytes: Uint8Array, description: string) {
    this.bytes = bytes;
    this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    this.#description = description;
  }

  get isAtEnd(): boolean {
    return this.#at === this.bytes.length;
  }

  byte(): number {
    const byte = this.bytes[this.#at];
    if (byte === undefined) throw this.corrupt("is truncated");
    this.#at += 1;
    return byte;
  }

  /** Reads a 32-bit little-endian bit field. */
  bits(): number {
    return this.view.getInt32(this.skip(4), true);
  }

  /** Reads a varint. Works on four bytes at a time, because startup reads millions of them. */
  number(): number {
    const first = this.bytes[this.#at];
    if (first !== undefined && first < 0x80) {
      this.#at += 1;
      return first;
    }

    const isNearEnd = this.#at + maxNumberBytes > this.bytes.length;
    const view = isNearEnd ? this.#paddedTail() : this.view;
    const at = isNearEnd ? 0 : this.#at;

    const low = view.getInt32(at, true);
    const lowEnd = lastByteOf(low);
    if (lowEnd !== 0) {
      this.#advance(bytesTo(lowEnd));
      return sevenBits(low, lowEnd);
    }

    const high = view.getInt32(at + 4, true);
    const highEnd = lastByteOf(high);
    const value = sevenBits(high, highEnd);
    this.#advance(4 + bytesTo(highEnd));
    if (highEnd === 0 || value >= highLimit) throw this.corrupt("contains a number larger than 53 bits");
    return value * halfUnit + sevenBits(low, topBit);
  }

  /** Returns the remaining bytes, zero-padded to the size of the longest varint. */
  #paddedTail(): DataView {
    const rest = new Uint8Array(maxNumberBytes);
    rest.set(this.bytes.subarray(this.#at));
    return new DataView(rest.buffer);
  }

  #advance(count: number): void {
    this.#at += count;
    if (this.#at > this.bytes.length) throw this.corrupt("is truncated");
  }

  signed(): number {
    const value = this.number();
    return value % 2 === 1 ? -(value + 1) / 2 : value / 2;
  }

  /** Skips `length` bytes, and returns where they start in `bytes`. */
  skip(length: number): number {
    const start = this.#at;
    if (length > this.bytes.length - start) throw this.corrupt("is truncated");
    this.#at += length;
    return start;
  }

  /** Reads a length-prefixed block, as a view of `bytes`. */
  block(): Uint8Array {
    const length = this.number();
    const start = this.skip(length);
    return this.bytes.subarray(start, start + length);
  }

  /** Reads a length-prefixed msgpack value. */
  packed(): unknown {
    const length = this.number();
    return this.unpack(this.skip(length), length);
  }

  /** Decodes the msgpack value in the `length` bytes at `start`. */
  unpack(start: number, length: number): unknown {
    try {
      return unpackValue(this.bytes, start, start + length);
    } catch (cause) {
      throw this.corrupt("contains invalid msgpack", cause);
    }
  }

  corrupt(fault: string, cause?: unknown): KronError {
    return new KronError("KRON_SNAPSHOT_CORRUPT", `The snapshot is damaged: ${this.#description} ${fault}`, {
      cause,
      hint: "Run `kron doctor`, or restore the latest backup with `kron restore`",
    });
  }
}

/** Returns a mask for the top bit of the varint's last byte in `word`, or 0 if the varint continues past it. */
function lastByteOf(word: number): number {
  const ends = ~word & topBits;
  return ends & -ends;
}

/** Returns the number of bytes up to and including the one marked by `end`, or 4 if `end` is 0. */
function bytesTo(end: number): number {
  return end === 0 ? 4 : (32 - Math.clz32(end)) >>> 3;
}

/** Concatenates the low seven bits of each byte, up to the one marked by `end`. */
function sevenBits(word: number, end: number): number {
  const bits = word & (end | (end - 1));
  return (bits & 0x7f) | ((bits >>> 1) & 0x3f80) | ((bits >>> 2) & 0x1fc000) | ((bits >>> 3) & 0xfe00000);
}
