/**
 * A segment is an append-only file of blocks from one series. When it's full, it's sealed with an index, so that a
 * search only has to read a few bytes per term. See docs/internals/history-format.md for the byte layout.
 *
 *     blocks ┼ entries: term and block number ┼ buckets of entries ┼ table: each block's header and offset ┼ trailer
 *
 * The index is redundant. If it's missing or corrupt, we scan the blocks instead.
 */

import { readFully, roundToSectors } from "../disk/files.ts";
import { crc32 } from "../journal/format/frame.ts";
import type { Disk, FileHandle } from "../ports.ts";
import { codeOf } from "../primitives/errors.ts";
import { termsOf } from "./block.ts";
import {
  type BlockFilter,
  blockMagic,
  type Header,
  headerBytes,
  mayMatch,
  newerTermsBit,
  readHeader,
  readOutcomes,
  requiredTermsOf,
  type Summary,
  writeHeader,
} from "./summary.ts";

/**
 * An index entry uses this many bits for its block number, and the rest for its term's low bits. The term's high bits
 * select the bucket.
 */
const blockBits = 12;
/** The maximum number of blocks in a segment. */
export const maxBlocksPerSegment = 1 << blockBits;
const entriesPerBucket = 64;
const bucketBytes = 12;
const tableRowBytes = headerBytes + 4;

export interface StoredBlock {
  readonly header: Header;
  readonly at: number;
  /** Loaded lazily. */
  terms?: Int32Array;
}

/** Reads an open segment file. */
export class SegmentReader {
  readonly #disk: Disk;
  readonly #file: FileHandle;
  readonly #onIoError: ((cause: unknown) => never) | undefined;

  /**
   * Unreadable bytes are treated as damage. A caller that writes based on what it reads must throw from `onIoError`
   * instead.
   */
  constructor(disk: Disk, file: FileHandle, onIoError?: (cause: unknown) => never) {
    this.#onIoError = onIoError;
    this.#disk = disk;
    this.#file = file;
  }

  get size(): number {
    return this.#disk.size(this.#file);
  }

  /** Returns a short read at the end of the file, and an empty buffer on an I/O error unless `onIoError` is set. */
  read(at: number, count: number): Buffer {
    const bytes = Buffer.allocUnsafe(count);
    try {
      return bytes.subarray(0, readFully(this.#disk, this.#file, bytes, at));
    } catch (error) {
      if (codeOf(error) !== "EIO") throw error;
      this.#onIoError?.(error);
      return bytes.subarray(0, 0);
    }
  }

  /** Returns the trailer, or undefined if the segment isn't sealed. */
  trailer(): Header | undefined {
    const { size } = this;
    const trailer = readHeader(this.read(Math.max(0, size - headerBytes), headerBytes));
    return trailer?.kind === "segment" && trailer.bytes === size ? trailer : undefined;
  }

  /** Finds the blocks by following their headers. After a corrupt header, it resynchronizes at the next valid one. */
  scan(): StoredBlock[] {
    const { size } = this;
    const blocks: StoredBlock[] = [];
    let contents: Buffer | undefined;

    for (let at = 0; at >= 0 && at < size;) {
      const bytes = contents?.subarray(at, at + headerBytes) ?? this.read(at, headerBytes);
      const header = readHeader(bytes);
      const padding = bytes.subarray(0, roundToSectors(at) - at);

      // The index table repeats the headers, but those never come after the last block in row order.
      const isNext = header !== undefined && header.lastSeq > (blocks.at(-1)?.header.lastSeq ?? 0);
      if (isNext && header.kind !== "segment" && at + header.bytes <= size) {
        blocks.push({ header, at });
        at += header.bytes;
      } else if (padding.length > 0 && padding.every((byte) => byte === 0)) {
        at = roundToSectors(at);
      } else {
        contents ??= this.read(0, size);
        at = contents.indexOf(blockMagic, at + 1, "latin1");
      }
    }

    return blocks;
  }

  termsOf(block: StoredBlock): Int32Array {
    if (block.terms !== undefined) return block.terms;

    const bytes = headerBytes + 4 * block.header.count;
    const read = this.read(block.at, bytes);
    const terms = termsOf(Buffer.concat([read], bytes), block.header);

    // A failed read may succeed next time, so don't cache it.
    if (read.length === bytes) block.terms = terms;
    return terms;
  }

  /** Filters `blocks` to those that might match. */
  choose(blocks: readonly StoredBlock[], filter: BlockFilter): StoredBlock[] {
    // Keep a block whose terms couldn't be read, so that it's searched or reported as damaged.
    const hasTerms = (block: StoredBlock): boolean =>
      requiredTermsOf(block.header, filter).every(
        (term) => this.termsOf(block).includes(term) || block.terms === undefined,
      );
    return blocks.filter((block) => mayMatch(block.header, filter) && hasTerms(block));
  }

  /** Uses a sealed segment's index to find the blocks that might match, oldest first. */
  find(trailer: Header, filter: BlockFilter): StoredBlock[] {
    let numbers: readonly number[] | undefined;
    for (const term of filter.terms) {
      const found = this.#blocksWith(trailer, term);
      if (found === undefined) return this.choose(this.scan(), filter);
      numbers = numbers?.filter((number) => found.has(number)) ?? [...found];
      if (numbers.length === 0) return [];
    }

    const table = this.read(trailer.offset, trailer.bytes - headerBytes - trailer.offset);
    if (crc32(table, 0, table.length) !== trailer.checksum) return this.choose(this.scan(), filter);

    numbers ??= Array.from({ length: table.length / tableRowBytes }, (_, number) => number);
    const isOlder = (number: number): boolean => (readOutcomes(table, number * tableRowBytes) & newerTermsBit) === 0;
    for (const term of filter.newerTerms) {
      const found = this.#blocksWith(trailer, term);
      if (found === undefined) return this.choose(this.scan(), filter);
      numbers = numbers.filter((number) => found.has(number) || isOlder(number));
    }

    return numbers
      .map((number) => number * tableRowBytes)
      .map((at) => ({ header: readHeader(table, at) as Header, at: table.readUInt32LE(at + headerBytes) }))
      .filter(({ header }) => mayMatch(header, filter));
  }

  /** Returns the numbers of the blocks that might contain a term, in order, or undefined if the index is corrupt. */
  #blocksWith({ offset, count }: Header, term: number): ReadonlySet<number> | undefined {
    const bucket = this.read(offset - (count - bucketOf(term, count)) * bucketBytes, bucketBytes);
    if (bucket.length < bucketBytes || bucket.readUInt32LE(4) > offset) return undefined;

    const entries = this.read(bucket.readUInt32LE(0), bucket.readUInt32LE(4));
    if (checksumOf(entries) !== bucket.readInt32LE(8)) return undefined;

    const numbers = new Set<number>();
    for (let at = 0; at < entries.length; at += 4) {
      const number = entries.readInt32LE(at) ^ (term << blockBits);
      if (number >>> blockBits === 0) numbers.add(number);
    }
    return numbers;
  }
}

/** Builds the index and trailer that seal a segment, given each block's terms. Write them at offset `summary.bytes`. */
export function buildIndex(
  blocks: readonly StoredBlock[],
  terms: readonly Int32Array[],
  summary: Summary,
): { readonly index: Buffer; readonly trailer: Header } {
  const termCount = terms.reduce((sum, { length }) => sum + length, 0);
  const count = Math.ceil((termCount + 1) / entriesPerBucket);

  const bucketsAt = 4 * termCount;
  const tableAt = bucketsAt + count * bucketBytes;
  const trailerAt = tableAt + blocks.length * tableRowBytes;
  const index = Buffer.alloc(trailerAt + headerBytes);

  const ends = writeEntries(terms, count, new DataView(index.buffer, index.byteOffset, bucketsAt));
  for (const [bucket, end] of ends.entries()) {
    const from = ends[bucket - 1] ?? 0;
    const at = bucketsAt + bucket * bucketBytes;
    index.writeUInt32LE(summary.bytes + from, at);
    index.writeUInt32LE(end - from, at + 4);
    index.writeInt32LE(checksumOf(index.subarray(from, end)), at + 8);
  }

  for (const [number, { header, at }] of blocks.entries()) {
    writeHeader(header, index, tableAt + number * tableRowBytes);
    index.writeUInt32LE(at, tableAt + number * tableRowBytes + headerBytes);
  }

  const checksum = crc32(index, tableAt, trailerAt);
  const offset = summary.bytes + tableAt;
  const bytes = summary.bytes + index.length;
  const trailer: Header = { ...summary, kind: "segment", checksum, count, offset, bytes };
  writeHeader(trailer, index, trailerAt);
  return { index, trailer };
}

function bucketOf(term: number, count: number): number {
  return Math.floor(((term >>> 0) * count) / 2 ** 32);
}

/** Inverted, so that zeroed bytes don't pass for an empty bucket. */
function checksumOf(entries: Buffer): number {
  return ~crc32(entries, 0, entries.length);
}

/** Distributes each block's terms into their buckets with a counting sort. Returns each bucket's end offset. */
function writeEntries(terms: readonly Int32Array[], count: number, entries: DataView): Uint32Array {
  const sizes = new Uint32Array(count);
  for (const blockTerms of terms) for (const term of blockTerms) (sizes[bucketOf(term, count)] as number) += 4;

  const next = new Uint32Array(count);
  for (let bucket = 1; bucket < count; bucket++)
    next[bucket] = (next[bucket - 1] as number) + (sizes[bucket - 1] as number);

  for (const [number, blockTerms] of terms.entries()) {
    for (const term of blockTerms) {
      const bucket = bucketOf(term, count);
      entries.setInt32(next[bucket] as number, (term << blockBits) | number, true);
      (next[bucket] as number) += 4;
    }
  }
  return next;
}
