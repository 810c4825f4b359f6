import { viewOf } from "../../primitives/bytes.ts";
import { pack } from "./msgpack.ts";

/** Longer strings are faster to encode natively. */
const maxShortChars = 63;
/** Enough for a short string, a number, or a header. */
const shortBytes = 2 + maxShortChars;

/** Writes msgpack a piece at a time, with the same bytes as `pack`, to which it leaves the less common scalars. */
export class MsgpackWriter {
  /** Lower this to take back what was written. */
  length = 0;
  #bytes = new Uint8Array(4_096);
  #view = viewOf(this.#bytes);

  /** Returns a copy of what has been written. */
  toBytes(): Uint8Array {
    return this.#bytes.slice(0, this.length);
  }

  /** Returns false if it had to replace a lone surrogate. */
  writeString(text: string): boolean {
    if (text.length <= maxShortChars && this.#tryWriteAscii(text)) return true;

    const wellFormed = text.toWellFormed();
    this.writeScalar(wellFormed);
    return wellFormed === text;
  }

  writeNumber(value: number): void {
    const isUnsigned = value >>> 0 === value;
    if (isUnsigned && value < 0x80) this.#writeType(value);
    else if (isUnsigned && value < 0x100) this.#writeType(0xcc, value, 1);
    else if (isUnsigned && value < 0x1_0000) this.#writeType(0xcd, value, 2);
    else if (isUnsigned) this.#writeType(0xce, value, 4);
    else if (value >> 0 === value) this.writeScalar(value);
    else {
      this.#writeType(0xcb);
      this.#view.setFloat64(this.length, value);
      this.length += 8;
    }
  }

  writeConstant(value: boolean | null): void {
    this.#writeType(value === null ? 0xc0 : 0xc2 + Number(value));
  }

  writeScalar(value: unknown): void {
    const packed = pack(value);
    this.#reserve(packed.end - packed.start);
    this.#bytes.set(packed.subarray(packed.start, packed.end), this.length);
    this.length += packed.end - packed.start;
  }

  /** Starts an array or a map, and returns the position to pass to `close`. */
  open(): number {
    this.#writeType(0);
    return this.length - 1;
  }

  /** Fills in a header, and moves the contents if it needs more than one byte. */
  close(start: number, kind: "array" | "map", count: number): void {
    if (count < 16) {
      this.#bytes[start] = (kind === "array" ? 0x90 : 0x80) | count;
      return;
    }

    const width = count < 0x1_0000 ? 2 : 4;
    const end = this.length;
    this.#reserve(width);
    this.#bytes.copyWithin(start + 1 + width, start + 1, end);
    this.length = start;
    this.#writeType((kind === "array" ? 0xdc : 0xde) + Number(width === 4), count, width);
    this.length = end + width;
  }

  #tryWriteAscii(text: string): boolean {
    this.#reserve(shortBytes);
    const { length } = text;
    const bytes = this.#bytes;
    let at = this.length;
    if (length >= 32) bytes[at++] = 0xd9;
    bytes[at++] = length >= 32 ? length : 0xa0 | length;

    for (let index = 0; index < length; index++) {
      const unit = text.charCodeAt(index);
      if (unit >= 0x80) return false;
      bytes[at++] = unit;
    }
    this.length = at;
    return true;
  }

  /** Writes a type byte, followed by `value` in `width` bytes. */
  #writeType(type: number, value = 0, width = 0): void {
    this.#reserve(shortBytes);
    this.#bytes[this.length++] = type;
    for (let shift = 8 * (width - 1); shift >= 0; shift -= 8) this.#bytes[this.length++] = value >> shift;
  }

  #reserve(count: number): void {
    if (this.length + count <= this.#bytes.length) return;

    const larger = new Uint8Array(2 * this.#bytes.length + count);
    larger.set(this.#bytes);
    this.#bytes = larger;
    this.#view = viewOf(larger);
  }
}
