/**
 * Takes a quick look at a journal directory: the sync marker, the list of segments, and the start of the active segment. Reads only a few
 * kilobytes.
 */

import { join } from "node:path";
import type { Disk, FileHandle } from "../ports.ts";
import { codeOf, KronError } from "../primitives/errors.ts";
import type { FoundJournal } from "./format/base.ts";
import { unpackHardState } from "./format/codec.ts";
import {
  bodyChecksum,
  emptyHeader,
  FRAME_KIND,
  type FrameHeader,
  frameBytes,
  frameHeaderBytes,
  readHeader,
} from "./format/frame.ts";
import { readSegmentHead, segmentHeadBytes } from "./format/segment-header.ts";
import { readSidecar, type SidecarState } from "./format/sync-marker.ts";
import { activeName, findSealed, readFully, type SealedSegment, sectorBytes, sidecarName } from "./fs/files.ts";

/** A sealed segment and its size on disk. */
export interface SealedFile extends SealedSegment {
  readonly bytes: number;
}

/** The files that make up a journal. */
export interface Survey {
  readonly sidecar: SidecarState | undefined;
  /** `kron.aof`, open for reading, if it exists. The caller must close it. */
  readonly activeFile: FileHandle | undefined;
  /** Index of the active segment's first entry, or undefined if it's empty or unreadable. */
  readonly activeFirst: number | undefined;
  /** The sealed segments the journal still needs, oldest first. */
  readonly sealed: readonly SealedFile[];
  /** Segments before `firstIndex`, left behind when a crash interrupted a drop. */
  readonly leftovers: readonly SealedFile[];
  /** The first index the journal must contain. */
  readonly firstIndex: number;
  /** The journal's ID, from the sync marker or else the oldest segment's header. */
  readonly uuid: Uint8Array | undefined;
}

/** Inspects the journal files in `directory`. Throws `KRON_DATA_VERSION` or a disk error. */
export function surveyJournal(directory: string, disk: Disk): Survey {
  // This order is safe with a concurrent writer: the journal can only be longer than the sync marker says, and a segment that's sealed
  // after we open it still shows up in the listing.
  const sidecar = sidecarIn(directory, disk);
  const activeFile = openIfThere(disk, join(directory, activeName));
  try {
    const found = findSealed(disk.list(directory)).map((segment) => {
      return { ...segment, bytes: disk.stat(join(directory, segment.name))?.bytes ?? 0 };
    });
    const active = activeFile === undefined ? noStart : peek(disk, activeFile);
    if (sidecar === undefined && active.firstIndex === undefined) refuseOlderKron(directory, disk);
    const { sealed, leftovers } = divide(found, active.firstIndex, sidecar?.firstIndex ?? 0);
    return {
      sidecar,
      activeFile,
      sealed,
      leftovers,
      activeFirst: active.firstIndex,
      firstIndex: sidecar?.firstIndex ?? sealed[0]?.firstIndex ?? active.firstIndex ?? 1,
      uuid: sidecar?.uuid ?? uuidOf(directory, disk, sealed[0]) ?? active.uuid,
    };
  } catch (error) {
    if (activeFile !== undefined) disk.close(activeFile);
    throw error;
  }
}

/**
 * Throws `KRON_DATA_VERSION` if the directory was written by the original Python and Rust implementation of Kron. It uses the same file
 * names for JSON Lines, which would otherwise look like corruption.
 */
function refuseOlderKron(directory: string, disk: Disk): void {
  const isOlder =
    disk.exists(join(directory, "raft", "manifest.json")) ||
    [activeName, "kron.snapshot"].some((name) => beginsAsJson(disk, join(directory, name)));
  if (!isOlder) return;
  throw new KronError(
    "KRON_DATA_VERSION",
    `${directory} contains data from Kron for Python, which this version can't read`,
    {
      hint: "Leave it in place and choose another data directory. See docs/migrate/kron-python.md for how to migrate your timers",
    },
  );
}

function beginsAsJson(disk: Disk, path: string): boolean {
  const start = Buffer.alloc(12);
  readIfThere(disk, path, (file) => disk.read(file, start, 0));
  return /^\{\s*"v":/.test(start.toString("latin1"));
}

/** Returns a summary of the journal in `directory`. Throws the same errors as `surveyJournal`. */
export function findJournal(directory: string, disk: Disk): FoundJournal {
  const { sidecar, activeFile, sealed, firstIndex, uuid } = surveyJournal(directory, disk);
  if (activeFile !== undefined) disk.close(activeFile);
  const hasSegments = activeFile !== undefined || sealed.length > 0;
  return { uuid, firstIndex, durableIndex: sidecar?.durable ?? 0, hasSegments };
}

/** Reads the sync marker in `directory`, or returns undefined if it's missing or damaged. */
export function sidecarIn(directory: string, disk: Disk): SidecarState | undefined {
  const path = join(directory, sidecarName);
  return readIfThere(disk, path, (file) => readSidecar(disk, file, path));
}

/** Opens the file and calls `read`, or returns undefined if it doesn't exist. */
function readIfThere<Value>(disk: Disk, path: string, read: (file: FileHandle) => Value): Value | undefined {
  const file = openIfThere(disk, path);
  if (file === undefined) return undefined;
  try {
    return read(file);
  } finally {
    disk.close(file);
  }
}

/** Opens a file for reading, or returns undefined if it doesn't exist. A writer may have just renamed or dropped it. */
export function openIfThere(disk: Disk, path: string): FileHandle | undefined {
  try {
    return disk.openRead(path);
  } catch (error) {
    if (codeOf(error) === "ENOENT") return undefined;
    throw error;
  }
}

/** Splits off the segments that end before `firstIndex`. */
function divide(
  found: readonly SealedFile[],
  activeFirst: number | undefined,
  firstIndex: number,
): { sealed: SealedFile[]; leftovers: SealedFile[] } {
  const kept = found.findIndex((segment, at) => {
    const next = found[at + 1]?.firstIndex ?? activeFirst;
    // Without a following segment, we don't know where this one ends. It may also be the one we opened as active (see above).
    return next === undefined || next <= segment.firstIndex || next > firstIndex;
  });
  const count = kept < 0 ? found.length : kept;
  return { sealed: found.slice(count), leftovers: found.slice(0, count) };
}

/** What a segment's first frames say. Unreadable fields are undefined. */
interface SegmentStart {
  readonly uuid: Uint8Array | undefined;
  readonly firstIndex: number | undefined;
}

const noStart: SegmentStart = { uuid: undefined, firstIndex: undefined };

function uuidOf(directory: string, disk: Disk, segment: SealedFile | undefined): Uint8Array | undefined {
  return segment && readIfThere(disk, join(directory, segment.name), (file) => peek(disk, file).uuid);
}

function peek(disk: Disk, file: FileHandle): SegmentStart {
  const bytes = Buffer.alloc(segmentHeadBytes + sectorBytes);
  readFully(disk, file, bytes, 0);
  const head = readSegmentHead(bytes, 0);
  // The full scan will report the fault.
  if (typeof head === "string") return noStart;
  const header = emptyHeader();
  const fault = readHeader(bytes, segmentHeadBytes, header, head.salt);
  if (fault !== undefined) return { uuid: head.uuid, firstIndex: undefined };
  return { uuid: head.uuid, firstIndex: firstIndexOf(bytes, header) };
}

/** Returns a segment's first index, given the valid header of its first frame. */
function firstIndexOf(bytes: Uint8Array, header: FrameHeader): number | undefined {
  if (header.kind === FRAME_KIND.entry && header.stream === 0) return header.seq;
  if (header.kind !== FRAME_KIND.hardState || frameBytes(header.bodyBytes) > sectorBytes) return undefined;
  const bodyAt = segmentHeadBytes + frameHeaderBytes;
  if (bodyChecksum(bytes, bodyAt, header.bodyBytes) !== header.bodyCrc) return undefined;
  const body = unpackHardState(bytes, bodyAt, bodyAt + header.bodyBytes);
  if (body === undefined) return undefined;
  const [, , lastIndex] = body;
  return lastIndex + 1;
}

/** Where a scan should start. */
export interface ReadingPlan {
  /** Array index of the first sealed segment to read, or the array's length if none is needed. */
  readonly position: number;
  /** Index of the first entry to read. */
  readonly chainFirst: number;
  /** Index of the first entry to emit. */
  readonly wanted: number;
}

/** Plans the shortest scan that covers every entry from `from`, or from the journal's first index if that's later. */
export function planReading(
  { sealed, activeFirst, firstIndex }: Pick<Survey, "sealed" | "activeFirst" | "firstIndex">,
  from: number,
): ReadingPlan {
  const wanted = Math.max(firstIndex, from);
  const newest = sealed.at(-1);
  // The active segment may have been sealed since we opened it, in which case it's also listed in `sealed`.
  const isActiveLast = activeFirst !== undefined && (newest === undefined || newest.firstIndex < activeFirst);
  if (isActiveLast && activeFirst <= wanted) return { position: sealed.length, chainFirst: activeFirst, wanted };
  const position = sealed.findLastIndex((segment) => segment.firstIndex <= wanted);
  const first = sealed[position];
  if (first !== undefined) return { position, chainFirst: first.firstIndex, wanted };
  // An empty journal ends just before its first index. In any other case, the entries are missing.
  const isEmpty = sealed.length === 0 && activeFirst === undefined;
  return { position: 0, chainFirst: isEmpty ? firstIndex : wanted, wanted };
}
