import { asBuffer, type NodeBuffer } from "./built-ins.ts";
import { pack } from "./msgpack.ts";

/** Longer strings are faster to encode natively. These all have a one-byte header. */
const maxShortChars = 31;
/** Enough for a short string, a number, or a header. */
const shortBytes = 1 + maxShortChars;
const initialBytes = 4_096;

/** Writes msgpack a piece at a time, with the same bytes as `pack`, to which it leaves dates and bigints. */
export class MsgpackWriter {
  /** Lower this to take back what was written. */
  length = 0;
  #bytes = new Uint8Array(initialBytes);
  #view = new DataView(this.#bytes.buffer);
  /** The same memory, for native string encoding. */
  #buffer: NodeBuffer = asBuffer(this.#bytes);
  #capacity = initialBytes;

  /** Returns a copy of what has been written. */
  toBytes(): Uint8Array {
    return this.#bytes.slice(0, this.length);
  }

  /** Returns false if the text isn't ASCII. A lone surrogate becomes U+FFFD. */
  writeString(text: string): boolean {
    return (text.length <= maxShortChars && this.#tryWriteAscii(text)) || this.#writeUtf8(text);
  }

  writeNumber(value: number): void {
    if (value >>> 0 === value) {
      if (value < 0x80) this.#writeByte(value);
      else if (value < 0x100) this.#writeHeader(0xcc, value, 1);
      else if (value < 0x1_0000) this.#writeHeader(0xcd, value, 2);
      else this.#writeHeader(0xce, value, 4);
    } else if (value >> 0 === value) {
      if (value >= -0x20) this.#writeByte(value);
      else if (value >= -0x80) this.#writeHeader(0xd0, value, 1);
      else if (value >= -0x8000) this.#writeHeader(0xd1, value, 2);
      else this.#writeHeader(0xd2, value, 4);
    } else {
      this.#writeByte(0xcb);
      this.#view.setFloat64(this.length, value);
      this.length += 8;
    }
  }

  writeConstant(value: boolean | null): void {
    this.#writeByte(value === null ? 0xc0 : value ? 0xc3 : 0xc2);
  }

  writeBytes(bytes: Uint8Array): void {
    const width = widthOf(bytes.length);
    this.#writeHeader(0xc4 + (width >> 1), bytes.length, width);
    this.#reserve(bytes.length);
    this.#bytes.set(bytes, this.length);
    this.length += bytes.length;
  }

  /** Writes a date or a bigint. */
  writeScalar(value: object | bigint): void {
    const packed = pack(value);
    for (let at = packed.start; at < packed.end; at++) this.#writeByte(packed[at] as number);
  }

  /** Starts an array or a map, and returns the position to pass to `close`. */
  open(): number {
    this.#writeByte(0);
    return this.length - 1;
  }

  /** Fills in a header, and moves the contents if it needs more than one byte. */
  close(start: number, kind: "array" | "map", count: number): void {
    if (count < 16) {
      this.#bytes[start] = (kind === "array" ? 0x90 : 0x80) | count;
      return;
    }

    const width = Math.max(2, widthOf(count));
    this.#rewriteHeader(start, 0, (kind === "array" ? 0xdc : 0xde) + (width >> 2), count, width);
  }

  #tryWriteAscii(text: string): boolean {
    this.#reserve(shortBytes);
    const { length } = text;
    const bytes = this.#bytes;
    const start = this.length + 1;

    let bits = 0;
    for (let index = 0; index < length; index++) {
      const unit = text.charCodeAt(index);
      bits |= unit;
      bytes[start + index] = unit;
    }
    if (bits >= 0x80) return false;

    bytes[start - 1] = 0xa0 | length;
    this.length = start + length;
    return true;
  }

  /** Leaves room for the header that the text would have if it were ASCII, and returns whether it is. */
  #writeUtf8(text: string): boolean {
    this.#reserve(shortBytes + 3 * text.length);
    const start = this.length;
    const guessedWidth = text.length < 32 ? 0 : widthOf(text.length);
    const size = this.#buffer.write(text, start + 1 + guessedWidth);
    this.length = start + 1 + guessedWidth + size;

    if (size < 32) this.#bytes[start] = 0xa0 | size;
    else this.#rewriteHeader(start, guessedWidth, 0xd9 + (widthOf(size) >> 1), size, widthOf(size));
    return size === text.length;
  }

  /** Replaces the header at `start`, whose length took `oldWidth` bytes. */
  #rewriteHeader(start: number, oldWidth: number, type: number, value: number, width: number): void {
    const end = this.length;
    this.#reserve(shortBytes);
    if (width !== oldWidth) this.#bytes.copyWithin(start + 1 + width, start + 1 + oldWidth, end);

    this.length = start;
    this.#writeHeader(type, value, width);
    this.length = end + width - oldWidth;
  }

  /** Writes a type byte, followed by `value` in `width` bytes. */
  #writeHeader(type: number, value: number, width: number): void {
    this.#writeByte(type);
    if (width === 1) this.#view.setUint8(this.length, value);
    else if (width === 2) this.#view.setUint16(this.length, value);
    else this.#view.setUint32(this.length, value);
    this.length += width;
  }

  /** Also reserves room for a number after it. */
  #writeByte(byte: number): void {
    this.#reserve(shortBytes);
    this.#bytes[this.length++] = byte;
  }

  #reserve(count: number): void {
    if (this.length + count > this.#capacity) this.#grow(count);
  }

  #grow(count: number): void {
    this.#capacity = 2 * this.#capacity + count;
    const larger = new Uint8Array(this.#capacity);
    larger.set(this.#bytes);
    this.#bytes = larger;
    this.#view = new DataView(larger.buffer);
    this.#buffer = asBuffer(larger);
  }
}

/** How many bytes a length takes: 1, 2, or 4. */
function widthOf(length: number): number {
  if (length < 0x100) return 1;
  return length < 0x1_0000 ? 2 : 4;
}
