import { parentRunOf } from "../../core/apply/steps/apply-children.ts";
import type { State } from "../../core/state/state.ts";
import { isLostValue } from "../../core/values/encoded-value.ts";

/**
 * Returns the indexes of the jobs and timers that have lost a payload, and of those that are waiting for one of them. Once
 * imported, they'd run without it, or take it for cancelled.
 */
export function findLostItems(state: State): ReadonlySet<number> {
  const { items, runs, dependencies, evictable } = state;
  const lost = new Set<number>();
  for (let itemIndex = 0; itemIndex < items.indexCount; itemIndex++)
    if (isLostValue(items.payloads.peek(itemIndex))) lost.add(itemIndex);
  for (const { payload, itemIndex } of runs.values()) if (isLostValue(payload)) lost.add(itemIndex);

  // The set grows as it's read.
  for (const itemIndex of lost) {
    if (evictable.has(itemIndex)) continue;

    const parent = parentRunOf(state, itemIndex);
    if (parent !== undefined) lost.add(parent.itemIndex);
    for (const dependent of dependencies.dependentsOf(items.ids.read(itemIndex)).keys())
      if (dependent.phase === "blocked") lost.add(dependent.itemIndex);
  }
  return lost;
}
