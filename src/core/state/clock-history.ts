/**
 * The spans of wall-clock time during which the log was written. Between two spans the clock jumped, because the
 * machine was off or asleep, or its clock was set. When a clock turns out to have been wrong, the spans show which due
 * times were handled and which it skipped. `apply` never bases a decision on them, so the state digest leaves them out.
 *
 *     ──[ 2026-03 … 2026-12-20 13:00 ]─────────────[ 2027-12-20 13:00 … 13:01 ]──▶    a year ahead for a minute
 *                                     [ 13:01 … ]                                     corrected: the current span
 */

import { formatInstant } from "../time/instant.ts";

/** An inclusive time range. */
export interface Span {
  readonly fromMs: number;
  readonly toMs: number;
}

/**
 * Treat a forward clock step as suspect until it has persisted this long. Until then, nothing irreversible may depend
 * on it.
 */
export const stepConfirmMs = 60_000;

/** A clock may be this far behind the log and still be trusted. */
export const clockToleranceMs = 60_000;

/** A clock before 2015 was never set. Boards without an RTC typically start in 1970, 2000 or 2010. */
const earliestPlausibleMs = 1_420_070_400_000;

/** Present in the state while the clock is earlier than the log. See `apply-clock.ts`. */
export interface UntrustedClock {
  /** The clock is trusted again when it reaches this time. */
  readonly untilMs: number;
  /** The sum of all steps that provisional deadlines have followed. */
  readonly shiftMs: number;
  /** The item indexes and retrying run IDs whose deadlines are provisional. */
  readonly items: Set<number>;
  readonly runs: Set<number>;
}

/** An `UntrustedClock` as snapshots store it. */
export type UntrustedClockFields = readonly [untilMs: number, shiftMs: number, timers: number[], runs: number[]];

/** Returns a copy that later records don't change. */
export function untrustedClockFields({ untilMs, shiftMs, items, runs }: UntrustedClock): UntrustedClockFields {
  return [untilMs, shiftMs, [...items], [...runs]];
}

/** Returns the time that a clock showing `nowMs` must reach to be trusted, or undefined if it's already trusted. */
export function distrustedUntilMs(
  { untrustedClock, atMs }: { readonly untrustedClock: UntrustedClock | undefined; readonly atMs: number },
  nowMs: number,
): number | undefined {
  const untilMs = untrustedClock?.untilMs ?? (atMs || earliestPlausibleMs);
  const toleranceMs = untrustedClock === undefined ? clockToleranceMs : 0;
  return nowMs < untilMs - toleranceMs ? untilMs : undefined;
}

/** Formats the warning shown in the log, `kron runtime status`, and `kron doctor`. */
export function formatUntrustedClockWarning(untilMs: number): string {
  return `The clock looks wrong: it should be ${formatInstant(untilMs)} or later. Scheduled work is waiting for it`;
}

/** The hint that goes with `formatUntrustedClockWarning`. */
export const untrustedClockHint = "Set the clock. If it's already right, run `kron runtime trust-clock`";

/** Smaller steps are trusted immediately. */
const minSuspectStepMs = 86_400_000;
/** Shorter gaps are ignored. */
const minGapMs = 60_000;
const maxSpans = 16;

/** The spans of wall-clock time that the log covers. Only `apply` modifies this. */
export class ClockHistory {
  /** In log order, except that `#mergeClosest` sorts the older ones by time. The last span is still growing. */
  #spans: Span[] = [];

  /** The last span implicitly extends to the latest entry, or beyond it if the clock was set back within the span. */
  get spans(): readonly Span[] {
    return this.#spans;
  }

  /**
   * A clock that's earlier than this was never set, because the log didn't exist yet. The log's latest time would be a
   * tighter bound, but a clock that was ahead may have written it.
   */
  get unsetBeforeMs(): number {
    const timesMs = this.#spans.map(({ fromMs }) => fromMs).filter((ms) => ms >= earliestPlausibleMs);
    return timesMs.length === 0 ? earliestPlausibleMs : Math.min(...timesMs) - clockToleranceMs;
  }

  /** Restores the result of `spans`. */
  restore(spans: readonly Span[]): void {
    this.#spans = [...spans];
  }

  /** Records a clock step from `beforeMs` (0 at the start of the log) to `atMs`. */
  recordStep(beforeMs: number, atMs: number): void {
    // We know nothing about the time before the first span, so assume that the log covers all of it.
    const first = beforeMs === 0 ? { fromMs: atMs, toMs: atMs } : { fromMs: 0, toMs: beforeMs };
    const current = this.#spans.pop() ?? first;
    const toMs = Math.max(current.toMs, beforeMs);
    if (atMs >= current.fromMs && atMs < toMs + minGapMs) this.#spans.push({ fromMs: current.fromMs, toMs });
    else this.#spans.push({ fromMs: current.fromMs, toMs }, { fromMs: atMs, toMs: atMs });
    if (this.#spans.length > maxSpans) this.#mergeClosest();
  }

  /** Returns the latest span that reaches into the future, as seen from `nowMs`. */
  latestAheadOf(nowMs: number): Span | undefined {
    return this.#spans.findLast(({ toMs }) => toMs > nowMs + clockToleranceMs);
  }

  /**
   * Whether the last step undid an earlier forward step: the clock is no earlier than it would be if it had kept
   * running from before that step. Landing on a time that the log already covers counts as a step back instead.
   */
  get isStepUndone(): boolean {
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
   * Returns the trusted time. That's `nowMs`, unless the clock stepped forward by a day or more within the last minute,
   * in which case it's the time before the step. `latestMs` is the latest entry's timestamp.
   */
  trustedNowMs(latestMs: number, nowMs: number): number {
    const current = this.#spans.at(-1);
    if (current === undefined) return nowMs;
    if (nowMs - latestMs >= minSuspectStepMs) return latestMs;
    if (nowMs - current.fromMs >= stepConfirmMs) return nowMs;

    const trusted = this.#spans.filter((span, at) => span.toMs < current.fromMs && !this.#isErroneousSpan(at));
    const beforeMs = Math.max(0, ...trusted.map(({ toMs }) => toMs));
    return beforeMs > 0 && current.fromMs - beforeMs >= minSuspectStepMs ? beforeMs : nowMs;
  }

  /**
   * Whether span `at` was brief and the clock was later set back past it. Repeating the same error mustn't confirm it.
   */
  #isErroneousSpan(at: number): boolean {
    const [{ fromMs, toMs }, ...later] = this.#spans.slice(at) as [Span, ...Span[]];
    return toMs - fromMs < stepConfirmMs && later.some((span) => span.fromMs < fromMs);
  }

  /** Merges the two closest spans, leaving the last two alone. */
  #mergeClosest(): void {
    const latest = this.#spans.splice(-2);
    const spans = this.#spans.sort((a, b) => a.fromMs - b.fromMs);
    const gaps = spans.slice(1).map(({ fromMs }, index) => fromMs - (spans[index] as Span).toMs);
    const at = gaps.indexOf(Math.min(...gaps));

    const [earlier, later] = spans.slice(at, at + 2) as [Span, Span];
    spans.splice(at, 2, { fromMs: earlier.fromMs, toMs: Math.max(earlier.toMs, later.toMs) });
    spans.push(...latest);
  }
}
