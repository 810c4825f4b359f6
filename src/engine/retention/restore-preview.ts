import { restoreDependent } from "../../core/apply/timers/apply-dependencies.ts";
import { restoreTimer } from "../../core/apply/timers/apply-eviction.ts";
import { fieldsOf } from "../../core/model/record.ts";
import { State } from "../../core/state/state.ts";
import type { EvictedTimer } from "./evicted-timers.ts";

/**
 * Restores evicted jobs to a scratch state, because a dry run can't write to the log. The plans that would change them
 * then run unchanged. Returns a `PlanContext.stateOf`.
 */
export function previewRestore(state: State, jobs: readonly EvictedTimer[]): (id: string) => State {
  if (jobs.length === 0) return () => state;

  const scratch = new State();
  scratch.format = state.format;
  for (const { record, tombstone } of jobs) {
    const timerIndex = restoreTimer(scratch, record, tombstone);
    const { dependencies: dependent } = fieldsOf(record);
    if (dependent) restoreDependent(scratch, timerIndex, dependent);
    scratch.evictable.add(timerIndex, state.recordCount);
  }

  return (id) => (state.timers.indexOf(id) === undefined && scratch.timers.indexOf(id) !== undefined ? scratch : state);
}
