/**
 * The plain-file snapshot backend, for small snapshots and for machines or file systems where LMDB doesn't work. Every write rewrites the
 * whole file: first the changes, then the old file's unchanged values.
 */

import { createHash } from "node:crypto";
import { dirname } from "node:path";
import { quietly, removeIfThere, synced, writeFully } from "../../journal/fs/files.ts";
import { isInUse } from "../../journal/fs/node-disk.ts";
import type { Clock, Disk, FileHandle, SnapshotBatch, SnapshotRange, SnapshotStore } from "../../ports.ts";
import { TimeSlice } from "../../system/time-slice.ts";
import { corruptError, writeError } from "../errors.ts";
import { hashBytes, openPagesFile, type PagesFile, PagesWriter } from "./pages-file.ts";
import { discard, nextPath, OneAtATime, placeFile } from "./snapshot-files.ts";

/** Options for `openFileStore`. */
export interface FileStoreOptions {
  readonly disk: Disk;
  readonly clock: Clock;
}

/**
 * Verifies and opens the plain file at `path`. If there is none, the first write creates it. A reader keeps seeing the file it opened, even
 * if a writer replaces it.
 *
 * Rejects with `KRON_SNAPSHOT_CORRUPT`, `KRON_DATA_VERSION`, or `KRON_SNAPSHOT_FAILED`.
 */
export async function openFileStore(path: string, options: FileStoreOptions): Promise<SnapshotStore> {
  const { disk, clock } = options;
  const file = disk.exists(path) ? await openPagesFile(disk, clock, path) : undefined;
  return new FileStore(path, options, file);
}

class FileStore implements SnapshotStore {
  readonly kind = "file";
  readonly #path: string;
  readonly #disk: Disk;
  readonly #clock: Clock;
  readonly #turn: OneAtATime;
  #file: PagesFile | undefined;

  constructor(path: string, { disk, clock }: FileStoreOptions, file: PagesFile | undefined) {
    this.#path = path;
    this.#disk = disk;
    this.#clock = clock;
    this.#turn = new OneAtATime(path);
    this.#file = file;
  }

  get bytes(): number {
    return this.#file?.bytes ?? 0;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    this.#turn.requireOpen();
    const value = this.#file?.get(key);
    return value === undefined ? undefined : new Uint8Array(value);
  }

  visit(range: SnapshotRange, visit: (key: Uint8Array, value: Uint8Array) => boolean): void {
    this.#turn.requireOpen();
    this.#file?.visit(range, visit);
  }

  write(fill: (batch: SnapshotBatch) => Promise<void>): Promise<void> {
    return this.#turn.run(async () => {
      const writer = new PagesWriter(this.#disk, this.#path);
      try {
        await fill(this.#turn.guard(writer));
        const slice = new TimeSlice(this.#clock);
        await this.#keepOthers(writer, slice);
        this.#turn.requireOpen();
        this.#replace(await writer.finish(slice));
      } catch (error) {
        writer.discard();
        throw error;
      }
    });
  }

  copyTo(path: string): Promise<void> {
    return this.#turn.run(async () => {
      const file = this.#file;
      const next = nextPath(path);
      let copy: FileHandle | undefined;
      try {
        if (file === undefined) throw new Error("There is nothing to copy yet");
        removeIfThere(this.#disk, next);
        copy = this.#disk.openWrite(next, { create: true, exclusive: true });
        await this.#copy(file, copy);
        await synced(this.#disk, copy);
        this.#disk.close(copy);
        copy = undefined;
        placeFile(this.#disk, path);
      } catch (error) {
        discard(this.#disk, copy, next);
        throw writeError(path, error);
      }
    });
  }

  async close(): Promise<void> {
    await this.#turn.close();
    this.#file?.close();
    this.#file = undefined;
  }

  /** Copies over the values that this write didn't touch. */
  async #keepOthers(writer: PagesWriter, slice: TimeSlice): Promise<void> {
    const file = this.#file;
    if (file === undefined) return;
    const read = file.reader();
    for (const [index, text] of file.keys.entries()) {
      if (writer.decides(text)) continue;
      const sealed = read(index);
      writer.putSealed(text, sealed);
      if (slice.spend(sealed.length)) {
        await slice.next();
        this.#turn.requireOpen();
      }
    }
  }

  /** Swaps in the new file. Reads use the old one until the new one is durable. */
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
      if (mustClose) old?.whileClosed(rename);
      this.#disk.syncDirectory(dirname(this.#path));
    } catch (error) {
      throw writeError(this.#path, error);
    }
    this.#file = written;
    if (old !== undefined && !mustClose) quietly(() => old.close());
  }

  /** Copies the whole file, verifying its digest along the way. */
  async #copy(file: PagesFile, copy: FileHandle): Promise<void> {
    const hash = createHash("sha256");
    const tail = new Uint8Array(hashBytes);
    const hashAt = file.bytes - hashBytes;
    let at = 0;
    await file.stream(new TimeSlice(this.#clock), (bytes) => {
      this.#turn.requireOpen();
      writeFully(this.#disk, copy, bytes, at);
      const before = Math.min(bytes.length, Math.max(0, hashAt - at));
      hash.update(bytes.subarray(0, before));
      if (before < bytes.length) tail.set(bytes.subarray(before), at + before - hashAt);
      at += bytes.length;
    });
    if (!hash.digest().equals(tail)) throw corruptError(this.#path, "SHA-256 mismatch");
  }
}
