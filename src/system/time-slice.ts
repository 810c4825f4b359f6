/**
 * Splits long-running work into slices and yields to the event loop between them, so that timers still fire on time.
 */

import type { Clock } from "../ports.ts";
import { systemClock, yieldToEventLoop } from "./system.ts";

const sliceMs = 2;
const maxSlicesPerIteration = 16;
/** A slice also ends after this many bytes, because a virtual clock doesn't advance on its own. */
const maxSliceBytes = 1024 * 1024;

/** Tracks the current slice of one long-running operation. */
export class TimeSlice {
  readonly #clock: Clock;
  #endMs: number;
  #bytes = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#endMs = clock.monotonicMs() + sliceMs;
  }

  /** True when it's time to call `next`. */
  get isOver(): boolean {
    return this.#bytes >= maxSliceBytes || this.#clock.monotonicMs() >= this.#endMs;
  }

  /** Records that `bytes` were processed, and returns `isOver`. */
  spend(bytes: number): boolean {
    this.#bytes += bytes;
    return this.isOver;
  }

  /** Yields to the event loop, then starts a new slice. */
  async next(): Promise<void> {
    await yieldToEventLoop();
    await resumedSlices.run(() => Promise.resolve());
    this.#endMs = this.#clock.monotonicMs() + sliceMs;
    this.#bytes = 0;
  }
}

/** Synchronous work that can be paused wherever it yields. */
export type SlicedWork<Result> = Generator<void, Result, void>;

/** Runs `work` without pausing. */
export function runAtOnce<Result>(work: SlicedWork<Result>): Result {
  for (;;) {
    const next = work.next();
    if (next.done) return next.value;
  }
}

/** Runs `work`, yielding to the event loop between slices of real time. */
export async function runInSlices<Result>(work: SlicedWork<Result>): Promise<Result> {
  const slice = new TimeSlice(systemClock());
  for (;;) {
    const next = work.next();
    if (next.done) return next.value;
    if (slice.isOver) await slice.next();
  }
}

/**
 * Spreads a burst of operations over several event loop iterations. Time slices only limit each operation on its own,
 * so thousands that start together would still block the loop for long enough to cost a cluster node its leadership.
 */
export class BurstLimiter {
  readonly #maxPerIteration: number;
  readonly #waiting: (() => void)[] = [];
  #startedCount = 0;

  constructor(maxPerIteration: number) {
    this.#maxPerIteration = maxPerIteration;
  }

  /** Calls `start` synchronously if this iteration has room for it, and otherwise in a later one, in order. */
  run<Result>(start: () => Promise<Result>): Promise<Result> {
    if (this.#startedCount === this.#maxPerIteration)
      return new Promise<void>((resolve) => this.#waiting.push(resolve)).then(start);
    if (this.#startedCount++ === 0) void this.#drain();
    return start();
  }

  async #drain(): Promise<void> {
    while (this.#startedCount > 0) {
      await yieldToEventLoop();
      const admitted = this.#waiting.splice(0, this.#maxPerIteration);
      this.#startedCount = admitted.length;
      for (const resolve of admitted) resolve();
    }
  }
}

/** Operations take turns, so that an event loop iteration doesn't get longer with each one that's in progress. */
const resumedSlices = new BurstLimiter(maxSlicesPerIteration);
