import type { FinishedRun } from "../../core/model/runs/history.ts";
import { Status } from "../../core/model/runs/outcome.ts";
import { stateOfTombstone } from "../../core/state/items/tombstones.ts";
import type { State } from "../../core/state/state.ts";
import { jobOfRow } from "../shared/timer-jobs.ts";

/** Whether a history row is the last run of a job that has been dismissed. */
export function isDismissedRow(state: State, row: FinishedRun): boolean {
  if (!row.isOneShot) return jobOfRow(state, row)?.state === "dismissed";

  const { items, tombstones } = state;
  const itemIndex = items.indexOf(row.timerId);
  if (itemIndex !== undefined)
    return items.status.get(itemIndex) === Status.DISMISSED && items.lastRow.get(itemIndex) === row.seq;

  const tombstone = tombstones.get(row.timerId);
  return tombstone?.lastRow === row.seq && stateOfTombstone(tombstone) === "dismissed";
}
