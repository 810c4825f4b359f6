/**
 * Packs plain entries directly into the buffer of a batch: numbers, short ASCII strings, booleans, null, and arrays and small objects of
 * those. The bytes are the same as from msgpackr, in a quarter of the time. They need no scan, as they are always valid. Other entries are
 * left to `packValue`.
 */

import type { Entry } from "../core/record.ts";

/** The largest size of a number. */
export const numberBytesMax = 9;

/** The size of the longest plain string with its head. */
export const beyondLimitBytesMax = 257;

/** Deeper nesting is left to `packValue`, which checks the limit. */
const nestingMax = 8;
/** The most members whose number fits into the first byte of an object. */
const membersMax = 15;

/**
 * Packs `entry` into `bytes` from `at` on; `view` has the same bytes. Returns the position after it, which may be up to
 * `beyondLimitBytesMax` beyond `limit`. Returns -1 if something is not plain or `limit` was reached; the bytes from `at` on are then
 * undefined.
 */
export function packPlain(entry: Entry, bytes: Uint8Array, view: DataView, at: number, limit: number): number {
  const { length } = entry;
  if (length > 0xffff || at > limit) return -1;
  let position = packNumber(entry[0], bytes, view, packArrayHead(length, bytes, view, at));
  // Records have a separate loop from their fields: V8 reads arrays of numbers and mixed arrays with different machine code, and one loop
  // for both takes three times as long.
  for (let index = 1; index < length && position >= 0; index += 1) {
    position = packFields(entry[index] as readonly unknown[], bytes, view, position, limit, 0);
  }
  return position;
}

/** As `packPlain`, for any value. `at` must not be beyond `limit`. */
export function packPlainValue(
  value: unknown,
  bytes: Uint8Array,
  view: DataView,
  at: number,
  limit: number,
  nesting = 0,
): number {
  if (typeof value === "number") return packNumber(value, bytes, view, at);
  return typeof value === "string" ? packText(value, bytes, at) : packOther(value, bytes, view, at, limit, nesting);
}

function packFields(
  fields: readonly unknown[],
  bytes: Uint8Array,
  view: DataView,
  at: number,
  limit: number,
  nesting: number,
): number {
  const { length } = fields;
  // The comparison is also true for a length that is not a small integer, which a proxy could return.
  if ((length & 0xffff) !== length || at > limit) return -1;
  let position = packArrayHead(length, bytes, view, at);
  for (let index = 0; index < length; index += 1) {
    if (position < 0 || position > limit) return -1;
    const field = fields[index];
    if (typeof field === "number") position = packNumber(field, bytes, view, position);
    else if (typeof field === "string") position = packText(field, bytes, position);
    else position = packOther(field, bytes, view, position, limit, nesting);
  }
  return position;
}

/** Packs what is neither a number nor a string. */
function packOther(
  item: unknown,
  bytes: Uint8Array,
  view: DataView,
  at: number,
  limit: number,
  nesting: number,
): number {
  if (typeof item !== "object" || item === null) return packConstant(item, bytes, at);
  if (nesting === nestingMax) return -1;
  if (Array.isArray(item)) return packFields(item, bytes, view, at, limit, nesting + 1);
  if (Object.getPrototypeOf(item) !== Object.prototype) return -1;
  const names = Object.keys(item);
  if (names.length > membersMax) return -1;
  bytes[at] = 0x80 | names.length;
  let position = at + 1;
  for (const name of names) {
    // A reader refuses `__proto__`, and msgpackr reads `constructor` to find the type of an object.
    if (position < 0 || position > limit || name === "__proto__" || name === "constructor") return -1;
    position = packText(name, bytes, position);
    if (position < 0 || position > limit) return -1;
    const member = (item as Readonly<Record<string, unknown>>)[name];
    position = packPlainValue(member, bytes, view, position, limit, nesting + 1);
  }
  return position;
}

function packArrayHead(length: number, bytes: Uint8Array, view: DataView, at: number): number {
  if (length < 16) {
    bytes[at] = 0x90 | length;
    return at + 1;
  }
  bytes[at] = 0xdc;
  view.setUint16(at + 1, length);
  return at + 3;
}

/** Packs a number at `at`, where `numberBytesMax` must be free. Returns the position after it. */
export function packNumber(value: number, bytes: Uint8Array, view: DataView, at: number): number {
  if (value >>> 0 === value) {
    if (value < 0x80) {
      bytes[at] = value;
      return at + 1;
    }
    if (value < 0x100) {
      bytes[at] = 0xcc;
      bytes[at + 1] = value;
      return at + 2;
    }
    if (value < 0x1_0000) {
      bytes[at] = 0xcd;
      view.setUint16(at + 1, value);
      return at + 3;
    }
    bytes[at] = 0xce;
    view.setUint32(at + 1, value);
    return at + 5;
  }
  return value >> 0 === value ? packNegative(value, bytes, view, at) : packFloat(value, bytes, view, at);
}

function packNegative(value: number, bytes: Uint8Array, view: DataView, at: number): number {
  if (value >= -0x20) {
    bytes[at] = value + 0x100;
    return at + 1;
  }
  if (value >= -0x80) {
    bytes[at] = 0xd0;
    bytes[at + 1] = value + 0x100;
    return at + 2;
  }
  if (value >= -0x8000) {
    bytes[at] = 0xd1;
    view.setInt16(at + 1, value);
    return at + 3;
  }
  bytes[at] = 0xd2;
  view.setInt32(at + 1, value);
  return at + 5;
}

/** Fractions, and whole numbers beyond 32 bits. */
function packFloat(value: number, bytes: Uint8Array, view: DataView, at: number): number {
  bytes[at] = 0xcb;
  view.setFloat64(at + 1, value);
  return at + 9;
}

function packText(text: string, bytes: Uint8Array, at: number): number {
  const { length } = text;
  if (length > 0xff) return -1;
  let position = at;
  if (length < 0x20) bytes[position] = 0xa0 | length;
  else {
    bytes[position] = 0xd9;
    position += 1;
    bytes[position] = length;
  }
  position += 1;
  for (let index = 0; index < length; index += 1) {
    const code = text.charCodeAt(index);
    if (code > 0x7f) return -1;
    bytes[position + index] = code;
  }
  return position + length;
}

function packConstant(item: unknown, bytes: Uint8Array, at: number): number {
  if (item === null) bytes[at] = 0xc0;
  else if (typeof item === "boolean") bytes[at] = item ? 0xc3 : 0xc2;
  else return -1;
  return at + 1;
}
