/**
 * Preallocates the next segment as `kron.aof.next`: a header, then zeros up to its full size, all synced. Syncing a
 * write to preallocated space takes about half as long.
 *
 * The zeros are written in the background, in slices, so the event loop isn't blocked for long. If the active segment
 * is filling faster than that, `fillTo` catches up synchronously. A segment that's needed before it's complete is used
 * at whatever size it has reached, after being filled to `minSegmentBytes` if necessary.
 */

import { join } from "node:path";
import { nextName, roundToSectors, writeFully } from "../disk/files.ts";
import type { CancelWait, Clock, Disk, FileHandle, Random } from "../ports.ts";
import { ignoreErrors } from "../primitives/errors.ts";
import type { ReportNotice } from "./format/errors.ts";
import type { JournalLimits } from "./format/limits.ts";
import { createSegmentHeader, packSegmentHeader } from "./format/segment-header.ts";

const sliceBytes = 256 * 1024;
const sliceDelayMs = 1;
/** Backoff after a failure, so we don't hit a full disk again on every batch. */
const failureBackoffMs = 1_000;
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

interface AllocatorContext {
  readonly directory: string;
  readonly disk: Disk;
  readonly clock: Clock;
  readonly random: Random;
  readonly uuid: Uint8Array;
  readonly limits: JournalLimits;
  readonly maxNextSegmentBytes?: (() => number) | undefined;
  readonly report: ReportNotice;
  /** Called if a background sync fails after the segment has become active. */
  readonly onSyncFailed: (cause: Error) => void;
}

interface Allocation {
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
const preallocateThreshold = 0.25;

/** How full the active segment is (0 to 1), and its allocated size in bytes. */
interface SegmentUsage {
  readonly fill: number;
  readonly capacity: number;
}

/** Preallocates one segment at a time. */
export class SegmentAllocator {
  readonly #context: AllocatorContext;
  readonly #path: string;
  #allocation: Allocation | undefined;
  /** How full the active segment was when preallocation could first begin. */
  #startFill: number | undefined;
  #cancel: CancelWait | undefined;
  #failedAtMs = Number.NEGATIVE_INFINITY;
  /** Keeps a persistent failure from being reported more than once. */
  #isFailureReported = false;
  #isLowSpaceReported = false;

  constructor(context: AllocatorContext) {
    this.#context = context;
    this.#path = join(context.directory, nextName);
  }

  /**
   * Starts preallocating a segment of `capacity` bytes in the background, unless one is ready or in progress. Failures
   * are reported, not thrown.
   */
  prepare(capacity: number): void {
    if (this.#allocation !== undefined) return;
    if (this.#context.clock.monotonicMs() - this.#failedAtMs < failureBackoffMs) return;

    try {
      this.#allocation = this.#create(capacity);
    } catch (cause) {
      this.#recordFailure(cause);
      return;
    }

    this.#continueLater();
  }

  /** Paces preallocation against the active segment. The next segment is twice as large, up to `maxBytes`. */
  prepareNext(segment: SegmentUsage, maxBytes: number): void {
    if (segment.fill < preallocateThreshold) return;
    this.prepare(Math.min(maxBytes, this.#context.maxNextSegmentBytes?.() ?? maxBytes, segment.capacity * 2));

    // After a restart, the active segment may be nearly full already. Catching up at once would delay the first jobs.
    this.#startFill ??= segment.fill;
    const startFill = this.#startFill;
    // Finish with a third of the remaining room to spare, which leaves time for the sync.
    if (startFill < 1) this.fillTo((segment.fill - startFill) / ((1 - startFill) * (2 / 3)));
  }

  /**
   * Synchronously writes zeros until at least `fraction` (0 to 1) of the segment is allocated, so it's ready in time
   * however fast the active one fills.
   */
  fillTo(fraction: number): void {
    const allocation = this.#allocation;
    if (allocation === undefined || allocation.isReady) return;

    const targetBytes = Math.min(1, fraction) * allocation.capacity;
    while (this.#allocation === allocation && allocation.filled < targetBytes) if (!this.#advance(allocation)) return;
  }

  /**
   * Returns the next segment, synced, creating it if necessary. Call `release` once it's active. On a disk error,
   * removes the file and throws. `isSmall` spares the disk when the active segment is ending early.
   */
  take({ isSmall = false } = {}): ReadySegment {
    const { minSegmentBytes, lowSpaceSegmentBytes } = this.#context.limits;
    this.#cancel?.();
    this.#allocation ??= this.#create(isSmall ? lowSpaceSegmentBytes : minSegmentBytes);
    const allocation = this.#allocation;
    if (allocation.isReady) return allocation;

    try {
      allocation.capacity = Math.min(allocation.capacity, Math.max(allocation.filled, minSegmentBytes));
      while (allocation.filled < allocation.capacity) this.#fillSlice(allocation);
      this.#context.disk.syncDataNow(allocation.file);
    } catch (cause) {
      this.discard();
      throw cause;
    }

    allocation.isReady = true;
    return allocation;
  }

  /** Gives up ownership of the segment, which is now the active one. */
  release(): void {
    this.#allocation = undefined;
    this.#startFill = preallocateThreshold;
    this.#isFailureReported = false;
  }

  /** Deletes the preallocated segment. Errors are ignored, because recovery also deletes it. */
  discard(): void {
    this.#cancel?.();
    const allocation = this.#allocation;
    this.#allocation = undefined;
    if (allocation === undefined) return;

    ignoreErrors(() => this.#context.disk.close(allocation.file));
    ignoreErrors(() => this.#context.disk.remove(this.#path));
  }

  #create(capacity: number): Allocation {
    const { disk, random, clock, uuid } = this.#context;
    const segmentHeader = createSegmentHeader(uuid, random, clock.nowMs());
    const file = disk.openWrite(this.#path, { create: true });

    try {
      disk.truncate(file, 0);
      const sector = packSegmentHeader(segmentHeader);
      writeFully(disk, file, sector, 0);
      return {
        file,
        salt: segmentHeader.salt,
        filled: sector.length,
        synced: 0,
        capacity: roundToSectors(capacity),
        isSyncing: false,
        isReady: false,
      };
    } catch (cause) {
      ignoreErrors(() => disk.close(file));
      ignoreErrors(() => disk.remove(this.#path));
      throw cause;
    }
  }

  /** Writes the next slice of zeros. If the disk is full, shrinks the segment instead, down to a minimum size. */
  #fillSlice(allocation: Allocation): void {
    const { disk } = this.#context;
    const bytes = Math.min(sliceBytes, allocation.capacity - allocation.filled);
    try {
      writeFully(disk, allocation.file, zeros.subarray(0, bytes), allocation.filled);
      allocation.filled += bytes;
      if (allocation.filled === allocation.capacity) this.#isLowSpaceReported = false;
    } catch (cause) {
      // Give back half of the space, so that preallocation doesn't fill up the disk.
      const half = roundToSectors(disk.size(allocation.file) / 2);
      if (half < this.#context.limits.lowSpaceSegmentBytes) throw cause;

      if (!this.#isLowSpaceReported) this.#context.report({ kind: "low-disk-space", path: this.#path });
      this.#isLowSpaceReported = true;

      allocation.capacity = half;
      allocation.filled = half;
      disk.truncate(allocation.file, allocation.capacity);
    }
  }

  #continueLater(): void {
    this.#cancel = this.#context.clock.wakeAfter(sliceDelayMs, () => this.#continue(), false);
  }

  #continue(): void {
    const allocation = this.#allocation;
    if (allocation !== undefined && allocation.filled < allocation.capacity && this.#advance(allocation))
      this.#continueLater();
  }

  /** Writes one slice. Returns false if the segment is complete or the write failed. */
  #advance(allocation: Allocation): boolean {
    try {
      this.#fillSlice(allocation);
    } catch (cause) {
      this.#abort(cause);
      return false;
    }

    this.#syncIfDue(allocation);
    return allocation.filled < allocation.capacity;
  }

  #syncIfDue(allocation: Allocation): void {
    const isFull = allocation.filled === allocation.capacity;
    if (allocation.isSyncing || (!isFull && allocation.filled - allocation.synced < syncEveryBytes)) return;

    allocation.isSyncing = true;
    allocation.synced = allocation.filled;
    this.#context.disk.syncData(allocation.file, (error) => this.#onSynced(allocation, error));
  }

  #onSynced(allocation: Allocation, error: Error | null): void {
    allocation.isSyncing = false;
    if (this.#allocation !== allocation || allocation.isReady) {
      // The segment was taken or discarded during the sync. If it's in use, the failure is fatal.
      if (error !== null && allocation.isReady) this.#context.onSyncFailed(error);
      return;
    }

    if (error !== null) this.#abort(error);
    else if (allocation.synced === allocation.capacity) allocation.isReady = true;
    else this.#syncIfDue(allocation);
  }

  #abort(cause: unknown): void {
    this.discard();
    this.#recordFailure(cause);
  }

  #recordFailure(cause: unknown): void {
    this.#failedAtMs = this.#context.clock.monotonicMs();
    if (!this.#isFailureReported) this.#context.report({ kind: "next-segment-failed", cause });
    this.#isFailureReported = true;
  }
}
