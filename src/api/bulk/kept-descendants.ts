import { stateOfTombstone } from "../../core/state/items/tombstones.ts";
import { isFinishedState } from "../../core/views/item-status.ts";
import type { TimerState } from "../../core/views/views.ts";
import type { Engine } from "../../engine/engine.ts";
import { liveStatusOf } from "../../engine/views.ts";

/**
 * Says why a removal of the jobs in `selectedStates` can't take this descendant along with its ancestor, or returns
 * undefined if it can. A cleanup mustn't take work that's still to be done, or a failure that nobody has dealt with,
 * unless it names that state. An unfinished ancestor's work ends with it, as it would if it were cancelled.
 */
export function explainKeptDescendant(
  engine: Engine,
  id: string,
  ancestorState: TimerState,
  selectedStates: readonly TimerState[],
): string | undefined {
  const state = stateOf(engine, id);
  if (state === undefined || selectedStates.includes(state)) return undefined;

  const isKept = isFinishedState(state) ? state === "dead" || state === "missed" : isFinishedState(ancestorState);
  return isKept ? `is ${state}` : undefined;
}

function stateOf(engine: Engine, id: string): TimerState | undefined {
  const { items, tombstones } = engine.state;
  const itemIndex = items.indexOf(id);
  if (itemIndex !== undefined) return liveStatusOf(engine, itemIndex, engine.clock.nowMs()).state;

  const tombstone = tombstones.get(id);
  return tombstone && stateOfTombstone(tombstone);
}
