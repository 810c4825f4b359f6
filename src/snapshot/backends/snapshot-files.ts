/**
 * File names, buffered reads, and write exclusion, shared by both snapshot backends.
 *
 *     kron.snapshot             the LMDB file (plus kron.snapshot-lock while it's being opened or written)
 *     kron.snapshot.pages       the plain file, for small snapshots or when LMDB is unavailable
 *     kron.snapshot.batch.next  changes that are waiting for LMDB's writer thread
 *     <name>.1                  the older generation
 *     <name>.next               a new file that's still being written, never read
 *     <name>.damaged-<time>     a quarantined file, never read again
 */

import { dirname, join } from "node:path";
import { readFully, removeIfExists, unusedPath } from "../../disk/files.ts";
import type { Disk, FileHandle, SnapshotBackend, SnapshotBatch, SnapshotRange } from "../../ports.ts";
import { ignoreErrors, KronError } from "../../primitives/errors.ts";
import type { TimeSlice } from "../../system/time-slice.ts";
import { readError, writeError } from "../errors.ts";

/** The backend kinds, in order of preference. */
export const backendKinds = ["lmdb", "file"] as const;

/** Returns the path of the newest snapshot for a backend kind. */
export function snapshotPath(directory: string, kind: SnapshotBackend["kind"]): string {
  return join(directory, kind === "lmdb" ? "kron.snapshot" : "kron.snapshot.pages");
}

/** Returns the path of the older generation for a backend kind. */
export function olderSnapshotPath(directory: string, kind: SnapshotBackend["kind"]): string {
  return `${snapshotPath(directory, kind)}.1`;
}

/** Returns the temporary path for a file that will replace `path`. */
export function nextPath(path: string): string {
  return `${path}.next`;
}

/** Durably renames an unusable file to `<path>.damaged-<time>`, and returns the new path. Throws on a disk error. */
export function quarantine(disk: Disk, path: string, nowMs: number): string {
  const quarantinePath = unusedPath(disk, `${path}.damaged-${nowMs}`);
  disk.rename(path, quarantinePath);
  disk.syncDirectory(dirname(path));
  return quarantinePath;
}

/** Durably renames `nextPath(path)` to `path`. */
export function commitFile(disk: Disk, path: string): void {
  try {
    disk.rename(nextPath(path), path);
    disk.syncDirectory(dirname(path));
  } catch (error) {
    throw writeError(path, error);
  }
}

/** Deletes temporary files left in `directory` by interrupted writes. */
export function removeLeftovers(disk: Disk, directory: string): void {
  for (const kind of backendKinds) {
    const next = nextPath(snapshotPath(directory, kind));
    for (const path of [next, lmdbLockPath(next), nextPath(olderSnapshotPath(directory, kind))]) {
      removeIfExists(disk, path);
    }
  }
  removeIfExists(disk, lmdbBatchPath(snapshotPath(directory, "lmdb")));
}

/** Returns the temporary path for a large batch of changes to the LMDB file at `path`. */
export function lmdbBatchPath(path: string): string {
  return nextPath(`${path}.batch`);
}

/** Returns the path of the lock file that LMDB uses for `path`. */
export function lmdbLockPath(path: string): string {
  return `${path}-lock`;
}

/** Closes and deletes an unfinished file, ignoring errors. */
export function discard(disk: Disk, file: FileHandle | undefined, path: string): void {
  if (file !== undefined) ignoreErrors(() => disk.close(file));
  ignoreErrors(() => removeIfExists(disk, path));
}

// A snapshot has many small values, so one system call per value would dominate the load time.

const windowBytes = 2 ** 15;
/** A read that skips less than this still counts as sequential. */
const maxGapBytes = 2 ** 12;
/** How much `visitInSlices` visits between looks at its slice. */
const stepBytes = 1_024;

/** Reads ranges of a file, reading ahead when access is sequential. Reuses one buffer to avoid garbage. */
export class ReadWindow {
  readonly #read: (into: Uint8Array, position: number) => number;
  #buffer = new Uint8Array(0);
  /** The valid part of the buffer, and its offset in the file. */
  #filled = this.#buffer;
  #from = 0;
  /** Where the previous read ended, or NaN before the first one. */
  #end = Number.NaN;

  /** `read` fills `into` starting at `position`, and returns the number of bytes read. */
  constructor(read: (into: Uint8Array, position: number) => number) {
    this.#read = read;
  }

  /**
   * Returns `count` bytes at `position`, or undefined if the file is too short. The result is valid until the next
   * call. Errors from `read` propagate.
   */
  bytes(position: number, count: number): Uint8Array | undefined {
    if (!this.#contains(position, count)) this.#fill(position, count);
    this.#end = position + count;
    if (!this.#contains(position, count)) return undefined;

    const at = position - this.#from;
    return this.#filled.subarray(at, at + count);
  }

  #fill(position: number, count: number): void {
    const isSequential = position >= this.#end && position - this.#end < maxGapBytes;
    if (isSequential && count < windowBytes) {
      try {
        this.#load(position, windowBytes);
        return;
      } catch {
        // The bad sector may be in the read-ahead, so retry with just the requested range.
      }
    }

    this.#load(position, count);
  }

  #load(position: number, count: number): void {
    if (this.#buffer.length < count) this.#buffer = new Uint8Array(count);
    const bytesRead = this.#read(this.#buffer.subarray(0, count), position);
    this.#filled = this.#buffer.subarray(0, bytesRead);
    this.#from = position;
  }

  #contains(position: number, count: number): boolean {
    return position >= this.#from && position + count <= this.#from + this.#filled.length;
  }
}

/** Fills `into` starting at `position`, and returns the number of bytes read. Throws a `readError`. */
export function readUpTo(disk: Disk, path: string, file: FileHandle, into: Uint8Array, position: number): number {
  try {
    return readFully(disk, file, into, position);
  } catch (error) {
    throw readError(path, error);
  }
}

/** Opens a snapshot file for reading. Throws a `readError`. */
export function openToRead(disk: Disk, path: string): FileHandle {
  try {
    return disk.openRead(path);
  } catch (error) {
    throw readError(path, error);
  }
}

/**
 * Like `SnapshotBackend.visit`, but yields to the event loop between time slices. The backend must not be written
 * meanwhile.
 */
export async function visitInSlices(
  backend: SnapshotBackend,
  { from, to }: SnapshotRange,
  slice: TimeSlice,
  visit: (key: Uint8Array, value: Uint8Array) => void,
): Promise<void> {
  for (let start = from; ; await slice.next()) {
    let resumeKey: Uint8Array | undefined;
    let bytes = 0;
    backend.visit({ from: start, to }, (key, value) => {
      visit(key, value);
      // Reading the clock for every tiny value would slow a load down.
      bytes += key.length + value.length;
      if (bytes < stepBytes) return true;

      if (slice.spend(bytes)) resumeKey = Uint8Array.of(...key, 0);
      bytes = 0;
      return resumeKey === undefined;
    });

    if (resumeKey === undefined) return;
    start = resumeKey;
  }
}

/** Enforces the rules for every backend: one write or copy at a time, and none after `close`. */
export class WriteGuard {
  readonly #path: string;
  #running: Promise<void> | undefined;
  #isClosed = false;

  constructor(path: string) {
    this.#path = path;
  }

  /** Runs `work`. Doesn't queue: rejects with `KRON_SNAPSHOT_FAILED` if something is already running. */
  async run(work: () => Promise<void>): Promise<void> {
    this.throwIfClosed();
    if (this.#running !== undefined) {
      throw new KronError("KRON_SNAPSHOT_FAILED", `Cannot write ${this.#path}: another write is in progress`);
    }

    // Start asynchronously, so that a reentrant call from `work` sees `#running` set.
    const running = Promise.resolve().then(work);
    this.#running = running;
    try {
      await running;
    } finally {
      this.#running = undefined;
    }
  }

  /** Throws `KRON_STOPPED` once `close` has been called. */
  throwIfClosed(): void {
    if (this.#isClosed) throw new KronError("KRON_STOPPED", `The snapshot ${this.#path} has been closed`);
  }

  /** Wraps `batch` so that it throws once `close` has been called. */
  guard(batch: SnapshotBatch): SnapshotBatch {
    return {
      put: (key, value) => {
        this.throwIfClosed();
        batch.put(key, value);
      },
      remove: (key) => {
        this.throwIfClosed();
        batch.remove(key);
      },
    };
  }

  /** Aborts the running work at its next step, and waits for it. */
  async close(): Promise<void> {
    this.#isClosed = true;
    // The error goes to the caller of `run`.
    await this.#running?.catch(() => undefined);
  }
}
