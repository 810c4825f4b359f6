/**
 * Counts runs for stats and metrics. It consumes log records rather than events, which keeps the cost to tens of
 * nanoseconds each.
 */

import type { ClockSteps, Lateness } from "../../contract/results/results.ts";
import type { Outcome } from "../../core/apply/applied.ts";
import { countOf, durationUsOf, fieldsOf, Kind, type LogRecord, startsAttempt } from "../../core/model/record.ts";
import { outcomeFrom, type Run } from "../../core/model/runs/run.ts";
import { jitterOf } from "../../core/plan/recurrence.ts";
import type { State } from "../../core/state/state.ts";

const failures = {
  [Kind.RUN_FAILED]: "error",
  [Kind.RUN_TIMED_OUT]: "timeout",
  [Kind.RUN_LOST]: "lost",
  [Kind.RUN_LEASE_EXPIRED]: "lost",
} as const;

interface TimingListeners {
  /** Receives a scheduled run's start delay in milliseconds, excluding jitter. */
  readonly onStart: (lateMs: number, run: Run) => void;
  /** Receives an attempt's duration in microseconds, and how it failed if it did. */
  readonly onFinish?: (durationUs: number, run: Run, failure?: (typeof failures)[keyof typeof failures]) => void;
}

/** Cumulative run counts since the instance was created. */
export class RunCounters {
  readonly totals = { started: 0, succeeded: 0, failed: 0, dead: 0, cancelled: 0, missed: 0, skipped: 0 };
  clockSteps: ClockSteps = { count: 0, lastAtMs: null, lastDeltaMs: null };
  readonly #state: State;
  readonly #listeners: TimingListeners;

  constructor(state: State, listeners: TimingListeners) {
    this.#state = state;
    this.#listeners = listeners;
  }

  /** Counts a record that has been applied. */
  add(atMs: number, record: LogRecord, outcome: Outcome): void {
    const { totals } = this;
    if (outcome.kind === "run") this.#countEnd(record, outcome);
    else if (outcome.kind === "item") for (const run of outcome.cancelledRuns ?? []) this.#countEnd(record, run);

    switch (record[0]) {
      case Kind.RUN_DUE:
        if (outcome.kind === "run" && startsAttempt(record)) this.#countStart(outcome, atMs);
        break;
      case Kind.RUN_STARTED:
      case Kind.RUN_CLAIMED:
        if (outcome.kind === "run" && outcome.attempt === 1 && outcome.metadata?.snoozeCount === undefined)
          this.#countStart(outcome, atMs);
        break;
      case Kind.RUN_TRIGGERED:
        if (outcome.kind === "run" && startsAttempt(record)) totals.started += 1;
        break;
      case Kind.RUN_SUCCEEDED:
        if (outcome.kind !== "run") break;
        totals.succeeded += 1;
        this.#listeners.onFinish?.(durationUsOf(record), outcome);
        break;
      case Kind.RUN_FAILED:
      case Kind.RUN_TIMED_OUT:
      case Kind.RUN_LOST:
      case Kind.RUN_LEASE_EXPIRED:
        if (outcome.kind !== "run") break;
        totals.failed += 1;
        this.#listeners.onFinish?.(durationUsOf(record), outcome, failures[record[0]]);
        break;
      case Kind.RUN_MISSED:
        if (outcome.kind === "item") totals.missed += countOf(record);
        break;
      case Kind.RUN_SKIPPED_OVERLAP:
        if (outcome.kind === "item") totals.skipped += countOf(record);
        break;
      case Kind.CLOCK_STEPPED: {
        const { deltaMs } = fieldsOf(record);
        if (deltaMs !== 0) this.clockSteps = { count: this.clockSteps.count + 1, lastAtMs: atMs, lastDeltaMs: deltaMs };
        break;
      }
      default:
    }
  }

  #countEnd(record: LogRecord, run: Run): void {
    const outcome = outcomeFrom(record, run);
    if (outcome === "DEAD") this.totals.dead += 1;
    if (outcome === "MISSED") this.totals.missed += 1;
    if (outcome === "CANCELLED") this.totals.cancelled += 1;
  }

  #countStart(run: Run, atMs: number): void {
    this.totals.started += 1;
    if (run.isManual) return;
    this.#listeners.onStart(atMs - run.scheduledAtMs - jitterOf(this.#state, run.itemIndex, run.scheduledAtMs), run);
  }
}

/** Below this value, each millisecond has its own bucket. Above it, there are four buckets per doubling. */
const exactMs = 16;
const bucketCount = exactMs + 4 * 28;

/** A log-scale histogram of start delays. */
export class DelayHistogram {
  readonly #counts = new Uint32Array(bucketCount);

  add(ms: number): void {
    const at = bucketOf(ms);
    this.#counts[at] = (this.#counts[at] ?? 0) + 1;
  }

  /** Merges the histograms and returns their percentiles. */
  static lateness(histograms: readonly DelayHistogram[]): Lateness {
    const sums = new Float64Array(bucketCount);
    let count = 0;
    for (const histogram of histograms) {
      for (let at = 0; at < bucketCount; at++) {
        const bucketTotal = histogram.#counts[at] ?? 0;
        sums[at] = (sums[at] ?? 0) + bucketTotal;
        count += bucketTotal;
      }
    }
    return { count, p50Ms: percentile(sums, count, 0.5), p99Ms: percentile(sums, count, 0.99) };
  }
}

/** An early start counts as on time. */
function bucketOf(ms: number): number {
  if (!(ms >= 1)) return 0;
  if (ms < exactMs) return Math.floor(ms);
  return Math.min(bucketCount - 1, exactMs + Math.floor(4 * Math.log2(ms / exactMs)));
}

/** Returns a bucket's upper bound, in whole milliseconds. */
function bucketEndMs(at: number): number {
  return at < exactMs ? at : Math.ceil(exactMs * 2 ** ((at - exactMs + 1) / 4)) - 1;
}

function percentile(sums: Float64Array, count: number, quantile: number): number | null {
  if (count === 0) return null;
  let remaining = Math.ceil(count * quantile);
  for (let at = 0; at < bucketCount; at++) {
    remaining -= sums[at] ?? 0;
    if (remaining <= 0) return bucketEndMs(at);
  }
  return bucketEndMs(bucketCount - 1);
}
