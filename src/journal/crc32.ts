/**
 * CRC-32 (the polynomial of zlib, PNG and Ethernet). `zlib.crc32` is much faster for long ranges, but each call takes
 * about 200 ns. Most frames are short, so this file sums short ranges, eight bytes a step.
 */

import * as zlib from "node:zlib";
import { viewOf } from "../core/bytes.ts";

// Not imported by name: an older Node, which does not have it, could then not load the module and report this.
const nativeCrc32 = zlib.crc32;
const nativeFromBytes = 224;
const noView = new DataView(new ArrayBuffer(0));

/** The tables for a byte that is followed by 0 to 7 more bytes of the same step. */
const [step0, step1, step2, step3, step4, step5, step6, step7] = makeTables();

type Tables = readonly [
  ...[Int32Array, Int32Array, Int32Array, Int32Array],
  ...[Int32Array, Int32Array, Int32Array, Int32Array],
];

function makeTables(): Tables {
  const tables = [0, 1, 2, 3, 4, 5, 6, 7].map(() => new Int32Array(256));
  for (let byte = 0; byte < 256; byte += 1) {
    let sum = byte;
    for (let bit = 0; bit < 8; bit += 1) sum = (sum & 1) === 1 ? (sum >>> 1) ^ 0xedb88320 : sum >>> 1;
    for (const table of tables) table[byte] = sum;
  }
  const [first, ...others] = tables as unknown as Tables;
  for (let byte = 0; byte < 256; byte += 1) {
    let sum = first[byte] as number;
    for (const table of others) {
      sum = (sum >>> 8) ^ (first[sum & 0xff] as number);
      table[byte] = sum;
    }
  }
  return [first, ...others];
}

/** CRC-32 of `bytes[start, end)`, 0 to 2^32 - 1; 0 for an empty range. */
export function crc32(bytes: Uint8Array, start: number, end: number): number {
  if (end - start >= nativeFromBytes) return nativeCrc32(bytes.subarray(start, end));
  let sum = -1;
  let index = start;
  // Less than a step needs no view.
  const view = end - start < 8 ? noView : viewOf(bytes);
  for (; index + 8 <= end; index += 8) {
    const first = sum ^ view.getInt32(index, true);
    const second = view.getInt32(index + 4, true);
    sum =
      (step7[first & 0xff] as number) ^
      (step6[(first >>> 8) & 0xff] as number) ^
      (step5[(first >>> 16) & 0xff] as number) ^
      (step4[first >>> 24] as number) ^
      (step3[second & 0xff] as number) ^
      (step2[(second >>> 8) & 0xff] as number) ^
      (step1[(second >>> 16) & 0xff] as number) ^
      (step0[second >>> 24] as number);
  }
  for (; index < end; index += 1) sum = (step0[(sum ^ (bytes[index] as number)) & 0xff] as number) ^ (sum >>> 8);
  return (sum ^ -1) >>> 0;
}

/** CRC-32 of a short array, byte by byte. For an array that is used once, this is faster than creating a view. */
export function crc32OfShort(bytes: Uint8Array): number {
  let sum = -1;
  for (let index = 0; index < bytes.length; index += 1) {
    sum = (step0[(sum ^ (bytes[index] as number)) & 0xff] as number) ^ (sum >>> 8);
  }
  return (sum ^ -1) >>> 0;
}
