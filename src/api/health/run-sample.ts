/** Reads the latest runs of a task or timer from the history, for the health checks that need rates or durations. */

import type { RecentRun, RecentRuns } from "../../core/health/facts.ts";
import { thresholds } from "../../core/health/thresholds.ts";
import type { AttemptRecord } from "../../core/model/runs/failures.ts";
import type { FinishedRun, HistoryFilter, HistorySource } from "../../core/model/runs/history.ts";
import { ErrorTally } from "../queues/error-tally.ts";

const noFailures: readonly number[] = [];
const maxDeaths = 20;

/**
 * The newest succeeded and dead runs that match a filter. Each refresh only reads the rows that have been added since
 * the last one.
 */
export class RunSample {
  /** Undefined until the first refresh has finished. */
  recent: RecentRuns | undefined;
  /** The history's row count as of `recent`. */
  rowCount = 0;
  readonly #filter: HistoryFilter;
  /** The last attempts of the latest dead runs, newest first. */
  #deaths: readonly AttemptRecord[] = [];
  #refreshing: Promise<void> | undefined;

  constructor(filter: HistoryFilter) {
    this.#filter = { ...filter, outcomes: ["SUCCEEDED", "DEAD"], includesExpired: true };
  }

  /** Reads the new rows, or joins the read that's in progress. Rejects on a disk or database error. */
  refresh(history: HistorySource, nowMs: number): Promise<void> {
    this.#refreshing ??= this.#read(history, nowMs).finally(() => {
      this.#refreshing = undefined;
    });
    return this.#refreshing;
  }

  async #read(history: HistorySource, nowMs: number): Promise<void> {
    const rowCount = history.count;
    if (this.recent !== undefined && rowCount === this.rowCount) return;

    const runs: RecentRun[] = [];
    let longestMs = this.recent?.longestMs;
    const deaths: AttemptRecord[] = [];

    // A death outlasts the successes around it, and would skew the rates once they're pruned. A job that died because of
    // a dependency says nothing about its own task.
    const prunedUntilMs = (history.prunedAtMs || nowMs) - history.retention.ageMs;
    const isRepresentative = ({ outcome, attempts, finishedAtMs }: FinishedRun): boolean =>
      attempts > 0 && (outcome === "SUCCEEDED" || finishedAtMs >= prunedUntilMs);

    for await (const { rows } of history.read({ ...this.#filter, above: this.rowCount, below: rowCount + 1 })) {
      for (const row of rows.filter(isRepresentative).slice(0, thresholds.maxSample - runs.length)) {
        runs.push(toRecentRun(row));
        if (row.outcome === "SUCCEEDED") longestMs = Math.max(longestMs ?? 0, Math.ceil(row.durationUs / 1_000));
        const failure = row.outcome === "DEAD" && deaths.length < maxDeaths ? row.detail?.failures?.at(-1) : undefined;
        if (failure !== undefined) deaths.push(failure);
      }
      if (runs.length >= thresholds.maxSample) break;
    }

    this.#deaths = [...deaths, ...this.#deaths].slice(0, maxDeaths);
    this.recent = {
      runs: [...runs, ...(this.recent?.runs ?? [])].slice(0, thresholds.maxSample),
      longestMs,
      error: mostCommonError(this.#deaths),
    };
    this.rowCount = rowCount;
  }
}

/** Ignores deaths from long before the newest one, which belong to an earlier problem. */
function mostCommonError(deaths: readonly AttemptRecord[]): string | undefined {
  const fromMs = (deaths[0]?.endedAtMs ?? 0) - thresholds.failureRate.windowMs;
  const tally = new ErrorTally();
  for (const { error, endedAtMs } of deaths) if (endedAtMs >= fromMs) tally.add(error);
  return tally.mostCommon?.error;
}

function toRecentRun(row: FinishedRun): RecentRun {
  const { outcome, isOneShot: isJob, attempts, scheduledAtMs, startedAtMs, finishedAtMs } = row;
  const isDead = outcome === "DEAD";
  // Decoding `detail` is slow, and a single attempt doesn't need it.
  const failures = attempts > 1 ? row.detail?.failures : undefined;
  const failedAtMs = failures?.map(({ endedAtMs }) => endedAtMs) ?? (isDead ? [finishedAtMs] : noFailures);
  const hasSnoozed = startedAtMs - row.dueAtMs >= 1_000 && row.detail?.snoozeCount !== undefined;
  return { isDead, isJob, hasSnoozed, scheduledAtMs, startedAtMs, finishedAtMs, failedAtMs };
}
