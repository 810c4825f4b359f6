/**
 * The frame: a unit of bytes with checksums, the same in the journal, on sockets and between nodes. docs/internals/journal-format.md describes it,
 * with an example. Little-endian:
 *
 *      0   2  magic 0x4E4B ("KN")        20   6  durable
 *      2   1  version                    26   2  stream
 *      3   1  kind                       28   4  prev
 *      4   4  body bytes                 32   4  body CRC (body and padding)
 *      8   2  flags                      36   4  header CRC (bytes 0..35, XOR salt)
 *     10   6  seq                        40   n  body, zero padding to 8
 *     16   4  term
 *
 * This file only knows bytes and checksums. The journal and the sockets give the fields their meaning.
 */

import * as zlib from "node:zlib";
import { laterVersionError } from "../../core/model/format.ts";
import { viewOf } from "../../primitives/bytes.ts";

/** Bytes of a frame before its body. */
export const frameHeaderBytes = 40;
/** The largest body; some kinds allow less. */
export const bodyBytesMax = 16 * 1024 * 1024;
/** The only version that this code writes and reads. */
const frameVersion = 1;
/** The greatest seq or durable index, 2^48 - 1. */
export const seqMax = 2 ** 48 - 1;

/** The kinds of frames. The documents of the journal, of IPC and of the protocol between nodes describe them. */
export const FRAME_KIND = {
  // In the journal, docs/internals/journal-format.md. Unused parts of a file have zeros.
  never: 0,
  segment: 1,
  entry: 2,
  truncate: 3,
  sidecar: 4,
  membership: 5,
  hardState: 6,
  // Between processes, docs/internals/ipc-protocol.md.
  hello: 16,
  challenge: 17,
  proof: 18,
  welcome: 19,
  request: 20,
  response: 21,
  error: 22,
  cancel: 23,
  items: 24,
  end: 25,
  credit: 26,
  messages: 27,
  close: 28,
  // Between nodes, docs/internals/raft-protocol.md.
  nodeHello: 32,
  nodeChallenge: 33,
  nodeProof: 34,
  nodeWelcome: 35,
  nodeRefusal: 36,
  raft: 37,
  fetch: 38,
  chunk: 39,
  nodeCall: 40,
  nodeAnswer: 41,
  nodeReceipt: 42,
} as const;

/** Bits of the flags field. */
export const FRAME_FLAG = {
  /** The last frame of a batch, which was written and synced as a whole. */
  lastOfBatch: 1,
  /** The body continues in the next frame; not used in the journal. */
  moreFragments: 2,
  /** In the sidecar: a sync failed, so data after the durable index may only be in memory. */
  syncFailed: 4,
} as const;

/** The fields of a frame's header. It is mutable, so that a scan can reuse one object. */
export interface FrameHeader {
  version: number;
  kind: number;
  bodyBytes: number;
  flags: number;
  seq: number;
  term: number;
  durable: number;
  stream: number;
  prev: number;
  bodyCrc: number;
  headerCrc: number;
}

/** The fault of a header; `undefined` in results means that it is valid. */
export type HeaderFault = "magic" | "header-checksum" | "version" | "length";

/** A header with every field 0 and this version. */
export function emptyHeader(): FrameHeader {
  return {
    version: frameVersion,
    kind: 0,
    bodyBytes: 0,
    flags: 0,
    seq: 0,
    term: 0,
    durable: 0,
    stream: 0,
    prev: 0,
    bodyCrc: 0,
    headerCrc: 0,
  };
}

/** The size of a body with its padding. */
export function paddedBytes(bodyBytes: number): number {
  return (bodyBytes + 7) & ~7;
}

/** The size of a frame whose body has `bodyBytes`. */
export function frameBytes(bodyBytes: number): number {
  return frameHeaderBytes + paddedBytes(bodyBytes);
}

/**
 * Writes the header at `at` and returns its CRC, which it also sets in `header`. `bodyCrc` must already be set. `salt` is that of the
 * segment; 0 on sockets and for a segment's first frame.
 */
export function writeHeader(bytes: Uint8Array, at: number, header: FrameHeader, salt: number): number {
  const view = viewOf(bytes);
  const { seq, durable } = header;
  const seqLow = seq >>> 0;
  const seqHigh = seq === seqLow ? 0 : (seq - seqLow) / 0x1_0000_0000;
  const durableLow = durable >>> 0;
  const durableHigh = durable === durableLow ? 0 : (durable - durableLow) / 0x1_0000_0000;
  // Ten writes of four bytes, as this runs for every entry.
  view.setUint32(at, 0x4e4b | (header.version << 16) | (header.kind << 24), true);
  view.setUint32(at + 4, header.bodyBytes, true);
  view.setUint32(at + 8, header.flags | (seqLow << 16), true);
  view.setUint32(at + 12, (seqLow >>> 16) | (seqHigh << 16), true);
  view.setUint32(at + 16, header.term, true);
  view.setUint32(at + 20, durableLow, true);
  view.setUint32(at + 24, durableHigh | (header.stream << 16), true);
  view.setUint32(at + 28, header.prev, true);
  view.setUint32(at + 32, header.bodyCrc, true);
  header.headerCrc = (crc32(bytes, at, at + 36) ^ salt) >>> 0;
  view.setUint32(at + 36, header.headerCrc, true);
  return header.headerCrc;
}

/**
 * Reads the 40 bytes at `at` into `header`, and returns the fault, if there is one. After "version" and "length" the checksum was right, so
 * the fields are as they were written. The body is not checked.
 */
export function readHeader(bytes: Uint8Array, at: number, header: FrameHeader, salt: number): HeaderFault | undefined {
  if (bytes[at] !== 0x4b || bytes[at + 1] !== 0x4e) return "magic";
  header.headerCrc = getU32(bytes, at + 36);
  if ((crc32(bytes, at, at + 36) ^ salt) >>> 0 !== header.headerCrc) return "header-checksum";
  readFields(bytes, at, header);
  if (header.version !== frameVersion) return "version";
  return header.bodyBytes > bodyBytesMax ? "length" : undefined;
}

/** Reads the fields at `at` without checking the checksum, to examine a damaged file. */
export function readFields(bytes: Uint8Array, at: number, header: FrameHeader): void {
  header.version = bytes[at + 2] as number;
  header.kind = bytes[at + 3] as number;
  header.bodyBytes = getU32(bytes, at + 4);
  header.flags = getU16(bytes, at + 8);
  header.seq = getU48(bytes, at + 10);
  header.term = getU32(bytes, at + 16);
  header.durable = getU48(bytes, at + 20);
  header.stream = getU16(bytes, at + 26);
  header.prev = getU32(bytes, at + 28);
  header.bodyCrc = getU32(bytes, at + 32);
}

/** The checksum of a body of `bodyBytes` at `at`, padding included. */
export function bodyChecksum(bytes: Uint8Array, at: number, bodyBytes: number): number {
  return crc32(bytes, at, at + paddedBytes(bodyBytes));
}

/** Writes a whole frame around `body` at `at`; returns its bytes. Sets the lengths and checksums in `header`. */
export function writeFrame(bytes: Uint8Array, at: number, header: FrameHeader, body: Uint8Array, salt = 0): number {
  const bodyAt = at + frameHeaderBytes;
  const end = bodyAt + paddedBytes(body.length);
  bytes.set(body, bodyAt);
  bytes.fill(0, bodyAt + body.length, end);
  header.bodyBytes = body.length;
  header.bodyCrc = bodyChecksum(bytes, bodyAt, body.length);
  writeHeader(bytes, at, header, salt);
  return end - at;
}

function getU16(bytes: Uint8Array, at: number): number {
  return (bytes[at] as number) | ((bytes[at + 1] as number) << 8);
}

/** The four bytes at `at` as a number, little-endian. */
export function getU32(bytes: Uint8Array, at: number): number {
  return (getU16(bytes, at) | (getU16(bytes, at + 2) << 16)) >>> 0;
}

function getU48(bytes: Uint8Array, at: number): number {
  return getU32(bytes, at) + getU16(bytes, at + 4) * 0x1_0000_0000;
}

// Slots: small files have two and write them in turn, so that an interrupted write damages only one. A slot is one frame without salt.

/** Bytes of one slot. */
export const slotBytes = 4096;

/** A good slot: its header, and where its body is. */
export interface Slot {
  readonly header: FrameHeader;
  readonly bodyAt: number;
  readonly bodyEnd: number;
}

/**
 * The slot at `at`; undefined if it is damaged. Throws `KRON_DATA_VERSION` for another kind or version: the other
 * slot may be readable, but older than what a newer version has written.
 */
export function readSlot(
  bytes: Uint8Array,
  at: number,
  { kind, name, path }: { readonly kind: number; readonly name: string; readonly path: string },
): Slot | undefined {
  const header = emptyHeader();
  const fault = readHeader(bytes, at, header, 0);
  if (fault === "version" || (fault === undefined && header.kind !== kind)) {
    throw laterVersionError(`an unknown ${name} at ${path}:${at}`);
  }
  if (fault !== undefined || frameBytes(header.bodyBytes) > slotBytes) return undefined;
  const bodyAt = at + frameHeaderBytes;
  if (bodyChecksum(bytes, bodyAt, header.bodyBytes) !== header.bodyCrc) return undefined;
  return { header, bodyAt, bodyEnd: bodyAt + header.bodyBytes };
}

// CRC-32 (the polynomial of zlib, PNG and Ethernet). `zlib.crc32` is much faster for long ranges, but each call takes
// about 200 ns. Most frames are short, so this file sums short ranges, eight bytes a step.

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
