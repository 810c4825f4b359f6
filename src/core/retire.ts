/** Timers that have ended are remembered for some time, in order, and then forgotten. */

import type { Applied } from "./applied.ts";
import { isDone } from "./outcome.ts";
import type { State } from "./state/state.ts";

/** Call it when a timer has become done or has lost a run. Once both hold, the timer joins the retired ones. */
export function retireIfDone(state: State, slot: number, applied: Applied): void {
  const { timers, retired } = state;
  if (!isDone(timers.status.get(slot)) || timers.liveRuns.get(slot) > 0) return;
  retired.add(slot, state.recordCount);
  applied.retired.push(slot);
}

/** Forgets those of these timers that are still retired. */
export function forgetRetired(state: State, references: readonly number[], applied: Applied): void {
  for (const reference of references) {
    const slot = state.timers.resolve(reference);
    if (slot !== undefined && state.retired.has(slot)) forget(state, slot, applied);
  }
}

function forget(state: State, slot: number, applied: Applied): void {
  const { timers } = state;
  state.changes.touch(slot);
  if (timers.hasLargePayload(slot)) state.changes.touchLargePayload(slot);
  state.retired.delete(slot);
  state.history.forget(slot, timers.reference(slot), timers.historyCount.get(slot));
  state.definitions.dropUser(timers.definition.get(slot));
  timers.remove(slot);
  applied.forgotten.push(slot);
}
