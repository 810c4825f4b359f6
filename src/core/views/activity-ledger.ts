/**
 * Reconstructs throughput and backlog over time from runs, so that nothing has to be sampled or stored for the chart.
 *
 * A run's own timestamps say when it was waiting and when it was retrying. A ledger records each of those periods as +1
 * in the bucket where it starts and -1 where it ends. Working backward from the current backlog then gives the backlog
 * at the end of any bucket.
 *
 * Runs don't store when a past retry came due, so all the time between two attempts counts as retrying. They also store
 * at most `maxStoredFailures` failed attempts.
 *
 * History blocks store what `addFinished` makes of their rows, so a change to its rules needs a new format.
 */

import type { AttemptRecord } from "../model/runs/failures.ts";
import type { FinishedRun, OwnerTotals } from "../model/runs/history.ts";
import { isBackingOff, type Run } from "../model/runs/run.ts";
import { lateMsOf } from "../model/runs/run-details.ts";
import type { PlainMetadata } from "../model/runs/stored-metadata.ts";
import type { State } from "../state/state.ts";
import { minuteMs } from "../time/units.ts";
import { isOccurrenceOpen, statusOf } from "./item-status.ts";

/** One bucket's counts. In a ledger, `waiting` and `retrying` are net changes. `sumLedgers` turns them into levels. */
export class Tally {
  completed = 0;
  failed = 0;
  dead = 0;
  /** Runs that came due. */
  arrived = 0;
  waiting = 0;
  retrying = 0;
}

type Backlog = "waiting" | "retrying";

/** Consecutive buckets, the first of which starts at `fromMs`, a multiple of `stepMs`. */
export interface BucketWindow {
  readonly fromMs: number;
  readonly stepMs: number;
  readonly steps: number;
}

/** The activity of one task's runs. */
export class Ledger {
  readonly stepMs: number;
  /** Keyed by bucket number since the epoch. */
  readonly tallies = new Map<number, Tally>();
  /** The periods that haven't ended, which make up the current backlog. */
  readonly open = { waiting: 0, retrying: 0 };
  /** Everything older shares this bucket, which bounds the ledger's size. */
  readonly #oldestStep: number;

  constructor(stepMs: number, sinceMs: number) {
    this.stepMs = stepMs;
    this.#oldestStep = Math.floor(sinceMs / stepMs) - 1;
  }

  addFinished(row: FinishedRun): void {
    const { outcome, attempts, scheduledAtMs, startedAtMs, finishedAtMs, createdAtMs } = row;
    if (outcome === "SUCCEEDED") this.#tallyAt(finishedAtMs).completed += 1;
    if (outcome === "DEAD") this.#tallyAt(finishedAtMs).dead += 1;

    if (startedAtMs === 0) {
      // Occurrences that a recurring timer missed or skipped were never in the backlog.
      const dueMs = Math.max(row.isManual ? row.dueAtMs : scheduledAtMs, createdAtMs);
      if ((row.isOneShot || row.run !== 0) && dueMs <= finishedAtMs) this.#addWait(dueMs, finishedAtMs);
    } else if (outcome === "SUCCEEDED" && attempts === 1 && minuteOf(scheduledAtMs) === minuteOf(startedAtMs)) {
      // The common case, which doesn't need the row's `detail` to be decoded.
      this.#tallyAt(startedAtMs).arrived += 1;
    } else {
      const detail = row.isFirstTry ? undefined : row.detail;
      this.#addAttempts(row, detail, detail?.failures ?? [], createdAtMs, finishedAtMs);
    }
  }

  /** Returns `OwnerTotals.counts`. The ledger must count by the minute. */
  toCounts(fromMs: number): number[] {
    const counts: number[] = [];
    for (const [minute, tally] of this.tallies) {
      counts.push(minute - minuteOf(fromMs));
      for (const name of tallyNames) counts.push(tally[name]);
    }
    return counts;
  }

  /** Has the same effect as calling `addFinished` with each of the rows that were totaled. */
  addTotals({ fromMs, counts }: OwnerTotals): void {
    for (let at = 0; at < counts.length;) {
      const tally = this.#tallyAt(fromMs + (counts[at++] as number) * minuteMs);
      for (const name of tallyNames) tally[name] += counts[at++] as number;
    }
  }

  /** Adds an item's unfinished work as of `nowMs`. It's counted in the same state as in its queue's counts. */
  addUnfinished(state: State, itemIndex: number, nowMs: number): void {
    const hasJob = state.isJob(itemIndex) || state.items.liveRuns.get(itemIndex) > 0;
    if (!hasJob && !isOccurrenceOpen(state, itemIndex)) return;

    const { state: phase, atMs: dueMs } = statusOf(state, itemIndex, nowMs);
    const createdAtMs = state.items.createdAtMs.get(itemIndex);
    const pendingUntilMs = phase === "waiting" ? dueMs : nowMs;

    let hasStarted = false;
    for (const run of state.runs.ofItem(itemIndex)) {
      if (run.startedAtMs === 0) continue;
      hasStarted = true;
      const untilMs = isBackingOff(run) ? pendingUntilMs : 0;
      this.#addAttempts(run, run.metadata, run.failures?.list() ?? [], createdAtMs, untilMs);
    }

    if (phase !== "waiting" && phase !== "retrying") return;
    const tally = this.#tallyAt(Math.max(pendingUntilMs, createdAtMs));
    tally[phase] += 1;
    if (!hasStarted) tally.arrived += 1;
    this.open[phase] += 1;
  }

  /**
   * Adds a job that finished after `nowMs`, while the items were being scanned. Its history row is left for the next
   * scan.
   */
  addJustFinished({ items }: State, itemIndex: number, nowMs: number): void {
    const dueMs = Math.max(items.lastScheduledAtMs.get(itemIndex), items.createdAtMs.get(itemIndex));
    if (dueMs <= nowMs) this.#addWait(dueMs, nowMs);
  }

  /**
   * `untilMs` is when the run stopped waiting to retry, in case its last failure wasn't followed by another attempt.
   */
  #addAttempts(
    run: Run | FinishedRun,
    metadata: PlainMetadata | undefined,
    failures: readonly AttemptRecord[],
    createdAtMs: number,
    untilMs: number,
  ): void {
    const lateMs = lateMsOf(run, metadata) ?? 0;
    // `startedAtMs` belongs to the latest attempt, and a snooze leaves no record of when it began.
    const snoozedStartMs = metadata?.snoozeCount && (run.isManual ? run.dueAtMs : run.scheduledAtMs) + lateMs;
    const firstStartMs = snoozedStartMs || (failures[0] === undefined ? run.startedAtMs : startOf(failures[0]));
    this.#addWait(Math.max(firstStartMs - lateMs, createdAtMs), firstStartMs);

    const lastAttempt = "attempts" in run ? run.attempts : run.attempt;
    for (const [at, { attempt, outcome, endedAtMs }] of failures.entries()) {
      if (outcome !== "CANCELLED") this.#tallyAt(endedAtMs).failed += 1;
      const next = failures[at + 1];
      const lastBackoffEndMs = attempt < lastAttempt ? run.startedAtMs : untilMs;
      const nextStartMs = next === undefined ? lastBackoffEndMs : startOf(next);
      this.#addPeriod("retrying", endedAtMs, nextStartMs);
    }
  }

  #addWait(dueMs: number, untilMs: number): void {
    this.#tallyAt(dueMs).arrived += 1;
    this.#addPeriod("waiting", dueMs, untilMs);
  }

  #addPeriod(backlog: Backlog, fromMs: number, toMs: number): void {
    if (this.#stepOf(fromMs) >= this.#stepOf(toMs)) return;
    this.#tallyAt(fromMs)[backlog] += 1;
    this.#tallyAt(toMs)[backlog] -= 1;
  }

  #stepOf(atMs: number): number {
    return Math.max(this.#oldestStep, Math.floor(atMs / this.stepMs));
  }

  #tallyAt(atMs: number): Tally {
    return this.tallies.getOrInsertComputed(this.#stepOf(atMs), newTally);
  }
}

/**
 * Returns the totals for each bucket of `window`, with the backlog at its end. Each ledger's step must divide the
 * window's.
 */
export function sumLedgers(ledgers: readonly Ledger[], { fromMs, stepMs, steps }: BucketWindow): Tally[] {
  const sums = Array.from({ length: steps }, newTally);
  const level = { waiting: 0, retrying: 0 };
  for (const ledger of ledgers) {
    level.waiting += ledger.open.waiting;
    level.retrying += ledger.open.retrying;
    for (const [step, tally] of ledger.tallies) {
      // Times in the future, from a clock that was ahead, count as now.
      const sum = sums[Math.min(steps - 1, Math.floor((step * ledger.stepMs - fromMs) / stepMs))];
      if (sum !== undefined) for (const name of tallyNames) sum[name] += tally[name];
    }
  }

  for (const sum of sums.toReversed()) {
    const { waiting, retrying } = sum;
    Object.assign(sum, level);
    level.waiting -= waiting;
    level.retrying -= retrying;
  }
  return sums;
}

/** In the order that they're stored. */
const tallyNames = ["completed", "failed", "dead", "arrived", "waiting", "retrying"] as const;

function minuteOf(atMs: number): number {
  return Math.floor(atMs / minuteMs);
}

function newTally(): Tally {
  return new Tally();
}

function startOf({ endedAtMs, durationUs }: AttemptRecord): number {
  return endedAtMs - durationUs / 1_000;
}
