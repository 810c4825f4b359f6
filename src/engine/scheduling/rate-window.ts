/**
 * The recent starts of a queue or a group. They're timed on the monotonic clock, so wall clock changes have no effect.
 * They're also in the log, from which the next leader picks up the count.
 *
 * A start counts from when it's logged. While it's being written it holds a place in the window, so a slow disk can't
 * release a burst.
 */

import type { Rate } from "../../core/policy/queue.ts";

/** A sliding window of start times. */
export class RateWindow {
  #startsMs: number[];
  #proposedCount = 0;

  /** `startsMs` must be in ascending order. */
  constructor(startsMs: number[]) {
    this.#startsMs = startsMs;
  }

  /** Returns the earliest time at which `rate` allows another start, or Infinity if that depends on a proposed one. */
  opensAtMs({ count, withinMs }: Rate): number {
    if (this.#proposedCount >= count) return Number.POSITIVE_INFINITY;
    return (this.#startsMs.at(this.#proposedCount - count) ?? Number.NEGATIVE_INFINITY) + withinMs;
  }

  /** Returns when the last start leaves the window, or Infinity while one is proposed. */
  expiresAtMs({ withinMs }: Rate): number {
    if (this.#proposedCount > 0) return Number.POSITIVE_INFINITY;
    return (this.#startsMs.at(-1) ?? Number.NEGATIVE_INFINITY) + withinMs;
  }

  /** Replaces the logged starts with `startsMs`, which must be in ascending order. */
  reload(startsMs: number[]): void {
    this.#startsMs = startsMs;
  }

  /** Holds a place for a start that's about to be proposed, until `settle`. */
  reserve({ withinMs }: Rate, nowMs: number): void {
    const startsMs = this.#startsMs;
    while (startsMs.length > 0 && (startsMs[0] as number) <= nowMs - withinMs) startsMs.shift();

    this.#proposedCount += 1;
  }

  /** Counts a proposed start from `nowMs` if it was logged, and otherwise frees its place. */
  settle(isLogged: boolean, nowMs: number): void {
    this.#proposedCount -= 1;
    if (isLogged) this.#startsMs.push(nowMs);
  }
}
