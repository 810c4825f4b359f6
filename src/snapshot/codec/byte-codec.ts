/** Writes numbers and blocks to bytes, in a buffer that grows and is reused. Reads them again, and checks every length. */

import { unpackValue } from "../../journal/format/codec.ts";
import { viewOf } from "../../primitives/bytes.ts";
import { KronError } from "../../primitives/errors.ts";

const firstBytes = 16 * 1024;
const two28 = 2 ** 28;
const numberBytesMax = 8;

/** Appends values. `bytes()` returns everything since `clear()`. */
export class ByteWriter {
  #buffer = Buffer.alloc(firstBytes);
  #view = viewOf(this.#buffer);
  #length = 0;

  get length(): number {
    return this.#length;
  }

  /** The appended bytes, valid until the next call of any method. */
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

  /** A whole number from 0 to 2^53 - 1: seven bits a byte, the lowest first, the top bit set on all but the last. */
  number(value: number): void {
    if (this.#length + numberBytesMax > this.#buffer.length) this.#reserve(numberBytesMax);
    const buffer = this.#buffer;
    let at = this.#length;
    let rest = value;
    // Bit operators are fast, but limited to 32 bits.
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

  /** A whole number of either sign: the sign in the lowest bit. At most 2^52 in size. */
  signed(value: number): void {
    this.number(value < 0 ? -2 * value - 1 : 2 * value);
  }

  /** As `signed` for each step from one whole number of `numbers[from, to)` to the next. */
  steps(numbers: Float64Array, from: number, to: number): void {
    this.#reserve(numberBytesMax * (to - from));
    const buffer = this.#buffer;
    let end = this.#length;
    for (let at = from + 1; at < to; at++) {
      const step = (numbers[at] as number) - (numbers[at - 1] as number);
      // Most steps take one byte, which needs no call.
      if (step >= -64 && step < 64) buffer[end++] = (step << 1) ^ (step >> 31);
      else {
        this.#length = end;
        this.signed(step);
        end = this.#length;
      }
    }
    this.#length = end;
  }

  /** Appends `length` and that many bytes, which `fill` writes to the given buffer at the given position. */
  filled(length: number, fill: (target: DataView, at: number) => void): void {
    this.number(length);
    this.#reserve(length);
    fill(this.#view, this.#length);
    this.#length += length;
  }

  /** The length, then the bytes. */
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

/** How many bits of a number are in its first four bytes. */
const halfBits = 28;
const halfUnit = 2 ** halfBits;
const highMax = 2 ** (53 - halfBits);
/** The top bit of each byte of a word. Only the last byte of a number has it clear. */
const topBits = 0x80808080;
const topBit = 1 << 31;

/** Reads a value from its beginning. Every method throws `KRON_SNAPSHOT_CORRUPT` for wrong bytes. */
export class ByteReader {
  readonly bytes: Uint8Array;
  readonly view: DataView;
  readonly #what: string;
  #at = 0;

  /** `what` names the value in errors. */
  constructor(bytes: Uint8Array, what: string) {
    this.bytes = bytes;
    this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    this.#what = what;
  }

  get isAtEnd(): boolean {
    return this.#at === this.bytes.length;
  }

  byte(): number {
    const byte = this.bytes[this.#at];
    if (byte === undefined) throw this.corrupt("is cut short");
    this.#at += 1;
    return byte;
  }

  /** Four bytes as bits, the lowest first. */
  bits(): number {
    return this.view.getInt32(this.skip(4), true);
  }

  /** A number as `ByteWriter.number` writes it. Four bytes are read at a time, as a start reads millions of numbers. */
  number(): number {
    const first = this.bytes[this.#at];
    if (first !== undefined && first < 0x80) {
      this.#at += 1;
      return first;
    }
    const isNearEnd = this.#at + numberBytesMax > this.bytes.length;
    const view = isNearEnd ? this.#rest() : this.view;
    const at = isNearEnd ? 0 : this.#at;
    const low = view.getInt32(at, true);
    const lowEnd = lastByteOf(low);
    if (lowEnd !== 0) {
      this.#pass(bytesTo(lowEnd));
      return sevenBits(low, lowEnd);
    }
    const high = view.getInt32(at + 4, true);
    const highEnd = lastByteOf(high);
    const value = sevenBits(high, highEnd);
    this.#pass(4 + bytesTo(highEnd));
    if (highEnd === 0 || value >= highMax) throw this.corrupt("holds a number beyond 53 bits");
    return value * halfUnit + sevenBits(low, topBit);
  }

  /** The last bytes, followed by zeros. */
  #rest(): DataView {
    const rest = new Uint8Array(numberBytesMax);
    rest.set(this.bytes.subarray(this.#at));
    return new DataView(rest.buffer);
  }

  #pass(count: number): void {
    this.#at += count;
    if (this.#at > this.bytes.length) throw this.corrupt("is cut short");
  }

  signed(): number {
    const value = this.number();
    return value % 2 === 1 ? -(value + 1) / 2 : value / 2;
  }

  /** Passes over the next `length` bytes. Returns where in `bytes` they start. */
  skip(length: number): number {
    const start = this.#at;
    if (length > this.bytes.length - start) throw this.corrupt("is cut short");
    this.#at += length;
    return start;
  }

  /** A block that holds one value of msgpack. */
  packed(): unknown {
    const length = this.number();
    return this.unpack(this.skip(length), length);
  }

  /** The value of msgpack in the `length` bytes from `start` on. */
  unpack(start: number, length: number): unknown {
    try {
      return unpackValue(this.bytes, start, start + length);
    } catch (cause) {
      throw this.corrupt("holds msgpack that cannot be read", cause);
    }
  }

  corrupt(fault: string, cause?: unknown): KronError {
    return new KronError("KRON_SNAPSHOT_CORRUPT", `Expected to read ${this.#what} of the snapshot, it ${fault}`, {
      cause,
      hint: "Run `kron doctor`; restore the newest backup with `kron restore`",
    });
  }
}

/** The top bit of the byte in `word` that is the last of a number; 0 if none is. */
function lastByteOf(word: number): number {
  const ends = ~word & topBits;
  return ends & -ends;
}

/** Bytes up to the one with this top bit; 4 without one. */
function bytesTo(end: number): number {
  return end === 0 ? 4 : (32 - Math.clz32(end)) >>> 3;
}

/** The seven low bits of each byte up to the one with the top bit `end`. */
function sevenBits(word: number, end: number): number {
  const bits = word & (end | (end - 1));
  return (bits & 0x7f) | ((bits >>> 1) & 0x3f80) | ((bits >>> 2) & 0x1fc000) | ((bits >>> 3) & 0xfe00000);
}
