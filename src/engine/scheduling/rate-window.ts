/**
 * A queue's recent starts, for its `rate`. They're timed on the monotonic clock, so wall clock changes have no effect. They're also in the
 * log, from which the next leader picks up the count.
 *
 * A start counts from when its handler is called, which on a slow disk or in a busy process can be long after it's proposed. Until then,
 * it has a provisional time in the future.
 */

/** An unconfirmed start is assumed to have happened after this long, so that a suspended process can't block a queue forever. */
export const unconfirmedMs = 10_000;

/** A start that's confirmed within this long of its claim isn't worth another write, so the next leader counts it from the claim. */
export const maxUnloggedDelayMs = 50;

/** At most `count` starts in any `withinMs` window. */
interface Rate {
  readonly count: number;
  readonly withinMs: number;
}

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

  /** Replaces the confirmed starts with `startsMs`, which must be in ascending order. */
  reload(startsMs: readonly number[], nowMs: number): void {
    this.#startsMs.splice(0, this.#startsMs.findLastIndex((startMs) => startMs <= nowMs) + 1, ...startsMs);
  }

  /** Forgets a start that came from the log. Converting between clocks isn't exact, so `atMs` only has to be close. */
  remove(atMs: number): void {
    const at = this.#startsMs.findIndex((startMs) => Math.abs(startMs - atMs) <= maxUnloggedDelayMs);
    if (at !== -1) this.#startsMs.splice(at, 1);
  }

  /** Counts a start that's about to be proposed. */
  reserve({ withinMs }: Rate, nowMs: number): ConfirmStart {
    const startsMs = this.#startsMs;
    while (startsMs.length > 0 && (startsMs[0] as number) <= nowMs - withinMs) startsMs.shift();
    const provisionalMs = nowMs + unconfirmedMs;
    startsMs.push(provisionalMs);
    return (atMs) => {
      const at = startsMs.lastIndexOf(provisionalMs);
      if (at !== -1) startsMs.splice(at, 1);
      if (atMs !== undefined) startsMs.splice(startsMs.findLastIndex((otherMs) => otherMs <= atMs) + 1, 0, atMs);
    };
  }
}
