/** Deadlines that are noticed late, because the process was stopped or its event loop was blocked. */

/** A process that is merely busy notices them earlier. */
const lateMsMin = 100;
const readMsMax = 1_000;

/**
 * How long to read results before a deadline takes effect that was noticed `lateMs` after its time, from 0 to 1,000 ms. They may have come
 * in time.
 */
export function readingMs(lateMs: number): number {
  return lateMs < lateMsMin ? 0 : Math.min(lateMs, readMsMax);
}

/** The time for reading results before deadlines take effect that are in a queue. Times are monotonic. */
export class ReadingTime {
  #untilMs = 0;

  /** When to call `dueUntilMs`, if the earliest deadline is at `dueMs`. */
  nextMs(dueMs: number): number {
    return Math.max(dueMs, this.#untilMs);
  }

  /**
   * Deadlines up to the returned time take effect now; it is 0 while results are read. Later deadlines get a time of their own, as the
   * process may have stood still again.
   */
  dueUntilMs(dueMs: number, nowMs: number): number {
    if (dueMs > this.#untilMs) this.#untilMs = nowMs + readingMs(nowMs - dueMs);
    return nowMs < this.#untilMs ? 0 : this.#untilMs;
  }
}
