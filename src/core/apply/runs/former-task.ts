/**
 * Progress belongs to the task that made it. When an item gets another task, each run that's under way remembers its former
 * one. An attempt that's running may still finish, but a run with progress starts no more, and the leader discards it.
 */

import { quote } from "../../../primitives/describe.ts";
import type { ItemDefinition } from "../../model/items/item-definition.ts";
import type { LoggedError } from "../../model/runs/logged-error.ts";
import { hasProgress } from "../../model/runs/restart.ts";
import type { Run } from "../../model/runs/run.ts";
import type { State } from "../../state/state.ts";
import type { ItemChange } from "../applied.ts";
import { progressOfRun } from "../steps/apply-restart.ts";

const formerTaskSinceFormat = 8;

/** Returns a definition's task, or "" for any other target. */
export function taskNameOf({ target }: ItemDefinition): string {
  return target.kind === "task" ? target.task : "";
}

/** Call before the item's definition becomes `next`. `chosen` is the run whose progress the caller has decided about. */
export function noteFormerTask({ state, itemIndex, applied }: ItemChange, next: ItemDefinition, chosen?: Run): void {
  const [from, to] = [taskNameOf(state.definitionOf(itemIndex)), taskNameOf(next)];
  if (from === to || state.format < formerTaskSinceFormat) return;

  for (const run of state.runs.ofItem(itemIndex)) {
    if (run.state !== "running" && !hasProgress(progressOfRun(run))) continue;

    const formerTask = run.metadata?.formerTask ?? from;
    state.changes.touch(itemIndex, run);
    if (formerTask === to || run === chosen) forgetFormerTask(state, run);
    else state.runs.update(run, { metadata: { ...run.metadata, formerTask } });
    if (run.state !== "running") applied.runs.push(run);
  }
}

export function forgetFormerTask(state: State, run: Run): void {
  if (run.metadata?.formerTask === undefined) return;

  const { formerTask, ...metadata } = run.metadata;
  state.runs.update(run, { metadata });
}

/** Whether the run's next attempt would hand one task's progress to another. */
export function hasForeignProgress(run: Run): boolean {
  return run.metadata?.formerTask !== undefined && run.state !== "running" && hasProgress(progressOfRun(run));
}

/** The error that a run with foreign progress dies of. */
export function foreignProgressError({ metadata }: Run): LoggedError {
  const formerTask = metadata?.formerTask as string;
  const owner = formerTask === "" ? "its timer's former target" : `task ${quote(formerTask)}`;
  const message = `The job's progress belongs to ${owner}, and its timer now runs something else. Retry it with keepProgress or startOver`;
  return ["KronError", message, null, "KRON_TIMER_STATE", { formerTask }];
}
