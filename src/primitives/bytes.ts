/**
 * Short runs of bytes, and texts in UTF-8. A `DataView` reads and writes four bytes as fast as one, and a part of it needs no object, as
 * with `Uint8Array.set`: 20 to 50 bytes are copied in a third of the time.
 */

/** Copies `length` bytes of `source` from `from` on to `target` from `at` on. */
export function copyBytes(source: DataView, from: number, target: DataView, at: number, length: number): void {
  let i = 0;
  for (; i + 4 <= length; i += 4) target.setInt32(at + i, source.getInt32(from + i, true), true);
  for (; i < length; i++) target.setUint8(at + i, source.getUint8(from + i));
}

/** Whether `length` bytes of two views are the same. */
export function sameBytes(one: DataView, at: number, other: DataView, from: number, length: number): boolean {
  let i = 0;
  for (; i + 4 <= length; i += 4) if (one.getInt32(at + i) !== other.getInt32(from + i)) return false;
  for (; i < length; i++) if (one.getUint8(at + i) !== other.getUint8(from + i)) return false;
  return true;
}

/** Whether all bytes from `from` to before `to` are below 128. */
export function isAscii(bytes: DataView, from: number, to: number): boolean {
  let bits = 0;
  let at = from;
  for (; at + 4 <= to; at += 4) bits |= bytes.getInt32(at);
  for (; at < to; at++) bits |= bytes.getUint8(at);
  return (bits & 0x80808080) === 0;
}

/**
 * Writes `text` as UTF-8 into `target`, up to three bytes a unit; returns the end. The core has no `TextEncoder`. Half
 * surrogates are kept too.
 */
export function writeUtf8(text: string, target: DataView, at: number): number {
  let to = at;
  for (let index = 0; index < text.length; index++) {
    const unit = text.charCodeAt(index);
    if (unit >= 0x80) return writeWide(text, index, target, to);
    target.setUint8(to++, unit);
  }
  return to;
}

function writeWide(text: string, from: number, target: DataView, at: number): number {
  let to = at;
  for (let index = from; index < text.length; index++) {
    const code = text.codePointAt(index) as number;
    if (code > 0xffff) index += 1;
    if (code < 0x80) {
      target.setUint8(to++, code);
      continue;
    }
    const more = code < 0x800 ? 1 : code < 0x1_0000 ? 2 : 3;
    target.setUint8(to++, ((0xff00 >> (more + 1)) & 0xff) | (code >> (6 * more)));
    for (let shift = 6 * (more - 1); shift >= 0; shift -= 6) target.setUint8(to++, 0x80 | ((code >> shift) & 0x3f));
  }
  return to;
}

/** The longest text that is made with one call. */
const shortTextMax = 255;
/** The characters of the text that is being made. There is a list for each length, as changing the length of a list is slow. */
const unitLists: number[][] = [];

/** The text that `writeUtf8` wrote to `bytes` from `from` to before `to`. */
export function readUtf8(bytes: DataView, from: number, to: number): string {
  const length = to - from;
  if (length > shortTextMax) return readWide(bytes, from, to);
  unitLists[length] ??= Array.from({ length }, () => 0);
  const units = unitLists[length];
  for (let i = 0; i < length; i++) {
    const unit = bytes.getUint8(from + i);
    if (unit >= 0x80) return readWide(bytes, from, to);
    units[i] = unit;
  }
  // A string that is put together from pieces takes twice as long to make and to read.
  return String.fromCharCode(...units);
}

function readWide(bytes: DataView, from: number, to: number): string {
  let text = "";
  let at = from;
  while (at < to) {
    const first = bytes.getUint8(at++);
    const more = first < 0x80 ? 0 : first < 0xe0 ? 1 : first < 0xf0 ? 2 : 3;
    let code = more === 0 ? first : first & (0x3f >> more);
    for (let i = 0; i < more; i++) code = (code << 6) | (bytes.getUint8(at++) & 0x3f);
    text += String.fromCodePoint(code);
  }
  return text;
}

/** Bytes that `text` takes in UTF-8, or -1 when it holds half of a surrogate pair, which UTF-8 cannot write. */
export function utf8Length(text: string): number {
  let bytes = text.length;
  for (let index = 0; index < text.length; index++) {
    const unit = text.charCodeAt(index);
    if (unit < 0x80) continue;
    if (unit < 0x800) bytes += 1;
    else if (unit < 0xd800 || unit > 0xdfff) bytes += 2;
    else {
      const next = text.charCodeAt(index + 1);
      // At the end `next` is NaN, and both comparisons are false.
      if (unit > 0xdbff || !(next >= 0xdc00 && next <= 0xdfff)) return -1;
      // Two units make four bytes.
      bytes += 2;
      index += 1;
    }
  }
  return bytes;
}

let viewed: Uint8Array | undefined;
let view: DataView = new DataView(new ArrayBuffer(0));

/** A view of all of `bytes`. The last one is kept, as successive frames are in the same buffer. */
export function viewOf(bytes: Uint8Array): DataView {
  if (viewed !== bytes) {
    viewed = bytes;
    view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }
  return view;
}
