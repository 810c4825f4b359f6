/**
 * The segment header is the first frame of every segment, and holds the journal's ID and the segment's salt.
 *
 * The salt is random and is mixed into the header checksum of every later frame. That way, a frame from another file or
 * bytes inside a payload can't be mistaken for one of this segment's frames.
 */

import type { FileWindow } from "../../disk/file-window.ts";
import { sectorBytes } from "../../disk/files.ts";
import type { Random } from "../../ports.ts";
import { viewOf } from "../../primitives/bytes.ts";
import { packCopy, unpackUuidAndNumber } from "./codec.ts";
import {
  bodyChecksum,
  crc32,
  emptyHeader,
  FRAME_FLAG,
  FRAME_KIND,
  frameBytes,
  frameHeaderBytes,
  type HeaderFault,
  maxBodyBytes,
  readFields,
  readHeader,
  writeFrame,
} from "./frame.ts";

/** Size of the segment header, including padding. Entries start at this offset. */
export const segmentHeaderBytes = sectorBytes;

export interface SegmentHeader {
  readonly uuid: Uint8Array;
  readonly salt: number;
  readonly createdAtMs: number;
}

/** Creates a header with a fresh salt for a segment of the journal `uuid`. */
export function createSegmentHeader(uuid: Uint8Array, random: Random, createdAtMs: number): SegmentHeader {
  const [a = 0, b = 0, c = 0, d = 0] = random.bytes(4);
  return { uuid, salt: ((a << 24) | (b << 16) | (c << 8) | d) >>> 0, createdAtMs };
}

/** Encodes a segment's first sector. */
export function packSegmentHeader(segmentHeader: SegmentHeader): Uint8Array {
  const sector = new Uint8Array(segmentHeaderBytes);
  const header = emptyHeader();
  header.kind = FRAME_KIND.segment;
  header.flags = FRAME_FLAG.lastOfBatch;
  header.prev = segmentHeader.salt;

  writeFrame(sector, 0, header, packCopy([segmentHeader.uuid, segmentHeader.createdAtMs]));
  return sector;
}

/** Decodes the segment header at `at`, or returns its fault. */
export function unpackSegmentHeader(bytes: Uint8Array, at: number): SegmentHeader | HeaderFault | "body" {
  const header = emptyHeader();
  const fault = readHeader(bytes, at, header, 0);
  if (fault !== undefined) return fault;
  if (header.kind !== FRAME_KIND.segment) return "version";
  if (frameBytes(header.bodyBytes) > segmentHeaderBytes) return "length";

  const bodyAt = at + frameHeaderBytes;
  if (bodyChecksum(bytes, bodyAt, header.bodyBytes) !== header.bodyCrc) return "body";

  const [uuid, createdAtMs] = unpackUuidAndNumber(bytes, bodyAt, bodyAt + header.bodyBytes);
  return { uuid, salt: header.prev, createdAtMs };
}

/**
 * Recovers the salt of a segment whose header is damaged, or returns undefined if no frame has a valid body. Every
 * frame's header checksum includes the salt. Frame headers can be damaged too, so the most common value wins.
 */
export function findSalt(window: FileWindow): number | undefined {
  const header = emptyHeader();
  const counts = new Map<number, number>();
  for (let offset = findMagic(window, segmentHeaderBytes); offset >= 0; offset = findMagic(window, offset + 8)) {
    readFields(window.bytes, window.ensure(offset, frameHeaderBytes), header);
    const bytes = frameBytes(header.bodyBytes);
    const at = header.bodyBytes > maxBodyBytes ? -1 : window.ensure(offset, bytes);
    if (at < 0 || bodyChecksum(window.bytes, at + frameHeaderBytes, header.bodyBytes) !== header.bodyCrc) continue;

    const salt = (crc32(window.bytes, at, at + 36) ^ viewOf(window.bytes).getUint32(at + 36, true)) >>> 0;
    counts.set(salt, (counts.get(salt) ?? 0) + 1);
    // Skip the body, since payload bytes can look like a frame.
    offset += bytes - 8;
  }

  return [...counts].sort(([, countA], [, countB]) => countB - countA)[0]?.[0];
}

/** Returns the first 8-byte-aligned offset at or after `offset` that has the frame magic, or -1. */
export function findMagic(window: FileWindow, offset: number): number {
  let at = Math.ceil(offset / 8) * 8;
  for (let start = window.ensure(at, frameHeaderBytes); start >= 0; start = window.ensure(at, frameHeaderBytes)) {
    if (window.bytes[start] === 0x4b && window.bytes[start + 1] === 0x4e) return at;
    at += 8;
  }
  return -1;
}
