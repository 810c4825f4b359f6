/**
 * The stored form of a value, with checksums of its key and of itself, as neither LMDB nor a disk has any.
 *
 *     0         4           8
 *     ├─────────┼───────────┼──────── … ─┤
 *     │ key CRC │ value CRC │ value      │
 *     └─────────┴───────────┴──────── … ─┘
 *
 * Both are CRC-32 of zlib, little-endian. The key has its own checksum, so that the first bytes of a value are enough to find a damaged
 * key, or a value under the wrong key.
 */

import { crc32, crc32OfShort } from "../journal/crc32.ts";
import { getU32 } from "../journal/frame.ts";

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

/** Whether `sealed`, or just its first bytes, belongs to `key`. */
export function isSealOf(key: Uint8Array, sealed: Uint8Array): boolean {
  return sealed.length >= sealBytes && getU32(sealed, 0) === crc32OfShort(key);
}

/** The value in `sealed`, not copied; undefined if it or its key is damaged. */
export function openSealed(key: Uint8Array, sealed: Uint8Array): Uint8Array | undefined {
  if (!isSealOf(key, sealed)) return undefined;
  return getU32(sealed, 4) === crc32(sealed, sealBytes, sealed.length) ? sealed.subarray(sealBytes) : undefined;
}

// Faster than a view for each value.
function putU32(bytes: Uint8Array, at: number, value: number): void {
  for (let i = 0; i < 4; i += 1) bytes[at + i] = value >>> (8 * i);
}
