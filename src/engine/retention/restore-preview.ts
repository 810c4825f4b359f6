import { restoreDependent } from "../../core/apply/items/apply-dependencies.ts";
import { restoreItem } from "../../core/apply/items/apply-eviction.ts";
import { fieldsOf } from "../../core/model/record.ts";
import { State } from "../../core/state/state.ts";
import type { EvictedItem } from "./evicted-items.ts";

/**
 * Restores evicted jobs to a scratch state, because a dry run can't write to the log. The plans that would change them
 * then run unchanged. Returns a `PlanContext.stateOf`.
 */
export function previewRestore(state: State, jobs: readonly EvictedItem[]): (id: string) => State {
  if (jobs.length === 0) return () => state;

  const scratch = new State();
  scratch.format = state.format;
  for (const { record, tombstone } of jobs) {
    const itemIndex = restoreItem(scratch, record, tombstone);
    const { dependencies: dependent } = fieldsOf(record);
    if (dependent) restoreDependent(scratch, itemIndex, dependent);
    scratch.evictable.add(itemIndex, state.recordCount);
  }

  return (id) => (state.items.indexOf(id) === undefined && scratch.items.indexOf(id) !== undefined ? scratch : state);
}
