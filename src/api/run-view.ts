/** Views of runs that have not ended. */

import { formatRunId, lastAttemptOf, type Run } from "../core/run.ts";
import type { State } from "../core/state/state.ts";
import type { RunView } from "../core/views.ts";

/** All runs that have not ended, or those of the timer in `slot`, in the order in which they were made. */
export function viewRuns(state: State, slot: number | undefined): RunView[] {
  const { runs } = state;
  return Array.from(slot === undefined ? runs.values() : runs.ofSlot(slot), (run) => viewRun(state, run));
}

/** A run that has not ended, as it is now. */
export function viewRun(state: State, run: Run): RunView {
  const { retry, target } = state.definitionOf(run.slot);
  return {
    runId: formatRunId(run.id),
    timerId: state.timers.idOf(run.slot) ?? "",
    state: run.state === "finished" ? "running" : run.state,
    isManual: run.isManual,
    attempt: run.attempt,
    maxAttempts: lastAttemptOf(run, retry),
    scheduledAtMs: run.scheduledAtMs,
    dueAtMs: run.dueAtMs,
    startedAtMs: run.startedAtMs || undefined,
    retryAtMs: run.state === "retrying" ? run.retryAtMs : undefined,
    missedCount: run.missedCount,
    target: target.kind,
  };
}
