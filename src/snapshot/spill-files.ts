/**
 * Disposable files for the payloads and history rows that don't fit in memory. The journal and the snapshot can rebuild
 * all of them, so a file is never synced, and is unlinked as soon as it's open. There's nothing to recover, back up, or
 * replicate.
 *
 * Values are appended to the newest file, and a file is closed when its last value is freed. Jobs mostly finish in
 * order, so that's usually enough. If stragglers keep the files less than half full, they're moved to the newest file
 * in the background.
 */

import { join } from "node:path";
import { wordColumn } from "../core/state/column.ts";
import { State, type StateLimits } from "../core/state/state.ts";
import type { Spill } from "../core/state/timers/spill.ts";
import { crc32 } from "../journal/format/frame.ts";
import { readFully, writeFully } from "../journal/fs/files.ts";
import { nodeDisk } from "../journal/fs/node-disk.ts";
import type { Disk, FileHandle } from "../ports.ts";
import { ignoreErrors, KronError, messageOf } from "../primitives/errors.ts";
import { inMicrotask } from "../primitives/microtask.ts";
import { isInMemory, scratchDirectory } from "../system/disk-space.ts";
import { systemClock } from "../system/system.ts";
import { TimeSlice } from "../system/time-slice.ts";
import type { ReportSnapshotNotice } from "./errors.ts";

/** Options for `SpillFiles`. The defaults are for readers, which must not write to the data directory. */
export interface SpillOptions {
  /** Default: `scratchDirectory()`. */
  readonly directory?: string;
  readonly disk?: Disk;
  /** Default: a process warning. */
  readonly report?: ReportSnapshotNotice;
  /** Only tests change these. */
  readonly budgetBytes?: number;
  readonly minFileBytes?: number;
}

interface SpillFile {
  readonly number: number;
  readonly descriptor: FileHandle;
  bytes: number;
  liveBytes: number;
}

const defaultBudgetBytes = 16 << 20;
/** Twice this much may be wasted before a compaction, which matters on a small disk. */
const defaultMinFileBytes = 4 << 20;
/** Positions are 32-bit. */
const maxFileBytes = 2 ** 31;
/** Files grow with the backlog, so that a large one doesn't run out of descriptors. */
const fileFraction = 1 / 16;

/** Creates an empty state that spills to disk. The caller must close it. */
export function createState(limits?: StateLimits, options?: SpillOptions): State {
  return new State(limits, new SpillFiles(options));
}

/** Implements `Spill`, with 16 bytes of memory per value. It opens no file until the first write. */
export class SpillFiles implements Spill {
  readonly budgetBytes: number;
  fileBytes = 0;
  isInMemory = false;
  failure: KronError | undefined;
  onFailed: (error: KronError) => void = () => undefined;
  readonly #disk: Disk;
  readonly #report: ReportSnapshotNotice;
  readonly #minFileBytes: number;
  #directory: string | undefined;
  readonly #files = new Map<number, SpillFile>();
  #newest: SpillFile | undefined;
  #lastFileNumber = 0;
  #liveBytes = 0;
  /** By handle. A free handle is in file 0, and its position is the next free handle. */
  readonly #fileNumbers = wordColumn();
  readonly #positions = wordColumn();
  readonly #sizes = wordColumn();
  readonly #checksums = wordColumn();
  #lastHandle = 0;
  #freeHandle = 0;
  #buffer = new Uint8Array(0);
  #hasWriteFailed = false;
  #isCompacting = false;
  #isClosed = false;

  constructor(options: SpillOptions = {}) {
    this.budgetBytes = options.budgetBytes ?? defaultBudgetBytes;
    this.#minFileBytes = options.minFileBytes ?? defaultMinFileBytes;
    this.#directory = options.directory;
    this.#disk = options.disk ?? nodeDisk;
    this.#report = options.report ?? warnOnce;
  }

  write(bytes: Uint8Array): number | undefined {
    const handle = this.#freeHandle || this.#lastHandle + 1;
    const nextFreeHandle = this.#positions.get(handle);
    if (!this.#append(handle, bytes)) return undefined;

    this.#freeHandle = nextFreeHandle;
    this.#lastHandle = Math.max(this.#lastHandle, handle);
    this.#sizes.set(handle, bytes.length);
    this.#checksums.set(handle, crc32(bytes, 0, bytes.length));
    return handle;
  }

  read(handle: number): Uint8Array {
    if (this.failure !== undefined) throw this.failure;
    if (this.#isClosed) throw new KronError("KRON_STOPPED", "Kron has been shut down");

    const size = this.bytesOf(handle);
    if (this.#buffer.length < size) this.#buffer = new Uint8Array(2 ** Math.ceil(Math.log2(size)));
    const bytes = this.#buffer.subarray(0, size);

    try {
      const bytesRead = readFully(this.#disk, this.#fileOf(handle).descriptor, bytes, this.#positions.get(handle));
      if (bytesRead < size || crc32(bytes, 0, size) !== this.#checksums.get(handle))
        throw new Error("checksum mismatch");
      return bytes;
    } catch (cause) {
      throw this.#fail(cause);
    }
  }

  bytesOf(handle: number): number {
    return this.#sizes.get(handle);
  }

  free(handle: number): void {
    if (this.#isClosed) return;

    this.#release(this.#fileOf(handle), this.bytesOf(handle));
    this.#fileNumbers.set(handle, 0);
    this.#positions.set(handle, this.#freeHandle);
    this.#freeHandle = handle;

    if (!this.#isCompacting && this.#shouldCompact) void this.#compact();
  }

  close(): void {
    this.#isClosed = true;
    for (const file of this.#files.values()) this.#closeFile(file);
  }

  #fileOf(handle: number): SpillFile {
    return this.#files.get(this.#fileNumbers.get(handle)) as SpillFile;
  }

  /** Writes `bytes` to the newest file, and points `handle` at them. Returns false, changing nothing, if that fails. */
  #append(handle: number, bytes: Uint8Array): boolean {
    if (this.#isClosed) return false;

    let file = this.#newest;
    try {
      if (file === undefined || file.bytes >= this.#fullFileBytes) file = this.#openFile();
      writeFully(this.#disk, file.descriptor, bytes, file.bytes);
    } catch (cause) {
      if (!this.#hasWriteFailed) this.#report({ kind: "spill-failed", cause });
      this.#hasWriteFailed = true;
      return false;
    }

    this.#hasWriteFailed = false;
    this.#fileNumbers.set(handle, file.number);
    this.#positions.set(handle, file.bytes);
    file.bytes += bytes.length;
    file.liveBytes += bytes.length;
    this.fileBytes += bytes.length;
    this.#liveBytes += bytes.length;
    return true;
  }

  get #fullFileBytes(): number {
    return Math.min(maxFileBytes, Math.max(this.#minFileBytes, fileFraction * this.#liveBytes));
  }

  #release(file: SpillFile, bytes: number): void {
    file.liveBytes -= bytes;
    this.#liveBytes -= bytes;
    if (file.liveBytes === 0) this.#closeFile(file);
  }

  #openFile(): SpillFile {
    this.#directory ??= scratchDirectory();
    const directory = this.#directory;
    const path = join(directory, `kron.spill-${crypto.randomUUID()}`);
    const descriptor = this.#disk.openWrite(path, { create: true, exclusive: true });
    try {
      this.#disk.remove(path);
    } catch (error) {
      this.#disk.close(descriptor);
      throw error;
    }

    if (this.#lastFileNumber === 0 && isInMemory(directory)) {
      this.isInMemory = true;
      this.#report({ kind: "spill-in-memory", directory });
    }

    this.#lastFileNumber += 1;
    this.#newest = { number: this.#lastFileNumber, descriptor, bytes: 0, liveBytes: 0 };
    this.#files.set(this.#lastFileNumber, this.#newest);
    return this.#newest;
  }

  #closeFile(file: SpillFile): void {
    ignoreErrors(() => this.#disk.close(file.descriptor));
    this.#files.delete(file.number);
    this.fileBytes -= file.bytes;
    if (file === this.#newest) this.#newest = undefined;
  }

  get #shouldCompact(): boolean {
    const isSparse = this.fileBytes > 2 * (this.#liveBytes + this.#minFileBytes);
    return isSparse && !this.#hasWriteFailed && this.failure === undefined && !this.#isClosed;
  }

  async #compact(): Promise<void> {
    this.#isCompacting = true;
    const slice = new TimeSlice(systemClock());
    try {
      for (await slice.next(); this.#shouldCompact; await slice.next()) await this.#emptySparseFiles(slice);
    } catch {
      // A read failed, which `onFailed` reports.
    }
    this.#isCompacting = false;
  }

  async #emptySparseFiles(slice: TimeSlice): Promise<void> {
    const sparse = new Set([...this.#files.values()].filter(({ bytes, liveBytes }) => bytes > 2 * liveBytes));
    if (this.#newest !== undefined && sparse.has(this.#newest)) this.#newest = undefined;

    for (let handle = 1; handle <= this.#lastHandle; handle++) {
      const file = this.#fileOf(handle);
      if (!sparse.has(file)) continue;

      const bytes = this.read(handle);
      if (!this.#append(handle, bytes)) return;
      this.#release(file, bytes.length);
      if (slice.spend(bytes.length)) await slice.next();
    }
  }

  #fail(cause: unknown): KronError {
    const message = `Cannot read a payload from a temporary file in ${this.#directory}: ${messageOf(cause)}`;
    const hint = "Nothing was lost. Check the disk, then restart";
    const failure = new KronError("KRON_JOURNAL_FAILED", message, { cause, hint });

    this.failure = failure;
    inMicrotask(() => this.onFailed(failure));
    return failure;
  }
}

let hasWarned = false;

/** A command may load several states, which would all report the same problem. */
const warnOnce: ReportSnapshotNotice = () => {
  if (!hasWarned)
    process.emitWarning(
      "Kron has to keep waiting payloads in memory. Set TMPDIR to a writable directory on a disk with enough space",
    );
  hasWarned = true;
};
