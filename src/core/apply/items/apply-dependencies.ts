/**
 * The part of `apply` that blocks and releases jobs that have dependencies. See `DependentPhase` for the terms.
 *
 * The record that finishes a job also releases its dependents, and the record that retries it also blocks the failed
 * ones again, so no crash can come in between. A death adds a history row and an event, and one failure can cause any
 * number of them, so each has a record of its own. The state lists the ones that are owed in `DependencyTable.failing`,
 * and whichever process leads writes them in batches.
 *
 * Nothing here may depend on the order of a job's dependents, which differs after loading a snapshot.
 */

import { utf8Length } from "../../../primitives/bytes.ts";
import { splitScopedId } from "../../model/ids.ts";
import {
  dependencyFields,
  dependentFields,
  encodeDependency,
  type StoredDependent,
} from "../../model/items/dependent.ts";
import { fieldsOf, Kind, type LogRecord, type TimerBlocked } from "../../model/record.ts";
import { errorFields, type LoggedError } from "../../model/runs/logged-error.ts";
import { finishedStateOf, isFinishedStatus, Status } from "../../model/runs/outcome.ts";
import { type DependencyCondition, maxDependencies, maxDependencyIdBytes } from "../../options/depends-on.ts";
import {
  type Dependency,
  type Dependent,
  meetsCondition,
  uniteDependencies,
} from "../../state/items/dependency-table.ts";
import type { State } from "../../state/state.ts";
import { type Applied, type ItemChange, type ItemOutcome, type Rejection, rejected } from "../applied.ts";
import { earlySignalsOf } from "../steps/apply-steps.ts";
import { addPendingRun, hasPendingRun, postponePendingRun } from "./apply-job.ts";

/** Returns a job's current status and last row, even if it has been evicted. Undefined if there's no such job. */
export function findDependency(state: State, id: string): Dependency | undefined {
  const { items, tombstones } = state;
  const itemIndex = items.indexOf(id);
  if (itemIndex === undefined) {
    const tombstone = tombstones.get(id);
    return tombstone && { id, status: tombstone.status, row: tombstone.lastRow };
  }
  if (!state.isJob(itemIndex)) return undefined;

  const status = items.status.get(itemIndex);
  return isFinishedStatus(status)
    ? { id, status, row: items.lastRow.get(itemIndex) }
    : { id, status: Status.ACTIVE, row: 0 };
}

/** A rejected job doesn't count, because a direct call would never have created it. */
function canDependOn(state: State, id: string): boolean {
  return findDependency(state, id) !== undefined && !state.dependencies.isRejected(state.items.indexOf(id) ?? -1);
}

/** A job that has been removed, or has become a recurring timer, counts as cancelled. */
export function currentDependency(state: State, id: string): Dependency {
  return findDependency(state, id) ?? { id, status: Status.CANCELLED, row: 0 };
}

/** Returns a dependency as a job that starts to wait for it now sees it. */
export function requestedDependency(state: State, id: string): Dependency {
  const dependency = currentDependency(state, id);
  if (dependency.status !== Status.ACTIVE) return dependency;
  return { ...dependency, earlierRun: state.earlierRunOf(state.items.indexOf(id) as number)?.id };
}

/**
 * Returns the dependencies of the requests that a job's pending run already stands for. Those of a run that has started
 * stay with that run, or a job that's requested all the time would collect them forever.
 */
function pendingDependencies(state: State, id: string, on: DependencyCondition): readonly Dependency[] {
  const dependent = state.dependencies.get(state.items.indexOf(id) ?? -1);
  if (dependent?.phase === "blocked") return dependent.dependencies;
  if (dependent?.phase !== "released") return [];

  const started = state.runs
    .ofItem(dependent.itemIndex)
    .filter((run) => run.state === "running" || run.payload !== null);
  const served = new Map(started.flatMap((run) => state.dependencies.ofRun(run)).map(({ id, row }) => [id, row]));
  return dependent.dependencies
    .filter(({ id, status, row }) => meetsCondition(status, on) && served.get(id) !== row)
    .map((each) => (each.status === Status.COMPLETED ? each : requestedDependency(state, each.id)));
}

function conditionOf(record: TimerBlocked): DependencyCondition {
  const { acceptsFailures } = fieldsOf(record);
  return acceptsFailures === 1 ? "finished" : "completed";
}

/** Returns a rejection if a request can't be merged with its job's pending run. `ids` are the dependencies of both. */
function checkMerge(state: State, record: TimerBlocked, ids: readonly string[]): Rejection | undefined {
  const { id } = fieldsOf(record);
  const dependent = state.dependencies.get(state.items.indexOf(id) ?? -1);
  if (dependent?.phase === "blocked" && dependent.on !== conditionOf(record))
    return invalid(`${nameOf(id)} is already waiting with on: "${dependent.on}"`);

  const bytes = ids.reduce((sum, other) => sum + utf8Length(splitScopedId(other).name), 0);
  const fits = ids.length <= maxDependencies && bytes <= maxDependencyIdBytes;
  return fits ? undefined : invalid(`${nameOf(id)} would have too many dependencies, along with its earlier requests'`);
}

/**
 * Returns a rejection if a batch of `enqueue` records names an unknown dependency, can't be merged, or would create a
 * cycle.
 */
export function checkDependencies(state: State, records: readonly LogRecord[]): Rejection | undefined {
  const blocks = records.filter((record) => record[0] === Kind.TIMER_BLOCKED);
  if (blocks.length === 0) return undefined;

  const requested = new Map<string, readonly string[]>();
  const created = records.filter((record) => record[0] === Kind.TIMER_CREATED);
  const positions = new Map(created.map((record, position) => [fieldsOf(record).id, position]));

  for (const block of blocks) {
    const { id, dependencies: ids } = fieldsOf(block);
    const isEarlier = (other: string): boolean => (positions.get(other) ?? Infinity) < (positions.get(id) ?? Infinity);
    const unknown = ids.find((other) => !isEarlier(other) && !canDependOn(state, other));
    if (unknown !== undefined) return invalid(`${nameOf(id)} depends on ${nameOf(unknown)}, but there's no such job`);

    const pending = pendingDependencies(state, id, conditionOf(block));
    const conflict = checkMerge(state, block, [...new Set([...pending.map((each) => each.id), ...ids])]);
    if (conflict !== undefined) return conflict;
    requested.set(id, [...awaitedIdsOf({ dependencies: pending }), ...ids]);
  }

  // A cycle has to pass through an ID that was already in use.
  const isReused = (id: string): boolean => findDependency(state, id) !== undefined || isAwaited(state, id);
  return checkCycles(state, [...requested.keys()].filter(isReused), requested);
}

/**
 * Returns a rejection if retrying a job would make it wait for itself, because IDs have been reused since it was
 * withdrawn.
 */
export function checkRetryCycle(state: State, itemIndex: number): Rejection | undefined {
  const dependent = state.dependencies.get(itemIndex);
  if (dependent?.phase !== "withdrawn") return undefined;

  const id = state.items.ids.read(itemIndex);
  return isAwaited(state, id) ? checkCycles(state, [id], new Map([[id, awaitedIdsOf(dependent)]])) : undefined;
}

/**
 * A depth-first search from `startIds`, in which `requested` overrides the state. It's iterative because chains can be
 * long.
 */
function checkCycles(
  state: State,
  startIds: readonly string[],
  requested: ReadonlyMap<string, readonly string[]>,
): Rejection | undefined {
  const isOnPath = new Map<string, boolean>();
  const path = [{ id: "", remaining: [...startIds] }];

  for (let top = path.at(-1); top !== undefined; top = path.at(-1)) {
    const id = top.remaining.pop();
    if (id === undefined) {
      isOnPath.set(top.id, false);
      path.pop();
    } else if (isOnPath.get(id) === true) {
      return invalid(`${nameOf(id)} would depend on itself`);
    } else if (!isOnPath.has(id)) {
      const dependent = state.dependencies.get(state.items.indexOf(id) ?? -1);
      const ids = requested.get(id) ?? (dependent && mayWait(dependent) ? awaitedIdsOf(dependent) : []);
      isOnPath.set(id, true);
      path.push({ id, remaining: [...ids] });
    }
  }
  return undefined;
}

function mayWait({ phase }: Dependent): boolean {
  return phase === "blocked" || phase === "failed";
}

function isAwaited({ dependencies }: State, id: string): boolean {
  return [...dependencies.dependentsOf(id).keys()].some(mayWait);
}

function awaitedIdsOf({ dependencies }: Pick<Dependent, "dependencies">): string[] {
  return dependencies.filter(({ status }) => status !== Status.COMPLETED).map(({ id }) => id);
}

function invalid(reason: string): Rejection {
  return rejected("KRON_DEPENDENCY_INVALID", reason);
}

function nameOf(id: string): string {
  return `"${splitScopedId(id).name}"`;
}

/** Applies `TIMER_BLOCKED`. Its batch has already passed `checkDependencies`. */
export function applyBlock(
  state: State,
  atMs: number,
  record: TimerBlocked,
  applied: Applied,
): ItemOutcome | Rejection {
  const { id, dependencies: ids } = fieldsOf(record);
  const { dependencies } = state;
  const itemIndex = state.items.indexOf(id);
  if (itemIndex === undefined || !state.isJob(itemIndex) || !hasPendingRun(state, itemIndex)) {
    return rejected("KRON_TIMER_STATE", "the job has no pending run");
  }

  state.changes.touch(itemIndex);
  const wasBlocked = dependencies.isBlocked(itemIndex);
  const on = conditionOf(record);
  const requested = ids.map((other) => encodeDependency(requestedDependency(state, other)));
  const current = uniteDependencies(pendingDependencies(state, id, on).map(encodeDependency), requested);
  const dependent = dependencies.set(itemIndex, ["blocked", on, 0, current]);

  if (wasBlocked) releaseIfReady({ state, atMs, itemIndex, applied }, dependent);
  else if (isReady(dependent)) dependencies.setPhase(dependent, "released");
  if (current.length === 0) dependencies.delete(itemIndex);

  return { kind: "item", itemIndex };
}

/** Gives a restored job the dependencies from its last history row. */
export function restoreDependent(state: State, itemIndex: number, restored: StoredDependent): void {
  const { phase, on, dueMs, dependencies: stored } = dependentFields(restored);
  if (phase === "released" || phase === "rejected") {
    state.dependencies.set(itemIndex, [phase === "released" ? "finished" : phase, on, 0, stored]);
    return;
  }

  const current = stored
    .map(dependencyFields)
    .map(({ id, status, row }) => (status === Status.COMPLETED ? { id, status, row } : currentDependency(state, id)));
  const dependent = state.dependencies.set(itemIndex, ["withdrawn", on, 0, current.map(encodeDependency)]);

  // While it was evicted, nothing kept a reused ID from closing a cycle through it.
  const isStillFailed = phase === "failed" && state.items.status.get(itemIndex) === Status.DEAD;
  if (isStillFailed && checkRetryCycle(state, itemIndex) === undefined)
    state.dependencies.setPhase(dependent, "failed", dueMs);
}

/**
 * Call after a record has changed an item. If that finished or restarted a job, this updates its own phase and its
 * dependents.
 */
export function updateDependencies(change: ItemChange, record: LogRecord): void {
  const { state, itemIndex } = change;
  const [kind] = record;
  if (record[0] === Kind.RUN_SUCCEEDED && !state.evictable.has(itemIndex))
    onEarlierSuccess(change, fieldsOf(record).run);

  const isRetry = kind === Kind.RUN_REOPENED || kind === Kind.RUN_TRIGGERED;
  const mayHaveRestarted = isRetry || kind === Kind.TIMER_CREATED || kind === Kind.TIMER_UPDATED;
  if (!mayHaveRestarted && !state.evictable.has(itemIndex)) return;

  const own = state.dependencies.get(itemIndex);
  if (own !== undefined) updatePhase(change, own, kind);

  // The list grows as failed dependents are blocked again.
  const changed = [itemIndex];
  for (const dependencyIndex of changed) {
    for (const dependent of updateDependentsOf(state, dependencyIndex)) {
      const job = { ...change, itemIndex: dependent.itemIndex };
      if (isRetry && dependent.phase === "failed" && dependent.failedCount === 0) {
        blockAgain(job, dependent);
        changed.push(dependent.itemIndex);
      } else releaseIfReady(job, dependent);
    }
  }
}

/** A success counts for the jobs that were waiting for it, even though there has been another request since. */
function onEarlierSuccess(change: ItemChange, run: number): void {
  const { state, itemIndex } = change;
  if (state.dependencies.size === 0 || !state.isJob(itemIndex)) return;

  const id = state.items.ids.read(itemIndex);
  const completed = { id, status: Status.COMPLETED, row: state.items.lastRow.get(itemIndex) };
  for (const [dependent, dependency] of state.dependencies.dependentsOf(id)) {
    if (isFinal(dependent, dependency) || run <= (dependency.earlierRun ?? 0)) continue;

    state.changes.touch(dependent.itemIndex);
    state.dependencies.update(dependent, dependency, completed);
    releaseIfReady({ ...change, itemIndex: dependent.itemIndex }, dependent);
  }
}

function isFinal({ phase }: Dependent, { status }: Dependency): boolean {
  return status === Status.COMPLETED || phase === "released" || phase === "finished";
}

function updatePhase(job: ItemChange, dependent: Dependent, kind: LogRecord[0]): void {
  const { dependencies, items } = job.state;
  const { phase, dueMs } = dependent;
  const status = items.status.get(job.itemIndex);

  if (isFinishedStatus(status)) {
    if (phase === "released") dependencies.setPhase(dependent, "finished");
    else if (mayWait(dependent) && status !== Status.DEAD) dependencies.setPhase(dependent, "withdrawn");
  } else if (kind === Kind.RUN_TRIGGERED) {
    dependencies.setPhase(dependent, "released");
  } else if (kind === Kind.RUN_REOPENED) {
    dependencies.setPhase(dependent, phase === "finished" || isReady(dependent) ? "released" : "blocked");
    if (dueMs > job.atMs) postponePendingRun(job, dueMs);
  }
}

/** Copies a job's status to the dependents that still follow it, and returns the ones that this changed. */
function updateDependentsOf(state: State, itemIndex: number): Dependent[] {
  const id = state.items.idOf(itemIndex) as string;
  const dependents = state.dependencies.dependentsOf(id);
  if (dependents.size === 0) return [];

  const current = currentDependency(state, id);
  const changed: Dependent[] = [];
  for (const [dependent, dependency] of dependents) {
    if (isFinal(dependent, dependency) || dependency.status === current.status) continue;

    state.changes.touch(dependent.itemIndex);
    state.dependencies.update(dependent, dependency, current);
    changed.push(dependent);
  }
  return changed;
}

function isReady({ doneCount, dependencies }: Dependent): boolean {
  return doneCount === dependencies.length;
}

/** A job only becomes due when it's released, so time spent blocked never makes it late or missed. */
export function releaseIfReady(job: ItemChange, dependent: Dependent): void {
  if (dependent.phase !== "blocked" || !isReady(dependent)) return;

  job.state.dependencies.setPhase(dependent, "released");
  postponePendingRun(job, job.atMs);
  reportMoved(job);
}

function blockAgain(job: ItemChange, dependent: Dependent): void {
  const signals = earlySignalsOf(job.state, job.itemIndex);
  addPendingRun(job, Math.max(dependent.dueMs, job.atMs));
  job.state.items.setReopenLedger(job.itemIndex, signals);
  job.state.setLastError(job.itemIndex, undefined);
  job.state.dependencies.setPhase(dependent, "blocked");
  reportMoved(job);
}

function reportMoved({ itemIndex, applied }: ItemChange): void {
  applied.itemIndexes.push(itemIndex);
  applied.movedDependents ??= [];
  applied.movedDependents.push(itemIndex);
}

/**
 * Whether `RUN_DEPENDENCY_FAILED` applies to a job once a dependency has failed. A follow-up waits for the earlier run
 * to finish.
 */
export function canFail(state: State, { phase, on, itemIndex }: Dependent): boolean {
  const isFollowUp = state.items.runningRuns.get(itemIndex) > 0 || state.earlierRunOf(itemIndex) !== undefined;
  return phase === "blocked" && on === "completed" && !isFollowUp;
}

/**
 * Returns the error for a dependent that has a failed dependency. The message names the root cause, so a whole chain
 * shares it.
 */
export function dependencyErrorOf({ items, dependencies }: State, dependent: Dependent): LoggedError {
  const hasFailed = ({ status }: Dependency): boolean => isFinishedStatus(status) && status !== Status.COMPLETED;
  const { id, status } = dependent.dependencies.find(hasFailed) as Dependency;
  const { name: dependencyId } = splitScopedId(id);

  const itemIndex = items.indexOf(id) ?? -1;
  const cause = dependencies.hasFailed(itemIndex) ? items.lastErrors.get(itemIndex) : undefined;
  const outcome = status === Status.DEAD ? "is dead" : `was ${finishedStateOf(status)}`;
  const { message = `Dependency ${nameOf(id)} ${outcome}`, details } = cause ? errorFields(cause) : {};

  return [
    "KronError",
    message,
    null,
    "KRON_DEPENDENCY_FAILED",
    { dependencyId, rootId: details?.rootId ?? dependencyId },
  ];
}
