/**
 * The plain snapshot file format: the values, an index, and a SHA-256 of the whole file. See
 * docs/internals/snapshot-format.md.
 *
 *     header   8 bytes "KRONPAGE", u32 version, u32 zero
 *     values   sealed values, back to back, in any order
 *     index    for each key, in order: u8 key size, key, u64 position and u32 size of its sealed value
 *     footer   u64 position of the index, u64 number of entries, 32-byte SHA-256 of everything before it
 *
 * All numbers are little-endian. Every version of the format starts with the magic and version number, and ends with
 * the SHA-256.
 */

import { createHash, type Hash } from "node:crypto";
import { newerVersionError } from "../../core/model/format.ts";
import { removeIfExists, syncFile, writeFully } from "../../disk/files.ts";
import type { Clock, Disk, FileHandle, SnapshotRange } from "../../ports.ts";
import type { KronError } from "../../primitives/errors.ts";
import { TimeSlice } from "../../system/time-slice.ts";
import { sealBytes, sealValue, unsealValue, validateKey } from "../codec/keys.ts";
import { corruptError, readError, writeError } from "../errors.ts";
import { PagesIndex, readU64, writeU64 } from "./pages-index.ts";
import { discard, nextPath, openToRead, ReadWindow, readUpTo } from "./snapshot-files.ts";

const headerBytes = 16;
/** Size of the SHA-256 digest. */
export const hashBytes = 32;
/** Size of the footer, including the digest. */
export const footerBytes = 16 + hashBytes;

const magic = Buffer.from("KRONPAGE", "latin1");
const version = 1;

/** Encodes the file header. */
export function packHeader(): Uint8Array {
  const bytes = Buffer.alloc(headerBytes);
  magic.copy(bytes);
  bytes.writeUInt32LE(version, 8);
  return bytes;
}

/** Encodes the footer, except for the digest. */
export function packFooter(indexAt: number, entries: number): Uint8Array {
  const bytes = Buffer.alloc(footerBytes - hashBytes);
  writeU64(bytes, 0, indexAt);
  writeU64(bytes, 8, entries);
  return bytes;
}

/** Classifies a header as this version ("ours"), another version, or not a snapshot file at all ("foreign"). */
function classifyHeader(bytes: Uint8Array): "ours" | { readonly version: number } | "foreign" {
  const header = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  if (header.length < headerBytes || !header.subarray(0, 8).equals(magic)) return "foreign";
  const fileVersion = header.readUInt32LE(8);
  return fileVersion === version ? "ours" : { version: fileVersion };
}

/** Decodes the index position and entry count. Out-of-range values become NaN. */
function unpackFooter(bytes: Uint8Array): { readonly indexAt: number; readonly entries: number } {
  const footer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  return { indexAt: readU64(footer, 0), entries: readU64(footer, 8) };
}

// A plain file is verified in full when it's opened. After that, values are read on demand.

const sliceBytes = 256 * 1024;

/** An open plain file and its index. */
export class PagesFile {
  readonly path: string;
  readonly bytes: number;
  readonly index: PagesIndex;
  readonly #disk: Disk;
  #file: FileHandle;

  /** `index` must come from a file that has been verified or was just written. */
  constructor(disk: Disk, path: string, file: FileHandle, bytes: number, index: PagesIndex) {
    this.#disk = disk;
    this.path = path;
    this.#file = file;
    this.bytes = bytes;
    this.index = index;
  }

  /** Returns the value at `key`, or undefined. Throws `KRON_SNAPSHOT_CORRUPT`. */
  get(key: Uint8Array): Uint8Array | undefined {
    const entry = this.index.find(key);
    if (entry === undefined) return undefined;

    const value = unsealValue(key, this.reader()(entry));
    if (value === undefined) throw this.#checksumError();
    return value;
  }

  /** See `SnapshotBackend.visit`. */
  visit(range: SnapshotRange, visit: (key: Uint8Array, value: Uint8Array) => boolean): void {
    const end = this.index.lowerBound(range.to);
    const read = this.reader();
    for (let entry = this.index.lowerBound(range.from); entry < end; entry += 1) {
      const key = this.index.keyOf(entry);
      const value = unsealValue(key, read(entry));
      if (value === undefined) throw this.#checksumError();
      if (!visit(key, value)) return;
    }
  }

  /**
   * Returns a function that reads an index entry's sealed value. Its result is unverified, and valid only until the
   * next call.
   */
  reader(): (entry: number) => Uint8Array {
    const window = new ReadWindow((into, position) => readUpTo(this.#disk, this.path, this.#file, into, position));
    return (entry) => {
      const { position, bytes } = this.index.locationOf(entry);
      const sealed = window.bytes(position, bytes);
      if (sealed === undefined) throw unexpectedEofError(this.path, position, bytes);
      return sealed;
    };
  }

  /** Passes the entire file to `onChunk`, in chunks. */
  async stream(slice: TimeSlice, onChunk: (bytes: Uint8Array) => void): Promise<void> {
    await streamBytes(this.#disk, this.path, this.#file, this.bytes, slice, onChunk);
  }

  /** Closes the file and runs `work`. Reopens the file if `work` throws. */
  whileClosed(work: () => void): void {
    this.close();
    try {
      work();
    } catch (error) {
      this.#file = this.#disk.openRead(this.path);
      throw error;
    }
  }

  close(): void {
    this.#disk.close(this.#file);
  }

  #checksumError(): KronError {
    return corruptError(this.path, "Checksum mismatch");
  }
}

/**
 * Verifies and opens the plain file at `path`. Rejects with `KRON_SNAPSHOT_CORRUPT`, `KRON_DATA_VERSION`, or
 * `KRON_SNAPSHOT_FAILED`.
 */
export async function openPagesFile(disk: Disk, clock: Clock, path: string, isVerified = false): Promise<PagesFile> {
  const file = openToRead(disk, path);
  try {
    const bytes = disk.size(file);
    if (bytes < headerBytes + footerBytes) throw corruptError(path, `Truncated data (file size: ${bytes})`);
    if (!isVerified) await verifyDigest(disk, clock, path, file, bytes);
    return new PagesFile(disk, path, file, bytes, readIndex(disk, path, file, bytes));
  } catch (error) {
    disk.close(file);
    throw readError(path, error);
  }
}

async function verifyDigest(disk: Disk, clock: Clock, path: string, file: FileHandle, bytes: number): Promise<void> {
  const hash = createHash("sha256");
  await streamBytes(disk, path, file, bytes - hashBytes, new TimeSlice(clock), (slice) => hash.update(slice));

  const digest = Buffer.alloc(hashBytes);
  readExactly(disk, path, file, digest, bytes - hashBytes);
  if (!hash.digest().equals(digest)) throw corruptError(path, "SHA-256 mismatch");
}

function readIndex(disk: Disk, path: string, file: FileHandle, bytes: number): PagesIndex {
  const header = new Uint8Array(headerBytes);
  readExactly(disk, path, file, header, 0);
  const headerKind = classifyHeader(header);
  if (headerKind === "foreign") throw corruptError(path, "Invalid snapshot header");
  if (headerKind !== "ours") {
    throw newerVersionError(`a version ${headerKind.version} snapshot file at ${path}`);
  }

  const footer = Buffer.alloc(footerBytes);
  readExactly(disk, path, file, footer, bytes - footerBytes);
  const { indexAt, entries } = unpackFooter(footer);
  const indexBytes = bytes - footerBytes - indexAt;
  if (!(indexAt >= headerBytes && indexBytes >= 0)) throw corruptError(path, "Invalid index position");

  const packed = Buffer.alloc(indexBytes);
  readExactly(disk, path, file, packed, indexAt);
  const index = PagesIndex.parse(packed, entries, { from: headerBytes, to: indexAt });
  if (typeof index === "string") throw corruptError(path, `Invalid index (${index})`);
  return index;
}

async function streamBytes(
  disk: Disk,
  path: string,
  file: FileHandle,
  bytes: number,
  slice: TimeSlice,
  onChunk: (bytes: Uint8Array) => void,
): Promise<void> {
  const buffer = new Uint8Array(Math.min(sliceBytes, bytes));
  for (let at = 0; at < bytes; at += buffer.length) {
    const chunk = buffer.subarray(0, Math.min(buffer.length, bytes - at));
    readExactly(disk, path, file, chunk, at);
    onChunk(chunk);
    if (slice.spend(chunk.length)) await slice.next();
  }
}

function readExactly(disk: Disk, path: string, file: FileHandle, into: Uint8Array, position: number): void {
  const bytesRead = readUpTo(disk, path, file, into, position);
  if (bytesRead < into.length) throw unexpectedEofError(path, position, into.length);
}

function unexpectedEofError(path: string, position: number, bytes: number): KronError {
  return corruptError(path, `Unexpected end of file (offset ${position}, length ${bytes})`);
}

// A plain file is written sequentially under a temporary name. Values are streamed out as they arrive, so only the
// index is held in memory.

const bufferBytes = 256 * 1024;

/** Writes a new plain file at `nextPath(path)`. */
export class PagesWriter {
  readonly #disk: Disk;
  readonly #path: string;
  readonly #file: FileHandle;
  readonly #hash: Hash = createHash("sha256");
  readonly #buffer = Buffer.alloc(bufferBytes);
  /** An entry with no bytes marks a removed value. */
  readonly #entries = new PagesIndex();
  #buffered = 0;
  #written = 0;
  /** Remembered so that `finish` fails even if the caller of `put` swallowed the error. */
  #failure: Error | undefined;

  /** Creates the file. This and the methods that write can throw `KRON_DISK_FULL` or `KRON_SNAPSHOT_FAILED`. */
  constructor(disk: Disk, path: string) {
    this.#disk = disk;
    this.#path = path;
    try {
      removeIfExists(disk, nextPath(path));
      this.#file = disk.openWrite(nextPath(path), { create: true, exclusive: true });
    } catch (error) {
      throw writeError(path, error);
    }
    this.#append(packHeader());
  }

  put(key: Uint8Array, value: Uint8Array): void {
    validateKey(key);
    const bytes = sealBytes + value.length;
    const at = this.#reserve(bytes);
    if (at !== undefined) sealValue(this.#buffer, at, key, value);
    else {
      const sealed = new Uint8Array(bytes);
      sealValue(sealed, 0, key, value);
      this.#append(sealed);
    }

    this.#entries.add(key, { position: this.#position - bytes, bytes });
  }

  /** Adds a value that's already sealed. */
  putSealed(key: Uint8Array, sealed: Uint8Array): void {
    this.#append(sealed);
    this.#entries.add(key, { position: this.#position - sealed.length, bytes: sealed.length });
  }

  remove(key: Uint8Array): void {
    validateKey(key);
    this.#entries.add(key, { position: 0, bytes: 0 });
  }

  /** Returns a test for whether a key had been written or removed before this call. */
  changesSoFar(): (key: Uint8Array) => boolean {
    this.#entries.sort();
    const { size } = this.#entries;
    return (key) => this.#entries.find(key, size) !== undefined;
  }

  /** Writes the index and footer, syncs the file, and returns it open for reading. It still has its temporary name. */
  async finish(slice: TimeSlice): Promise<PagesFile> {
    if (this.#failure !== undefined) throw this.#failure;

    try {
      const entries = this.#entries;
      entries.sort();

      const index = new PagesIndex();
      const indexAt = this.#position;
      for (let entry = 0; entry < entries.size; entry++) {
        const location = entries.locationOf(entry);
        if (location.bytes === 0) continue;
        const packed = entries.bytesOf(entry);
        this.#append(packed);
        index.add(entries.keyOf(entry), location);
        if (slice.spend(packed.length)) await slice.next();
      }

      this.#append(packFooter(indexAt, index.size));
      this.#flush();
      writeFully(this.#disk, this.#file, this.#hash.digest(), this.#written);
      await syncFile(this.#disk, this.#file);
      return new PagesFile(this.#disk, this.#path, this.#file, this.#written + hashBytes, index);
    } catch (error) {
      throw writeError(this.#path, error);
    }
  }

  /** Deletes the unfinished file. */
  discard(): void {
    discard(this.#disk, this.#file, nextPath(this.#path));
  }

  get #position(): number {
    return this.#written + this.#buffered;
  }

  /** Reserves `bytes` bytes in the buffer and returns their offset, or undefined if they could never fit. */
  #reserve(bytes: number): number | undefined {
    if (bytes > bufferBytes) return undefined;
    if (this.#buffered + bytes > bufferBytes) this.#flush();
    const at = this.#buffered;
    this.#buffered += bytes;
    return at;
  }

  #append(bytes: Uint8Array): void {
    const at = this.#reserve(bytes.length);
    if (at !== undefined) this.#buffer.set(bytes, at);
    else {
      this.#flush();
      this.#write(bytes);
    }
  }

  #flush(): void {
    this.#write(this.#buffer.subarray(0, this.#buffered));
    this.#buffered = 0;
  }

  #write(bytes: Uint8Array): void {
    if (bytes.length === 0) return;

    try {
      writeFully(this.#disk, this.#file, bytes, this.#written);
    } catch (error) {
      this.#failure = writeError(this.#path, error);
      throw this.#failure;
    }

    this.#hash.update(bytes);
    this.#written += bytes.length;
  }
}
