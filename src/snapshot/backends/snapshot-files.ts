/**
 * What both kinds of store share: the names of their files, how these are read, and the order of writes.
 *
 *     kron.snapshot             LMDB, one file (with kron.snapshot-lock while it is being opened or written)
 *     kron.snapshot.pages       the plain file, if LMDB does not work
 *     <name>.1                  the older generation
 *     <name>.next               a new file that is being written; never read
 *     <name>.damaged-<time>     a damaged file that was renamed; Kron never reads it again
 */

import { dirname, join } from "node:path";
import { quietly, readFully, removeIfThere, unusedPath } from "../../journal/fs/files.ts";
import type { Disk, FileHandle, SnapshotBatch, SnapshotStore } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { readError, writeError } from "../errors.ts";

/** The kinds of stores, the preferred one first. */
export const storeKinds = ["lmdb", "file"] as const;

/** The path of the newest snapshot of a kind in `directory`. */
export function snapshotPath(directory: string, kind: SnapshotStore["kind"]): string {
  return join(directory, kind === "lmdb" ? "kron.snapshot" : "kron.snapshot.pages");
}

/** The path of the older generation of a kind in `directory`. */
export function olderSnapshotPath(directory: string, kind: SnapshotStore["kind"]): string {
  return `${snapshotPath(directory, kind)}.1`;
}

/** The path of a new file until it replaces the one at `path`. */
export function nextPath(path: string): string {
  return `${path}.next`;
}

/**
 * Renames the bad file at `path` to `<path>.damaged-<time>`, durably, and returns the new path. Throws errors of the
 * disk.
 */
export function setAside(disk: Disk, path: string, nowMs: number): string {
  const aside = unusedPath(disk, `${path}.damaged-${nowMs}`);
  disk.rename(path, aside);
  disk.syncDirectory(dirname(path));
  return aside;
}

/** Moves the finished file to its final path, durably. */
export function placeFile(disk: Disk, path: string): void {
  try {
    disk.rename(nextPath(path), path);
    disk.syncDirectory(dirname(path));
  } catch (error) {
    throw writeError(path, error);
  }
}

/** Removes what an interrupted write left in `directory`. */
export function removeLeftovers(disk: Disk, directory: string): void {
  for (const kind of storeKinds) {
    const next = nextPath(snapshotPath(directory, kind));
    for (const path of [next, lmdbLockPath(next), nextPath(olderSnapshotPath(directory, kind))]) {
      removeIfThere(disk, path);
    }
  }
}

/** The lock file that LMDB keeps beside the file at `path`. */
export function lmdbLockPath(path: string): string {
  return `${path}-lock`;
}

/** Closes and removes an unfinished file, as far as possible. */
export function discard(disk: Disk, file: FileHandle | undefined, path: string): void {
  if (file !== undefined) quietly(() => disk.close(file));
  quietly(() => removeIfThere(disk, path));
}

// Reads snapshot files. A file has many small values, and a read of its own for each would take most of the time.

const windowBytes = 2 ** 15;
/** A read that skips less than this still counts as sequential. */
const gapBytesMax = 2 ** 12;

/** Reads parts of a file. Consecutive parts are read many at a time, others one by one. All use the same buffer, to avoid garbage. */
export class ReadWindow {
  readonly #read: (into: Uint8Array, position: number) => number;
  #buffer = new Uint8Array(0);
  /** The part of the buffer that was filled last, and its position in the file. */
  #filled = this.#buffer;
  #from = 0;
  /** Where the last requested part ends; NaN if there was none. */
  #end = Number.NaN;

  /** `read` fills `into` from `position` on, and returns how many bytes there were. */
  constructor(read: (into: Uint8Array, position: number) => number) {
    this.#read = read;
  }

  /** `count` bytes from `position` on, valid until the next call; undefined if the file ends before. Throws errors of `read`. */
  bytes(position: number, count: number): Uint8Array | undefined {
    if (!this.#holds(position, count)) this.#fill(position, count);
    this.#end = position + count;
    if (!this.#holds(position, count)) return undefined;
    const at = position - this.#from;
    return this.#filled.subarray(at, at + count);
  }

  #fill(position: number, count: number): void {
    const isNext = position >= this.#end && position - this.#end < gapBytesMax;
    if (isNext && count < windowBytes) {
      try {
        this.#load(position, windowBytes);
        return;
      } catch {
        // The disk may be damaged behind the requested part.
      }
    }
    this.#load(position, count);
  }

  #load(position: number, count: number): void {
    if (this.#buffer.length < count) this.#buffer = new Uint8Array(count);
    const got = this.#read(this.#buffer.subarray(0, count), position);
    this.#filled = this.#buffer.subarray(0, got);
    this.#from = position;
  }

  #holds(position: number, count: number): boolean {
    return position >= this.#from && position + count <= this.#from + this.#filled.length;
  }
}

/** Fills `into` from `position` on, and returns how many bytes there were. Throws a `readError`. */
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

// Rules for all stores: one write or copy at a time, and none after `close`.

/** Runs changes of a store one at a time. */
export class OneAtATime {
  readonly #path: string;
  #running: Promise<void> | undefined;
  #isClosed = false;

  constructor(path: string) {
    this.#path = path;
  }

  /** Runs `work` unless other work is running; then rejects with `KRON_SNAPSHOT_FAILED`. */
  async run(work: () => Promise<void>): Promise<void> {
    this.requireOpen();
    if (this.#running !== undefined) {
      throw new KronError("KRON_SNAPSHOT_FAILED", `Expected one write at a time, got another one of ${this.#path}`);
    }
    // Deferred, so that a call from within `work` finds it running.
    const running = Promise.resolve().then(work);
    this.#running = running;
    try {
      await running;
    } finally {
      this.#running = undefined;
    }
  }

  /** Throws `KRON_STOPPED` once the store is closed, or about to be. */
  requireOpen(): void {
    if (this.#isClosed) throw new KronError("KRON_STOPPED", `The store ${this.#path} has been closed`);
  }

  /** `batch`, which takes no more changes once the store is closed. */
  guard(batch: SnapshotBatch): SnapshotBatch {
    return {
      put: (key, value) => {
        this.requireOpen();
        batch.put(key, value);
      },
      remove: (key) => {
        this.requireOpen();
        batch.remove(key);
      },
    };
  }

  /** Stops the running work at its next step, and waits for it. */
  async close(): Promise<void> {
    this.#isClosed = true;
    // The caller of `run` gets the error.
    await this.#running?.catch(() => undefined);
  }
}
