/**
 * Checks that each of a timer's occurrences has exactly one outcome. The model knows only the interval between due
 * times, and when the schedule changed. Within each period under one schedule, the due times with outcomes must be
 * consecutive, from the first one after the period starts up to the next due time or the next schedule change.
 */

import type { Rule } from "./facts.ts";

/** A range of due times that have an outcome. */
interface AccountedRange {
  readonly firstMs: number;
  readonly lastMs: number;
  readonly count: number;
  /** The log time of the outcome, which determines the period it belongs to. */
  readonly dueMs: number;
  /** The run ID, or a description of the missed or skipped range. */
  readonly label: string;
}

/** A period under one schedule. */
export interface Period {
  /** Undefined if there's no schedule, or it isn't known. */
  rule: Rule | undefined;
  /** The log time at which the period started, or undefined if that wasn't reported. */
  readonly fromMs: number | undefined;
}

/** One timer's occurrences. */
export class Occurrences {
  readonly #periods: Period[] = [];
  readonly #accounted = new Map<string, AccountedRange>();
  /** Run IDs by due time, across all schedules. Two runs with the same due time would share an idempotency key. */
  readonly #runAt = new Map<number, string>();
  /** When the timer's latest attempt started. */
  lastStartedMs = 0;
  /** The number of periods that were fully checked. */
  checked = 0;

  /** Starts a new period. */
  begin(rule: Rule | undefined, fromMs: number | undefined): Period {
    const period: Period = { rule, fromMs };
    this.#periods.push(period);
    return period;
  }

  /** Returns the preceding period. */
  before(period: Period): Period | undefined {
    return this.#periods[this.#periods.indexOf(period) - 1];
  }

  /** Undoes a `begin` that turned out not to change the schedule. */
  merge(period: Period): void {
    this.#periods.splice(this.#periods.indexOf(period), 1);
  }

  /** Records that an occurrence became a run. Returns a problem if it already had one. */
  recordRun(scheduledMs: number, dueMs: number, runId: string): string | undefined {
    if (this.#accounted.has(runId)) return undefined;
    this.#accounted.set(runId, { firstMs: scheduledMs, lastMs: scheduledMs, count: 1, dueMs, label: runId });
    const other = this.#runAt.get(scheduledMs);
    this.#runAt.set(scheduledMs, runId);
    return other === undefined ? undefined : `occurrence ${scheduledMs} has two runs: ${other} and ${runId}`;
  }

  /** Records missed or skipped occurrences. */
  recordMissed(outcome: string, firstMs: number, lastMs: number, count: number, dueMs: number): void {
    const label = `${outcome} ${firstMs} at ${dueMs}`;
    this.#accounted.set(label, { firstMs, lastMs, count, dueMs, label });
  }

  /**
   * Yields any inconsistencies. `nextMs` is the timer's next due time, if it has one, and includes up to `jitterMs` of
   * jitter.
   */
  *check(nextMs: number | undefined, jitterMs: number): Generator<string> {
    const all = [...this.#accounted.values()].sort((range, other) => range.firstMs - other.firstMs);
    // An outcome recorded in the same millisecond as a change belongs to the earlier period, if it fits there.
    let carriedOver: readonly AccountedRange[] = [];
    for (let i = 0; i < this.#periods.length; i++) {
      const { rule, fromMs } = this.#periods[i] as Period;
      const next = this.#periods[i + 1];
      const before = carriedOver;
      carriedOver = [];
      if (rule === undefined || fromMs === undefined || (next !== undefined && next.fromMs === undefined)) continue;
      const toMs = next?.fromMs ?? Number.POSITIVE_INFINITY;
      this.checked += 1;
      if (rule.kind === "grid") {
        const within = all.filter((range) => before.includes(range) || (range.dueMs > fromMs && range.dueMs <= toMs));
        const later = all.filter(({ dueMs }) => dueMs > toMs);
        carriedOver = yield* checkGrid(rule, fromMs, next, { within, later }, nextMs, jitterMs);
      }
      // A later request may reuse a pending run that hasn't started yet.
      const hasOccurred = this.lastStartedMs >= fromMs || all.some(({ dueMs }) => dueMs >= fromMs);
      if (rule.kind === "once" && next === undefined && nextMs === undefined && !hasOccurred) {
        yield `its only occurrence (${rule.key}) has no outcome and isn't scheduled`;
      }
    }
  }
}

type Grid = Extract<Rule, { kind: "grid" }>;

/** Yields problems, and returns the ranges that may belong to the next period instead. */
function* checkGrid(
  { stepMs, isAligned, key }: Grid,
  fromMs: number,
  next: Period | undefined,
  { within, later }: Record<"within" | "later", readonly AccountedRange[]>,
  nextMs: number | undefined,
  jitterMs: number,
): Generator<string, AccountedRange[]> {
  const toMs = next?.fromMs ?? Number.POSITIVE_INFINITY;
  const maxFirstMs = isAligned ? (Math.floor(fromMs / stepMs) + 1) * stepMs : fromMs + stepMs;
  let expectedMs: number | undefined;
  const carriedOver: AccountedRange[] = [];
  for (const range of within) {
    const { firstMs, lastMs, count, dueMs, label } = range;
    if (dueMs === toMs) {
      const isInstant = next?.rule?.key === `at ${firstMs}`;
      const fits = expectedMs === undefined ? !isInstant && firstMs <= maxFirstMs : firstMs === expectedMs;
      if (!fits) {
        carriedOver.push(range);
        continue;
      }
    }
    if (lastMs !== firstMs + (count - 1) * stepMs)
      yield `${label}: a count of ${count} doesn't match a range ending at ${lastMs} under ${key}`;
    if (isAligned && firstMs % stepMs !== 0) yield `${label}: ${firstMs} isn't a due time of ${key}`;
    if (expectedMs === undefined ? firstMs > maxFirstMs : firstMs > expectedMs) {
      yield `${expectedMs ?? maxFirstMs} has no outcome under ${key}; the next outcome is for ${firstMs} (${label})`;
    }
    if (expectedMs !== undefined && firstMs < expectedMs) {
      yield `${label}: ${firstMs} already has an outcome under ${key}; expected ${expectedMs}`;
    }
    expectedMs = lastMs + stepMs;
  }
  if (toMs !== Number.POSITIVE_INFINITY) {
    // A single due occurrence that a new cron expression has too stays due, and gets its outcome later.
    const dueMs = expectedMs ?? maxFirstMs;
    const isShared = next?.rule?.kind === "grid" && next.rule.isAligned && dueMs + stepMs > toMs;
    if (dueMs <= toMs && !(isShared && later.some(({ firstMs }) => firstMs === dueMs)))
      yield `${dueMs} has no outcome, but was due before ${key} ended at ${toMs}`;
  } else if (nextMs !== undefined) {
    if (nextMs > (expectedMs ?? maxFirstMs) + jitterMs || (expectedMs !== undefined && nextMs < expectedMs)) {
      yield `${expectedMs ?? maxFirstMs} has no outcome under ${key}, but the next due time is ${nextMs}`;
    }
  }
  return carriedOver;
}
