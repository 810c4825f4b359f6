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
 * In this file, "job" means any run that passes `canPrefetch`.
 */

import type { TimerDefinition } from "../../core/model/definition.ts";
import { Kind } from "../../core/model/record.ts";
import type { Run } from "../../core/model/run.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import type { Clock } from "../../ports.ts";
import { ChurnMap, SortedIntMap } from "../../primitives/churn-map.ts";
import type { LogWriter } from "../log-writer.ts";

const maxPrefetchDepth = 512;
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
/** Weight of the newest sample in `#averageJobMs`. */
const smoothingFactor = 1 / 8;

/** Whether this kind of timer is eligible for prefetching. The scheduler applies further conditions to each run. */
export function canPrefetch(definition: TimerDefinition): boolean {
  const { kind } = definition.target;
  return kind === "task" || (kind === "callback" && (definition.overlap === "allow" || isOneShot(definition)));
}

/** The dependencies of `PrefetchBuffer`. */
export interface PrefetchDeps {
  readonly logWriter: LogWriter;
  readonly clock: Clock;
  /** Checked when a start commits. If prefetching has been disabled since it was proposed, the job is released instead of buffered. */
  readonly canBuffer: () => boolean;
  /** Whether the runtime is below its concurrency limit. */
  readonly hasRuntimeSlot: () => boolean;
  /** Whether the run's timer is below its own concurrency limit. */
  readonly hasTimerSlot: (run: Run) => boolean;
  /** Takes a slot and executes the job. `monotonicMs` is the current time, passed along to save a clock read. */
  readonly dispatch: (run: Run, monotonicMs: number) => void;
}

/** Holds jobs whose start is committed until a slot is free. */
export class PrefetchBuffer {
  readonly #deps: PrefetchDeps;
  /** Keyed by fencing token, so iteration follows log order. */
  #buffered = new SortedIntMap<{ readonly run: Run; readonly bufferedAtMs: number }>();
  /** Shared by all jobs in the log entry being applied, so we read the clock once per entry. */
  #entryAppliedAtMs: number | undefined;
  /** Jobs whose release is proposed but not yet committed, keyed by run ID. The log still shows them as running. */
  readonly #releasing = new ChurnMap<number, Run>();
  /** Exponential moving average. Infinity means there is no sample, which makes `targetDepth` zero. */
  #averageJobMs = Number.POSITIVE_INFINITY;
  /** Stays true while `dispatch` is yielding to the event loop. */
  #isDispatching = false;
  #lastStartedToken = 0;
  #isPaused = false;

  constructor(deps: PrefetchDeps) {
    this.#deps = deps;
  }

  get size(): number {
    return this.#buffered.size + this.#releasing.size;
  }

  has(run: Run): boolean {
    return this.size > 0 && (this.#buffered.get(run.token) !== undefined || this.#releasing.has(run.id));
  }

  /**
   * Returns how many starts to commit on top of `slots`: enough to keep them busy for one log write, or to refill them after a burst of
   * short jobs, whichever is more. Jobs already in the buffer are not subtracted.
   */
  targetDepth(slots: number): number {
    const jobsPerSlot = Math.max(
      this.#deps.logWriter.writeMs / this.#averageJobMs,
      this.#averageJobMs < shortJobMs ? burstFraction : 0,
    );
    return Math.min(maxPrefetchDepth, Math.floor(slots * jobsPerSlot));
  }

  /** Call for every attempt that starts in this runtime, prefetched or not, so `dispatch` can tell when a job has been overtaken. */
  onAttemptStarted({ token }: Run): void {
    this.#lastStartedToken = token;
  }

  /** `durationMs` must be positive, because `targetDepth` divides by the average. */
  recordDuration(durationMs: number): void {
    this.#averageJobMs =
      this.#averageJobMs === Number.POSITIVE_INFINITY
        ? durationMs
        : this.#averageJobMs + (durationMs - this.#averageJobMs) * smoothingFactor;
  }

  /** Accepts a job whose start has just committed. */
  add(run: Run): void {
    this.#entryAppliedAtMs ??= this.#deps.clock.monotonicMs();
    if (this.#deps.canBuffer()) this.#buffered.set(run.token, { run, bufferedAtMs: this.#entryAppliedAtMs });
    else this.release(run);
  }

  /** Call once the log no longer shows the job as running, either because its release committed or because another record ended it. */
  remove(run: Run): void {
    this.#buffered.delete(run.token);
    this.#releasing.delete(run.id);
  }

  /**
   * Suspends dispatch while a log entry is applied. The entry may also start runs that were granted a slot, and buffered jobs must not take
   * those slots first.
   */
  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#entryAppliedAtMs = undefined;
    if (this.#buffered.size > 0) this.dispatch();
  }

  /** Executes buffered jobs until none has a free slot, yielding to the event loop every `dispatchBudgetMs`. */
  dispatch(): void {
    // A synchronous handler finishes during the call that starts it, which reenters this method. Hundreds of nested calls would overflow
    // the stack.
    if (this.#isDispatching || this.#isPaused) return;
    this.#isDispatching = true;
    const { clock, dispatch } = this.#deps;
    let yieldAtMs: number | undefined;
    for (let run = this.#nextRunnable(); run !== undefined; run = this.#nextRunnable()) {
      const monotonicMs = clock.monotonicMs();
      yieldAtMs ??= monotonicMs + dispatchBudgetMs;
      if (monotonicMs > yieldAtMs) {
        clock.wakeAfter(0, () => this.#continueDispatch());
        return;
      }
      // Attempts must start in fencing token order. A job that was overtaken goes back to the queue to get a new token.
      if (run.token < this.#lastStartedToken) this.release(run);
      else {
        this.#buffered.delete(run.token);
        dispatch(run, monotonicMs);
      }
    }
    this.#isDispatching = false;
  }

  /** Returns the oldest job that can start now. Skips timers at their concurrency limit to avoid head-of-line blocking. */
  #nextRunnable(): Run | undefined {
    const { hasRuntimeSlot, hasTimerSlot } = this.#deps;
    const first = this.#buffered.first()?.run;
    if (first === undefined || !hasRuntimeSlot()) return undefined;
    if (hasTimerSlot(first)) return first;
    for (const { run } of this.#buffered.values())
      if (run.timerIndex !== first.timerIndex && hasTimerSlot(run)) return run;
    return undefined;
  }

  #continueDispatch(): void {
    this.#isDispatching = false;
    this.dispatch();
  }

  /** Returns the monotonic time at which `expire` is next due, or Infinity if the buffer is empty. */
  nextDeadlineMs(): number {
    return (this.#buffered.first()?.bufferedAtMs ?? Number.POSITIVE_INFINITY) + maxPrefetchWaitMs;
  }

  /** Releases the whole buffer if its oldest job has waited `maxPrefetchWaitMs`. */
  expire(monotonicMs: number): void {
    if (this.nextDeadlineMs() > monotonicMs) return;
    // Jobs have slowed down, so the average is stale. Discarding it turns prefetching off until the next job finishes.
    this.#averageJobMs = Number.POSITIVE_INFINITY;
    this.releaseAll();
  }

  releaseAll(): void {
    for (const { run } of [...this.#buffered.values()]) this.release(run);
  }

  /** Call when a timer is cancelled or updated, since its buffered jobs may no longer be allowed to start. */
  releaseForTimer(timerIndex: number): void {
    if (this.#buffered.size === 0 || this.#deps.logWriter.state.timers.runningRuns.get(timerIndex) === 0) return;
    for (const { run } of this.#buffered.values()) if (run.timerIndex === timerIndex) this.release(run);
  }

  /** Returns a job to the queue. Does nothing if its release is already pending. */
  release(run: Run): void {
    if (this.#releasing.has(run.id)) return;
    this.#buffered.delete(run.token);
    this.#releasing.set(run.id, run);
    this.#deps.logWriter.propose([Kind.RUN_RELEASED, run.id, run.token]);
  }

  /** Discards all jobs without writing to the log. The next engine to lead recovers them. */
  clear(): void {
    this.#buffered = new SortedIntMap();
    this.#releasing.clear();
  }
}
