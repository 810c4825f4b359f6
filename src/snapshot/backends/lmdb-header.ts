/**
 * The two meta pages at the start of an LMDB file, which are the only part of its format that Kron knows.
 *
 * lmdb crashes whenever it fails to open or create a file, whatever the reason. Checking the header first tells a
 * damaged file from a machine that can't map it. The layout is that of LMDB data version 2 on 64-bit, little-endian
 * machines.
 */

import type { Disk } from "../../ports.ts";
import { corruptError } from "../errors.ts";
import { openToRead, readUpTo } from "./snapshot-files.ts";

/** Fixed, rather than the system's page size, so that files are portable. */
export const lmdbPageBytes = 4096;

/** Byte offsets within a meta page. */
const offset = {
  pageFlags: 18,
  magic: 24,
  version: 28,
  mapSize: 40,
  pageSize: 48,
  flags: 52,
  freeRoot: 88,
  mainFlags: 100,
  mainRoot: 136,
  lastPage: 144,
  txn: 152,
} as const;
/** The 16- and 32-bit fields that have the same value in every file we write. */
const constantFields = [
  [offset.pageFlags, 2, 8],
  [offset.magic, 4, 0xbeef_c0de],
  [offset.version, 4, 2],
  [offset.pageSize, 4, lmdbPageBytes],
  [offset.flags, 2, 0x4008],
  [offset.mainFlags, 2, 0],
] as const;
/** LMDB doesn't write free pages at the end of a file, so the last page may lie beyond it, but not by this much. */
const maxUnwrittenBytes = 2 ** 30;

/** A file's two meta pages, zero-padded if it's too short, and its size. Every commit changes `pages`. */
export interface Header {
  readonly pages: Buffer;
  readonly fileBytes: number;
}

/** Reads both meta pages and the file's size. Throws a `readError`. */
export function readHeader(disk: Disk, path: string): Header {
  const file = openToRead(disk, path);
  try {
    const pages = Buffer.alloc(2 * lmdbPageBytes);
    readUpTo(disk, path, file, pages, 0);
    return { pages, fileBytes: disk.size(file) };
  } finally {
    disk.close(file);
  }
}

/**
 * Throws `KRON_SNAPSHOT_CORRUPT` unless LMDB can open a file with this header, and will pick its latest transaction.
 */
export function validateHeader(path: string, { pages, fileBytes }: Header): void {
  const isValid = (page: number): boolean =>
    constantFields.every(([at, size, value]) => pages.readUIntLE(page + at, size) === value) &&
    Number(pages.readBigUInt64LE(page + offset.lastPage)) * lmdbPageBytes < fileBytes + maxUnwrittenBytes;

  // Transaction N writes meta page N mod 2.
  const even = pages.readBigUInt64LE(offset.txn);
  const odd = pages.readBigUInt64LE(lmdbPageBytes + offset.txn);
  const isPair = even % 2n === 0n && (odd === even + 1n || odd === even - 1n || even + odd === 0n);

  if (fileBytes < pages.length || !isValid(0) || !isValid(lmdbPageBytes) || !isPair) {
    throw corruptError(path, "Invalid LMDB header");
  }
}

/** Returns the bytes of an empty LMDB file. */
export function emptyLmdbFile(): Buffer {
  const file = Buffer.alloc(2 * lmdbPageBytes);
  for (const number of [0, 1]) {
    const page = file.subarray(number * lmdbPageBytes);
    page.writeUInt32LE(number);
    for (const [at, size, value] of constantFields) page.writeUIntLE(value, at, size);
    page.writeUInt32LE(file.length, offset.mapSize);
    for (const root of [offset.freeRoot, offset.mainRoot]) page.writeBigInt64LE(-1n, root);
    page.writeUInt32LE(1, offset.lastPage);
  }
  return file;
}
