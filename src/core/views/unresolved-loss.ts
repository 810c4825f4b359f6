/** Decides whether a job, or a timer's latest one, is a loss that nobody has dealt with. */

import { outcomeOf, Status } from "../model/runs/outcome.ts";
import type { State } from "../state/state.ts";

/** `dying` is a dead job, and `expiring` is a missed one. */
export type Loss = "dying" | "expiring" | "replaced" | "retried";

/** Returns how a job, or a timer's latest one, was lost, unless it wasn't or that has been resolved. */
export function unresolvedLossOf(state: State, itemIndex: number): Loss | undefined {
  return isUnresolved(state, itemIndex) ? lossOf(state, itemIndex) : undefined;
}

/** Whether a job, or a timer's latest one, ended without succeeding, and nobody has dismissed or cancelled it. */
export function isUnresolved(state: State, itemIndex: number): boolean {
  const { items } = state;
  if ((outcomeOf(items.lastOutcome.get(itemIndex)) ?? "SUCCEEDED") === "SUCCEEDED") return false;

  // A retried job may wait or loop for months before it succeeds. Once it has got further, it's judged like any other.
  const lostAtMs = items.lastFinishedAtMs.get(itemIndex);
  if (state.isJob(itemIndex) && state.runs.ofItem(itemIndex).some((run) => run.progressAtMs > lostAtMs)) return false;

  // A timer that was cancelled and created again keeps its history, but the cancellation settled that.
  const lastMs = Math.max(lostAtMs, items.lastScheduledAtMs.get(itemIndex));
  if (!state.isJob(itemIndex) && lastMs < items.createdAtMs.get(itemIndex)) return false;

  const status = items.status.get(itemIndex);
  return status !== Status.CANCELLED && status !== Status.DISMISSED && items.dismissedAtMs.get(itemIndex) === 0;
}

/** Says how an unresolved job was lost. One that's `replaced` or `retried` counts toward an outage, but is no issue on its own. */
export function lossOf(state: State, itemIndex: number): Loss {
  const { items } = state;
  const status = items.status.get(itemIndex);
  if (status === Status.DEAD) return "dying";
  if (status === Status.MISSED) return "expiring";

  if (state.isJob(itemIndex))
    return outcomeOf(items.lastOutcome.get(itemIndex)) === "CANCELLED" ? "replaced" : "retried";

  const sinceMs = items.failingSinceMs.get(itemIndex);
  if (sinceMs === undefined) return "replaced";
  return items.lastFinishedAtMs.get(itemIndex) >= sinceMs && items.lastErrors.has(itemIndex) ? "dying" : "expiring";
}
