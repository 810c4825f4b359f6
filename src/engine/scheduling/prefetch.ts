/**
 * Prefetching keeps slots busy when jobs finish faster than the log can commit.
 *
 * An attempt can't execute until its start record is durable, so a freed slot would otherwise sit idle for a full log write. The scheduler
 * commits more starts than there are slots, and this module buffers the surplus until a slot frees up.
 *
 * The trade-off is that the log already shows a buffered job as running. No other process can claim it, and a crash counts as an
 * interruption even though its handler was never called. To bound the delay, we release the whole buffer back to the queue once its oldest
 * job has waited `maxPrefetchWaitMs`. Releasing a job doesn't use up an attempt.
 *
 * Each pool of slots has its own buffer and depth, so a full or slow queue with a `concurrency` doesn't affect the others.
 *
 * In this file, "job" means any run that passes `canPrefetch`.
 */

import type { TimerDefinition } from "../../core/model/definition.ts";
import { Kind } from "../../core/model/record.ts";
import { maxInterruptionsOf } from "../../core/model/retry.ts";
import { chargedInterruptionsOf, type Run } from "../../core/model/run.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import type { Clock } from "../../ports.ts";
import { ChurnMap, SortedIntMap } from "../../primitives/churn-map.ts";
import type { LogWriter } from "../log-writer.ts";
import type { Pool, Pools, Slot, Slots } from "./slots.ts";

const maxPrefetchDepth = 512;
/** Prefetched jobs tend to finish together, and then one entry copies all of their payloads into the history. */
export const maxPrefetchBytes = 1 << 20;
/** How long `dispatch` may keep starting jobs before it yields to the event loop. */
export const dispatchBudgetMs = 5;
/** How long the oldest job may stay buffered before the whole buffer is released. */
export const maxPrefetchWaitMs = 100;
/**
 * Jobs shorter than this tend to finish in bursts, so they get a minimum prefetch depth even on a fast disk. Longer jobs lose little by
 * waiting for a write.
 */
const shortJobMs = 25;
/** That minimum depth: the fraction of slots that short jobs may free in a single event loop iteration. */
const burstFraction = 1 / 4;
/** Weight of the newest sample in `Pool.averageJobMs`. */
const smoothingFactor = 1 / 8;

/** Whether this kind of timer is eligible for prefetching. The scheduler applies further conditions to each run. */
export function canPrefetch(definition: TimerDefinition): boolean {
  // The start ping follows the start record, so a job that's released and started again would send two.
  if (definition.heartbeat !== undefined) return false;
  const { kind } = definition.target;
  return kind === "task" || (kind === "callback" && (definition.overlap === "allow" || isOneShot(definition)));
}

/** Like `canPrefetch`, for one job. It must be below `maxInterruptions`, because a crash while it's buffered counts as one. */
export function canPrefetchJob(definition: TimerDefinition, run: Run | undefined): boolean {
  return (
    canPrefetch(definition) &&
    (run === undefined ? 0 : chargedInterruptionsOf(run)) < maxInterruptionsOf(definition.retry)
  );
}

/** The dependencies of `PrefetchBuffer`. */
export interface PrefetchDeps {
  readonly logWriter: LogWriter;
  readonly clock: Clock;
  readonly slots: () => Slots;
  /** Checked when a start commits. If prefetching has been disabled since it was proposed, the job is released instead of buffered. */
  readonly canBuffer: () => boolean;
  /** Whether the run's timer is below its own concurrency limit. */
  readonly hasTimerSlot: (run: Run) => boolean;
  /** Executes the job, which already has its slot. `monotonicMs` is the current time, passed along to save a clock read. */
  readonly dispatch: (run: Run, monotonicMs: number) => void;
}

interface Buffered {
  readonly run: Run;
  readonly slot: Slot;
  readonly pool: Pool;
  readonly bufferedAtMs: number;
}

/** Holds jobs whose start is committed until a slot is free. */
export class PrefetchBuffer {
  readonly #deps: PrefetchDeps;
  /** Each pool's jobs, keyed by fencing token so that iteration follows log order. */
  readonly #buffers = new Map<Pool, SortedIntMap<Buffered>>();
  /** Shared by all jobs in the log entry being applied, so we read the clock once per entry. */
  #entryAppliedAtMs: number | undefined;
  /** Jobs whose release is proposed but not yet committed, keyed by run ID. The log still shows them as running. */
  readonly #releasing = new ChurnMap<number, Slot>();
  #isDispatching = false;
  /** When the current time slice ends. It spans calls to `dispatch`, because async handlers can start one another without ever yielding. */
  #yieldAtMs: number | undefined;
  #isPaused = false;
  /** The number of `whileDisabled` calls in progress. */
  #disabledCount = 0;

  constructor(deps: PrefetchDeps) {
    this.#deps = deps;
  }

  /** Includes jobs with a pending release, as does `has`. */
  get size(): number {
    let size = this.#releasing.size;
    for (const buffer of this.#buffers.values()) size += buffer.size;
    return size;
  }

  /** The jobs that the log shows as running, although they're still waiting for a slot. */
  *runs(): Generator<Run> {
    for (const { run } of this.#all()) yield run;
    for (const { run } of this.#releasing.values()) if (run !== undefined) yield run;
  }

  has(run: Run): boolean {
    return this.#releasing.has(run.id) || this.#find(run) !== undefined;
  }

  /**
   * Returns how many starts to commit on top of `slots` in a pool: enough to keep them busy for one log write, or to refill them after a
   * burst of short jobs, whichever is more. Jobs already in the buffer are not subtracted.
   */
  targetDepth({ averageJobMs }: Pool, slots: number): number {
    if (this.#disabledCount > 0) return 0;
    const jobsPerSlot = Math.max(
      this.#deps.logWriter.writeMs / averageJobMs,
      averageJobMs < shortJobMs ? burstFraction : 0,
    );
    return Math.min(maxPrefetchDepth, Math.floor(slots * jobsPerSlot));
  }

  /** Whether a job should go through the buffer even though these pools have a slot for it, so that it doesn't overtake earlier jobs. */
  hasJobsAhead({ own, shared }: Pools): boolean {
    const pool = own.limit === Number.POSITIVE_INFINITY ? (shared ?? own) : own;
    return pool.prefetched > 0 && this.#releasing.size === 0 && this.targetDepth(pool, pool.limit) > 0;
  }

  /** Whether these pools can take another job. They can't while jobs are being released, because it would overtake them. */
  hasCredit({ own, shared }: Pools): boolean {
    return this.#releasing.size === 0 && this.#hasCredit(own) && (shared === undefined || this.#hasCredit(shared));
  }

  #hasCredit(pool: Pool): boolean {
    if (pool.freeCount > 0) return true;
    return pool.prefetchedBytes < maxPrefetchBytes && pool.freeCount + this.targetDepth(pool, pool.limit) > 0;
  }

  /** `durationMs` must be positive, because `targetDepth` divides by the average. */
  recordDuration(pool: Pool | undefined, durationMs: number): void {
    if (pool === undefined) return;
    const averageMs = pool.averageJobMs === Number.POSITIVE_INFINITY ? durationMs : pool.averageJobMs;
    pool.averageJobMs = averageMs + (durationMs - averageMs) * smoothingFactor;
  }

  /** Accepts a job whose start has just committed. */
  add(run: Run, slot: Slot): void {
    const { pool } = slot;
    if (slot.isRecalled || pool === undefined || this.#disabledCount > 0 || !this.#deps.canBuffer()) {
      this.#proposeRelease(run, slot);
      return;
    }
    this.#entryAppliedAtMs ??= this.#deps.clock.monotonicMs();
    const buffer = this.#buffers.get(pool) ?? new SortedIntMap();
    if (buffer.size === 0) this.#buffers.set(pool, buffer);
    buffer.set(run.token, { run, slot, pool, bufferedAtMs: this.#entryAppliedAtMs });
  }

  /** Call once the log no longer shows the job as running, either because its release committed or because another record ended it. */
  remove(run: Run): void {
    const job = this.#find(run);
    if (job !== undefined) this.#take(job);
    this.#releasing.delete(run.id);
  }

  /** Suspends dispatch while a log entry is applied, since the entry may also cancel a buffered job. */
  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#entryAppliedAtMs = undefined;
    this.dispatch();
  }

  /** Executes buffered jobs until none has a free slot, yielding to the event loop every `dispatchBudgetMs`. */
  dispatch(): void {
    // A synchronous handler finishes during the call that starts it, which reenters this method. Hundreds of nested calls would overflow
    // the stack.
    if (this.#isDispatching || this.#isPaused || this.#buffers.size === 0) return;
    this.#isDispatching = true;
    const { clock, dispatch } = this.#deps;
    for (let job = this.#nextRunnable(); job !== undefined; job = this.#nextRunnable()) {
      const monotonicMs = clock.monotonicMs();
      if (this.#isSliceOver(monotonicMs)) break;

      const { run, slot, pool } = job;
      this.#take(job);
      // A pool's attempts must start in fencing token order. A job that was overtaken goes back to its lane to get a new token.
      if (run.token < pool.lastToken) this.#proposeRelease(run, slot);
      else {
        slot.setPrefetched(false);
        dispatch(run, monotonicMs);
      }
    }
    this.#isDispatching = false;
  }

  /** Returns the oldest job that can start now. */
  #nextRunnable(): Buffered | undefined {
    let oldest: Buffered | undefined;
    for (const buffer of this.#buffers.values()) {
      const job = this.#firstRunnable(buffer);
      if (job !== undefined && (oldest === undefined || job.run.token < oldest.run.token)) oldest = job;
    }
    return oldest;
  }

  /** Skips timers at their concurrency limit to avoid head-of-line blocking. */
  #firstRunnable(buffer: SortedIntMap<Buffered>): Buffered | undefined {
    const { hasTimerSlot } = this.#deps;
    const first = buffer.first();
    if (first === undefined || !first.pool.hasIdleSlot || first.slot.shared?.hasIdleSlot === false) return undefined;
    if (hasTimerSlot(first.run)) return first;
    for (const job of buffer.values())
      if (job.run.timerIndex !== first.run.timerIndex && hasTimerSlot(job.run)) return job;
    return undefined;
  }

  /** Starts a time slice if there's none. The next one can start once the event loop has had a turn. */
  #isSliceOver(monotonicMs: number): boolean {
    if (this.#yieldAtMs !== undefined) return monotonicMs > this.#yieldAtMs;

    this.#yieldAtMs = monotonicMs + dispatchBudgetMs;
    this.#deps.clock.wakeAfter(0, () => {
      this.#yieldAtMs = undefined;
      this.dispatch();
    });
    return false;
  }

  /** Returns the monotonic time at which `expire` is next due, or Infinity if nothing is buffered. */
  nextDeadlineMs(): number {
    let deadlineMs = Number.POSITIVE_INFINITY;
    for (const buffer of this.#buffers.values()) deadlineMs = Math.min(deadlineMs, deadlineOf(buffer));
    return deadlineMs;
  }

  /** Releases each buffer whose oldest job has waited `maxPrefetchWaitMs`. */
  expire(monotonicMs: number): void {
    for (const [pool, buffer] of this.#buffers) {
      if (deadlineOf(buffer) > monotonicMs) continue;
      // Jobs have slowed down, so the averages are stale. Discarding them turns prefetching off until the next job finishes.
      const shared = buffer.first()?.slot.shared;
      if (shared?.hasIdleSlot === false) shared.averageJobMs = Number.POSITIVE_INFINITY;
      pool.averageJobMs = Number.POSITIVE_INFINITY;
      for (const { run } of [...buffer.values()]) this.release(run);
      // Starts that are still being written would overtake the released jobs.
      for (const slot of this.#deps.slots().values()) if (slot.isPrefetched && slot.pool === pool) this.recall(slot);
    }
  }

  releaseAll(): void {
    for (const { run } of this.#all()) this.release(run);
  }

  /** Releases every job and calls `action`. Until it settles, nothing is prefetched, so the log only shows a job as running if it is. */
  async whileDisabled<Result>(action: () => Promise<Result>): Promise<Result> {
    const { logWriter } = this.#deps;
    this.#disabledCount += 1;
    try {
      this.releaseAll();
      await logWriter.caughtUp();
      // Starts that were still being written have only now been released.
      if (this.size > 0) await logWriter.caughtUp();
      return await action();
    } finally {
      this.#disabledCount -= 1;
    }
  }

  /** Call when a timer is updated, since its buffered jobs may no longer be allowed to start. */
  releaseForTimer(timerIndex: number): void {
    if (this.#buffers.size === 0 || this.#deps.logWriter.state.timers.runningRuns.get(timerIndex) === 0) return;
    for (const run of this.#deps.logWriter.state.runs.ofTimer(timerIndex)) this.release(run);
  }

  /** Like `release`, for a job whose start may not have committed yet. */
  recall(slot: Slot): void {
    slot.isRecalled = true;
    if (slot.run !== undefined) this.release(slot.run);
  }

  /** Returns a job to its lane. Does nothing if it isn't buffered. */
  release(run: Run): void {
    const job = this.#find(run);
    if (job === undefined) return;
    this.#take(job);
    this.#proposeRelease(run, job.slot);
  }

  /** Discards all jobs without writing to the log. The next engine to lead recovers them. */
  clear(): void {
    this.#buffers.clear();
    this.#releasing.clear();
  }

  #proposeRelease(run: Run, slot: Slot): void {
    this.#releasing.set(run.id, slot);
    this.#deps.logWriter.propose([Kind.RUN_RELEASED, run.id, run.token]);
  }

  #all(): Buffered[] {
    return [...this.#buffers.values()].flatMap((buffer) => [...buffer.values()]);
  }

  #find({ token }: Run): Buffered | undefined {
    if (this.#buffers.size === 0) return undefined;
    for (const buffer of this.#buffers.values()) {
      const job = buffer.get(token);
      if (job !== undefined) return job;
    }
    return undefined;
  }

  #take({ run, pool }: Buffered): void {
    const buffer = this.#buffers.get(pool);
    buffer?.delete(run.token);
    if (buffer?.size === 0) this.#buffers.delete(pool);
  }
}

function deadlineOf(buffer: SortedIntMap<Buffered>): number {
  return (buffer.first()?.bufferedAtMs ?? Number.POSITIVE_INFINITY) + maxPrefetchWaitMs;
}
