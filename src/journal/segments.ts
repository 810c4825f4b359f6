/** The active segment, which is being written, its replacement by the next one, and the sealed segments before it, until they are dropped. */

import { join } from "node:path";
import type { Clock, Disk, FileHandle, Logger } from "../ports.ts";
import { assert } from "../primitives/assert.ts";
import type { KronError } from "../primitives/errors.ts";
import { atEndOfTurn } from "../system/system.ts";
import type { Report } from "./format/errors.ts";
import type { JournalLimits } from "./format/limits.ts";
import { segmentHeadBytes } from "./format/segment-header.ts";
import type { SidecarKeeper } from "./format/sync-marker.ts";
import { activeName, nextName, quietly, removeIfThere, sealedName, sidecarName, writeFully } from "./fs/files.ts";
import type { SealedFile } from "./inspect.ts";
import type { ReadySegment, SegmentMaker } from "./segment-allocator.ts";

/** What writing and dropping need, in the journal of one process and in that of a node. */
export interface JournalParts {
  readonly directory: string;
  readonly disk: Disk;
  readonly clock: Clock;
  readonly report: Report;
  readonly limits: JournalLimits;
  readonly segment: ActiveSegment;
  readonly sealed: SealedSegments;
  readonly maker: SegmentMaker;
  readonly keeper: SidecarKeeper;
}

/** The state of the active segment. */
export interface ActiveState {
  readonly file: FileHandle;
  readonly salt: number;
  /** The position of the next batch; a whole number of sectors. */
  offset: number;
  /** Allocated bytes. Writing beyond them works, but makes syncs slower. */
  readonly capacity: number;
  /** Index of its first entry, or of the next entry if it has none. */
  readonly firstIndex: number;
}

/** `kron.aof`, open for writing. */
export class ActiveSegment {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #sealed: SealedSegments;
  #state: ActiveState;

  private constructor(disk: Disk, directory: string, sealed: SealedSegments, state: ActiveState) {
    this.#disk = disk;
    this.#directory = directory;
    this.#sealed = sealed;
    this.#state = state;
  }

  /**
   * Continues in the recovered segment, or in a new one whose first entry will be `nextIndex`. `sealed` is updated when
   * this segment and later ones are sealed. Throws errors of the disk, and then has discarded what `maker` had.
   */
  static open(
    disk: Disk,
    directory: string,
    sealed: SealedSegments,
    recovered: ActiveState | undefined,
    maker: SegmentMaker,
    nextIndex: number,
  ): ActiveSegment {
    if (recovered !== undefined) return new ActiveSegment(disk, directory, sealed, recovered);
    try {
      const ready = maker.take();
      disk.rename(join(directory, nextName), join(directory, activeName));
      disk.syncDirectory(directory);
      maker.release();
      return new ActiveSegment(disk, directory, sealed, stateOf(ready, nextIndex));
    } catch (error) {
      maker.discard();
      throw error;
    }
  }

  get file(): FileHandle {
    return this.#state.file;
  }

  get salt(): number {
    return this.#state.salt;
  }

  get end(): number {
    return this.#state.offset;
  }

  get capacity(): number {
    return this.#state.capacity;
  }

  /** The size on disk, with preallocated space. */
  get bytes(): number {
    return Math.max(this.end, this.capacity);
  }

  get firstIndex(): number {
    return this.#state.firstIndex;
  }

  get isEmpty(): boolean {
    return this.end <= segmentHeadBytes;
  }

  /** The used part of the allocated bytes, from 0 to more than 1. */
  get fill(): number {
    return this.end / this.capacity;
  }

  /** Whether a batch of `bytes` should be written here: it fits, or the segment is empty. */
  hasRoom(bytes: number): boolean {
    return this.isEmpty || this.end + bytes <= this.capacity;
  }

  /** Appends a batch. If it throws, `cutBack` must succeed before the next write. */
  write(bytes: Uint8Array): void {
    writeFully(this.#disk, this.file, bytes, this.end);
    this.#state.offset += bytes.length;
  }

  /**
   * Removes the remains of a failed write, and the allocated space after it, and syncs this: refused entries must not return after a crash.
   */
  cutBack(): void {
    this.#disk.truncate(this.file, this.end);
    this.#disk.syncDataNow(this.file);
  }

  /**
   * Seals this segment, which must be synced, and continues in that of `maker`, whose first entry will be `nextIndex`. Returns
   * the cause if the disk refuses and nothing has changed. Throws if a later step fails: then nothing more may be
   * written, and the next start repairs the directory.
   */
  replaceBy(maker: SegmentMaker, nextIndex: number): unknown {
    const { file, offset, firstIndex } = this.#state;
    const activePath = join(this.#directory, activeName);
    const name = sealedName(firstIndex, this.#sealed.newest);
    const sealedPath = join(this.#directory, name);
    assert(!this.#disk.exists(sealedPath), "no two segments begin with the same index");
    let ready: ReadySegment;
    try {
      ready = maker.take();
      this.#disk.rename(activePath, sealedPath);
    } catch (cause) {
      return cause;
    }
    this.#disk.rename(join(this.#directory, nextName), activePath);
    this.#disk.syncDirectory(this.#directory);
    // A failure here wastes only space or a file handle: a sealed segment may end in zeros.
    quietly(() => this.#disk.truncate(file, offset));
    quietly(() => this.#disk.close(file));
    this.#sealed.add({ name, firstIndex, bytes: offset });
    this.#state = stateOf(ready, nextIndex);
    maker.release();
    return undefined;
  }

  close(): void {
    this.#disk.close(this.file);
  }
}

function stateOf({ file, salt, capacity }: ReadySegment, firstIndex: number): ActiveState {
  return { file, salt, capacity, firstIndex, offset: segmentHeadBytes };
}

/** The list of sealed segments. */
export class SealedSegments {
  readonly #files: SealedFile[];
  readonly #logger: Pick<Logger, "debug"> | undefined;
  #bytes = 0;

  constructor(files: readonly SealedFile[], logger?: Pick<Logger, "debug">) {
    this.#logger = logger;
    this.#files = [...files];
    for (const { bytes } of files) this.#bytes += bytes;
  }

  get count(): number {
    return this.#files.length;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get newest(): SealedFile | undefined {
    return this.#files.at(-1);
  }

  /** The active segment was sealed, and is now the newest sealed one. */
  add(file: SealedFile): void {
    this.#files.push(file);
    this.#bytes += file.bytes;
    this.#log(file, "A segment of the journal is full, and the next one begins");
  }

  /** The oldest, `file`, was removed. */
  removeOldest(file: SealedFile): void {
    assert(this.#files[0] === file, "segments are removed oldest first");
    this.#files.shift();
    this.#bytes -= file.bytes;
    this.#log(file, "A segment of the journal was removed, as the snapshots have its entries");
  }

  #log({ name, firstIndex, bytes }: SealedFile, message: string): void {
    this.#logger?.debug({ segment: name, firstIndex, bytes }, message);
  }

  /**
   * The segments that only have entries before `index`, oldest first. `activeFirst` is the first entry of the active
   * segment. If it has none, the newest sealed segment stays, as the next frame refers to its last one.
   */
  below(index: number, activeFirst: number | undefined): { files: readonly SealedFile[]; firstIndex: number } {
    let firstIndex = 0;
    let count = 0;
    while (count < this.#files.length) {
      const next = this.#files[count + 1]?.firstIndex ?? activeFirst;
      if (next === undefined || next > index) break;
      firstIndex = next;
      count += 1;
    }
    return { files: this.#files.slice(0, count), firstIndex };
  }
}

// Drops old segments, which a snapshot replaces. First the sidecar records where the journal begins from now on, and is
// synced. Then the files are removed, oldest first, one in each turn of the event loop.
//
// After a crash in between, the next start removes the remaining files. So the removals need no sync.

interface DropperContext extends JournalParts {
  /** The highest index known to be synced. */
  readonly durableIndex: () => number;
  /** The failure of the journal, if there was one. */
  readonly failure: () => KronError | undefined;
  /** Called with the name of each removed segment. */
  readonly onDropped?: (name: string) => void;
}

/** The result of a drop. */
export interface Dropped {
  readonly segments: number;
  /** Bytes of those segments. */
  readonly bytes: number;
}

/** Removes segments, one drop after another. */
export class SegmentDropper {
  readonly #context: DropperContext;
  #running: Promise<unknown> = Promise.resolve();
  #isStopped = false;
  /** Whether the current failure was reported. */
  #isFailureTold = false;

  constructor(context: DropperContext) {
    this.#context = context;
  }

  /**
   * Drops the segments that only have entries before `index`. If the disk refuses to remove a file, this is reported,
   * and the next call tries again. Rejects if the journal has failed.
   */
  dropBefore(index: number): Promise<Dropped> {
    const drop = this.#running.then(() => this.#drop(index));
    // A failed drop does not prevent the next one.
    this.#running = drop.catch(() => undefined);
    return drop;
  }

  /** Ends the current drop at the next file. Resolves when it has ended. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
  }

  async #drop(index: number): Promise<Dropped> {
    const { sealed, segment, disk, directory } = this.#context;
    const { files, firstIndex } = sealed.below(index, segment.isEmpty ? undefined : segment.firstIndex);
    let segments = 0;
    let bytes = 0;
    if (files.length === 0 || !(await this.#moveFirst(firstIndex))) return { segments, bytes };
    for (const file of files) {
      if (this.#isStopped) break;
      const path = join(directory, file.name);
      try {
        removeIfThere(disk, path);
      } catch (cause) {
        this.#noteFailure(file.name, cause);
        break;
      }
      this.#isFailureTold = false;
      sealed.removeOldest(file);
      this.#context.onDropped?.(file.name);
      segments += 1;
      bytes += file.bytes;
      await new Promise<void>((resolve) => atEndOfTurn(resolve));
    }
    return { segments, bytes };
  }

  /** Records in the sidecar that the journal begins at `firstIndex`. Resolves with whether that was possible. */
  #moveFirst(firstIndex: number): Promise<boolean> {
    const { keeper, durableIndex, failure } = this.#context;
    return new Promise((resolve, reject) => {
      const settle = (): void => {
        const error = failure();
        if (error === undefined) resolve(true);
        else reject(error);
      };
      // An earlier drop has changed the sidecar, but could not remove a file.
      if (this.#isStopped || failure() !== undefined || firstIndex <= keeper.firstIndex) {
        settle();
        return;
      }
      try {
        keeper.moveFirst(firstIndex, durableIndex(), settle);
      } catch (cause) {
        this.#noteFailure(sidecarName, cause);
        resolve(false);
      }
    });
  }

  #noteFailure(file: string, cause: unknown): void {
    if (!this.#isFailureTold) this.#context.report({ kind: "drop-failed", file, cause });
    this.#isFailureTold = true;
  }
}
