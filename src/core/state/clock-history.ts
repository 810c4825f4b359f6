/**
 * The wall time in which the log was written, as spans. Between two spans the clock jumped: the machine was off or asleep, or its clock was
 * set. When a clock turns out to have been wrong, the spans tell which due times were handled, and which the clock jumped over. `apply`
 * does not use them, so the digest of a state leaves them out.
 *
 *     ──[ 2026-03 … 2026-12-20 13:00 ]─────────────[ 2027-12-20 13:00 … 13:01 ]──▶    a year ahead for a minute
 *                                     [ 13:01 … ]                                     corrected: the current span
 */

import { formatInstant } from "../time/instant.ts";

/** From one instant to another, both included. */
export interface Span {
  readonly fromMs: number;
  readonly toMs: number;
}

/**
 * A leap of the clock may be a mistake until it has lasted this long. Until then it decides nothing that cannot be
 * undone.
 */
export const leapLastsMs = 60_000;

/** A clock may be this far behind the log and still be trusted. */
export const clockToleranceMs = 60_000;

/** A clock before 2015 was never set. Boards without an RTC typically start in 1970, 2000 or 2010. */
const earliestPlausibleMs = 1_420_070_400_000;

/** Present in the state while the clock is earlier than the log. See `apply-clock.ts`. */
export interface Distrust {
  /** The clock is trusted again when it reaches this time. */
  readonly untilMs: number;
  /** The sum of all steps that provisional deadlines have followed. */
  readonly shiftMs: number;
  /** Slots of the timers, and IDs of the retrying runs, whose deadlines are provisional. */
  readonly timers: Set<number>;
  readonly runs: Set<number>;
}

/** A `Distrust` as snapshots store it. */
export type DistrustFields = readonly [untilMs: number, shiftMs: number, timers: number[], runs: number[]];

/** Returns a copy that later records don't change. */
export function distrustFields({ untilMs, shiftMs, timers, runs }: Distrust): DistrustFields {
  return [untilMs, shiftMs, [...timers], [...runs]];
}

/** Returns the time that a clock showing `nowMs` has to reach before this log can trust it, or undefined if it already can. */
export function distrustedUntilMs(
  { distrust, atMs }: { readonly distrust: Distrust | undefined; readonly atMs: number },
  nowMs: number,
): number | undefined {
  const untilMs = distrust?.untilMs ?? (atMs || earliestPlausibleMs);
  return nowMs < untilMs - (distrust === undefined ? clockToleranceMs : 0) ? untilMs : undefined;
}

/** The warning in the log, `kron runtime status` and `kron doctor`. */
export function distrustText(untilMs: number): string {
  return `The clock looks wrong: it should be ${formatInstant(untilMs)} or later. Scheduled work is waiting for it`;
}

/** What to do about `distrustText`. */
export const distrustHint = "Set the clock. If it's already right, run `kron runtime trust-clock`";

/** Shorter leaps are believed at once. */
const doubtMsMin = 86_400_000;
/** Shorter gaps are ignored. */
const gapMsMin = 60_000;
const spansMax = 16;

/** Spans of wall time. Changed by `apply` alone. */
export class LivedTime {
  /** In the order of the log; the last one is still growing. */
  #spans: Span[] = [];

  /** All of them; the last one ends at the latest entry, or later where the clock was set back within it. */
  get spans(): readonly Span[] {
    return this.#spans;
  }

  /** Restores the result of `spans`. */
  restore(spans: readonly Span[]): void {
    this.#spans = [...spans];
  }

  /** The clock went from `beforeMs` (0 at the beginning of the log) to `atMs` at once. */
  leap(beforeMs: number, atMs: number): void {
    // The time before the first span is unknown, so all of it counts.
    const first = beforeMs === 0 ? { fromMs: atMs, toMs: atMs } : { fromMs: 0, toMs: beforeMs };
    const current = this.#spans.pop() ?? first;
    const toMs = Math.max(current.toMs, beforeMs);
    if (atMs >= current.fromMs && atMs < toMs + gapMsMin) this.#spans.push({ fromMs: current.fromMs, toMs });
    else this.#spans.push({ fromMs: current.fromMs, toMs }, { fromMs: atMs, toMs: atMs });
    if (this.#spans.length > spansMax) this.#joinClosest();
  }

  /** Returns the latest span that reaches into the future, as seen from `nowMs`. */
  latestAheadOf(nowMs: number): Span | undefined {
    return this.#spans.findLast(({ toMs }) => toMs > nowMs + clockToleranceMs);
  }

  /**
   * Whether the last leap undid an earlier leap forward: the clock is no earlier than it would be if it had kept running from before that
   * leap. A clock that lands in a time it has already shown hasn't returned, it has gone back.
   */
  get hasReturned(): boolean {
    const current = this.#spans.at(-1);
    if (current === undefined || current.toMs > current.fromMs) return false;
    let expectedMs: number | undefined;
    for (const { fromMs, toMs } of this.#spans.slice(0, -1)) {
      if (fromMs > current.fromMs) expectedMs = (expectedMs ?? Number.POSITIVE_INFINITY) + toMs - fromMs;
      else if (toMs >= earliestPlausibleMs) expectedMs = Math.max(expectedMs ?? 0, toMs);
    }
    return expectedMs !== undefined && expectedMs <= current.fromMs + clockToleranceMs;
  }

  /**
   * The reliable wall time: `nowMs`, or the time before a leap of a day or more in the last minute. `latestMs`: time of
   * the latest entry.
   */
  settledMs(latestMs: number, nowMs: number): number {
    const current = this.#spans.at(-1);
    if (current === undefined) return nowMs;
    if (nowMs - latestMs >= doubtMsMin) return latestMs;
    if (nowMs - current.fromMs >= leapLastsMs) return nowMs;
    const believed = this.#spans.filter((span, at) => span.toMs < current.fromMs && !this.#wasShortMistake(at));
    const beforeMs = Math.max(0, ...believed.map(({ toMs }) => toMs));
    return beforeMs > 0 && current.fromMs - beforeMs >= doubtMsMin ? beforeMs : nowMs;
  }

  /** Whether the clock was set back after the span `at`, which had not lasted. The same mistake again must not confirm it. */
  #wasShortMistake(at: number): boolean {
    const [{ fromMs, toMs }, ...later] = this.#spans.slice(at) as [Span, ...Span[]];
    return toMs - fromMs < leapLastsMs && later.some((span) => span.fromMs < fromMs);
  }

  /** Joins the two closest spans, except the last two. */
  #joinClosest(): void {
    const latest = this.#spans.splice(-2);
    const spans = this.#spans.sort((one, other) => one.fromMs - other.fromMs);
    const gaps = spans.slice(1).map(({ fromMs }, index) => fromMs - (spans[index] as Span).toMs);
    const at = gaps.indexOf(Math.min(...gaps));
    const [one, other] = spans.slice(at, at + 2) as [Span, Span];
    spans.splice(at, 2, { fromMs: one.fromMs, toMs: Math.max(one.toMs, other.toMs) });
    spans.push(...latest);
  }
}
