/**
 * The keys of a snapshot. They sort by kind, then by number, big-endian.
 *
 *     01                                                  meta: the index and time of the snapshot
 *     02                                                  workers and handled requests
 *     10 number:6                                         a definition
 *     20 page:4                                           the timers of 32 slots
 *     30 slot:4                                           a payload too large for its page
 *     40 series:1 last row:7                              only in backups: a block of history
 *     41                                                  only in backups: what history has dropped
 *     60                                                  ended ids: the key of their hashes, their limits and their number
 *     61 group:5                                          those whose last row is one of 4,096
 */

import { crc32, crc32OfShort, getU32 } from "../../journal/format/frame.ts";
import type { SnapshotRange } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";

const kind = {
  meta: 0x01,
  work: 0x02,
  definition: 0x10,
  page: 0x20,
  payload: 0x30,
  history: 0x40,
  dropped: 0x41,
  idsHead: 0x60,
  idsGroup: 0x61,
} as const;
/** Kinds of keys that form a range. */
export type KeyKind = Exclude<keyof typeof kind, "meta" | "work" | "idsHead" | "dropped">;

/** The key of the meta value. */
export const metaKey: Uint8Array = Uint8Array.of(kind.meta);

/** The key of workers and requests. */
export const workKey: Uint8Array = Uint8Array.of(kind.work);

/** The key of what history has dropped, in a backup. */
export const droppedKey: Uint8Array = Uint8Array.of(kind.dropped);

/** Whether a key belongs to the history of a backup. */
export function isHistoryKey(key: Uint8Array): boolean {
  return key[0] === kind.history || key[0] === kind.dropped;
}

/** The key of the head of the ended ids. */
export const idsHeadKey: Uint8Array = Uint8Array.of(kind.idsHead);

/** The key of a group of ended ids. */
export function idsGroupKeyOf(group: number): Uint8Array {
  return keyOf(kind.idsGroup, group, 5);
}

/** The key of a definition by its number. */
export function definitionKeyOf(number: number): Uint8Array {
  return keyOf(kind.definition, number, 6);
}

/** The key of a page. */
export function pageKeyOf(page: number): Uint8Array {
  return keyOf(kind.page, page, 4);
}

/** The key of the payload of the timer in `slot`. */
export function payloadKeyOf(slot: number): Uint8Array {
  return keyOf(kind.payload, slot, 4);
}

/** The key of the block of history that ends with the row `lastN`, in the series with this number. */
export function blockKeyOf(series: number, lastN: number): Uint8Array {
  const key = Uint8Array.of(kind.history, series, ...new Uint8Array(7));
  writeNumber(key, 2, 7, lastN);
  return key;
}

/** The number in a key of one number: a definition's, a page's or a payload's slot. */
export function numberOfKey(key: Uint8Array): number {
  return readNumber(key, 1, key.length - 1);
}

/** All keys of a kind. */
export function allOf(name: KeyKind): SnapshotRange {
  return { from: Uint8Array.of(kind[name]), to: Uint8Array.of(kind[name] + 1) };
}

/** All definitions, and then all pages. */
export const definitionsAndPages: SnapshotRange = { from: allOf("definition").from, to: allOf("page").to };

/** Whether a key is a definition's. */
export function isDefinitionKey(key: Uint8Array): boolean {
  return key[0] === kind.definition;
}

/** All keys. */
export const everything: SnapshotRange = { from: Uint8Array.of(0), to: Uint8Array.of(0xff) };

function keyOf(first: number, number: number, bytes: number): Uint8Array {
  const key = new Uint8Array(1 + bytes);
  key[0] = first;
  writeNumber(key, 1, bytes, number);
  return key;
}

/** Big-endian, so that keys sort as their numbers do; exact to 2^53. */
function writeNumber(key: Uint8Array, at: number, bytes: number, number: number): void {
  // Bit operators only use the lowest 32 bits.
  const high = Math.floor(number / 2 ** 32);
  const last = at + bytes - 1;
  for (let i = 0; i < bytes; i++) key[last - i] = i < 4 ? number >>> (8 * i) : high >>> (8 * (i - 4));
}

function readNumber(key: Uint8Array, at: number, bytes: number): number {
  let number = 0;
  for (let i = at; i < at + bytes; i++) number = number * 256 + (key[i] as number);
  return number;
}

/** The longest key, in bytes. */
export const keyBytesMax = 64;

/** Throws `KRON_SNAPSHOT_FAILED` for a key that stores do not accept. */
export function requireKey(key: Uint8Array): void {
  if (key.length > 0 && key.length <= keyBytesMax) return;
  throw new KronError("KRON_SNAPSHOT_FAILED", `Expected a key of 1 to ${keyBytesMax} bytes, got ${key.length}`);
}

// The stored form of a value, with checksums of its key and of itself, as neither LMDB nor a disk has any.
//
//     0         4           8
//     ├─────────┼───────────┼──────── … ─┤
//     │ key CRC │ value CRC │ value      │
//     └─────────┴───────────┴──────── … ─┘
//
// Both are CRC-32 of zlib, little-endian. The key has its own checksum, which catches a damaged key, or a value under the wrong key.

/** Bytes in front of each value. */
export const sealBytes = 8;

/** Writes the checksums and `value` into `into` from `at` on: `sealBytes + value.length` bytes. */
export function sealValue(into: Uint8Array, at: number, key: Uint8Array, value: Uint8Array): void {
  const start = at + sealBytes;
  into.set(value, start);
  putU32(into, at, crc32OfShort(key));
  // Reading `into` is faster, as many values share it.
  putU32(into, at + 4, crc32(into, start, start + value.length));
}

/** The value in `sealed`, not copied; undefined if it or its key is damaged. */
export function openSealed(key: Uint8Array, sealed: Uint8Array): Uint8Array | undefined {
  if (sealed.length < sealBytes || getU32(sealed, 0) !== crc32OfShort(key)) return undefined;
  return getU32(sealed, 4) === crc32(sealed, sealBytes, sealed.length) ? sealed.subarray(sealBytes) : undefined;
}

// Faster than a view for each value.
function putU32(bytes: Uint8Array, at: number, value: number): void {
  for (let i = 0; i < 4; i += 1) bytes[at + i] = value >>> (8 * i);
}
