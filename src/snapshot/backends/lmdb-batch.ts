/** Collects an LMDB write's changes for the writer thread. All but the last few megabytes wait in a temporary file. */

import { removeIfExists, writeFully } from "../../disk/files.ts";
import type { Disk, FileHandle, SnapshotBatch } from "../../ports.ts";
import { writeError } from "../errors.ts";
import { appendPut, appendRemoval, type BatchChunk, type LmdbChanges } from "./lmdb-job.ts";
import { discard, lmdbBatchPath } from "./snapshot-files.ts";

const maxChunksInMemory = 4;

/** The changes for the LMDB file at `path`. `put` and `remove` can throw a `writeError`. Must be discarded. */
export class LmdbBatch implements SnapshotBatch {
  removalCount = 0;
  readonly #disk: Disk;
  readonly #path: string;
  readonly #chunks: BatchChunk[] = [];
  readonly #stagedSizes: number[] = [];
  #stagedBytes = 0;
  #file: FileHandle | undefined;

  constructor(disk: Disk, path: string) {
    this.#disk = disk;
    this.#path = lmdbBatchPath(path);
  }

  get bytes(): number {
    return this.#chunks.reduce((sum, { used }) => sum + used, this.#stagedBytes);
  }

  get changes(): LmdbChanges {
    const staged = this.#file === undefined ? undefined : { path: this.#path, sizes: this.#stagedSizes };
    return { staged, chunks: this.#chunks };
  }

  put(key: Uint8Array, value: Uint8Array): void {
    appendPut(this.#chunks, key, value);
    this.#limitMemory();
  }

  remove(key: Uint8Array): void {
    appendRemoval(this.#chunks, key);
    this.removalCount += 1;
    this.#limitMemory();
  }

  /** Deletes the temporary file. */
  discard(): void {
    if (this.#file !== undefined) discard(this.#disk, this.#file, this.#path);
  }

  #limitMemory(): void {
    if (this.#chunks.length <= maxChunksInMemory) return;

    const { bytes, used } = this.#chunks[0] as BatchChunk;
    try {
      if (this.#file === undefined) removeIfExists(this.#disk, this.#path);
      this.#file ??= this.#disk.openWrite(this.#path, { create: true, exclusive: true });
      writeFully(this.#disk, this.#file, bytes.subarray(0, used), this.#stagedBytes);
    } catch (error) {
      throw writeError(this.#path, error);
    }

    this.#chunks.shift();
    this.#stagedSizes.push(used);
    this.#stagedBytes += used;
  }
}
