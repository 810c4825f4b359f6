/**
 * The recent starts of a queue or a group. They're timed on the monotonic clock, so wall clock changes have no effect.
 * They're also in the log, from which the next leader picks up the count.
 *
 * A start counts from when its handler is called, which on a slow disk or in a busy process can be long after it's
 * proposed. Until then, it has a provisional time in the future.
 */

import type { Rate } from "../../core/policy/queue.ts";

/**
 * An unconfirmed start is assumed to have happened after this long, so that a suspended process can't block a queue
 * forever.
 */
export const unconfirmedMs = 10_000;

/**
 * A start that's confirmed within this long of its claim isn't worth another write, so the next leader counts it from
 * the claim.
 */
export const maxUnloggedDelayMs = 50;

/** Call once, with the monotonic time at which an attempt really started, or undefined if it didn't. */
export type ConfirmStart = (atMs: number | undefined) => void;

/** A sliding window of start times. */
export class RateWindow {
  readonly #startsMs: number[];

  /** `startsMs` must be in ascending order. */
  constructor(startsMs: number[]) {
    this.#startsMs = startsMs;
  }

  /** Returns the earliest time at which `rate` allows another start. */
  opensAtMs({ count, withinMs }: Rate): number {
    return (this.#startsMs.at(-count) ?? Number.NEGATIVE_INFINITY) + withinMs;
  }

  /** Returns when the last start leaves the window. */
  expiresAtMs({ withinMs }: Rate): number {
    return (this.#startsMs.at(-1) ?? Number.NEGATIVE_INFINITY) + withinMs;
  }

  /** Replaces the confirmed starts with `startsMs`, which must be in ascending order. */
  reload(startsMs: readonly number[], nowMs: number): void {
    this.#startsMs.splice(0, this.#startsMs.findLastIndex((startMs) => startMs <= nowMs) + 1, ...startsMs);
  }

  /** Forgets a start that came from the log. Converting between clocks isn't exact, so `atMs` only has to be close. */
  #remove(atMs: number): void {
    const at = this.#startsMs.findIndex((startMs) => Math.abs(startMs - atMs) <= maxUnloggedDelayMs);
    if (at !== -1) this.#startsMs.splice(at, 1);
  }

  /** Counts a start that's about to be proposed or, with `loggedAtMs`, makes one from the log provisional again. */
  reserve({ withinMs }: Rate, nowMs: number, loggedAtMs?: number): ConfirmStart {
    if (loggedAtMs !== undefined) this.#remove(loggedAtMs);

    const startsMs = this.#startsMs;
    while (startsMs.length > 0 && (startsMs[0] as number) <= nowMs - withinMs) startsMs.shift();

    const provisionalMs = nowMs + unconfirmedMs;
    startsMs.push(provisionalMs);

    return (atMs) => {
      const at = startsMs.lastIndexOf(provisionalMs);
      if (
        at !== -1 &&
        atMs !== undefined &&
        atMs <= provisionalMs &&
        (at === 0 || (startsMs[at - 1] as number) <= atMs)
      ) {
        // Starts are usually confirmed in order, so nothing has to move.
        startsMs[at] = atMs;
        return;
      }

      if (at !== -1) startsMs.splice(at, 1);
      if (atMs !== undefined) startsMs.splice(startsMs.findLastIndex((otherMs) => otherMs <= atMs) + 1, 0, atMs);
    };
  }
}
