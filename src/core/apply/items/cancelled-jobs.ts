/**
 * Notes the jobs that each record cancels, for their events. This can't wait for the end of the entry, because a later
 * record may reuse a job's ID.
 */

import { fieldsOf, Kind, type LogRecord } from "../../model/record.ts";
import { Status } from "../../model/runs/outcome.ts";
import { outcomeFrom, type Run } from "../../model/runs/run.ts";
import { timerJobIdOf } from "../../model/runs/timer-job-id.ts";
import type { State } from "../../state/state.ts";
import { jobSubjectOf } from "../../views/job-subject.ts";
import type { Applied, ItemOutcome } from "../applied.ts";

/** Call right after applying `record`. Doesn't change the state. */
export function noteCancelledJobs(state: State, record: LogRecord, outcome: Run | ItemOutcome, applied: Applied): void {
  const mayHaveCancelled =
    outcome.kind === "run"
      ? outcome.cancellation !== undefined
      : outcome.cancelledRuns !== undefined || record[0] === Kind.RUN_MISSED;
  if (!mayHaveCancelled) return;

  const jobs = cancelledIds(state, record, outcome).map((id) => jobSubjectOf(state, outcome.itemIndex, id));
  if (jobs.length === 0) return;

  applied.cancelledJobs ??= new Map();
  applied.cancelledJobs.set(record, jobs);
}

function cancelledIds(state: State, record: LogRecord, outcome: Run | ItemOutcome): string[] {
  const { itemIndex } = outcome;
  const timerId = state.items.ids.read(itemIndex);
  // A one-time job can have several runs, and is only cancelled once the last of them is.
  if (state.isJob(itemIndex)) return state.items.status.get(itemIndex) === Status.CANCELLED ? [timerId] : [];

  if (record[0] === Kind.RUN_MISSED) {
    const { reason, lastAtMs } = fieldsOf(record);
    return reason === "cancelled" ? [timerJobIdOf({ timerId, keyRun: 0, scheduledAtMs: lastAtMs })] : [];
  }

  const runs = outcome.kind === "run" ? [outcome] : (outcome.cancelledRuns as readonly Run[]);
  return runs.filter((run) => outcomeFrom(record, run) === "CANCELLED").map((run) => state.jobIdOf(run));
}
