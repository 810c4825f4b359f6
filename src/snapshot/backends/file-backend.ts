/**
 * The plain-file snapshot backend, for small snapshots and for machines or file systems where LMDB doesn't work. Every
 * write rewrites the whole file: first the changes, then the old file's unchanged values.
 */

import { createHash } from "node:crypto";
import { dirname } from "node:path";
import { removeIfExists, syncFile, writeFully } from "../../disk/files.ts";
import { isInUse } from "../../disk/node-disk.ts";
import type { Clock, Disk, FileHandle, SnapshotBackend, SnapshotBatch, SnapshotRange } from "../../ports.ts";
import { ignoreErrors } from "../../primitives/errors.ts";
import { TimeSlice } from "../../system/time-slice.ts";
import { corruptError, writeError } from "../errors.ts";
import { hashBytes, openPagesFile, type PagesFile, PagesWriter } from "./pages-file.ts";
import { commitFile, discard, nextPath, WriteGuard } from "./snapshot-files.ts";

export interface FileBackendOptions {
  readonly disk: Disk;
  readonly clock: Clock;
  /** Whether this process has already verified the file. Values are still checked as they're read. */
  readonly isVerified?: boolean;
}

/**
 * Verifies and opens the plain file at `path`. If there is none, the first write creates it. A reader keeps seeing the
 * file it opened, even if a writer replaces it.
 *
 * Rejects with `KRON_SNAPSHOT_CORRUPT`, `KRON_DATA_VERSION`, or `KRON_SNAPSHOT_FAILED`.
 */
export async function openFileBackend(path: string, options: FileBackendOptions): Promise<SnapshotBackend> {
  const { disk, clock, isVerified } = options;
  const file = disk.exists(path) ? await openPagesFile(disk, clock, path, isVerified) : undefined;
  return new FileBackend(path, options, file);
}

class FileBackend implements SnapshotBackend {
  readonly kind = "file";
  readonly #path: string;
  readonly #disk: Disk;
  readonly #clock: Clock;
  readonly #guard: WriteGuard;
  #file: PagesFile | undefined;

  constructor(path: string, { disk, clock }: FileBackendOptions, file: PagesFile | undefined) {
    this.#path = path;
    this.#disk = disk;
    this.#clock = clock;
    this.#guard = new WriteGuard(path);
    this.#file = file;
  }

  get bytes(): number {
    return this.#file?.bytes ?? 0;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    this.#guard.throwIfClosed();
    const value = this.#file?.get(key);
    return value === undefined ? undefined : new Uint8Array(value);
  }

  visit(range: SnapshotRange, visit: (key: Uint8Array, value: Uint8Array) => boolean): void {
    this.#guard.throwIfClosed();
    this.#file?.visit(range, visit);
  }

  write(fill: (batch: SnapshotBatch) => Promise<void>): Promise<void> {
    return this.#guard.run(async () => {
      const old = this.#file;
      const writer = new PagesWriter(this.#disk, this.#path);
      try {
        await fill(this.#guard.guard(writer));
        const slice = new TimeSlice(this.#clock);
        await this.#copyUnchanged(writer, slice);
        this.#guard.throwIfClosed();
        this.#replace(await writer.finish(slice));
      } catch (error) {
        if (this.#file === old) writer.discard();
        throw error;
      }
    });
  }

  copyTo(path: string): Promise<void> {
    return this.#guard.run(async () => {
      const file = this.#file;
      const next = nextPath(path);
      let copy: FileHandle | undefined;

      try {
        if (file === undefined) throw new Error("There is nothing to copy yet");
        removeIfExists(this.#disk, next);
        copy = this.#disk.openWrite(next, { create: true, exclusive: true });
        await this.#copy(file, copy);
        await syncFile(this.#disk, copy);
        this.#disk.close(copy);
        copy = undefined;
        commitFile(this.#disk, path);
      } catch (error) {
        discard(this.#disk, copy, next);
        throw writeError(path, error);
      }
    });
  }

  async close(): Promise<void> {
    await this.#guard.close();
    this.#file?.close();
    this.#file = undefined;
  }

  /** Copies over the values that this write didn't touch. */
  async #copyUnchanged(writer: PagesWriter, slice: TimeSlice): Promise<void> {
    const file = this.#file;
    if (file === undefined) return;

    const read = file.reader();
    const hasChanged = writer.changesSoFar();
    for (let entry = 0; entry < file.index.size; entry++) {
      const key = file.index.keyOf(entry);
      const sealed = hasChanged(key) ? undefined : read(entry);
      if (sealed !== undefined) writer.putSealed(key, sealed);
      if (slice.spend(sealed?.length ?? 0)) {
        await slice.next();
        this.#guard.throwIfClosed();
      }
    }
  }

  /** Swaps in the new file. Reads use the old one until the new one is durable, unless it had to be closed. */
  #replace(written: PagesFile): void {
    const old = this.#file;
    const rename = (): void => this.#disk.rename(nextPath(this.#path), this.#path);
    // Windows can't replace a file that's open.
    let mustClose = old !== undefined && process.platform === "win32";

    try {
      try {
        if (!mustClose) rename();
      } catch (error) {
        // Neither can a Windows volume mounted into a container.
        if (old === undefined || !isInUse(error)) throw error;
        mustClose = true;
      }

      if (mustClose) {
        old?.whileClosed(rename);
        this.#file = written;
      }
      this.#disk.syncDirectory(dirname(this.#path));
    } catch (error) {
      throw writeError(this.#path, error);
    }

    this.#file = written;
    if (old !== undefined && !mustClose) ignoreErrors(() => old.close());
  }

  /** Copies the whole file, verifying its digest along the way. */
  async #copy(file: PagesFile, copy: FileHandle): Promise<void> {
    const hash = createHash("sha256");
    const tail = new Uint8Array(hashBytes);
    const hashAt = file.bytes - hashBytes;
    let at = 0;

    await file.stream(new TimeSlice(this.#clock), (bytes) => {
      this.#guard.throwIfClosed();
      writeFully(this.#disk, copy, bytes, at);
      const hashedBytes = Math.min(bytes.length, Math.max(0, hashAt - at));
      hash.update(bytes.subarray(0, hashedBytes));
      if (hashedBytes < bytes.length) tail.set(bytes.subarray(hashedBytes), at + hashedBytes - hashAt);
      at += bytes.length;
    });

    if (!hash.digest().equals(tail)) throw corruptError(this.#path, "SHA-256 mismatch");
  }
}
