/**
 * When `expireAfter` starts counting: once the work first comes due. A job's clock restarts when it's retried manually,
 * moved before it starts, released by its dependencies, or merged with a later request.
 */

import type { Run } from "../model/runs/run.ts";
import type { State } from "../state/state.ts";
import { jitterOf } from "./recurrence.ts";

/** Returns the time from which `expireAfter` counts for a run or, without one, for the item's next occurrence. */
export function expiryStartMsOf(state: State, itemIndex: number, run: Run | undefined): number {
  const { items } = state;
  // An earlier run has its own copy, because the job's belongs to the request that follows it.
  const requestedAtMs = (run?.payload ? run.metadata?.requestedAtMs : items.requestedAtMs.get(itemIndex)) ?? 0;
  if (run?.isManual) return Math.max(run.dueAtMs, requestedAtMs);

  const scheduledAtMs = run?.scheduledAtMs ?? items.nextAtMs.get(itemIndex);
  return Math.max(scheduledAtMs + jitterOf(state, itemIndex, scheduledAtMs), requestedAtMs);
}
