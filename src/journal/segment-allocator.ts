/**
 * Prepares segments for writing: a head, then zeros up to the full size, synced, under the name `kron.aof.next`. A sync
 * takes half as long if the space is allocated already.
 *
 * This is done ahead of time, in slices with pauses, so that no write waits for longer than a slice. If a segment is
 * needed earlier, it is used with its current size.
 */

import { join } from "node:path";
import type { CancelWait, Clock, Disk, FileHandle, Random } from "../ports.ts";
import type { Report } from "./format/errors.ts";
import type { JournalLimits } from "./format/limits.ts";
import { newSegmentHead, packSegmentHead } from "./format/segment-header.ts";
import { nextName, quietly, roundToSectors, writeFully } from "./fs/files.ts";

const sliceBytes = 256 * 1024;
const pauseMs = 1;
/** Wait after a failure, so that a full disk is not tried with every batch. */
const failedPauseMs = 1_000;
/** Zeros are synced in parts of this size, as one large sync would delay those of the journal. */
const syncEveryBytes = 4 * 1024 * 1024;
const zeros = new Uint8Array(sliceBytes);

/** A prepared segment. */
export interface ReadySegment {
  readonly file: FileHandle;
  readonly salt: number;
  /** Bytes that are allocated. */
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
  /** Called if a sync fails after the segment was put to use. */
  readonly onSyncFailed: (cause: Error) => void;
}

interface Making {
  readonly file: FileHandle;
  readonly salt: number;
  filled: number;
  /** Bytes covered by syncs that have begun. */
  synced: number;
  /** The planned size. */
  capacity: number;
  isSyncing: boolean;
  isReady: boolean;
}

/** The next segment is prepared once this part of the active one is used. */
const prepareAtFill = 0.25;

/** The active segment: the used part (0 to 1), and its size in bytes. */
interface Filling {
  readonly fill: number;
  readonly capacity: number;
}

/** Prepares one segment at a time. */
export class SegmentMaker {
  readonly #context: MakerContext;
  readonly #path: string;
  #making: Making | undefined;
  #cancel: CancelWait | undefined;
  #failedAtMs = Number.NEGATIVE_INFINITY;
  /** Whether the current failure was reported. */
  #isFailureTold = false;
  #isShortageTold = false;

  constructor(context: MakerContext) {
    this.#context = context;
    this.#path = join(context.directory, nextName);
  }

  /**
   * Starts to create a segment of `capacity` bytes in the background, unless one is ready or in progress. Failures are
   * reported, not thrown.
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

  /** Prepares the next segment, with up to `bytesMax`, while the active one fills up. */
  prepareBehind(segment: Filling, bytesMax: number): void {
    if (segment.fill < prepareAtFill) return;
    this.prepare(Math.min(bytesMax, segment.capacity * 2));
    // Complete when three quarters are used, which leaves time for the sync.
    this.keepUp((segment.fill - prepareAtFill) / (0.75 - prepareAtFill));
  }

  /**
   * Writes at least the part `share` (0 to 1) now. So the segment is ready in time, however fast the active one fills
   * up.
   */
  keepUp(share: number): void {
    const making = this.#making;
    if (making === undefined || making.isReady) return;
    const wanted = Math.min(1, share) * making.capacity;
    while (this.#making === making && making.filled < wanted) if (!this.#advance(making)) return;
  }

  /**
   * Returns the prepared segment, synced. Creates one if there is none. Call `release` when it is in use. Throws errors
   * of the disk, and then leaves nothing behind.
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

  /** The segment is in use now. */
  release(): void {
    this.#making = undefined;
    this.#isFailureTold = false;
  }

  /** Removes the prepared segment. Failures are ignored, as the next start removes it too. */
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

  /** Writes the next zeros. If the disk is full, the segment becomes smaller, down to a minimum. */
  #fillSlice(making: Making): void {
    const { disk } = this.#context;
    const bytes = Math.min(sliceBytes, making.capacity - making.filled);
    try {
      writeFully(disk, making.file, zeros.subarray(0, bytes), making.filled);
      making.filled += bytes;
      if (making.filled === making.capacity) this.#isShortageTold = false;
    } catch (cause) {
      // Releases half of the space, so that zeros do not use up the disk.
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

  /** Writes one slice. Returns false if there is nothing left to write, or it failed. */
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
      // The segment was taken or discarded meanwhile. If it is in use, the failure is final.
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
