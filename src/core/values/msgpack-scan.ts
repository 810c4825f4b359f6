/**
 * Validates msgpack before it's decoded, without building any values. Rejects extension types other than timestamps,
 * nesting deeper than 40, lengths that overrun the input, non-string or duplicate map keys, `__proto__` keys, invalid
 * UTF-8, and trailing bytes.
 *
 * Every entry that's written or replayed passes through here, so it's a single loop with an explicit stack in typed
 * arrays. It isn't reentrant, which is safe because it never calls out.
 */

import { continuationBytesAfter } from "../../primitives/bytes.ts";
import type { NodeBuffer } from "./built-ins.ts";

/** Maximum nesting of arrays and maps: enough for a payload plus the record or message that wraps it. */
export const maxDepth = 40;

/** Why the input was rejected. */
export type ScanFault =
  | "empty"
  | "truncated"
  | "trailing bytes"
  | "nested too deeply"
  | "too many arrays and maps"
  | "too many properties"
  | "number is not finite"
  | "reserved byte 0xc1"
  | "extension type"
  | "bad timestamp"
  | "key is not a string"
  | "duplicate key"
  | "forbidden key"
  | "invalid UTF-8";

/** A decoded string can keep this much of its surroundings in memory. */
const maxExtractedBytes = 512;
/** Maps up to this size are checked for duplicate keys pairwise. Larger ones use a `Set`. */
const maxPairwiseKeys = 16;
/** Room for the keys of one small map per nesting level. */
const keyCapacity = maxPairwiseKeys * (maxDepth + 1);

// The stack, indexed by nesting level. For a map, `itemsLeft` counts both keys and values.
const itemsLeft = new Int32Array(maxDepth + 1);
const isMap = new Uint8Array(maxDepth + 1);
const keyCount = new Int32Array(maxDepth + 1);
const keyStart = new Int32Array(keyCapacity);
const keyEnd = new Int32Array(keyCapacity);
const largeKeys: (Set<string> | undefined)[] = new Array(maxDepth + 1).fill(undefined);

/**
 * Each possible first byte maps to an action. Actions 0 to 15 skip that many bytes (nil, booleans, and numbers). The
 * rest are named below.
 */
const fixString = 16;
const fixArray = 17;
const fixMap = 18;
const string8 = 19;
const string16 = 20;
const string32 = 21;
const binary8 = 22;
const binary16 = 23;
const binary32 = 24;
const array16 = 25;
const array32 = 26;
const map16 = 27;
const map32 = 28;
const timestamp4 = 29;
const timestamp8 = 30;
const timestamp12 = 31;
const reserved = 32;
const extension = 33;

/** msgpackr encodes `undefined` as a one-byte extension of type 0. */
const fixExtension1 = 0xd4;
const undefinedType = 0;
const float32 = 0xca;
const float64 = 0xcb;
const uint64 = 0xcf;
const int64 = 0xd3;

const actions = createActions();
/** Width in bytes of the length prefix, by action. */
const lengthWidths = new Uint8Array(64);
for (const action of [string8, binary8]) lengthWidths[action] = 1;
for (const action of [string16, binary16, array16, map16]) lengthWidths[action] = 2;
for (const action of [string32, binary32, array32, map32]) lengthWidths[action] = 4;

function createActions(): Uint8Array {
  const table = new Uint8Array(256);
  table.fill(fixMap, 0x80, 0x90);
  table.fill(fixArray, 0x90, 0xa0);
  table.fill(fixString, 0xa0, 0xc0);
  const fromC0 = [
    [0, reserved, 0, 0, binary8, binary16, binary32, timestamp12, extension, extension, 4, 8, 1, 2, 4, 8],
    [1, 2, 4, 8, extension, extension, timestamp4, timestamp8, extension, string8, string16, string32],
    [array16, array32, map16, map32],
  ].flat();
  table.set(fromC0, 0xc0);
  return table;
}

/**
 * Scans `bytes[start, end)` as a single msgpack value, and returns the fault, or undefined if it's safe to decode.
 *
 * `maxContainers` limits the number of arrays and maps in data from other processes, since a one-byte empty map takes
 * about 60 bytes once decoded. `allowUndefined` accepts msgpackr's extension for `undefined`. `depthLimit` can't exceed
 * `maxDepth`. `maxProperties` is for an application's value, so with it, the rules in `plain-data.ts` apply too:
 * numbers and dates must be finite, and bigints, dates, and bytes count as containers.
 */
export function scanMsgpack(
  bytes: Uint8Array,
  start: number,
  end: number,
  maxContainers = Number.POSITIVE_INFINITY,
  allowUndefined = false,
  depthLimit = maxDepth,
  maxProperties?: number,
): ScanFault | undefined {
  if (start >= end) return "empty";

  const isValue = maxProperties !== undefined;
  let properties = 0;
  let containers = 0;
  let at = start;
  let depth = 0;
  itemsLeft[0] = 1;
  isMap[0] = 0;

  for (;;) {
    // Pop finished containers. We're done when the outermost value is complete.
    while (itemsLeft[depth] === 0) {
      if (depth === 0) return at === end ? undefined : "trailing bytes";
      largeKeys[depth] = undefined;
      depth -= 1;
    }

    if (at >= end) return "truncated";
    const remaining = (itemsLeft[depth] as number) - 1;
    itemsLeft[depth] = remaining;
    const first = bytes[at] as number;
    const action = actions[first] as number;
    at += 1;

    const expectsKey = isMap[depth] === 1 && (remaining & 1) === 1;
    if (action < fixString) {
      if (expectsKey) return "key is not a string";
      if (isValue && action >= 4) {
        if (isNonFinite(bytes, at, first)) return "number is not finite";
        if ((first === uint64 || first === int64) && ++containers > maxContainers) return "too many arrays and maps";
      }
      at += action;
      if (at > end) return "truncated";
      continue;
    }

    if (action >= timestamp4) {
      if (action === reserved) return "reserved byte 0xc1";
      if (expectsKey) return "key is not a string";
      if (allowUndefined && first === fixExtension1 && at + 2 <= end && bytes[at] === undefinedType) {
        at += 2;
        continue;
      }
      const fault = scanTimestamp(bytes, at, end, action);
      if (fault !== undefined) return fault;
      if (isValue && action === timestamp12 && !isValidDate(bytes, at + 2)) return "bad timestamp";
      if (isValue && ++containers > maxContainers) return "too many arrays and maps";
      at += timestampBytes(action);
      continue;
    }

    const width = lengthWidths[action] as number;
    if (at + width > end) return "truncated";
    const fixLengthMask = action === fixString ? 0x1f : 0x0f;
    const length = width === 0 ? first & fixLengthMask : readLength(bytes, at, width);
    at += width;

    if (action <= string32 && action !== fixArray && action !== fixMap) {
      if (length > end - at) return "truncated";
      const fault = expectsKey ? scanKey(bytes, at, at + length, depth) : scanUtf8(bytes, at, at + length);
      if (fault !== undefined) return fault;
      at += length;
      continue;
    }

    if (expectsKey) return "key is not a string";
    if (action >= binary8 && action <= binary32) {
      if (length > end - at) return "truncated";
      if (isValue && ++containers > maxContainers) return "too many arrays and maps";
      at += length;
      continue;
    }

    const isMapHeader = action === fixMap || action === map16 || action === map32;
    const items = isMapHeader ? length * 2 : length;
    if (items > end - at) return "truncated";
    if (depth === depthLimit) return "nested too deeply";
    containers += 1;
    if (containers > maxContainers) return "too many arrays and maps";
    if (isMapHeader) properties += length;
    if (isValue && properties > maxProperties) return "too many properties";

    depth += 1;
    itemsLeft[depth] = items;
    isMap[depth] = isMapHeader ? 1 : 0;
    keyCount[depth] = 0;
    largeKeys[depth] = isMapHeader && length > maxPairwiseKeys ? new Set() : undefined;
  }
}

/**
 * Decodes the first few strings in `bytes[from, to)`, which is valid msgpack that starts with one. Consecutive ASCII
 * strings come back as one, with a character for each byte between them, and msgpackr slices them out of it.
 */
export function extractStrings(bytes: NodeBuffer, from: number, to: number): string[] {
  const limit = Math.min(to, from + maxExtractedBytes);
  const strings: string[] = [];
  let asciiStart = 0;
  let asciiEnd = 0;

  for (let at = from; at < limit;) {
    const first = bytes[at] as number;
    const action = actions[first] as number;
    if (action >= timestamp4 || (action >= binary8 && action <= binary32)) break;

    const width = lengthWidths[action] as number;
    at += 1 + (action < fixString ? action : width);
    const isString = action === fixString || (action >= string8 && action <= string32);
    if (!isString) continue;

    const end = at + (width === 0 ? first & 0x1f : readLength(bytes, at - width, width));
    if (end <= limit && isAscii(bytes, at, end)) {
      asciiStart ||= at;
      asciiEnd = end;
    } else {
      if (asciiStart > 0) strings.push(bytes.toString("latin1", asciiStart, asciiEnd));
      strings.push(bytes.toString("utf8", at, end));
      asciiStart = 0;
    }
    at = end;
  }

  if (asciiStart > 0) strings.push(bytes.toString("latin1", asciiStart, asciiEnd));
  return strings;
}

function isAscii(bytes: Uint8Array, start: number, end: number): boolean {
  let bits = 0;
  for (let at = start; at < end; at += 1) bits |= bytes[at] as number;
  return bits < 0x80;
}

function readLength(bytes: Uint8Array, at: number, width: number): number {
  if (width === 1) return bytes[at] as number;
  return width === 2 ? ((bytes[at] as number) << 8) | (bytes[at + 1] as number) : readU32(bytes, at);
}

function readU32(bytes: Uint8Array, at: number): number {
  return (
    (bytes[at] as number) * 0x100_0000 +
    (((bytes[at + 1] as number) << 16) | ((bytes[at + 2] as number) << 8) | (bytes[at + 3] as number))
  );
}

/** Whether a number is a float with every bit of its exponent set. `at` points just past its `first` byte. */
function isNonFinite(bytes: Uint8Array, at: number, first: number): boolean {
  if (first !== float32 && first !== float64) return false;
  const exponent = first === float32 ? 0x7f80 : 0x7ff0;
  return (readLength(bytes, at, 2) & exponent) === exponent;
}

/** Whether the 96-bit timestamp at `at` is within the range of `Date`. */
function isValidDate(bytes: Uint8Array, at: number): boolean {
  const seconds = (readU32(bytes, at + 4) | 0) * 2 ** 32 + readU32(bytes, at + 8);
  return Math.abs(seconds * 1_000 + readU32(bytes, at) / 1e6) <= 8.64e15;
}

/** `at` points just past the first byte. Any number of seconds is valid, but nanoseconds must be in range. */
function scanTimestamp(bytes: Uint8Array, at: number, end: number, action: number): ScanFault | undefined {
  if (action === extension) return "extension type";
  if (at + timestampBytes(action) > end) return "truncated";

  if (action === timestamp12) {
    if (bytes[at] !== 12) return bytes[at + 1] === 0xff ? "bad timestamp" : "extension type";
    if (bytes[at + 1] !== 0xff) return "extension type";
    return readU32(bytes, at + 2) > 999_999_999 ? "bad timestamp" : undefined;
  }

  if (bytes[at] !== 0xff) return "extension type";
  // The upper 30 of the 64 bits are nanoseconds.
  if (action === timestamp8 && readU32(bytes, at + 1) >>> 2 > 999_999_999) return "bad timestamp";
  return undefined;
}

/** Returns the size of a timestamp, not counting its first byte. */
function timestampBytes(action: number): number {
  if (action === timestamp4) return 5;
  return action === timestamp8 ? 9 : 14;
}

function scanKey(bytes: Uint8Array, start: number, end: number, depth: number): ScanFault | undefined {
  const fault = scanUtf8(bytes, start, end);
  if (fault !== undefined) return fault;
  const length = end - start;
  if (length === forbiddenKey.length && bytesEqual(bytes, start, forbiddenKey, 0, length)) return "forbidden key";

  const seen = largeKeys[depth];
  if (seen !== undefined) {
    const before = seen.size;
    seen.add(toLatin1(bytes, start, end));
    return seen.size === before ? "duplicate key" : undefined;
  }

  const base = depth * maxPairwiseKeys;
  const count = keyCount[depth] as number;
  for (let keyIndex = base; keyIndex < base + count; keyIndex += 1) {
    const otherStart = keyStart[keyIndex] as number;
    if ((keyEnd[keyIndex] as number) - otherStart === length && bytesEqual(bytes, start, bytes, otherStart, length)) {
      return "duplicate key";
    }
  }

  keyStart[base + count] = start;
  keyEnd[base + count] = end;
  keyCount[depth] = count + 1;
  return undefined;
}

function bytesEqual(
  bytes: Uint8Array,
  start: number,
  otherBytes: Uint8Array,
  otherStart: number,
  length: number,
): boolean {
  for (let index = 0; index < length; index += 1) {
    if (bytes[start + index] !== otherBytes[otherStart + index]) return false;
  }
  return true;
}

const forbiddenKey = Uint8Array.from("__proto__", (character) => character.charCodeAt(0));

/** Decodes as Latin-1. The result isn't the real string, but two results are equal exactly when their bytes are. */
function toLatin1(bytes: Uint8Array, start: number, end: number): string {
  let text = "";
  for (let index = start; index < end; index += 1) text += String.fromCharCode(bytes[index] as number);
  return text;
}

/** RFC 3629: no overlong forms, no surrogates, nothing above U+10FFFF. */
function scanUtf8(bytes: Uint8Array, start: number, end: number): ScanFault | undefined {
  let at = start;
  while (at < end) {
    const first = bytes[at] as number;
    at += 1;
    if (first < 0x80) continue;

    const continuationBytes = continuationBytesAfter(first);
    if (first < 0xc2 || first > 0xf4 || at + continuationBytes > end) return "invalid UTF-8";

    const second = bytes[at] as number;
    const isOverlong = (first === 0xe0 && second < 0xa0) || (first === 0xf0 && second < 0x90);
    const isSurrogate = first === 0xed && second > 0x9f;
    const isTooLarge = first === 0xf4 && second > 0x8f;
    if (isOverlong || isSurrogate || isTooLarge) return "invalid UTF-8";
    for (let index = at; index < at + continuationBytes; index += 1) {
      if (((bytes[index] as number) & 0xc0) !== 0x80) return "invalid UTF-8";
    }
    at += continuationBytes;
  }
  return undefined;
}
