/**
 * The first frame of every segment: the id of its journal, and its salt.
 *
 * The salt is random, and part of the header checksums of all later frames. So a frame of another file, or bytes of a payload, cannot be
 * taken for a frame of this segment.
 */

import type { Random } from "../../ports.ts";
import { viewOf } from "../../primitives/bytes.ts";
import type { FileWindow } from "../fs/file-window.ts";
import { sectorBytes } from "../fs/files.ts";
import { packCopy, unpackUuidAndNumber } from "./codec.ts";
import {
  bodyBytesMax,
  bodyChecksum,
  crc32,
  emptyHeader,
  FRAME_FLAG,
  FRAME_KIND,
  frameBytes,
  frameHeaderBytes,
  type HeaderFault,
  readFields,
  readHeader,
  writeFrame,
} from "./frame.ts";

/** The size of this frame with its padding. Entries follow. */
export const segmentHeadBytes = sectorBytes;

/** The content of a segment's first frame. */
export interface SegmentHead {
  readonly uuid: Uint8Array;
  readonly salt: number;
  readonly createdAtMs: number;
}

/** A head for a new segment of the journal `uuid`. */
export function newSegmentHead(uuid: Uint8Array, random: Random, createdAtMs: number): SegmentHead {
  const [a = 0, b = 0, c = 0, d = 0] = random.bytes(4);
  return { uuid, salt: ((a << 24) | (b << 16) | (c << 8) | d) >>> 0, createdAtMs };
}

/** The first sector of a segment. */
export function packSegmentHead(head: SegmentHead): Uint8Array {
  const sector = new Uint8Array(segmentHeadBytes);
  const header = emptyHeader();
  header.kind = FRAME_KIND.segment;
  header.flags = FRAME_FLAG.lastOfBatch;
  header.prev = head.salt;
  writeFrame(sector, 0, header, packCopy([head.uuid, head.createdAtMs]));
  return sector;
}

/** The head in the first sector at `at`, or its fault. */
export function readSegmentHead(bytes: Uint8Array, at: number): SegmentHead | HeaderFault | "body" {
  const header = emptyHeader();
  const fault = readHeader(bytes, at, header, 0);
  if (fault !== undefined) return fault;
  if (header.kind !== FRAME_KIND.segment) return "version";
  if (frameBytes(header.bodyBytes) > segmentHeadBytes) return "length";
  const bodyAt = at + frameHeaderBytes;
  if (bodyChecksum(bytes, bodyAt, header.bodyBytes) !== header.bodyCrc) return "body";
  const [uuid, createdAtMs] = unpackUuidAndNumber(bytes, bodyAt, bodyAt + header.bodyBytes);
  return { uuid, salt: header.prev, createdAtMs };
}

/**
 * The salt of a segment whose head is damaged; undefined if it has no frame with a good body. The header checksum of each frame includes
 * the salt. A header may be damaged too, so the salt of most frames counts.
 */
export function findSalt(window: FileWindow): number | undefined {
  const header = emptyHeader();
  const counts = new Map<number, number>();
  for (let offset = findMagic(window, segmentHeadBytes); offset >= 0; offset = findMagic(window, offset + 8)) {
    readFields(window.bytes, window.ensure(offset, frameHeaderBytes), header);
    const bytes = frameBytes(header.bodyBytes);
    const at = header.bodyBytes > bodyBytesMax ? -1 : window.ensure(offset, bytes);
    if (at < 0 || bodyChecksum(window.bytes, at + frameHeaderBytes, header.bodyBytes) !== header.bodyCrc) continue;
    const salt = (crc32(window.bytes, at, at + 36) ^ viewOf(window.bytes).getUint32(at + 36, true)) >>> 0;
    counts.set(salt, (counts.get(salt) ?? 0) + 1);
    // Bytes of a payload may look like a frame.
    offset += bytes - 8;
  }
  return [...counts].sort(([, one], [, other]) => other - one)[0]?.[0];
}

/** The first position from `offset` on, in steps of 8 bytes, where a header may begin; -1 if there is none. */
export function findMagic(window: FileWindow, offset: number): number {
  let at = Math.ceil(offset / 8) * 8;
  for (let start = window.ensure(at, frameHeaderBytes); start >= 0; start = window.ensure(at, frameHeaderBytes)) {
    if (window.bytes[start] === 0x4b && window.bytes[start + 1] === 0x4e) return at;
    at += 8;
  }
  return -1;
}
