/** Walks up a tree of jobs. */

import { parentRunOf } from "../../core/apply/steps/apply-children.ts";
import { isCancelled } from "../../core/apply/steps/apply-steps.ts";
import type { Run } from "../../core/model/runs/run.ts";
import type { State } from "../../core/state/state.ts";

/** Returns a run and the ancestors that are waiting for it, nearest first. */
export function lineOf(state: State, first: Run): Run[] {
  const line: Run[] = [];
  for (let run: Run | undefined = first; run; run = parentRunOf(state, run.itemIndex)) line.push(run);
  return line;
}

/** Whether a run is about to be cancelled, or has been and is still running. */
export function isBeingCancelled(state: State, run: Run): boolean {
  return state.items.children.abandoned.has(run.itemIndex) || isCancelled(state, run);
}
