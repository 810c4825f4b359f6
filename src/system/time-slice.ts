/** Splits long-running work into slices and yields to the event loop between them, so that timers still fire on time. */

import type { Clock } from "../ports.ts";
import { yieldToEventLoop } from "./system.ts";

const sliceMs = 2;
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
    this.#endMs = this.#clock.monotonicMs() + sliceMs;
    this.#bytes = 0;
  }
}
