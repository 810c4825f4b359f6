/**
 * Preallocates the next segment as `kron.aof.next`: a header, then zeros up to its full size, all synced. Syncing a write to preallocated
 * space takes about half as long.
 *
 * The zeros are written in the background, in slices, so a journal write never waits for more than one slice. If the segment is needed
 * before it's complete, it's used at whatever size it has reached.
 */

import { join } from "node:path";
import type { CancelWait, Clock, Disk, FileHandle, Random } from "../ports.ts";
import type { Report } from "./format/errors.ts";
import type { JournalLimits } from "./format/limits.ts";
import { newSegmentHead, packSegmentHead } from "./format/segment-header.ts";
import { nextName, quietly, roundToSectors, writeFully } from "./fs/files.ts";

const sliceBytes = 256 * 1024;
const pauseMs = 1;
/** Backoff after a failure, so we don't hit a full disk again on every batch. */
const failedPauseMs = 1_000;
/** Zeros are synced in chunks of this size, because one large sync would delay the journal's own syncs. */
const syncEveryBytes = 4 * 1024 * 1024;
const zeros = new Uint8Array(sliceBytes);

/** A preallocated segment, ready to become the active one. */
export interface ReadySegment {
  readonly file: FileHandle;
  readonly salt: number;
  /** Allocated size in bytes. */
  readonly capacity: number;
}

interface MakerContext {
  readonly directory: string;
  readonly disk: Disk;
  readonly clock: Clock;
  readonly random: Random;
  readonly uuid: Uint8Array;
  readonly limits: JournalLimits;
  readonly report: Report;
  /** Called if a background sync fails after the segment has become active. */
  readonly onSyncFailed: (cause: Error) => void;
}

interface Making {
  readonly file: FileHandle;
  readonly salt: number;
  filled: number;
  /** Bytes covered by the syncs started so far. */
  synced: number;
  /** Target size in bytes. */
  capacity: number;
  isSyncing: boolean;
  isReady: boolean;
}

/** Preallocation starts once the active segment is this full. */
const prepareAtFill = 0.25;

/** How full the active segment is (0 to 1), and its allocated size in bytes. */
interface Filling {
  readonly fill: number;
  readonly capacity: number;
}

/** Preallocates one segment at a time. */
export class SegmentMaker {
  readonly #context: MakerContext;
  readonly #path: string;
  #making: Making | undefined;
  #cancel: CancelWait | undefined;
  #failedAtMs = Number.NEGATIVE_INFINITY;
  /** Keeps a persistent failure from being reported more than once. */
  #isFailureTold = false;
  #isShortageTold = false;

  constructor(context: MakerContext) {
    this.#context = context;
    this.#path = join(context.directory, nextName);
  }

  /**
   * Starts preallocating a segment of `capacity` bytes in the background, unless one is ready or in progress. Failures are reported, not
   * thrown.
   */
  prepare(capacity: number): void {
    if (this.#making !== undefined) return;
    if (this.#context.clock.monotonicMs() - this.#failedAtMs < failedPauseMs) return;
    try {
      this.#making = this.#create(capacity);
    } catch (cause) {
      this.#noteFailure(cause);
      return;
    }
    this.#continueLater();
  }

  /** Paces preallocation against the active segment. The next segment is twice as large, up to `bytesMax`. */
  prepareBehind(segment: Filling, bytesMax: number): void {
    if (segment.fill < prepareAtFill) return;
    this.prepare(Math.min(bytesMax, segment.capacity * 2));
    // Finish by the time the active segment is 75% full, which leaves time for the sync.
    this.keepUp((segment.fill - prepareAtFill) / (0.75 - prepareAtFill));
  }

  /**
   * Synchronously writes zeros until at least `share` (0 to 1) of the segment is allocated, so it's ready in time however fast the active
   * one fills.
   */
  keepUp(share: number): void {
    const making = this.#making;
    if (making === undefined || making.isReady) return;
    const wanted = Math.min(1, share) * making.capacity;
    while (this.#making === making && making.filled < wanted) if (!this.#advance(making)) return;
  }

  /**
   * Returns the next segment, synced, creating it if necessary. Call `release` once it's active. On a disk error, removes the file and
   * throws.
   */
  take(): ReadySegment {
    this.#cancel?.();
    this.#making ??= this.#create(this.#context.limits.segmentBytesMin);
    const making = this.#making;
    if (making.isReady) return making;
    try {
      making.capacity = Math.min(making.capacity, Math.max(making.filled, this.#context.limits.segmentBytesMin));
      while (making.filled < making.capacity) this.#fillSlice(making);
      this.#context.disk.syncDataNow(making.file);
    } catch (cause) {
      this.discard();
      throw cause;
    }
    making.isReady = true;
    return making;
  }

  /** Gives up ownership of the segment, which is now the active one. */
  release(): void {
    this.#making = undefined;
    this.#isFailureTold = false;
  }

  /** Deletes the preallocated segment. Errors are ignored, because recovery also deletes it. */
  discard(): void {
    this.#cancel?.();
    const making = this.#making;
    this.#making = undefined;
    if (making === undefined) return;
    quietly(() => this.#context.disk.close(making.file));
    quietly(() => this.#context.disk.remove(this.#path));
  }

  #create(capacity: number): Making {
    const { disk, random, clock, uuid } = this.#context;
    const head = newSegmentHead(uuid, random, clock.nowMs());
    const file = disk.openWrite(this.#path, { create: true });
    try {
      disk.truncate(file, 0);
      const sector = packSegmentHead(head);
      writeFully(disk, file, sector, 0);
      return {
        file,
        salt: head.salt,
        filled: sector.length,
        synced: 0,
        capacity: roundToSectors(capacity),
        isSyncing: false,
        isReady: false,
      };
    } catch (cause) {
      quietly(() => disk.close(file));
      quietly(() => disk.remove(this.#path));
      throw cause;
    }
  }

  /** Writes the next slice of zeros. If the disk is full, shrinks the segment instead, down to a minimum size. */
  #fillSlice(making: Making): void {
    const { disk } = this.#context;
    const bytes = Math.min(sliceBytes, making.capacity - making.filled);
    try {
      writeFully(disk, making.file, zeros.subarray(0, bytes), making.filled);
      making.filled += bytes;
      if (making.filled === making.capacity) this.#isShortageTold = false;
    } catch (cause) {
      // Give back half of the space, so that preallocation doesn't fill up the disk.
      const half = roundToSectors(disk.size(making.file) / 2);
      if (half < this.#context.limits.segmentBytesLeast) throw cause;
      if (!this.#isShortageTold) this.#context.report({ kind: "space-runs-out", path: this.#path });
      this.#isShortageTold = true;
      making.capacity = half;
      making.filled = half;
      disk.truncate(making.file, making.capacity);
    }
  }

  #continueLater(): void {
    this.#cancel = this.#context.clock.wakeAfter(pauseMs, () => this.#continue(), false);
  }

  #continue(): void {
    const making = this.#making;
    if (making !== undefined && making.filled < making.capacity && this.#advance(making)) this.#continueLater();
  }

  /** Writes one slice. Returns false if the segment is complete or the write failed. */
  #advance(making: Making): boolean {
    try {
      this.#fillSlice(making);
    } catch (cause) {
      this.#giveUp(cause);
      return false;
    }
    this.#syncSome(making);
    return making.filled < making.capacity;
  }

  #syncSome(making: Making): void {
    const isFull = making.filled === making.capacity;
    if (making.isSyncing || (!isFull && making.filled - making.synced < syncEveryBytes)) return;
    making.isSyncing = true;
    making.synced = making.filled;
    this.#context.disk.syncData(making.file, (error) => this.#onSynced(making, error));
  }

  #onSynced(making: Making, error: Error | null): void {
    making.isSyncing = false;
    if (this.#making !== making || making.isReady) {
      // The segment was taken or discarded during the sync. If it's in use, the failure is fatal.
      if (error !== null && making.isReady) this.#context.onSyncFailed(error);
    } else if (error !== null) this.#giveUp(error);
    else if (making.synced === making.capacity) making.isReady = true;
    else this.#syncSome(making);
  }

  #giveUp(cause: unknown): void {
    this.discard();
    this.#noteFailure(cause);
  }

  #noteFailure(cause: unknown): void {
    this.#failedAtMs = this.#context.clock.monotonicMs();
    if (!this.#isFailureTold) this.#context.report({ kind: "next-segment-failed", cause });
    this.#isFailureTold = true;
  }
}
