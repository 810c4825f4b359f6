/**
 * The part of `apply` that tracks a recurring timer's dead and removed jobs.
 *
 * A timer's job is its run, and afterward that run's history row. Only a dead one can run again, so it gets a
 * tombstone. Retrying it deletes the tombstone, which takes the row out of every list of jobs. Removing any job leaves
 * a removal, which hides its rows.
 */

import { timerIdOfJob } from "../../model/ids.ts";
import { fieldsOf, type RecordOf } from "../../model/record.ts";
import { outcomeCode, Status } from "../../model/runs/outcome.ts";
import type { Run } from "../../model/runs/run.ts";
import { hasOldRule } from "../../older-formats/rules.ts";
import type { State } from "../../state/state.ts";
import { type Rejection, rejected } from "../applied.ts";

export const jobNotDead = rejected("KRON_TIMER_STATE", "the job isn't dead");

/** Call right after adding the history row of a recurring timer's dead run. */
export function addDeadTimerJob(state: State, run: Run): void {
  const dead = { status: Status.DEAD, lastOutcome: outcomeCode("DEAD"), rowCount: 0, taskHash: 0 };
  state.tombstones.add([{ id: state.jobIdOf(run), lastRow: state.historyCount, ...dead }], state.runtimeId);
}

/** Applies `JOB_DISMISSED`. Returns a rejection if it doesn't apply. */
export function dismissTimerJob({ tombstones, runtimeId }: State, id: string): Rejection | undefined {
  const tombstone = tombstones.ofTimerJob(id);
  if (tombstone?.status !== Status.DEAD) return jobNotDead;

  tombstones.add([{ ...tombstone, id, status: Status.DISMISSED }], runtimeId);
  return undefined;
}

/** Applies `JOB_REMOVED`. Returns a rejection if it doesn't apply. */
export function removeTimerJob(state: State, record: RecordOf<"JOB_REMOVED">): Rejection | undefined {
  const { id, clearsError } = fieldsOf(record);
  const { tombstones } = state;
  const hasRemovals = timerIdOfJob(id) !== undefined && !hasOldRule(state, "noRemovals");
  if (!hasRemovals && tombstones.ofTimerJob(id) === undefined) return jobNotDead;

  if (hasRemovals) tombstones.addRemoval(id, state.historyCount, state.runtimeId);
  else tombstones.delete(id);
  tombstones.removedFailureCount += 1;

  const itemIndex = clearsError === 1 ? state.items.indexOf(timerIdOfJob(id) ?? id) : undefined;
  if (itemIndex !== undefined) {
    state.changes.touch(itemIndex);
    state.setLastError(itemIndex, undefined);
  }
  return undefined;
}
