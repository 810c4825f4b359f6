/**
 * The jobs that were enqueued with `dependsOn`, called *dependents*. See `apply-dependencies.ts` for how they change.
 *
 * A dependent has its own copy of each dependency's status and history row number. A dependency can therefore be
 * evicted, removed, or run again like any other job, and a job that has no dependencies takes no space here.
 */

import {
  type DependentPhase,
  dependencyFields,
  dependentFields,
  encodeDependency,
  phases,
  type StoredDependency,
  type StoredDependent,
} from "../../model/items/dependent.ts";
import { isFinishedStatus, Status } from "../../model/runs/outcome.ts";
import type { Run } from "../../model/runs/run.ts";
import type { DependencyCondition } from "../../options/depends-on.ts";

/**
 * What a dependent knows about one dependency. It's final once the dependency has completed, or the dependent has been
 * released.
 */
export interface Dependency {
  /** Includes the tenant. */
  readonly id: string;
  /** A finished `Status`, or `ACTIVE`. */
  status: number;
  /** The sequence number of the history row with its outcome, or 0 if there's none. */
  row: number;
  /** The dependency's earlier run when the wait began, if it had one. That run's success comes too soon to count. */
  readonly earlierRun?: number | undefined;
}

/** A job that has dependencies. Only `DependencyTable` modifies it. */
export interface Dependent {
  readonly itemIndex: number;
  readonly on: DependencyCondition;
  /** In the caller's order. */
  readonly dependencies: readonly Dependency[];
  /** Its approximate size on the heap. */
  readonly bytes: number;
  phase: DependentPhase;
  /** While it's `failed`, when it would have been due. */
  dueMs: number;
  /** How many dependencies meet its condition, and how many have finished without meeting it. */
  doneCount: number;
  failedCount: number;
}

/** The approximate heap size of a dependency and its index entry, without its ID. */
const dependencyBytes = 320;
const failureStatuses: readonly number[] = [Status.DEAD, Status.MISSED, Status.DISMISSED];
const noDependents: ReadonlyMap<Dependent, Dependency> = new Map();

/** Dependents by item index. Only `apply` and snapshot loading modify this. */
export class DependencyTable {
  /** The blocked dependents that have a failed dependency. The leader is about to record their deaths. */
  readonly failing = new Set<Dependent>();
  /** The total `bytes` of the unfinished dependents, and of the rest. */
  unfinishedBytes = 0;
  finishedBytes = 0;
  readonly #byItem = new Map<number, Dependent>();
  readonly #byDependencyId = new Map<string, Map<Dependent, Dependency>>();

  get size(): number {
    return this.#byItem.size;
  }

  get(itemIndex: number): Dependent | undefined {
    return this.size === 0 ? undefined : this.#byItem.get(itemIndex);
  }

  values(): Iterable<Dependent> {
    return this.#byItem.values();
  }

  /** Whether the job's pending run is waiting for its dependencies. */
  isBlocked(itemIndex: number): boolean {
    return this.get(itemIndex)?.phase === "blocked";
  }

  /** Whether the job is dead because its outbox row was rejected. */
  isRejected(itemIndex: number): boolean {
    return this.get(itemIndex)?.phase === "rejected";
  }

  /** Whether the job is dead because of a dependency. */
  hasFailed(itemIndex: number): boolean {
    return this.get(itemIndex)?.phase === "failed";
  }

  /**
   * For a job that `hasFailed`, returns a dependency whose own failure accounts for that. One that was cancelled or has
   * since run doesn't.
   */
  causeOf(itemIndex: number): Dependency | undefined {
    if (!this.hasFailed(itemIndex)) return undefined;
    return this.get(itemIndex)?.dependencies.find(({ status }) => failureStatuses.includes(status));
  }

  /** Returns the dependents of a job. Their order isn't part of the replicated state. */
  dependentsOf(id: string): ReadonlyMap<Dependent, Dependency> {
    return this.#byDependencyId.get(id) ?? noDependents;
  }

  /** Returns the dependencies that a run's handler sees. A superseded run has its own, as it has its own payload. */
  ofRun({ itemIndex, payload, metadata }: Run): readonly Dependency[] {
    if (payload === null) return this.get(itemIndex)?.dependencies ?? [];
    return metadata?.dependencies === undefined ? [] : dependenciesOf(metadata.dependencies);
  }

  /** Returns a copy of a dependent in its stored form. */
  stored(itemIndex: number): StoredDependent | undefined {
    const dependent = this.get(itemIndex);
    if (dependent === undefined) return undefined;

    const { phase, on, dueMs, dependencies } = dependent;
    return [phase, on, dueMs, dependencies.map(encodeDependency)];
  }

  /** Adds or replaces a dependent. Its dependencies' IDs must be distinct. */
  set(itemIndex: number, stored: StoredDependent): Dependent {
    const { phase, on, dueMs } = dependentFields(stored);
    const dependencies = dependenciesOf(stored);
    const bytes = estimateDependencyBytes(dependencies.map(({ id }) => id));
    const dependent = { itemIndex, on, dependencies, bytes, phase, dueMs, doneCount: 0, failedCount: 0 };

    this.delete(itemIndex);
    this.#byItem.set(itemIndex, dependent);
    for (const dependency of dependencies) {
      const dependents = this.#byDependencyId.get(dependency.id) ?? new Map();
      this.#byDependencyId.set(dependency.id, dependents.set(dependent, dependency));
      count(dependent, dependency, 1);
    }

    this.#addBytes(dependent, 1);
    this.#updateFailing(dependent);
    return dependent;
  }

  delete(itemIndex: number): void {
    const dependent = this.get(itemIndex);
    if (dependent === undefined) return;

    for (const { id } of dependent.dependencies) {
      const dependents = this.#byDependencyId.get(id) as Map<Dependent, Dependency>;
      dependents.delete(dependent);
      if (dependents.size === 0) this.#byDependencyId.delete(id);
    }

    this.#byItem.delete(itemIndex);
    this.#addBytes(dependent, -1);
    this.failing.delete(dependent);
  }

  setPhase(dependent: Dependent, phase: DependentPhase, dueMs = 0): void {
    this.#addBytes(dependent, -1);
    dependent.phase = phase;
    dependent.dueMs = dueMs;
    this.#addBytes(dependent, 1);
    this.#updateFailing(dependent);
  }

  /** Brings one of a dependent's dependencies up to date. */
  update(dependent: Dependent, dependency: Dependency, { status, row }: Dependency): void {
    count(dependent, dependency, -1);
    dependency.status = status;
    dependency.row = row;
    count(dependent, dependency, 1);
    this.#updateFailing(dependent);
  }

  #addBytes({ phase, bytes }: Dependent, sign: 1 | -1): void {
    if (isUnfinishedPhase(phase)) this.unfinishedBytes += sign * bytes;
    else this.finishedBytes += sign * bytes;
  }

  #updateFailing(dependent: Dependent): void {
    if (dependent.phase === "blocked" && dependent.failedCount > 0) this.failing.add(dependent);
    else this.failing.delete(dependent);
  }
}

/** Whether a dependent in this phase still has a run. */
export function isUnfinishedPhase(phase: DependentPhase): boolean {
  return phase === "blocked" || phase === "released";
}

/** Whether a dependency with this status meets a dependent's condition. */
export function meetsCondition(status: number, on: DependencyCondition): boolean {
  return on === "finished" ? isFinishedStatus(status) : status === Status.COMPLETED;
}

/** Estimates the heap size of a dependent that has these dependencies. */
export function estimateDependencyBytes(ids: readonly string[]): number {
  return ids.reduce((sum, id) => sum + dependencyBytes + id.length, dependencyBytes);
}

/** Combines two requests' dependencies, in the order that they were first listed. The later entry for an ID wins. */
export function uniteDependencies(
  earlier: readonly StoredDependency[],
  later: readonly StoredDependency[],
): StoredDependency[] {
  return [
    ...new Map([...earlier, ...later].map((dependency) => [dependencyFields(dependency).id, dependency])).values(),
  ];
}

/** Whether a value that was read from disk is a `StoredDependent`. */
export function isStoredDependent(value: unknown): value is StoredDependent {
  if (!Array.isArray(value)) return false;

  const [phase, on, dueMs, dependencies] = value;
  const hasValidHead =
    phases.includes(phase) && (on === "completed" || on === "finished") && Number.isSafeInteger(dueMs);
  if (!hasValidHead || !Array.isArray(dependencies) || !dependencies.every(isStoredDependency)) return false;

  return new Set(dependencies.map(([id]) => id)).size === dependencies.length;
}

function isStoredDependency(value: unknown): boolean {
  return (
    Array.isArray(value) &&
    typeof value[0] === "string" &&
    [value[1], value[2], value[3] ?? 0].every(Number.isSafeInteger)
  );
}

function dependenciesOf(stored: StoredDependent): Dependency[] {
  return dependentFields(stored)
    .dependencies.map(dependencyFields)
    .map(({ id, status, row, earlierRun }) =>
      earlierRun === undefined ? { id, status, row } : { id, status, row, earlierRun },
    );
}

function count(dependent: Dependent, { status }: Dependency, delta: 1 | -1): void {
  if (meetsCondition(status, dependent.on)) dependent.doneCount += delta;
  else if (isFinishedStatus(status)) dependent.failedCount += delta;
}
