/**
 * The names of the journal's files, and common operations on whole files.
 *
 *     kron.aof                  the active segment, to which Kron writes
 *     kron.aof.<first index>    a sealed segment; 16 hexadecimal digits, of which the first four are 0 except in clusters
 *     kron.aof.next             the next segment, which has no entries yet
 *     kron.aof.torn-<time>      bytes that recovery or repair removed; Kron never reads them again
 *     kron.sync                 the durable-index sidecar
 *     kron.vote                 the identity and vote of a cluster's node
 *     kron.lock                 locked by the one process that writes
 *     kron.lock.pid             only on Windows: what `kron.lock` contains, for others to read
 */

import { dirname, join } from "node:path";
import type { Disk, FileHandle } from "../../ports.ts";
import { assert } from "../../primitives/assert.ts";

/** The name of the active segment. */
export const activeName = "kron.aof";
/** The name of the next segment, which is being prepared. */
export const nextName = "kron.aof.next";
/** The name of the sidecar. */
export const sidecarName = "kron.sync";
/** The name of the file that only the directory of a cluster's node has. */
export const voteName = "kron.vote";
/** The name of the lock file. */
export const lockName = "kron.lock";

/** The unit that a disk writes or loses as a whole. */
export const sectorBytes = 512;

/** `bytes` rounded up to whole sectors. */
export function roundToSectors(bytes: number): number {
  return Math.ceil(bytes / sectorBytes) * sectorBytes;
}

/**
 * The name of the sealed segment whose first entry is `firstIndex`, and which follows the segment `last`.
 *
 * Names sort in the order of the segments. In a cluster a new leader may replace entries, so that an index repeats.
 * Then the first four digits are one higher than before.
 */
export function sealedName(firstIndex: number, last?: SealedSegment): string {
  const generation = last === undefined ? 0 : generationOf(last) + (firstIndex <= last.firstIndex ? 1 : 0);
  assert(generation < 2 ** 16, "indexes went back across segments less than 65,536 times");
  return `${activeName}.${generation.toString(16).padStart(4, "0")}${firstIndex.toString(16).padStart(12, "0")}`;
}

function generationOf({ name }: SealedSegment): number {
  return Number.parseInt(name.slice(-16, -12), 16);
}

/** A sealed segment in a listing. */
export interface SealedSegment {
  readonly name: string;
  readonly firstIndex: number;
}

/** The sealed segments among `names`, in their order. */
export function findSealed(names: readonly string[]): SealedSegment[] {
  return names
    .filter((name) => /^kron\.aof\.[0-9a-f]{16}$/.test(name))
    .sort()
    .map((name) => ({ name, firstIndex: Number.parseInt(name.slice(-12), 16) }));
}

/** An unused path in `directory` for bytes that are set aside at `nowMs`. */
export function asidePath(directory: string, disk: Disk, nowMs: number): string {
  return unusedPath(disk, join(directory, `${activeName}.torn-${nowMs}`));
}

/** `plain`, or if there is such a file, the same with a number. */
export function unusedPath(disk: Disk, plain: string): string {
  let path = plain;
  for (let copy = 2; disk.exists(path); copy += 1) path = `${plain}-${copy}`;
  return path;
}

/** Writes all of `bytes` at `position`, with several calls if necessary. */
export function writeFully(disk: Disk, file: FileHandle, bytes: Uint8Array, position: number): void {
  let done = disk.write(file, bytes, position);
  while (done < bytes.length) {
    const written = disk.write(file, bytes.subarray(done), position + done);
    // Otherwise, a disk that writes nothing and reports no error would cause an endless loop.
    if (written === 0) throw Object.assign(new Error("The disk accepted no bytes"), { code: "EIO" });
    done += written;
  }
}

/** Creates a small file with `content`, without a sync. Throws if it exists. */
export function createFile(disk: Disk, path: string, content: Uint8Array): void {
  const file = disk.openWrite(path, { create: true, exclusive: true });
  try {
    writeFully(disk, file, content, 0);
  } finally {
    disk.close(file);
  }
}

/** Resolves when the data of `file` survives power loss. */
export function synced(disk: Disk, file: FileHandle): Promise<void> {
  return new Promise((resolve, reject) => {
    disk.syncData(file, (error) => (error === null ? resolve() : reject(error)));
  });
}

/** Reads from `position` until `into` is full or the file ends; returns the bytes read. */
export function readFully(disk: Disk, file: FileHandle, into: Uint8Array, position: number): number {
  let done = 0;
  while (done < into.length) {
    const got = disk.read(file, done === 0 ? into : into.subarray(done), position + done);
    if (got === 0) break;
    done += got;
  }
  return done;
}

/**
 * Replaces a small file, and syncs it. After a crash it has either the old or the new content. Only one process may do
 * so at a time.
 */
export function replaceFile(disk: Disk, path: string, content: Uint8Array): void {
  const unfinished = `${path}.new`;
  // Left by a process that was killed.
  removeIfThere(disk, unfinished);
  const file = disk.openWrite(unfinished, { create: true, exclusive: true });
  try {
    try {
      writeFully(disk, file, content, 0);
      disk.syncDataNow(file);
    } finally {
      disk.close(file);
    }
    disk.rename(unfinished, path);
  } catch (error) {
    quietly(() => disk.remove(unfinished));
    throw error;
  }
  disk.syncDirectory(dirname(path));
}

/** Removes `path`, if it exists. */
export function removeIfThere(disk: Disk, path: string): void {
  if (disk.exists(path)) disk.remove(path);
}

/** Runs a cleanup, and ignores its failure. */
export function quietly(action: () => void): void {
  try {
    action();
  } catch {
    // The data is already safe, or the caller reports a more useful error.
  }
}

/** The content of a small file; undefined if there is none. */
export function readSmallFile(disk: Disk, path: string): Buffer | undefined {
  if (!disk.exists(path)) return undefined;
  const file = disk.openRead(path);
  try {
    const bytes = Buffer.alloc(disk.size(file));
    return bytes.subarray(0, readFully(disk, file, bytes, 0));
  } finally {
    disk.close(file);
  }
}
