/**
 * The part of `apply` that keeps a job's `RecordedChange`s. A one-time job has them on its item, since it may have no run
 * yet, and a recurring timer's job has them on its run. Either way, each history row gets a copy of them all.
 */

import { appendChanges, type RecordedChange } from "../../model/recorded-change.ts";
import type { Run } from "../../model/runs/run.ts";
import type { State } from "../../state/state.ts";

/** Call after `changes.touch`, and before the change finishes a run. Without `run`, the change is to the item itself. */
export function noteChanges(
  state: State,
  itemIndex: number,
  changes: readonly RecordedChange[] | undefined,
  run?: Run,
): void {
  if (changes === undefined) return;

  if (run === undefined || state.isJob(itemIndex))
    state.items.setRecordedChanges(itemIndex, appendChanges(state.items.recordedChangesOf(itemIndex), changes));
  else
    state.runs.update(run, { metadata: { ...run.metadata, changes: appendChanges(run.metadata?.changes, changes) } });
}
