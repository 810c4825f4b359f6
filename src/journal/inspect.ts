/**
 * Surveys a directory: the sidecar, the list of segments, and the beginning of the active one. It only reads a few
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

/** A sealed segment and its size on the disk. */
export interface SealedFile extends SealedSegment {
  readonly bytes: number;
}

/** A summary of a journal's directory. */
export interface Survey {
  readonly sidecar: SidecarState | undefined;
  /** `kron.aof`, open for reading, if it exists. The caller must close it. */
  readonly activeFile: FileHandle | undefined;
  /** The index of the active segment's first entry; undefined if nothing readable has it. */
  readonly activeFirst: number | undefined;
  /** The sealed segments that the journal must still have, in order. */
  readonly sealed: readonly SealedFile[];
  /** Segments before `firstIndex`, left from a drop that a crash has interrupted. */
  readonly leftovers: readonly SealedFile[];
  /** The first index that the journal must have. */
  readonly firstIndex: number;
  /** The journal's id, from the sidecar or the head of the oldest segment. */
  readonly uuid: Uint8Array | undefined;
}

/** Surveys `directory`. Throws `KRON_DATA_VERSION`, and errors of the disk. */
export function surveyJournal(directory: string, disk: Disk): Survey {
  // In this order it is safe while another process writes: the journal can only be longer than the sidecar says, and a segment that is
  // sealed after it was opened appears in the list.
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
 * Throws `KRON_DATA_VERSION` for a directory of Kron for Python and Rust. Its files have the same names, and
 * lines of JSON, which would look like damage.
 */
function refuseOlderKron(directory: string, disk: Disk): void {
  const isOlder =
    disk.exists(join(directory, "raft", "manifest.json")) ||
    [activeName, "kron.snapshot"].some((name) => beginsAsJson(disk, join(directory, name)));
  if (!isOlder) return;
  throw new KronError("KRON_DATA_VERSION", `Expected a journal in ${directory}, found one of Kron for Python`, {
    hint: "Keep it, and choose another data directory; docs/migrate/kron-python.md explains how to move timers to this one",
  });
}

function beginsAsJson(disk: Disk, path: string): boolean {
  const start = Buffer.alloc(12);
  readIfThere(disk, path, (file) => disk.read(file, start, 0));
  return /^\{\s*"v":/.test(start.toString("latin1"));
}

/** Facts about the journal in `directory`. Throws as `surveyJournal`. */
export function findJournal(directory: string, disk: Disk): FoundJournal {
  const { sidecar, activeFile, sealed, firstIndex, uuid } = surveyJournal(directory, disk);
  if (activeFile !== undefined) disk.close(activeFile);
  const hasSegments = activeFile !== undefined || sealed.length > 0;
  return { uuid, firstIndex, durableIndex: sidecar?.durable ?? 0, hasSegments };
}

/** The content of the sidecar in `directory`, or undefined when none can be read. */
export function sidecarIn(directory: string, disk: Disk): SidecarState | undefined {
  const path = join(directory, sidecarName);
  return readIfThere(disk, path, (file) => readSidecar(disk, file, path));
}

/** The result of `read` for the open file; undefined if there is none. */
function readIfThere<Value>(disk: Disk, path: string, read: (file: FileHandle) => Value): Value | undefined {
  const file = openIfThere(disk, path);
  if (file === undefined) return undefined;
  try {
    return read(file);
  } finally {
    disk.close(file);
  }
}

/** Opens a file for reading; undefined if it does not exist. A writer may just have renamed or dropped it. */
export function openIfThere(disk: Disk, path: string): FileHandle | undefined {
  try {
    return disk.openRead(path);
  } catch (error) {
    if (codeOf(error) === "ENOENT") return undefined;
    throw error;
  }
}

/** Separates the segments with entries from `firstIndex` on from older ones. */
function divide(
  found: readonly SealedFile[],
  activeFirst: number | undefined,
  firstIndex: number,
): { sealed: SealedFile[]; leftovers: SealedFile[] } {
  const kept = found.findIndex((segment, at) => {
    const next = found[at + 1]?.firstIndex ?? activeFirst;
    // The end of the newest segment is unknown without its successor. It may also be the active one, see above.
    return next === undefined || next <= segment.firstIndex || next > firstIndex;
  });
  const count = kept < 0 ? found.length : kept;
  return { sealed: found.slice(count), leftovers: found.slice(0, count) };
}

/** The beginning of a segment. Members that cannot be read are undefined. */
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
  // The fault is reported when the whole segment is read.
  if (typeof head === "string") return noStart;
  const header = emptyHeader();
  const fault = readHeader(bytes, segmentHeadBytes, header, head.salt);
  if (fault !== undefined) return { uuid: head.uuid, firstIndex: undefined };
  return { uuid: head.uuid, firstIndex: firstIndexOf(bytes, header) };
}

/** The index of a segment's first entry, from its first frame, whose header is good. */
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

/** Where a reading begins. */
export interface ReadingPlan {
  /** The position of the first sealed segment to read; the number of segments if none must be read. */
  readonly position: number;
  /** The index of the first entry that is read. */
  readonly chainFirst: number;
  /** The first entry to pass on. */
  readonly wanted: number;
}

/** The shortest reading with all entries from `from` on, or from the first one that the journal must have. */
export function planReading(
  { sealed, activeFirst, firstIndex }: Pick<Survey, "sealed" | "activeFirst" | "firstIndex">,
  from: number,
): ReadingPlan {
  const wanted = Math.max(firstIndex, from);
  const newest = sealed.at(-1);
  // The active segment may have been sealed since it was opened. Then it is one of the sealed ones.
  const isActiveLast = activeFirst !== undefined && (newest === undefined || newest.firstIndex < activeFirst);
  if (isActiveLast && activeFirst <= wanted) return { position: sealed.length, chainFirst: activeFirst, wanted };
  const position = sealed.findLastIndex((segment) => segment.firstIndex <= wanted);
  const first = sealed[position];
  if (first !== undefined) return { position, chainFirst: first.firstIndex, wanted };
  // An empty journal ends before its first index. Otherwise the entries are missing.
  const isEmpty = sealed.length === 0 && activeFirst === undefined;
  return { position: 0, chainFirst: isEmpty ? firstIndex : wanted, wanted };
}
