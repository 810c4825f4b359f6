/**
 * Tells the end of a segment that was copied while Kron was appending to it from damage.
 *
 * A copier reads the preallocated zeros that Kron hasn't written over yet, so its copy can stop in the middle of a
 * frame. If Kron then overtakes it, the zeros are followed by entries from after the copy began. The file's modification
 * time gives those away, because a copier takes it before it reads.
 */

import { timestampOf } from "../core/model/record.ts";
import { type FileWindow, findNonZero } from "../disk/file-window.ts";
import { roundToSectors, sectorBytes } from "../disk/files.ts";
import { tryUnpackEntry } from "./format/codec.ts";
import { bodyChecksum, emptyHeader, frameBytes, frameHeaderBytes, readHeader } from "./format/frame.ts";
import { findMagic } from "./format/segment-header.ts";

export interface Tail {
  /** Where the valid frames end. */
  readonly offset: number;
  readonly salt: number;
  /** The last entry that's kept, in this segment or a snapshot. */
  readonly lastIndex: number;
  readonly modifiedAtMs: number;
}

/** Whether the frame at `offset` runs into unwritten space, and no entry that was there to copy follows it. */
export function isCutByCopy(window: FileWindow, tail: Tail): boolean {
  return runsIntoZeros(window, tail) && nextEntryAtMs(window, tail) >= tail.modifiedAtMs;
}

function runsIntoZeros(window: FileWindow, { offset, salt }: Tail): boolean {
  const header = emptyHeader();
  const at = window.ensure(offset, frameHeaderBytes);
  const hasHeader = at >= 0 && readHeader(window.bytes, at, header, salt) === undefined;
  const end = Math.min(offset + (hasHeader ? frameBytes(header.bodyBytes) : frameHeaderBytes), window.size);

  // Copiers read whole sectors.
  for (let sector = roundToSectors(offset); sector < end; sector += sectorBytes) {
    const nonZero = findNonZero(window, sector);
    if (nonZero < 0 || nonZero >= sector + sectorBytes) return true;
  }
  return false;
}

/** Returns the time of the first readable entry that isn't kept, or Infinity if there's none. */
function nextEntryAtMs(window: FileWindow, { offset: from, salt, lastIndex }: Tail): number {
  const header = emptyHeader();
  for (let offset = findMagic(window, from); offset >= 0; offset = findMagic(window, offset + 8)) {
    const headerAt = window.ensure(offset, frameHeaderBytes);
    if (readHeader(window.bytes, headerAt, header, salt) !== undefined || header.seq <= lastIndex) continue;

    const at = window.ensure(offset, frameBytes(header.bodyBytes));
    const bodyAt = at + frameHeaderBytes;
    if (at < 0 || bodyChecksum(window.bytes, bodyAt, header.bodyBytes) !== header.bodyCrc) continue;

    const entry = tryUnpackEntry(window.bytes, bodyAt, bodyAt + header.bodyBytes);
    if (typeof entry !== "string") return timestampOf(entry);
  }
  return Number.POSITIVE_INFINITY;
}
