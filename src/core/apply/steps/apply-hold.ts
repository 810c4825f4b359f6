/**
 * The part of `apply` that stores holds. An attempt that can't continue its job reports a hold, and then snoozes. If the
 * report is dropped, or the format is older, that's an ordinary snooze, and the next attempt reports it again.
 */

import type { Run } from "../../model/runs/run.ts";
import type { Hold } from "../../model/runs/step-report.ts";
import type { State } from "../../state/state.ts";

/** Call as the running attempt reports a hold. */
export function renewHold(state: State, atMs: number, run: Run, { step, message }: Hold): void {
  const sinceMs = run.metadata?.hold?.sinceMs ?? atMs;
  state.runs.update(run, { metadata: { ...run.metadata, hold: { step, message, sinceMs, isRenewed: true } } });
}

/** Call as an attempt ends, or a run finishes. A hold only outlasts an attempt that has renewed it, and then snoozed. */
export function settleHold(state: State, run: Run, isSnooze: boolean): void {
  if (run.metadata?.hold === undefined) return;

  const { hold, ...metadata } = run.metadata;
  const { isRenewed, ...kept } = hold;
  state.runs.update(run, { metadata: isRenewed && isSnooze ? { ...metadata, hold: kept } : metadata });
}

/** Whether a run is held, and isn't being tried again right now. */
export function isHeldRun(run: Run): boolean {
  return run.state === "retrying" && run.metadata?.hold !== undefined;
}
