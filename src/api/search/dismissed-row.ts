import type { FinishedRun } from "../../core/model/runs/history.ts";
import { Status } from "../../core/model/runs/outcome.ts";
import type { State } from "../../core/state/state.ts";
import { stateOfTombstone } from "../../core/state/timers/tombstones.ts";
import { jobOfRow } from "../shared/timer-jobs.ts";

/** Whether a history row is the last run of a job that has been dismissed. */
export function isDismissedRow(state: State, row: FinishedRun): boolean {
  if (!row.isOneShot) return jobOfRow(state, row)?.state === "dismissed";

  const { timers, tombstones } = state;
  const timerIndex = timers.indexOf(row.timerId);
  if (timerIndex !== undefined)
    return timers.status.get(timerIndex) === Status.DISMISSED && timers.lastRow.get(timerIndex) === row.seq;

  const tombstone = tombstones.get(row.timerId);
  return tombstone?.lastRow === row.seq && stateOfTombstone(tombstone) === "dismissed";
}
