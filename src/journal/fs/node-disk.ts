/**
 * The real `Disk`, with `node:fs`. Calls are synchronous, because the thread pool takes longer than a write. Only the
 * sync of data uses the pool.
 */

import {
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
  unlinkSync,
  writeSync,
} from "node:fs";
import { dirname } from "node:path";
import type { Disk, FileHandle } from "../../ports.ts";
import { codeOf } from "../../primitives/errors.ts";

// Windows has no O_NOFOLLOW, and `|` takes the undefined there for 0.
const { O_CREAT, O_EXCL, O_NOFOLLOW, O_RDONLY, O_RDWR } = constants;

/** A `Disk` on the file system of this machine. */
export const nodeDisk: Disk = {
  openRead: (path) => whenReleased(() => openSync(path, O_RDONLY | O_NOFOLLOW)),
  openWrite(path, { create, exclusive = false }) {
    const flags = O_RDWR | O_NOFOLLOW | (create ? O_CREAT : 0) | (exclusive ? O_EXCL : 0);
    return whenReleased(() => openSync(path, flags, 0o600));
  },
  close: (file) => closeSync(file),
  read: (file, into, position) => readSync(file, into, 0, into.length, position),
  write: (file, from, position) => writeSync(file, from, 0, from.length, position),
  size: (file) => fstatSync(file).size,
  truncate: (file, bytes) => ftruncateSync(file, bytes),
  syncData: (file, done) => fdatasync(file, done),
  syncDataNow: (file) => fdatasyncSync(file),
  syncDirectory: (path) => syncDirectory(path, process.platform),
  rename: (from, to) => whenReleased(() => renameSync(from, to)),
  remove: (path) => whenReleased(() => unlinkSync(path)),
  list: (path) => readdirSync(path),
  exists: (path) => existsSync(path),
  makeDirectory,
  stat,
};

/** Whether `error` is what Windows says about a file that is open elsewhere. */
export function isInUse(error: unknown): boolean {
  const code = codeOf(error);
  return code === "EPERM" || code === "EACCES" || code === "EBUSY";
}

/** Two seconds in all. */
const inUsePausesMs = [5, 15, 30, 50, 100, 200, 400, 600, 600];

/**
 * Calls `work`, and on Windows again while its file is in use. Virus scanners and indexers there open each new file for a moment. The
 * thread stands still meanwhile, for at most two seconds. Then the error is thrown.
 */
export function whenReleased<Result>(
  work: () => Result,
  platform: string = process.platform,
  pause = standStill,
): Result {
  for (const pauseMs of platform === "win32" ? inUsePausesMs : []) {
    try {
      return work();
    } catch (error) {
      if (!isInUse(error)) throw error;
      pause(pauseMs);
    }
  }
  return work();
}

function standStill(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

/** Also makes the folders above. The option `recursive` of Node never returns where nothing can be made, such as below `/proc`. */
function makeDirectory(path: string): void {
  const parent = dirname(path);
  if (parent !== path && !existsSync(parent)) makeDirectory(parent);
  try {
    mkdirSync(path, { mode: 0o700 });
  } catch (error) {
    // Another process has made it meanwhile.
    if (codeOf(error) !== "EEXIST") throw error;
  }
}

/** Syncs a directory. Does nothing on Windows, which cannot open one and keeps changes in order. */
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
  const found = lstatSync(path, { throwIfNoEntry: false });
  if (found === undefined) return undefined;
  const kind = found.isFile() ? "file" : found.isDirectory() ? "directory" : "other";
  return { kind, mode: found.mode & 0o7777, uid: found.uid, bytes: found.size };
}
