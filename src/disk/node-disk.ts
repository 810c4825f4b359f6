/**
 * Implements `Disk` with `node:fs`. Calls are synchronous, because a round trip through the thread pool takes longer
 * than the write itself. Only `syncData` uses the pool, along with freeing a large file's space, which can take
 * hundreds of milliseconds. That happens once the file has neither a name nor an open descriptor.
 */

import {
  close,
  closeSync,
  constants,
  existsSync,
  fdatasync,
  fdatasyncSync,
  fstatSync,
  fsyncSync,
  ftruncateSync,
  lstatSync,
  mkdirSync,
  openSync,
  readdirSync,
  readSync,
  renameSync,
  statSync,
  unlinkSync,
  writeSync,
} from "node:fs";
import { dirname } from "node:path";
import type { Disk, FileHandle } from "../ports.ts";
import { codeOf, ignoreErrors } from "../primitives/errors.ts";
import { diskSpace } from "../system/disk-space.ts";

// O_NOFOLLOW is undefined on Windows, which `|` treats as 0.
const { O_CREAT, O_EXCL, O_NOFOLLOW, O_RDONLY, O_RDWR } = constants;

/** The `Disk` backed by the local file system. */
export const nodeDisk: Disk = {
  openRead: (path) => retryWhileInUse(() => openSync(path, O_RDONLY | O_NOFOLLOW)),
  openWrite(path, { create, exclusive = false }) {
    const flags = O_RDWR | O_NOFOLLOW | (create ? O_CREAT : 0) | (exclusive ? O_EXCL : 0);
    return retryWhileInUse(() => openSync(path, flags, 0o600));
  },
  close: closeFile,
  read: (file, into, position) => readSync(file, into, 0, into.length, position),
  write: (file, from, position) => writeSync(file, from, 0, from.length, position),
  size: (file) => fstatSync(file).size,
  truncate: (file, bytes) => ftruncateSync(file, bytes),
  syncData: (file, done) => fdatasync(file, done),
  syncDataNow: (file) => fdatasyncSync(file),
  syncDirectory: (path) => syncDirectory(path, process.platform),
  rename: (from, to) => dropName(to, () => renameSync(from, to)),
  remove: (path) => dropName(path, () => unlinkSync(path)),
  list: (path) => readdirSync(path),
  exists,
  createDirectory,
  stat,
};

const largeFileBytes = 4 * 2 ** 20;
/** Large files are freed one at a time, which leaves the rest of the pool for syncs. */
let freeing: Promise<unknown> = Promise.resolve();
let freeingBytes = 0;

/** The size of the files that have been deleted, on any volume, but whose space may not be free yet. */
export function bytesBeingFreed(): number {
  return freeingBytes;
}

function closeFile(file: FileHandle): void {
  const stats = ignoreErrors(() => fstatSync(file));
  if (stats?.nlink !== 0 || stats.size < largeFileBytes) {
    closeSync(file);
    return;
  }

  freeingBytes += stats.size;
  freeing = freeing.then(async () => {
    // Nobody can read a deleted file, so an error doesn't matter.
    await new Promise((resolve) => close(file, resolve));
    freeingBytes -= stats.size;
  });
}

/** Calls `drop`, which deletes or replaces `path`. A large file stays open meanwhile, so that `closeFile` frees it. */
function dropName(path: string, drop: () => void): void {
  const file = openIfFreedLater(path);
  if (file !== undefined) {
    try {
      drop();
      return;
    } catch (error) {
      // A Windows volume can't replace a file that's open.
      if (!isInUse(error)) throw error;
    } finally {
      ignoreErrors(() => closeFile(file));
    }
  }

  retryWhileInUse(drop);
}

/** Opens a large file, unless the disk is so full that the caller's next write may need its space. */
function openIfFreedLater(path: string): FileHandle | undefined {
  try {
    const bytes = stat(path)?.bytes ?? 0;
    if (bytes < largeFileBytes || process.platform === "win32") return undefined;
    return bytes < (diskSpace(path)?.freeBytes ?? 0) ? nodeDisk.openRead(path) : undefined;
  } catch {
    // Deleting has to work without a spare descriptor.
    return undefined;
  }
}

/** Whether `error` is one that Windows raises for a file that's open in another process. */
export function isInUse(error: unknown): boolean {
  const code = codeOf(error);
  return code === "EPERM" || code === "EACCES" || code === "EBUSY";
}

/** Adds up to about two seconds. */
const inUseRetryDelaysMs = [5, 15, 30, 50, 100, 200, 400, 600, 600];

/**
 * Calls `work`. On Windows, retries while the file is in use, because antivirus software and indexers briefly open
 * every new file. Blocks the thread for up to two seconds, then throws.
 */
export function retryWhileInUse<Result>(
  work: () => Result,
  platform: string = process.platform,
  pause = sleepSync,
): Result {
  for (const pauseMs of platform === "win32" ? inUseRetryDelaysMs : []) {
    try {
      return work();
    } catch (error) {
      if (!isInUse(error)) throw error;
      pause(pauseMs);
    }
  }
  return work();
}

function sleepSync(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

/** `existsSync` would report an I/O error as a missing file. */
function exists(path: string): boolean {
  try {
    return retryWhileInUse(() => statSync(path, { throwIfNoEntry: false })) !== undefined;
  } catch (error) {
    if (codeOf(error) === "ENOTDIR") return false;
    throw error;
  }
}

/**
 * Creates parent directories too. Node's `recursive` option hangs where directories can't be created, such as under
 * `/proc`.
 */
function createDirectory(path: string): void {
  const parent = dirname(path);
  if (parent !== path && !existsSync(parent)) createDirectory(parent);

  try {
    mkdirSync(path, { mode: 0o700 });
  } catch (error) {
    // Another process may have just created it.
    if (codeOf(error) !== "EEXIST") throw error;
  }
}

/** Syncs a directory. A no-op on Windows, which can't open directories and applies metadata changes in order. */
export function syncDirectory(path: string, platform: string): void {
  if (platform === "win32") return;

  const directory: FileHandle = openSync(path, O_RDONLY);
  try {
    fsyncSync(directory);
  } finally {
    closeSync(directory);
  }
}

function stat(path: string): ReturnType<Disk["stat"]> {
  const stats = lstatSync(path, { throwIfNoEntry: false });
  if (stats === undefined) return undefined;

  const details = { mode: stats.mode & 0o7777, uid: stats.uid, bytes: stats.size };
  if (stats.isFile()) return { kind: "file", ...details };
  return { kind: stats.isDirectory() ? "directory" : "other", ...details };
}
