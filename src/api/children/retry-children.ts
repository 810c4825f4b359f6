/** Repairs a call that a retried parent has come back to. */

import type { Outcome } from "../../core/apply/applied.ts";
import { isCancelled } from "../../core/apply/apply-steps.ts";
import { childIndexOf } from "../../core/apply/end-children.ts";
import type { RecordOf } from "../../core/model/record.ts";
import { type Children, isCompleted } from "../../core/model/runs/children.ts";
import { Status } from "../../core/model/runs/outcome.ts";
import type { State } from "../../core/state/state.ts";
import { isKronError } from "../../primitives/errors.ts";
import type { QueryContext } from "../shared/query-context.ts";

/** Someone who dismissed a child has dealt with it, perhaps by doing its work by hand. */
const retriedStatuses: readonly number[] = [Status.DEAD, Status.CANCELLED, Status.MISSED];

/**
 * Retries the children that didn't complete, and then writes `record`. Resolves to undefined, and changes nothing, while
 * one of them has yet to stop.
 */
export async function retryChildren(
  context: QueryContext,
  [prefix, , outcomes]: Children,
  record: RecordOf<"RUN_INVOKED">,
): Promise<Outcome | undefined> {
  const { state, finishedTimers, logWriter } = context.engine;
  const ids = outcomes.flatMap((outcome, index) => (isCompleted(outcome) ? [] : [prefix + index]));
  if (ids.some((id) => isStopping(state, id))) return undefined;

  // `apply` can only tell that a job is a child while it's in memory.
  return finishedTimers.withPinned(new Set(ids), async () => {
    await Promise.all(ids.map((id) => retryIfFailed(context, id)));
    return logWriter.submit(record);
  });
}

function isStopping(state: State, id: string): boolean {
  const timerIndex = childIndexOf(state, id);
  if (timerIndex === undefined) return false;

  const { timers, runs } = state;
  return timers.children.abandoned.has(timerIndex) || runs.ofTimer(timerIndex).some((run) => isCancelled(state, run));
}

async function retryIfFailed({ engine, commands }: QueryContext, id: string): Promise<void> {
  const { state, finishedTimers } = engine;
  await finishedTimers.restore(id);

  const timerIndex = childIndexOf(state, id);
  if (timerIndex === undefined || !retriedStatuses.includes(state.timers.status.get(timerIndex))) return;

  await commands.changeJob(id, { action: "retry" }).catch((error: unknown) => {
    // Someone else has retried or removed it in the meantime, or it would only replay a stored failure.
    if (!isKronError(error, "KRON_JOB_NOT_FOUND") && !isKronError(error, "KRON_JOB_STATE")) throw error;
  });
}
