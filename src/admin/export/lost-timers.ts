import { parentRunOf } from "../../core/apply/steps/apply-children.ts";
import type { State } from "../../core/state/state.ts";
import { isLostValue } from "../../core/values/encoded-value.ts";

/**
 * Returns the indexes of the jobs and timers that have lost a payload, and of those that are waiting for one of them. Once
 * imported, they'd run without it, or take it for cancelled.
 */
export function findLostTimers(state: State): ReadonlySet<number> {
  const { timers, runs, dependencies, evictable } = state;
  const lost = new Set<number>();
  for (let timerIndex = 0; timerIndex < timers.indexCount; timerIndex++)
    if (isLostValue(timers.payloads.peek(timerIndex))) lost.add(timerIndex);
  for (const { payload, timerIndex } of runs.values()) if (isLostValue(payload)) lost.add(timerIndex);

  // The set grows as it's read.
  for (const timerIndex of lost) {
    if (evictable.has(timerIndex)) continue;

    const parent = parentRunOf(state, timerIndex);
    if (parent !== undefined) lost.add(parent.timerIndex);
    for (const dependent of dependencies.dependentsOf(timers.ids.read(timerIndex)).keys())
      if (dependent.phase === "blocked") lost.add(dependent.timerIndex);
  }
  return lost;
}
