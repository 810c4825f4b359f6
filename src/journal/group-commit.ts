/**
 * Group commit: entries proposed during a sync are collected in a batch. When the sync has ended, that batch is written and synced in one
 * step, and then the entries of the previous batch are passed on.
 *
 *            propose            turn ends / timer           write           sync done
 *    idle ──────────▶ gathering ────────────────▶ flush ────────────▶ syncing ──────────▶ flush, commit
 *                                                   │ the disk refuses
 *                                                   ▼
 *                                            cut back, refuse, pause
 *
 * There is at most one sync of the journal at a time. A failed sync is final and never repeated: its data may be lost, but a second sync
 * would report success, as the system has marked the pages as clean.
 */

import type { Entry } from "../core/model/record.ts";
import type { CancelWait, Durability, LogSink } from "../ports.ts";
import { assert } from "../primitives/assert.ts";
import { KronError } from "../primitives/errors.ts";
import { atEndOfTurn } from "../system/system.ts";
import type { Backlog, Batch } from "./batch.ts";
import { syncFailure, writeRefusal } from "./format/errors.ts";
import type { JournalParts } from "./segments.ts";

/** The parts that `GroupCommit` needs. */
export interface CommitContext extends JournalParts {
  readonly durability: Durability;
  readonly backlog: Backlog;
  readonly waiters: DurableWaiters;
  readonly sink: LogSink;
}

/** Wait before the next write after the disk refused one. */
const refusedPauseMs = 100;
/** `everysec`: how long written entries wait for their sync to start, and how long that may take. */
const everysecMs = 1000;

/** Writes, syncs and acknowledges. */
export class GroupCommit {
  readonly #context: CommitContext;
  readonly #isEverysec: boolean;
  #pendingCount = 0;
  #pendingBytes = 0;
  #cancelFlush: CancelWait | undefined;
  #cancelEverysec: CancelWait | undefined;
  #pausedUntilMs = 0;
  /** Whether the current refusal was reported. */
  #isRefusalReported = false;
  /** When the sync in flight was started; undefined when there is none. */
  #syncStartedMs: number | undefined;
  /** The last frame written: its index and header checksum. */
  #writtenIndex: number;
  #writtenCrc: number;
  #writtenBytes = 0;
  #failure: KronError | undefined;
  #onDrained: (() => void) | undefined;
  /** While entries are passed on, notifications about later ones wait here. */
  #later: (() => void)[] | undefined;

  constructor(context: CommitContext) {
    this.#context = context;
    this.#isEverysec = context.durability.kind === "everysec";
    this.#writtenIndex = context.backlog.stamp.index;
    this.#writtenCrc = context.backlog.stamp.prev;
  }

  get pendingCount(): number {
    return this.#pendingCount;
  }

  get pendingBytes(): number {
    return this.#pendingBytes;
  }

  /** The index of the last entry that was written. */
  get writtenIndex(): number {
    return this.#writtenIndex;
  }

  /** Bytes written so far, padding included. */
  get writtenBytes(): number {
    return this.#writtenBytes;
  }

  /** The highest index known to be synced. */
  get durableIndex(): number {
    return this.#context.backlog.stamp.durable;
  }

  /** The error after which nothing more is acknowledged, if there was one. */
  get failure(): KronError | undefined {
    return this.#failure;
  }

  /** Queues an entry. Throws `KRON_BACKLOG_FULL` or `KRON_PAYLOAD_INVALID`, and then changes nothing. */
  propose(entry: Entry): void {
    const { backlog, limits } = this.#context;
    const { pendingBytesMax } = limits;
    if (this.#pendingBytes >= pendingBytesMax) {
      throw new KronError("KRON_BACKLOG_FULL", `Expected at most ${pendingBytesMax} bytes to wait for the disk`);
    }
    this.#pendingBytes += backlog.append(entry);
    this.#pendingCount += 1;
    if (this.#cancelFlush === undefined && (this.#syncStartedMs === undefined || this.#isEverysec)) this.#flushLater();
  }

  /** Calls `done` when everything proposed so far is synced or refused, but not before this returns. */
  drain(done: () => void): void {
    this.#onDrained = done;
    this.#cancelFlush?.();
    this.#cancelEverysec?.();
    this.#cancelEverysec = undefined;
    this.#cancelFlush = atEndOfTurn(() => {
      this.#cancelFlush = undefined;
      this.#goOn();
    });
  }

  /** Acknowledges nothing more. Also called for syncs that failed elsewhere. Must not be called from `propose`. */
  fail(cause: unknown): void {
    if (this.#failure !== undefined) return;
    const { sink, keeper, backlog, waiters } = this.#context;
    const error = syncFailure(cause);
    this.#failure = error;
    this.#cancelFlush?.();
    this.#cancelEverysec?.();
    keeper.noteFailure(backlog.stamp.durable);
    waiters.end(error);
    this.#notify(() => sink.failed(error));
    // The cancelled flush would have called the `drain` callback, so it is scheduled again.
    if (this.#onDrained !== undefined) this.#cancelFlush = atEndOfTurn(() => this.#goOn());
  }

  /** Flushes at the end of this turn, or after the wait that the policy or a refusal asks for. */
  #flushLater(): void {
    const { clock, durability } = this.#context;
    const pauseMs = this.#pausedUntilMs === 0 ? 0 : this.#pausedUntilMs - clock.monotonicMs();
    const gatherMs = durability.kind === "group" && this.#onDrained === undefined ? durability.ms : 0;
    const waitMs = Math.max(pauseMs, gatherMs);
    const run = (): void => {
      this.#cancelFlush = undefined;
      this.#flush();
    };
    this.#cancelFlush = waitMs > 0 ? clock.wakeAfter(Math.ceil(waitMs), run) : atEndOfTurn(run);
  }

  /** Writes the oldest batch and starts its sync, if that is possible now. */
  #flush(): void {
    if (this.#failure !== undefined || this.#mustWaitForSync()) return;
    const batch = this.#context.backlog.first();
    if (batch === undefined || !this.#makeRoom(batch)) return;
    if (!this.#write(batch)) return;
    this.#context.backlog.removeFirst();
    this.#writtenIndex = batch.firstIndex + batch.entries.length - 1;
    this.#writtenCrc = batch.lastCrc;
    this.#writtenBytes += batch.sectorBytes;
    if (this.#isEverysec) this.#acknowledgeWritten(batch);
    else this.#sync(() => this.#commit(batch));
    this.#context.maker.prepareBehind(this.#context.segment, this.#context.limits.segmentBytesMax);
  }

  /** With `everysec`, a write may overlap a sync, unless the sync takes longer than the policy allows. */
  #mustWaitForSync(): boolean {
    if (this.#syncStartedMs === undefined) return false;
    return !this.#isEverysec || this.#isInTheWay(this.#syncStartedMs);
  }

  #isInTheWay(syncStartedMs: number): boolean {
    const { backlog, segment, clock } = this.#context;
    const batch = backlog.first();
    if (batch !== undefined && !segment.hasRoom(batch.sectorBytes)) return true;
    return clock.monotonicMs() - syncStartedMs > everysecMs;
  }

  /** Changes to the next segment if the batch does not fit. False when the batch was refused or all failed. */
  #makeRoom(batch: Batch): boolean {
    const { segment, maker, disk, backlog } = this.#context;
    if (segment.hasRoom(batch.sectorBytes)) return true;
    try {
      // Sealed means synced; only `everysec` can have something left to sync here.
      if (backlog.stamp.durable < this.#writtenIndex) disk.syncDataNow(segment.file);
    } catch (cause) {
      this.fail(cause);
      return false;
    }
    this.#noteDurable(this.#writtenIndex);
    let refusal: unknown;
    try {
      refusal = segment.replaceBy(maker, batch.firstIndex);
    } catch (cause) {
      this.fail(cause);
      return false;
    }
    if (refusal !== undefined) {
      this.#refuse(batch, refusal);
      return false;
    }
    backlog.restamp(this.#writtenIndex, this.#writtenCrc, segment.salt);
    return true;
  }

  #write(batch: Batch): boolean {
    const { segment } = this.#context;
    try {
      segment.write(batch.bytes);
      this.#isRefusalReported = false;
      return true;
    } catch (cause) {
      try {
        segment.cutBack();
      } catch (second) {
        this.fail(second);
        return false;
      }
      this.#refuse(batch, cause);
      return false;
    }
  }

  /** Starts a sync of all that is written; `then` runs once that is durable. */
  #sync(then: () => void): void {
    const { disk, segment, clock } = this.#context;
    const covered = this.#writtenIndex;
    this.#syncStartedMs = clock.monotonicMs();
    disk.syncData(segment.file, (error) => {
      this.#syncStartedMs = undefined;
      if (error !== null) this.fail(error);
      if (this.#failure === undefined) {
        this.#noteDurable(covered);
        then();
      }
      this.#goOn();
    });
  }

  #commit(batch: Batch): void {
    this.#later = [];
    // The next write and sync start first, so that they run while these entries are applied.
    if (this.#context.durability.kind === "always" && this.#cancelFlush === undefined) this.#flush();
    this.#context.keeper.note(this.#context.backlog.stamp.durable);
    this.#handOn(batch);
    const later = this.#later;
    this.#later = undefined;
    for (const notify of later) notify();
  }

  #acknowledgeWritten(batch: Batch): void {
    const { backlog } = this.#context;
    this.#handOn(batch);
    if (this.#onDrained !== undefined) {
      this.#goOn();
      return;
    }
    if (this.#syncStartedMs === undefined) this.#syncInASecond();
    if (!backlog.isEmpty && this.#cancelFlush === undefined) this.#flushLater();
  }

  #syncInASecond(): void {
    this.#cancelEverysec ??= this.#context.clock.wakeAfter(everysecMs, () => this.#syncWritten());
  }

  #syncWritten(): void {
    this.#cancelEverysec = undefined;
    const { backlog, keeper } = this.#context;
    // A change of segments may have synced it all meanwhile.
    if (backlog.stamp.durable >= this.#writtenIndex) return;
    this.#sync(() => {
      keeper.note(backlog.stamp.durable);
      if (backlog.stamp.durable < this.#writtenIndex) this.#syncInASecond();
    });
  }

  #handOn(batch: Batch): void {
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

  /** Continues after a sync or a refusal: with the next batch, or the `drain` callback. */
  #goOn(): void {
    if (this.#syncStartedMs !== undefined) return;
    const { backlog, keeper } = this.#context;
    if (this.#failure === undefined && !backlog.isEmpty) {
      if (this.#cancelFlush === undefined) this.#flushLater();
      return;
    }
    if (this.#onDrained === undefined) return;
    if (this.#failure === undefined && backlog.stamp.durable < this.#writtenIndex) {
      this.#sync(() => keeper.note(backlog.stamp.durable));
      return;
    }
    const done = this.#onDrained;
    this.#onDrained = undefined;
    done();
  }

  #noteDurable(index: number): void {
    const { stamp } = this.#context.backlog;
    assert(index >= stamp.durable, "the durable index never goes back");
    stamp.durable = index;
    this.#context.waiters.reached(index);
  }

  #refuse(batch: Batch, cause: unknown): void {
    const { clock, segment, report, backlog, sink } = this.#context;
    const error = writeRefusal(`${batch.sectorBytes} bytes`, cause);
    const { entries } = batch;
    this.#pendingCount -= entries.length;
    this.#pendingBytes -= batch.frameBytes;
    backlog.removeFirst();
    backlog.recycle(batch);
    backlog.restamp(this.#writtenIndex, this.#writtenCrc, segment.salt);
    this.#pausedUntilMs = clock.monotonicMs() + refusedPauseMs;
    this.#notify(() => {
      if (!this.#isRefusalReported) report({ kind: "write-refused", entries: entries.length, error });
      this.#isRefusalReported = true;
      sink.refused(entries, error);
      this.#goOn();
    });
  }

  #notify(news: () => void): void {
    if (this.#later === undefined) news();
    else this.#later.push(news);
  }
}

// Callers that wait until entries up to some index are synced. With `everysec`, that is later than their commit.

interface Waiter {
  readonly index: number;
  readonly resolve: () => void;
  readonly reject: (error: KronError) => void;
}

/** Waits by index. */
export class DurableWaiters {
  #waiters: Waiter[] = [];
  #end: KronError | undefined;

  /**
   * Resolves when `reached` is called with `index` or more. Rejects with the error that `end` is or was called with.
   */
  wait(index: number): Promise<void> {
    if (this.#end !== undefined) return Promise.reject(this.#end);
    return new Promise((resolve, reject) => this.#waiters.push({ index, resolve, reject }));
  }

  /** Everything up to `durable` is synced. */
  reached(durable: number): void {
    if (this.#waiters.length === 0) return;
    const waiters = this.#waiters;
    this.#waiters = waiters.filter(({ index }) => index > durable);
    for (const { index, resolve } of waiters) if (index <= durable) resolve();
  }

  /** Nothing more will be synced. Only the first reason counts. */
  end(error: KronError): void {
    this.#end ??= error;
    const waiters = this.#waiters;
    this.#waiters = [];
    for (const { reject } of waiters) reject(this.#end);
  }
}
