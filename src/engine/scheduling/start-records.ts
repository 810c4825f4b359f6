/** Builds the records that start attempts. Trailing fields are left out where they have their defaults, to keep the log small. */

import {
  Kind,
  type RunClaimed,
  type RunDue,
  type RunStart,
  type RunStarted,
  recordOf,
} from "../../core/model/record.ts";
import type { Queue } from "../../core/policy/queue.ts";
import type { DueRun } from "./occurrences.ts";

/** Builds the record that creates an occurrence's run. It also starts the first attempt, unless `start` is 0. */
export function dueRecord(due: DueRun, start: RunStart, worker: number, waitedFor: number): RunDue {
  const { timer, scheduledAtMs, nextAtMs, missedCount } = due;
  if (waitedFor !== 0)
    return recordOf(Kind.RUN_DUE, timer, scheduledAtMs, nextAtMs, missedCount, start, worker, waitedFor);
  if (worker !== 0) return recordOf(Kind.RUN_DUE, timer, scheduledAtMs, nextAtMs, missedCount, start, worker);
  return recordOf(Kind.RUN_DUE, timer, scheduledAtMs, nextAtMs, missedCount, start);
}

/** Builds the record that starts an attempt in this process, for any target but a task. */
export function startedRecord(run: number, attempt: number, isPrefetched: boolean, waitedFor: number): RunStarted {
  if (waitedFor !== 0) return recordOf(Kind.RUN_STARTED, run, attempt, isPrefetched ? 1 : 0, waitedFor);
  return isPrefetched ? recordOf(Kind.RUN_STARTED, run, attempt, 1) : recordOf(Kind.RUN_STARTED, run, attempt);
}

/** Builds the record that starts an attempt of a task, or any attempt in another process. */
export function claimRecord(run: number, attempt: number, worker: number, waitedFor: number, queue: Queue): RunClaimed {
  const { rate, groupRate, key } = queue;
  if (groupRate !== undefined)
    return [Kind.RUN_CLAIMED, run, attempt, worker, rate?.withinMs ?? 0, waitedFor, key, groupRate.withinMs];
  if (rate !== undefined) return [Kind.RUN_CLAIMED, run, attempt, worker, rate.withinMs, waitedFor, key];
  if (waitedFor !== 0) return [Kind.RUN_CLAIMED, run, attempt, worker, 0, waitedFor];
  return [Kind.RUN_CLAIMED, run, attempt, worker];
}
