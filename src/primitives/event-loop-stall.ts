/** Handles deadlines that are noticed late because the process was suspended or its event loop was blocked. */

/** A process that's merely busy notices deadlines sooner than this. */
const minStallMs = 100;
const maxAllowanceMs = 1_000;

/**
 * Returns how long to defer a deadline that was noticed `lateMs` late, from 0 to 1,000 ms. This gives us time to read
 * any results that arrived during the stall.
 */
export function stallAllowanceMs(lateMs: number): number {
  return lateMs < minStallMs ? 0 : Math.min(lateMs, maxAllowanceMs);
}

/** Defers a queue of deadlines after a stall, so that pending results are read first. Times are monotonic. */
export class StallAllowance {
  #untilMs = 0;

  /** Returns when to call `dueUntilMs`, given that the earliest deadline is `dueMs`. */
  nextMs(dueMs: number): number {
    return Math.max(dueMs, this.#untilMs);
  }

  /**
   * Returns the time up to which deadlines should expire now, or 0 while they're still deferred. Later deadlines get
   * their own allowance, since the process may have stalled again.
   */
  dueUntilMs(dueMs: number, nowMs: number): number {
    if (dueMs > this.#untilMs) this.#untilMs = nowMs + stallAllowanceMs(nowMs - dueMs);
    return nowMs < this.#untilMs ? 0 : this.#untilMs;
  }
}
