/**
 * Prefetch: if jobs end sooner than the log can record the next starts, more of them are started in the log than can be executed at a
 * time. The others wait here for a slot, so that the slots need not wait for the disk.
 * Here, jobs are also the runs of a callback that is a one-shot, or whose runs may overlap.
 *
 * A job that gets no slot soon is given back to the queue, where other processes can take it. A crash counts as an interruption for the
 * jobs that wait here, too.
 */

import type { TimerDefinition } from "../../core/model/definition.ts";
import { Kind } from "../../core/model/record.ts";
import type { Run } from "../../core/model/run.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import type { Clock } from "../../ports.ts";
import { BusyMap, NumberMap } from "../../primitives/churn-map.ts";
import type { Ledger } from "../log-writer.ts";

/** The most jobs that wait here. */
const prefetchMax = 512;
/** After this time, jobs begin in the next turn of the event loop, as other work of the process has to come between. */
export const turnMsMax = 5;
/** How long a job waits here. */
export const prefetchWaitMs = 100;
/** Of jobs shorter than this, this share may end in one turn of the event loop. Longer ones lose little by waiting for a write. */
const shortJobMs = 25;
const togetherShare = 1 / 4;
/** The weight of the latest job in the average. */
const share = 1 / 8;

/** Whether runs of such a timer can be started ahead. */
export function canStartAhead(definition: TimerDefinition): boolean {
  const { kind } = definition.target;
  return kind === "task" || (kind === "callback" && (definition.overlap === "allow" || isOneShot(definition)));
}

/** What `Prefetch` needs from its owner. */
export interface PrefetchParts {
  readonly ledger: Ledger;
  readonly clock: Clock;
  /** Whether jobs may wait here, and not only go back. */
  readonly mayWait: () => boolean;
  /** Whether this runtime has a free slot. */
  readonly hasSlot: () => boolean;
  /** Whether the timer of the run has one. */
  readonly hasOwnSlot: (run: Run) => boolean;
  /** Executes a job, which takes a slot. `monotonicMs`: the current time on the monotonic clock. */
  readonly begin: (run: Run, monotonicMs: number) => void;
}

/** Jobs whose attempt has begun in the log and waits for a slot. */
export class Prefetch {
  readonly #parts: PrefetchParts;
  /** By fencing token, which is their order in the log. */
  #waiting = new NumberMap<{ readonly run: Run; readonly sinceMs: number }>();
  /** When the jobs of the current entry were added. */
  #addedMs: number | undefined;
  /** Jobs that are given back, until this is in the log. */
  readonly #returning = new BusyMap<number, Run>();
  /** How long jobs take, a moving average. */
  #jobMs = Number.POSITIVE_INFINITY;
  /** Whether jobs are beginning, or will in the next turn. */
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

  /** How many more jobs than slots should be started in the log: as many as `slots` slots execute during a write, or end together. */
  room(slots: number): number {
    const part = Math.max(this.#parts.ledger.writeMs / this.#jobMs, this.#jobMs < shortJobMs ? togetherShare : 0);
    return Math.min(prefetchMax, Math.floor(slots * part));
  }

  /** Notes an attempt that begins in this runtime. */
  noteBegun({ token }: Run): void {
    this.#lastToken = token;
  }

  /** Notes how long a job has taken, more than 0. */
  noteJob(tookMs: number): void {
    this.#jobMs = this.#jobMs === Number.POSITIVE_INFINITY ? tookMs : this.#jobMs + (tookMs - this.#jobMs) * share;
  }

  /** Takes a job whose start is in the log. */
  add(run: Run): void {
    this.#addedMs ??= this.#parts.clock.monotonicMs();
    if (this.#parts.mayWait()) this.#waiting.set(run.token, { run, sinceMs: this.#addedMs });
    else this.giveBack(run);
  }

  /** Removes a job that another record has ended, or that was given back. */
  drop(run: Run): void {
    this.#waiting.delete(run.token);
    this.#returning.delete(run.id);
  }

  /** Begins no job until `resume`. An entry may also start runs that have their slot, and these must take it first. */
  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#addedMs = undefined;
    if (this.#waiting.size > 0) this.begin();
  }

  /** Executes jobs while there are free slots. */
  begin(): void {
    // A function may end during the call that begins it, and hundreds of such calls in each other would not fit on the stack.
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
      // Attempts begin in the order of their fencing tokens, so one that was overtaken needs a new token.
      if (run.token < this.#lastToken) this.giveBack(run);
      else {
        this.#waiting.delete(run.token);
        begin(run, monotonicMs);
      }
    }
    this.#isBeginning = false;
  }

  /** The first job that has a slot. The runs of a full timer hold up no others. */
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

  /** When the first job has waited long enough, on the monotonic clock; Infinity if none waits. */
  nextEndMs(): number {
    return (this.#waiting.first()?.sinceMs ?? Number.POSITIVE_INFINITY) + prefetchWaitMs;
  }

  /** Gives all jobs back if one has waited too long. */
  expire(monotonicMs: number): void {
    if (this.nextEndMs() > monotonicMs) return;
    // Jobs take longer now. How long is known when the next one has ended.
    this.#jobMs = Number.POSITIVE_INFINITY;
    this.giveAllBack();
  }

  /** Gives all jobs back to the queue. */
  giveAllBack(): void {
    for (const { run } of [...this.#waiting.values()]) this.giveBack(run);
  }

  /** Gives back the runs of a timer that was cancelled or changed, as they may no longer begin. */
  giveBackOf(slot: number): void {
    if (this.#waiting.size === 0 || this.#parts.ledger.state.timers.runningRuns.get(slot) === 0) return;
    for (const { run } of this.#waiting.values()) if (run.slot === slot) this.giveBack(run);
  }

  /** Gives a job back to the queue. */
  giveBack(run: Run): void {
    if (this.#returning.has(run.id)) return;
    this.#waiting.delete(run.token);
    this.#returning.set(run.id, run);
    this.#parts.ledger.propose([Kind.RUN_RELEASED, run.id, run.token]);
  }

  /** Forgets all jobs: another engine decides about them. */
  clear(): void {
    this.#waiting = new NumberMap();
    this.#returning.clear();
  }
}
