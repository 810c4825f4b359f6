/**
 * Group commit. Entries proposed during a sync accumulate in a batch. When the sync finishes, we write that batch and
 * start syncing it, then deliver the previous batch's entries to the sink. That's the `always` policy. With `group`, a
 * batch first waits for more entries. With `everysec`, entries are delivered as soon as they're written.
 *
 *            propose            turn ends / timer           write           sync done
 *    idle ──────────▶ gathering ────────────────▶ flush ────────────▶ syncing ──────────▶ flush, commit
 *                                                   │ write fails
 *                                                   ▼
 *                                          roll back, reject, pause
 *
 * At most one journal sync is in flight. A failed sync is fatal and is never retried: the data may be lost, yet a
 * second sync would report success because the OS has marked the pages clean.
 */

import type { Entry } from "../core/model/record.ts";
import type { CancelWait, Durability, LogSink } from "../ports.ts";
import { assert } from "../primitives/assert.ts";
import { KronError } from "../primitives/errors.ts";
import { atEndOfTurn } from "../system/system.ts";
import type { Backlog, Batch } from "./batch.ts";
import { syncFailedError, writeFailedError } from "./format/errors.ts";
import type { JournalDeps } from "./segments.ts";
import { watchSync } from "./watch-sync.ts";

export interface CommitContext extends JournalDeps {
  readonly durability: Durability;
  readonly backlog: Backlog;
  readonly waiters: DurableWaiters;
  readonly sink: LogSink;
  /** Makes `everysec` take effect only once a batch has been synced. */
  readonly shouldSyncFirstWrite: boolean;
}

/** How long to pause writing after a write fails. */
const writeFailurePauseMs = 100;
/**
 * With `everysec`, both the delay before syncing written entries and how long a sync may take before it blocks writes.
 */
const everysecMs = 1000;

/** Writes, syncs, and acknowledges batches of entries. */
export class GroupCommit {
  readonly #context: CommitContext;
  #isEverysec: boolean;
  #pendingCount = 0;
  #pendingBytes = 0;
  #cancelFlush: CancelWait | undefined;
  #cancelEverysec: CancelWait | undefined;
  #pausedUntilMs = 0;
  /** Keeps a persistent write failure from being reported more than once. */
  #isWriteFailureReported = false;
  /** Undefined unless a sync is in flight. */
  #syncStartedMs: number | undefined;
  /** The index and header checksum of the last frame written. */
  #writtenIndex: number;
  #writtenCrc: number;
  #writtenBytes = 0;
  #failure: KronError | undefined;
  #onDrained: (() => void) | undefined;
  /** While a batch is being delivered, notifications about later batches are queued here to preserve order. */
  #deferred: (() => void)[] | undefined;

  constructor(context: CommitContext) {
    this.#context = context;
    this.#isEverysec = context.durability.kind === "everysec" && !context.shouldSyncFirstWrite;
    this.#writtenIndex = context.backlog.stamp.index;
    this.#writtenCrc = context.backlog.stamp.prev;
  }

  get pendingCount(): number {
    return this.#pendingCount;
  }

  get pendingBytes(): number {
    return this.#pendingBytes;
  }

  /** Index of the last entry written, whether or not it's synced. */
  get writtenIndex(): number {
    return this.#writtenIndex;
  }

  /** Bytes written so far, including padding. */
  get writtenBytes(): number {
    return this.#writtenBytes;
  }

  /** The highest index known to be synced. */
  get durableIndex(): number {
    return this.#context.backlog.stamp.durable;
  }

  /** The fatal error, if any. Nothing is acknowledged after it. */
  get failure(): KronError | undefined {
    return this.#failure;
  }

  /** Queues an entry. Throws `KRON_TOO_MANY_WRITES` or `KRON_PAYLOAD_INVALID` without changing anything. */
  propose(entry: Entry): void {
    const { backlog, limits } = this.#context;
    const { maxPendingBytes } = limits;
    if (this.#pendingBytes >= maxPendingBytes) {
      throw new KronError(
        "KRON_TOO_MANY_WRITES",
        `Too many changes are waiting to be written to disk (limit: ${maxPendingBytes} bytes)`,
      );
    }

    this.#pendingBytes += backlog.append(entry);
    this.#pendingCount += 1;
    if (this.#cancelFlush === undefined && (this.#syncStartedMs === undefined || this.#isEverysec)) this.#flushLater();
  }

  /** Calls `done`, always asynchronously, once everything proposed so far is synced or rejected. */
  drain(done: () => void): void {
    const earlier = this.#onDrained;
    this.#onDrained = () => {
      earlier?.();
      done();
    };

    this.#cancelFlush?.();
    this.#cancelEverysec?.();
    this.#cancelEverysec = undefined;

    this.#cancelFlush = atEndOfTurn(() => {
      this.#cancelFlush = undefined;
      this.#continue();
    });
  }

  /**
   * Permanently stops acknowledging entries. Also called when a sync of another journal file fails. Must not be called
   * from `propose`.
   */
  fail(cause: unknown): void {
    if (this.#failure !== undefined) return;

    const { sink, markerWriter, backlog, waiters } = this.#context;
    const error = syncFailedError(cause);
    this.#failure = error;
    this.#cancelFlush?.();
    this.#cancelEverysec?.();

    markerWriter.recordSyncFailure(backlog.stamp.durable);
    waiters.rejectAll(error);
    this.#notify(() => sink.failed(error));

    // The flush we just cancelled would have called the `drain` callback, so schedule that again.
    if (this.#onDrained !== undefined) this.#cancelFlush = atEndOfTurn(() => this.#continue());
  }

  /**
   * Flushes at the end of this event loop iteration, or later if the durability policy or a failed write calls for a
   * delay.
   */
  #flushLater(): void {
    const { clock, durability } = this.#context;
    const pauseMs = this.#pausedUntilMs === 0 ? 0 : this.#pausedUntilMs - clock.monotonicMs();
    const groupDelayMs = durability.kind === "group" && this.#onDrained === undefined ? durability.ms : 0;
    const waitMs = Math.max(pauseMs, groupDelayMs);

    const run = (): void => {
      this.#cancelFlush = undefined;
      this.#flush();
    };
    this.#cancelFlush = waitMs > 0 ? clock.wakeAfter(Math.ceil(waitMs), run) : atEndOfTurn(run);
  }

  /** Writes the oldest batch and starts syncing it, if possible. */
  #flush(): void {
    if (this.#failure !== undefined || this.#mustWaitForSync()) return;

    const batch = this.#context.backlog.first();
    if (batch === undefined || !this.#ensureCapacity(batch)) return;
    if (!this.#write(batch)) return;

    this.#context.backlog.removeFirst();
    this.#writtenIndex = batch.firstIndex + batch.entries.length - 1;
    this.#writtenCrc = batch.lastCrc;
    this.#writtenBytes += batch.sectorBytes;

    if (this.#isEverysec) this.#acknowledgeWritten(batch);
    else this.#sync(() => this.#commit(batch));
    this.#context.allocator.prepareNext(this.#context.segment, this.#context.limits.maxSegmentBytes);
  }

  /** With `everysec`, writes can overlap a sync, unless the sync is overdue or the segment has to be rotated. */
  #mustWaitForSync(): boolean {
    if (this.#syncStartedMs === undefined) return false;
    return !this.#isEverysec || this.#isSyncBlocking(this.#syncStartedMs);
  }

  #isSyncBlocking(syncStartedMs: number): boolean {
    const { backlog, segment, clock } = this.#context;
    const batch = backlog.first();
    if (batch !== undefined && !segment.hasRoom(batch.sectorBytes)) return true;
    return clock.monotonicMs() - syncStartedMs > everysecMs;
  }

  /**
   * Rotates to the next segment if the batch doesn't fit. Returns false if the batch was rejected or the journal
   * failed.
   */
  #ensureCapacity(batch: Batch): boolean {
    const { segment, allocator, disk, backlog } = this.#context;
    if (segment.hasRoom(batch.sectorBytes)) return true;

    try {
      // A segment must be synced before it's sealed. Only `everysec` can have unsynced data at this point.
      if (backlog.stamp.durable < this.#writtenIndex) disk.syncDataNow(segment.file);
    } catch (cause) {
      this.fail(cause);
      return false;
    }
    this.#markDurable(this.#writtenIndex);

    let rotationError: unknown;
    try {
      rotationError = segment.rotate(allocator, batch.firstIndex);
    } catch (cause) {
      this.fail(cause);
      return false;
    }
    if (rotationError !== undefined) {
      this.#rejectBatch(batch, rotationError);
      return false;
    }

    backlog.restamp(this.#writtenIndex, this.#writtenCrc, segment.salt);
    return true;
  }

  #write(batch: Batch): boolean {
    const { segment } = this.#context;
    try {
      segment.write(batch.bytes);
      this.#isWriteFailureReported = false;
      return true;
    } catch (cause) {
      try {
        segment.rollBack();
      } catch (rollbackError) {
        this.fail(rollbackError);
        return false;
      }

      this.#rejectBatch(batch, cause);
      return false;
    }
  }

  /** Starts syncing everything written so far, and calls `onDurable` if that succeeds. */
  #sync(onDurable: () => void): void {
    const { disk, segment, clock, sink } = this.#context;
    const covered = this.#writtenIndex;

    // A drain can get here while an `everysec` sync is scheduled, and the two must not overlap.
    this.#cancelEverysec?.();
    this.#cancelEverysec = undefined;

    this.#syncStartedMs = clock.monotonicMs();
    const stopWatching = watchSync(clock, (isStalled) => sink.stalled?.(isStalled));
    disk.syncData(segment.file, (error) => {
      stopWatching();
      this.#syncStartedMs = undefined;
      if (error !== null) this.fail(error);
      if (this.#failure === undefined) {
        this.#markDurable(covered);
        onDurable();
      }
      this.#continue();
    });
  }

  #commit(batch: Batch): void {
    this.#deferred = [];
    // Start the next write and sync first, so they overlap with applying these entries.
    if (this.#context.durability.kind === "always" && this.#cancelFlush === undefined) this.#flush();

    this.#context.markerWriter.recordSynced(this.#context.backlog.stamp.durable);
    this.#deliver(batch);

    const deferred = this.#deferred;
    this.#deferred = undefined;
    for (const notify of deferred) notify();
    this.#isEverysec = this.#context.durability.kind === "everysec";
  }

  #acknowledgeWritten(batch: Batch): void {
    const { backlog } = this.#context;
    this.#deliver(batch);
    if (this.#onDrained !== undefined) {
      this.#continue();
      return;
    }

    if (this.#syncStartedMs === undefined) this.#scheduleEverysecSync();
    if (!backlog.isEmpty && this.#cancelFlush === undefined) this.#flushLater();
  }

  #scheduleEverysecSync(): void {
    this.#cancelEverysec ??= this.#context.clock.wakeAfter(everysecMs, () => this.#syncWritten());
  }

  #syncWritten(): void {
    this.#cancelEverysec = undefined;
    const { backlog, markerWriter } = this.#context;
    // A segment rotation may have synced everything already.
    if (backlog.stamp.durable >= this.#writtenIndex) return;

    this.#sync(() => {
      markerWriter.recordSynced(backlog.stamp.durable);
      if (backlog.stamp.durable < this.#writtenIndex) this.#scheduleEverysecSync();
    });
  }

  #deliver(batch: Batch): void {
    const { backlog, sink } = this.#context;
    const { entries } = batch;
    let index = batch.firstIndex;

    this.#pendingCount -= entries.length;
    this.#pendingBytes -= batch.frameBytes;
    backlog.recycle(batch);

    const term = backlog.stamp.term;
    for (const entry of entries) {
      sink.committed(index, term, entry);
      index += 1;
    }
    sink.settled();
  }

  /** After a sync or a failed write, moves on to the next batch or finishes draining. */
  #continue(): void {
    if (this.#syncStartedMs !== undefined) return;

    const { backlog, markerWriter } = this.#context;
    if (this.#failure === undefined && !backlog.isEmpty) {
      if (this.#cancelFlush === undefined) this.#flushLater();
      return;
    }

    if (this.#onDrained === undefined) return;
    if (this.#failure === undefined && backlog.stamp.durable < this.#writtenIndex) {
      this.#sync(() => markerWriter.recordSynced(backlog.stamp.durable));
      return;
    }

    const done = this.#onDrained;
    this.#onDrained = undefined;
    done();
  }

  #markDurable(index: number): void {
    const { stamp } = this.#context.backlog;
    assert(index >= stamp.durable, "the durable index never decreases");
    stamp.durable = index;
    this.#context.waiters.advanceTo(index);
  }

  #rejectBatch(batch: Batch, cause: unknown): void {
    const { clock, segment, report, backlog, sink } = this.#context;
    const error = writeFailedError(`${batch.sectorBytes} bytes`, cause);
    const { entries } = batch;

    this.#pendingCount -= entries.length;
    this.#pendingBytes -= batch.frameBytes;
    backlog.removeFirst();
    backlog.recycle(batch);
    backlog.restamp(this.#writtenIndex, this.#writtenCrc, segment.salt);

    this.#pausedUntilMs = clock.monotonicMs() + writeFailurePauseMs;
    this.#notify(() => {
      if (!this.#isWriteFailureReported) report({ kind: "write-failed", entries: entries.length, error });
      this.#isWriteFailureReported = true;
      sink.rejected(entries, error);
      this.#continue();
    });
  }

  #notify(notification: () => void): void {
    if (this.#deferred === undefined) notification();
    else this.#deferred.push(notification);
  }
}

interface Waiter {
  readonly index: number;
  readonly resolve: () => void;
  readonly reject: (error: KronError) => void;
}

/** Tracks callers waiting for an index to be synced. With `everysec`, that happens some time after it commits. */
export class DurableWaiters {
  #waiters: Waiter[] = [];
  #error: KronError | undefined;

  /** Resolves once `advanceTo` is called with `index` or higher. Rejects if `rejectAll` is or has been called. */
  wait(index: number): Promise<void> {
    if (this.#error !== undefined) return Promise.reject(this.#error);
    return new Promise((resolve, reject) => this.#waiters.push({ index, resolve, reject }));
  }

  /** Resolves the waiters for every index up to `durable`. */
  advanceTo(durable: number): void {
    if (this.#waiters.length === 0) return;
    const waiters = this.#waiters;
    this.#waiters = waiters.filter(({ index }) => index > durable);
    for (const { index, resolve } of waiters) if (index <= durable) resolve();
  }

  /** Rejects all current and future waiters. The first error wins. */
  rejectAll(error: KronError): void {
    this.#error ??= error;
    const waiters = this.#waiters;
    this.#waiters = [];
    for (const { reject } of waiters) reject(this.#error);
  }
}
