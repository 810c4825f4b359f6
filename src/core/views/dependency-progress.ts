/** Summarizes how many of a job's dependencies are done. */

import { dependencyFields, dependentFields, type StoredDependent } from "../model/items/dependent.ts";
import type { DependencyCondition } from "../options/depends-on.ts";
import { type Dependent, meetsCondition } from "../state/items/dependency-table.ts";

/** How far along a job's dependencies are. */
export interface DependencyProgress {
  readonly on: DependencyCondition;
  readonly total: number;
  /** How many have completed or, with `on: "finished"`, have finished in any state. */
  readonly done: number;
}

/** Returns the progress of a job that's in memory. */
export function dependencyProgressOf({ on, dependencies, doneCount }: Dependent): DependencyProgress {
  return { on, total: dependencies.length, done: doneCount };
}

/** Returns the progress that a history row recorded. */
export function storedProgressOf(dependent: StoredDependent): DependencyProgress {
  const { on, dependencies } = dependentFields(dependent);
  const done = dependencies.filter((dependency) => meetsCondition(dependencyFields(dependency).status, on)).length;
  return { on, total: dependencies.length, done };
}

/** Formats progress as "37 of 40 completed". */
export function formatDependencyProgress({ on, total, done }: DependencyProgress): string {
  return `${done} of ${total} ${on}`;
}
