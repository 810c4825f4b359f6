/**
 * Helpers for short byte ranges and UTF-8. A `DataView` reads and writes four bytes as fast as one and, unlike
 * `Uint8Array.set`, needs no subarray object, so it copies 20 to 50 bytes in a third of the time.
 */

/** Copies `length` bytes from offset `from` in `source` to offset `at` in `target`. */
export function copyBytes(source: DataView, from: number, target: DataView, at: number, length: number): void {
  let i = 0;
  for (; i + 4 <= length; i += 4) target.setInt32(at + i, source.getInt32(from + i, true), true);
  for (; i < length; i++) target.setUint8(at + i, source.getUint8(from + i));
}

/** Whether two views have the same `length` bytes at the given offsets. */
export function sameBytes(a: DataView, at: number, b: DataView, from: number, length: number): boolean {
  let i = 0;
  for (; i + 4 <= length; i += 4) if (a.getInt32(at + i) !== b.getInt32(from + i)) return false;
  for (; i < length; i++) if (a.getUint8(at + i) !== b.getUint8(from + i)) return false;
  return true;
}

/** Whether `bytes[from..to)` is all ASCII. */
export function isAscii(bytes: DataView, from: number, to: number): boolean {
  let bits = 0;
  let at = from;
  for (; at + 4 <= to; at += 4) bits |= bytes.getInt32(at);
  for (; at < to; at++) bits |= bytes.getUint8(at);
  return (bits & 0x80808080) === 0;
}

/**
 * Writes `text` to `target` as UTF-8 and returns the end offset. It takes up to three bytes per code unit, and
 * preserves lone surrogates. The core can't use `TextEncoder`.
 */
export function writeUtf8(text: string, target: DataView, at: number): number {
  let to = at;
  for (let index = 0; index < text.length; index++) {
    const unit = text.charCodeAt(index);
    if (unit >= 0x80) return writeMultibyte(text, index, target, to);
    target.setUint8(to++, unit);
  }
  return to;
}

function writeMultibyte(text: string, from: number, target: DataView, at: number): number {
  let to = at;
  for (let index = from; index < text.length; index++) {
    const code = text.codePointAt(index) as number;
    if (code > 0xffff) index += 1;
    if (code < 0x80) {
      target.setUint8(to++, code);
      continue;
    }
    const continuationBytes = continuationBytesFor(code);
    target.setUint8(to++, ((0xff00 >> (continuationBytes + 1)) & 0xff) | (code >> (6 * continuationBytes)));
    for (let shift = 6 * (continuationBytes - 1); shift >= 0; shift -= 6)
      target.setUint8(to++, 0x80 | ((code >> shift) & 0x3f));
  }
  return to;
}

/** Returns how many continuation bytes a non-ASCII code point needs. */
function continuationBytesFor(code: number): number {
  if (code < 0x800) return 1;
  return code < 0x1_0000 ? 2 : 3;
}

/** Returns how many continuation bytes follow the first byte of a valid UTF-8 sequence. */
export function continuationBytesAfter(first: number): number {
  if (first < 0x80) return 0;
  if (first < 0xe0) return 1;
  return first < 0xf0 ? 2 : 3;
}

/** The longest string that's decoded with a single `fromCharCode` call. */
const maxFastDecodeLength = 255;
/** Scratch arrays for decoding, one per length, since resizing an array is slow. */
const scratchArrays: number[][] = [];

/** Decodes what `writeUtf8` wrote to `bytes[from..to)`. */
export function readUtf8(bytes: DataView, from: number, to: number): string {
  const length = to - from;
  if (length > maxFastDecodeLength) return readMultibyte(bytes, from, to);

  scratchArrays[length] ??= Array.from({ length }, () => 0);
  const units = scratchArrays[length];
  for (let i = 0; i < length; i++) {
    const unit = bytes.getUint8(from + i);
    if (unit >= 0x80) return readMultibyte(bytes, from, to);
    units[i] = unit;
  }
  // A concatenated string takes twice as long to build and to read.
  return String.fromCharCode(...units);
}

function readMultibyte(bytes: DataView, from: number, to: number): string {
  let text = "";
  let at = from;
  while (at < to) {
    const first = bytes.getUint8(at++);
    const continuationBytes = continuationBytesAfter(first);
    let code = continuationBytes === 0 ? first : first & (0x3f >> continuationBytes);
    for (let i = 0; i < continuationBytes; i++) code = (code << 6) | (bytes.getUint8(at++) & 0x3f);
    text += String.fromCodePoint(code);
  }
  return text;
}

/** Returns the length of `text` in UTF-8 bytes, or -1 if it contains a lone surrogate, which UTF-8 can't encode. */
export function utf8Length(text: string): number {
  let bytes = text.length;
  for (let index = 0; index < text.length; index++) {
    const unit = text.charCodeAt(index);
    if (unit < 0x80) continue;
    if (unit < 0x800) bytes += 1;
    else if (unit < 0xd800 || unit > 0xdfff) bytes += 2;
    else {
      const next = text.charCodeAt(index + 1);
      // At the end of the string, `next` is NaN and both comparisons are false.
      if (unit > 0xdbff || !(next >= 0xdc00 && next <= 0xdfff)) return -1;
      // A surrogate pair takes four bytes, two of which are already counted.
      bytes += 2;
      index += 1;
    }
  }
  return bytes;
}

let cachedBytes: Uint8Array | undefined;
let cachedView: DataView = new DataView(new ArrayBuffer(0));

/** Returns a `DataView` over `bytes`. The last one is cached, since consecutive frames share a buffer. */
export function viewOf(bytes: Uint8Array): DataView {
  if (cachedBytes !== bytes) {
    cachedBytes = bytes;
    cachedView = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }
  return cachedView;
}
