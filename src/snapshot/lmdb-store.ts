/**
 * The snapshot in an LMDB file: read with plain reads (lmdb-file.ts), written by LMDB in a thread (lmdb-write.ts). So reads see the last
 * successful write, even during another one or after a failed one, and LMDB never gets an unchecked file. Only the process with the
 * directory's lock may write.
 *
 * The changes of a write are collected in memory first, as LMDB would also keep them until its commit.
 */

import { constants as copying } from "node:fs";
import { copyFile } from "node:fs/promises";
import { KronError } from "../core/errors.ts";
import { quietly, synced } from "../journal/files.ts";
import type { Disk, SnapshotBatch, SnapshotRange, SnapshotStore } from "../ports.ts";
import { lazily } from "../system/own-file.ts";
import { compareKeys, openSealed } from "./keys.ts";
import { checkOpenFile, LmdbFile, type LmdbWalk } from "./lmdb-file.ts";
import { type NodePage, noPage } from "./lmdb-format.ts";
import { appendPut, appendRemoval, type BatchChunk } from "./lmdb-job.ts";
import { lmdbFailure, writeError } from "./problems.ts";
import { discard, nextPath, OneAtATime, placeFile } from "./snapshot-files.ts";

const writeCode = lazily(() => import("./lmdb-write.ts"));

/** How to open an LMDB file. */
export interface LmdbStoreOptions {
  /** Reads the file, and renames and copies it. LMDB itself writes without it. */
  readonly disk: Disk;
  /** Whether to refuse writes, for readers without the lock beside a writer. */
  readonly readOnly?: boolean;
}

/**
 * Opens the LMDB file at `path`. The first write creates a missing file.
 *
 * Throws `KRON_SNAPSHOT_CORRUPT` or `KRON_SNAPSHOT_FAILED`. Only the root is checked now. The first `visit`, `copyTo`
 * or `write` checks the whole file: a start visits most of it anyway.
 */
export function openLmdbStore(path: string, options: LmdbStoreOptions): SnapshotStore {
  const { disk, readOnly = false } = options;
  if (!disk.exists(path)) return new LmdbStore(path, options, undefined);
  return new LmdbStore(path, options, readOnly ? openChecked(options, path) : new LmdbFile(disk, path));
}

/** Checks a file beside a writer. The result counts if the meta page was the same before and after. */
function openChecked({ disk }: LmdbStoreOptions, path: string): LmdbFile {
  const file = new LmdbFile(disk, path);
  for (let tries = 3; ; tries -= 1) {
    const { txn } = file.meta;
    try {
      checkOpenFile(file);
      return file;
    } catch (error) {
      if (tries === 1 || file.readMeta().txn === txn) {
        file.close();
        throw error;
      }
      file.refresh();
    }
  }
}

class LmdbStore implements SnapshotStore {
  readonly kind = "lmdb";
  readonly #path: string;
  readonly #options: LmdbStoreOptions;
  readonly #disk: Disk;
  readonly #turn: OneAtATime;
  #file: LmdbFile | undefined;
  #isJudged: boolean;
  /** Set by a failed write. The file is then checked again before LMDB gets it. */
  #isSuspect = false;

  constructor(path: string, options: LmdbStoreOptions, file: LmdbFile | undefined) {
    this.#path = path;
    this.#options = options;
    this.#disk = options.disk;
    this.#turn = new OneAtATime(path);
    this.#file = file;
    this.#isJudged = options.readOnly === true || file === undefined;
  }

  get bytes(): number {
    return this.#file?.bytes ?? 0;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    this.#turn.requireOpen();
    const file = this.#file;
    if (file === undefined) return undefined;
    return this.#reading(file, () => {
      const entry = findEntry(file, key);
      if (entry === undefined) return undefined;
      const value = openSealed(key, file.walk().value(entry.page, entry.index));
      if (value === undefined) throw file.fault("Bad checksum of a value");
      return new Uint8Array(value);
    });
  }

  visit(range: SnapshotRange, visit: (key: Uint8Array, value: Uint8Array) => boolean): void {
    this.#turn.requireOpen();
    const file = this.#file;
    if (file === undefined) return;
    let thrown: { readonly error: unknown } | undefined;
    const take = (page: NodePage, index: number, walk: LmdbWalk): boolean => {
      const key = page.key(index);
      const value = openSealed(key, walk.value(page, index));
      if (value === undefined) throw file.fault("Bad checksum of a value");
      try {
        return visit(key, value);
      } catch (error) {
        thrown = { error };
        return false;
      }
    };
    this.#reading(file, () => {
      if (this.#isJudged) visitEntries(file, range, take);
      else this.#judge(file, range, take);
    });
    if (thrown !== undefined) throw thrown.error;
  }

  /** Checks the whole file once. Throws `KRON_SNAPSHOT_CORRUPT`. */
  #requireSound(file: LmdbFile): void {
    if (!this.#isJudged) checkOpenFile(file);
    this.#isJudged = true;
  }

  /** Checks the whole file, and passes on the entries of `range`, until `take` returns false. */
  #judge(file: LmdbFile, range: SnapshotRange, take: TakeEntry): void {
    let wantsMore = true;
    checkOpenFile(file, (page, index, walk) => {
      if (!wantsMore || page.compareKey(index, range.from) < 0 || page.compareKey(index, range.to) >= 0) return;
      wantsMore = take(page, index, walk);
    });
    this.#isJudged = true;
  }

  write(fill: (batch: SnapshotBatch) => Promise<void>): Promise<void> {
    return this.#turn.run(async () => {
      this.#requireWritable();
      const chunks: BatchChunk[] = [];
      const batch = { put: appendPut.bind(undefined, chunks), remove: appendRemoval.bind(undefined, chunks) };
      await fill(this.#turn.guard(batch));
      this.#turn.requireOpen();
      if (this.#file === undefined) await this.#create(chunks);
      else if (chunks.length > 0) await this.#change(this.#file, chunks);
    });
  }

  copyTo(path: string): Promise<void> {
    return this.#turn.run(async () => {
      this.#requireWritable();
      if (this.#file !== undefined) this.#requireSound(this.#file);
      const next = nextPath(path);
      try {
        if (this.#file === undefined) throw new Error("There is nothing to copy yet");
        await copyFile(this.#path, next, copying.COPYFILE_FICLONE);
        await this.#place(next, path);
      } catch (error) {
        discard(this.#disk, undefined, next);
        throw writeError(path, error);
      }
    });
  }

  async close(): Promise<void> {
    await this.#turn.close();
    this.#file?.close();
    this.#file = undefined;
  }

  /** Writes a new file under another name first, so that the file at the path is always complete. */
  async #create(chunks: readonly BatchChunk[]): Promise<void> {
    const next = nextPath(this.#path);
    try {
      const { makeEmptyFile } = await writeCode();
      makeEmptyFile(this.#disk, next);
      await this.#runLmdb(next, chunks);
      // On 32-bit machines the format differs, and this throws.
      new LmdbFile(this.#disk, next).close();
      await this.#place(next, this.#path);
      this.#file = new LmdbFile(this.#disk, this.#path);
    } catch (error) {
      discard(this.#disk, undefined, next);
      throw writeError(this.#path, error);
    }
  }

  async #change(file: LmdbFile, chunks: readonly BatchChunk[]): Promise<void> {
    if (this.#isSuspect) {
      file.refresh();
      this.#isJudged = false;
    }
    this.#requireSound(file);
    this.#isSuspect = true;
    try {
      await this.#runLmdb(this.#path, chunks);
    } catch (error) {
      quietly(() => this.#cutBack(file));
      throw writeError(this.#path, error);
    }
    file.refresh();
    this.#isSuspect = false;
  }

  async #runLmdb(path: string, chunks: readonly BatchChunk[]): Promise<void> {
    const { writeLmdb } = await writeCode();
    const result = await writeLmdb(this.#disk, path, chunks);
    if (result.kind !== "done") throw lmdbFailure(path, result);
  }

  /** Releases the space that a failed transaction used after the last page, as others may need it. */
  #cutBack(file: LmdbFile): void {
    const { lastPage, pageBytes } = file.meta;
    if (file.readMeta().txn !== file.meta.txn || file.bytes <= (lastPage + 1) * pageBytes) return;
    const handle = this.#disk.openWrite(this.#path, { create: false });
    try {
      this.#disk.truncate(handle, (lastPage + 1) * pageBytes);
    } finally {
      this.#disk.close(handle);
    }
  }

  /** Syncs `next` and gives it its name. */
  async #place(next: string, path: string): Promise<void> {
    const handle = this.#disk.openWrite(next, { create: false });
    try {
      await synced(this.#disk, handle);
    } finally {
      this.#disk.close(handle);
    }
    placeFile(this.#disk, path);
  }

  #requireWritable(): void {
    if (this.#options.readOnly !== true) return;
    throw new KronError("KRON_SNAPSHOT_FAILED", `Expected a writer, got ${this.#path} opened for reading only`);
  }

  /** Runs `read`. Beside a writer, apparent damage may be pages that were used again. */
  #reading<T>(file: LmdbFile, read: () => T): T {
    try {
      return read();
    } catch (error) {
      if (this.#options.readOnly !== true || file.readMeta().txn === file.meta.txn) throw error;
      throw new KronError("KRON_SNAPSHOT_FAILED", `${this.#path} was written while it was read`, {
        cause: error,
        hint: "Try again",
      });
    }
  }
}

interface LmdbEntry {
  readonly page: NodePage;
  readonly index: number;
}

/** The entry at `key`, or undefined. Throws `KRON_SNAPSHOT_CORRUPT`. */
function findEntry(file: LmdbFile, key: Uint8Array): LmdbEntry | undefined {
  const { root, depth } = file.meta.main;
  if (root === noPage) return undefined;
  let page = file.nodePage(root, depth === 1);
  for (let left = depth - 1; left > 0; left -= 1) page = file.nodePage(page.child(childFor(page, key)), left === 1);
  const index = firstNotBelow(page, key, 0);
  return index < page.count && page.compareKey(index, key) === 0 ? { page, index } : undefined;
}

/** Takes an entry of a leaf. Returns whether it wants more. */
type TakeEntry = (page: NodePage, index: number, walk: LmdbWalk) => boolean;

/** Calls `take` with the entries of `range` until it returns false. Throws `KRON_SNAPSHOT_CORRUPT`. */
function visitEntries(file: LmdbFile, range: SnapshotRange, take: TakeEntry): void {
  const { root, depth } = file.meta.main;
  if (root === noPage || compareKeys(range.from, range.to) >= 0) return;
  const walk = file.walk();
  const visitPage = (number: number, left: number): boolean => {
    const page = walk.page(number, left === 1);
    const first = left === 1 ? firstNotBelow(page, range.from, 0) : childFor(page, range.from);
    // The first key of a branch page is not used.
    const end = firstNotBelow(page, range.to, left === 1 ? 0 : 1);
    for (let index = first; index < end; index += 1) {
      if (!(left === 1 ? take(page, index, walk) : visitPage(page.child(index), left - 1))) return false;
    }
    return true;
  };
  visitPage(root, depth);
}

/** The child of a branch page that `key` belongs to: the last one whose key is not above it. */
function childFor(page: NodePage, key: Uint8Array): number {
  const after = firstNotBelow(page, key, 1);
  return after < page.count && page.compareKey(after, key) === 0 ? after : after - 1;
}

/** The first node from `from` on whose key is not below `key`. */
function firstNotBelow(page: NodePage, key: Uint8Array, from: number): number {
  let low = from;
  let high = page.count;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (page.compareKey(middle, key) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}
