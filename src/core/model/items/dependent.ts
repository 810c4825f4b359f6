/** A dependent is a job that waits for other jobs. `DependencyTable` tracks them. */

import type { DependencyCondition } from "../../options/depends-on.ts";

/**
 * Where a dependent is in its life.
 *
 * - `blocked`: Its pending run can't start.
 * - `released`: It no longer waits for its dependencies, and hasn't finished.
 * - `finished`: It finished after its release.
 * - `failed`: It's dead because of a dependency, and retrying that one blocks it again.
 * - `withdrawn`: It was cancelled while blocked, or dismissed after it failed. Only its own retry blocks it again.
 * - `rejected`: Its outbox row wasn't accepted, so its dependencies were never stored. It can't run, and its ID is free.
 */
export type DependentPhase = (typeof phases)[number];

export const phases = ["blocked", "released", "finished", "failed", "withdrawn", "rejected"] as const;

/** A dependent as it's stored in snapshots, history rows, and `TIMER_RESTORED`. */
export type StoredDependent = readonly [
  phase: DependentPhase,
  on: DependencyCondition,
  dueMs: number,
  dependencies: readonly StoredDependency[],
];

/** Returns a dependent's fields by name. */
export function dependentFields([phase, on, dueMs, dependencies]: StoredDependent) {
  return { phase, on, dueMs, dependencies };
}

/** See `Dependency`. */
export type StoredDependency = readonly [id: string, status: number, row: number, earlierRun?: number];

export interface DependencyFields {
  readonly id: string;
  readonly status: number;
  readonly row: number;
  readonly earlierRun?: number | undefined;
}

/** Returns a dependency's fields by name. */
export function dependencyFields([id, status, row, earlierRun]: StoredDependency): DependencyFields {
  return { id, status, row, earlierRun };
}

/** The inverse of `dependencyFields`. */
export function encodeDependency({ id, status, row, earlierRun }: DependencyFields): StoredDependency {
  return earlierRun === undefined ? [id, status, row] : [id, status, row, earlierRun];
}
