/**
 * Prefetching keeps slots busy when jobs finish faster than the log can commit.
 *
 * An attempt can't execute until its start record is durable, so a freed slot would otherwise sit idle for a full log write. The scheduler
 * commits more starts than there are slots, and this module buffers the surplus until a slot frees up.
 *
 * The trade-off is that the log already shows a buffered job as running. No other process can claim it, and a crash counts as an
 * interruption even though its handler was never called. To bound the delay, we release the whole buffer back to the queue once its oldest
 * job has waited `prefetchWaitMs`. Releasing a job doesn't use up an attempt.
 *
 * In this file, "job" means any run that passes `canStartAhead`.
 */

import type { TimerDefinition } from "../../core/model/definition.ts";
import { Kind } from "../../core/model/record.ts";
import type { Run } from "../../core/model/run.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import type { Clock } from "../../ports.ts";
import { BusyMap, NumberMap } from "../../primitives/churn-map.ts";
import type { Ledger } from "../log-writer.ts";

const prefetchMax = 512;
/** How long `begin` may keep starting jobs before it yields to the event loop. */
export const turnMsMax = 5;
/** How long the oldest job may stay buffered before the whole buffer is released. */
export const prefetchWaitMs = 100;
/**
 * Jobs shorter than this tend to finish in bursts, so they get a minimum prefetch depth even on a fast disk. Longer jobs lose little by
 * waiting for a write.
 */
const shortJobMs = 25;
/** That minimum depth: the fraction of slots that short jobs may free in a single event loop iteration. */
const togetherShare = 1 / 4;
/** Weight of the newest sample in `#jobMs`. */
const share = 1 / 8;

/** Whether this kind of timer is eligible for prefetching. The scheduler applies further conditions to each run. */
export function canStartAhead(definition: TimerDefinition): boolean {
  const { kind } = definition.target;
  return kind === "task" || (kind === "callback" && (definition.overlap === "allow" || isOneShot(definition)));
}

/** The dependencies of `Prefetch`. */
export interface PrefetchParts {
  readonly ledger: Ledger;
  readonly clock: Clock;
  /** Checked when a start commits. If prefetching has been disabled since it was proposed, the job is released instead of buffered. */
  readonly mayWait: () => boolean;
  /** Whether the runtime is below its concurrency limit. */
  readonly hasSlot: () => boolean;
  /** Whether the run's timer is below its own concurrency limit. */
  readonly hasOwnSlot: (run: Run) => boolean;
  /** Takes a slot and executes the job. `monotonicMs` is the current time, passed along to save a clock read. */
  readonly begin: (run: Run, monotonicMs: number) => void;
}

/** Holds jobs whose start is committed until a slot is free. */
export class Prefetch {
  readonly #parts: PrefetchParts;
  /** Keyed by fencing token, so iteration follows log order. */
  #waiting = new NumberMap<{ readonly run: Run; readonly sinceMs: number }>();
  /** Shared by all jobs in the log entry being applied, so we read the clock once per entry. */
  #addedMs: number | undefined;
  /** Jobs whose release is proposed but not yet committed, keyed by run ID. The log still shows them as running. */
  readonly #returning = new BusyMap<number, Run>();
  /** Exponential moving average. Infinity means there is no sample, which makes `room` zero. */
  #jobMs = Number.POSITIVE_INFINITY;
  /** Stays true while `begin` is yielding to the event loop. */
  #isBeginning = false;
  #lastToken = 0;
  #isPaused = false;

  constructor(parts: PrefetchParts) {
    this.#parts = parts;
  }

  get size(): number {
    return this.#waiting.size + this.#returning.size;
  }

  has(run: Run): boolean {
    return this.size > 0 && (this.#waiting.get(run.token) !== undefined || this.#returning.has(run.id));
  }

  /**
   * Returns how many starts to commit on top of `slots`: enough to keep them busy for one log write, or to refill them after a burst of
   * short jobs, whichever is more. Jobs already in the buffer are not subtracted.
   */
  room(slots: number): number {
    const part = Math.max(this.#parts.ledger.writeMs / this.#jobMs, this.#jobMs < shortJobMs ? togetherShare : 0);
    return Math.min(prefetchMax, Math.floor(slots * part));
  }

  /** Call for every attempt that starts in this runtime, prefetched or not, so `begin` can tell when a job has been overtaken. */
  noteBegun({ token }: Run): void {
    this.#lastToken = token;
  }

  /** `tookMs` must be positive, because `room` divides by the average. */
  noteJob(tookMs: number): void {
    this.#jobMs = this.#jobMs === Number.POSITIVE_INFINITY ? tookMs : this.#jobMs + (tookMs - this.#jobMs) * share;
  }

  /** Accepts a job whose start has just committed. */
  add(run: Run): void {
    this.#addedMs ??= this.#parts.clock.monotonicMs();
    if (this.#parts.mayWait()) this.#waiting.set(run.token, { run, sinceMs: this.#addedMs });
    else this.giveBack(run);
  }

  /** Call once the log no longer shows the job as running, either because its release committed or because another record ended it. */
  drop(run: Run): void {
    this.#waiting.delete(run.token);
    this.#returning.delete(run.id);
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
    this.#addedMs = undefined;
    if (this.#waiting.size > 0) this.begin();
  }

  /** Executes buffered jobs until none has a free slot, yielding to the event loop every `turnMsMax`. */
  begin(): void {
    // A synchronous handler finishes during the call that starts it, which reenters this method. Hundreds of nested calls would overflow
    // the stack.
    if (this.#isBeginning || this.#isPaused) return;
    this.#isBeginning = true;
    const { clock, begin } = this.#parts;
    let untilMs: number | undefined;
    for (let run = this.#next(); run !== undefined; run = this.#next()) {
      const monotonicMs = clock.monotonicMs();
      untilMs ??= monotonicMs + turnMsMax;
      if (monotonicMs > untilMs) {
        clock.wakeAfter(0, () => this.#continue());
        return;
      }
      // Attempts must start in fencing token order. A job that was overtaken goes back to the queue to get a new token.
      if (run.token < this.#lastToken) this.giveBack(run);
      else {
        this.#waiting.delete(run.token);
        begin(run, monotonicMs);
      }
    }
    this.#isBeginning = false;
  }

  /** Returns the oldest job that can start now. Skips timers at their concurrency limit to avoid head-of-line blocking. */
  #next(): Run | undefined {
    const { hasSlot, hasOwnSlot } = this.#parts;
    const first = this.#waiting.first()?.run;
    if (first === undefined || !hasSlot()) return undefined;
    if (hasOwnSlot(first)) return first;
    for (const { run } of this.#waiting.values()) if (run.slot !== first.slot && hasOwnSlot(run)) return run;
    return undefined;
  }

  #continue(): void {
    this.#isBeginning = false;
    this.begin();
  }

  /** Returns the monotonic time at which `expire` is next due, or Infinity if the buffer is empty. */
  nextEndMs(): number {
    return (this.#waiting.first()?.sinceMs ?? Number.POSITIVE_INFINITY) + prefetchWaitMs;
  }

  /** Releases the whole buffer if its oldest job has waited `prefetchWaitMs`. */
  expire(monotonicMs: number): void {
    if (this.nextEndMs() > monotonicMs) return;
    // Jobs have slowed down, so the average is stale. Discarding it turns prefetching off until the next job finishes.
    this.#jobMs = Number.POSITIVE_INFINITY;
    this.giveAllBack();
  }

  giveAllBack(): void {
    for (const { run } of [...this.#waiting.values()]) this.giveBack(run);
  }

  /** Call when a timer is cancelled or updated, since its buffered jobs may no longer be allowed to start. */
  giveBackOf(slot: number): void {
    if (this.#waiting.size === 0 || this.#parts.ledger.state.timers.runningRuns.get(slot) === 0) return;
    for (const { run } of this.#waiting.values()) if (run.slot === slot) this.giveBack(run);
  }

  /** Returns a job to the queue. Does nothing if its release is already pending. */
  giveBack(run: Run): void {
    if (this.#returning.has(run.id)) return;
    this.#waiting.delete(run.token);
    this.#returning.set(run.id, run);
    this.#parts.ledger.propose([Kind.RUN_RELEASED, run.id, run.token]);
  }

  /** Discards all jobs without writing to the log. The next engine to lead recovers them. */
  clear(): void {
    this.#waiting = new NumberMap();
    this.#returning.clear();
  }
}
