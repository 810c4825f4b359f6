/**
 * The part of `apply` that manages a job's pending run. See docs/reference/lifecycle.md for the rules.
 *
 * A job has at most one active run and one pending run, and its state derives from them. A run that a later request has
 * followed is an *earlier run*. It has its own payload, and only outlives its attempt if it has a ledger. A million jobs
 * may be waiting, so a pending run takes one of two forms:
 *
 * - Until it starts, it's only a due time in the job's `nextAtMs` column.
 * - Once it has started, or has needed a run ID, it's a `Run` that's waiting or retrying.
 *
 * Records say what the caller asked for, and the functions here decide what that means in the job's current state. A
 * request that races with the start or end of an attempt therefore has the same effect on every node.
 */

import { dependencyFields, dependentFields } from "../../model/items/dependent.ts";
import { hasOwnDelay } from "../../model/items/item-definition.ts";
import { hasRetryDelay } from "../../model/items/retry.ts";
import { noPayload } from "../../model/payload.ts";
import type { CancelReason } from "../../model/record.ts";
import { hasLedgerToKeep } from "../../model/runs/ledger-notes.ts";
import { isFinishedStatus, Status } from "../../model/runs/outcome.ts";
import { hasStarted, type Run } from "../../model/runs/run.ts";
import { hasOldRule } from "../../older-formats/rules.ts";
import { meetsCondition, uniteDependencies } from "../../state/items/dependency-table.ts";
import type { State } from "../../state/state.ts";
import { maxInstantMs } from "../../time/instant.ts";
import type { EncodedValue } from "../../values/encoded-value.ts";
import type { ItemChange } from "../applied.ts";
import {
  cancelRuns,
  finishJobIfDone,
  markEvictableIfDone,
  recordUnstartedOccurrences,
  setReopenable,
  wouldCancel,
} from "../runs/finish-run.ts";
import { keepLentPayload } from "../steps/apply-restart.ts";
import { earlySignalsOf } from "../steps/apply-steps.ts";

/** Whether the job has a run that's scheduled, waiting, or retrying. */
export function hasPendingRun({ items }: State, itemIndex: number): boolean {
  return items.nextAtMs.get(itemIndex) !== 0 || items.liveRuns.get(itemIndex) > items.runningRuns.get(itemIndex);
}

/** Whether the job's pending run isn't due yet at `nowMs`. */
export function isPendingLater(state: State, itemIndex: number, nowMs: number): boolean {
  return (pendingRunOf(state, itemIndex)?.retryAtMs ?? state.items.nextAtMs.get(itemIndex)) > nowMs;
}

/** Returns the scheduled time of the job's pending run, or undefined if there's none or it has already started. */
export function unstartedDueMs(state: State, itemIndex: number): number | undefined {
  const run = pendingRunOf(state, itemIndex);
  if (run === undefined) return state.items.nextAtMs.get(itemIndex) || undefined;
  return hasStarted(run) ? undefined : run.scheduledAtMs;
}

function pendingRunOf({ runs }: State, itemIndex: number): Run | undefined {
  return runs.ofItem(itemIndex).find(({ state, payload }) => state !== "running" && payload === null);
}

/**
 * Requests a run at `dueMs`. A pending run that hasn't started is reused, and rescheduled unless `keepsDueTime` is set.
 * Otherwise the job gets a new pending run. Returns the runs that it supersedes.
 */
export function requestRun(job: ItemChange, dueMs: number, keepsDueTime: boolean): readonly Run[] {
  const { state, atMs, itemIndex } = job;
  if (unstartedDueMs(state, itemIndex) === undefined) {
    const earlier = pendingRunOf(state, itemIndex);
    const superseded = addPendingRun(job, dueMs, keepsDueTime);
    state.items.requestedAtMs.set(itemIndex, atMs);
    if (earlier !== undefined && hasAskedToWait(earlier)) inheritWait(job, earlier, earlier.retryAtMs);
    return superseded;
  }

  if (!keepsDueTime) movePendingRun(job, dueMs);
  if (!isPendingLater(state, itemIndex, atMs)) state.items.requestedAtMs.set(itemIndex, atMs);
  return [];
}

function hasAskedToWait({ isSnoozed, failures }: Run): boolean {
  return isSnoozed || (failures !== null && hasRetryDelay(failures.latest().error));
}

/**
 * Call when a run is cancelled although its handler asked to wait until `untilMs`. If a merged request replaced it, that
 * request counts as made at the end of the wait. A busy job would otherwise keep calling a server that told it to stop.
 */
export function inheritWait(job: ItemChange, { cancellation }: Run, untilMs: number): void {
  const { state, atMs, itemIndex } = job;
  if (cancellation?.coalescedBy === undefined || untilMs <= atMs || hasOldRule(state, "noInheritedWait")) return;

  // The run would have expired instead of waiting that long, and the request mustn't run that late either.
  const { expireAfterMs = Number.POSITIVE_INFINITY } = state.definitionOf(itemIndex);
  const dueMs = state.items.nextAtMs.get(itemIndex);
  if (dueMs === 0 || untilMs > dueMs + expireAfterMs) return;

  postponePendingRun(job, untilMs);
  state.items.requestedAtMs.set(itemIndex, untilMs);
}

/** Like a coalescing `requestRun`, but a run that isn't due yet moves to `dueMs`, up to `maxMs` after its first request. */
export function debounceRun(job: ItemChange, dueMs: number, maxMs: number): readonly Run[] {
  const { state, atMs, itemIndex } = job;
  const { nextAtMs, requestedAtMs, createdAtMs } = state.items;
  if (nextAtMs.get(itemIndex) <= atMs) return requestRun(job, dueMs, true);

  const firstMs = requestedAtMs.get(itemIndex) ?? createdAtMs.get(itemIndex);
  // `firstMs` is in the future after `inheritWait`.
  const earliestMs =
    firstMs <= atMs || hasOldRule(state, "noInheritedWait") ? 0 : Math.min(firstMs, nextAtMs.get(itemIndex));
  setDueTime(job, Math.max(earliestMs, Math.min(dueMs, Math.max(atMs, firstMs + maxMs))));
  return [];
}

/** Like a coalescing `requestRun`, but a new run is due no sooner than `windowMs` after the last one started. */
export function throttleRun(job: ItemChange, dueMs: number, windowMs: number): readonly Run[] {
  const { state, atMs, itemIndex } = job;
  const { lastDueAtMs, lastFinishedAtMs, lastTookUs } = state.items;
  // A job that was restored only knows about its last attempt.
  const lastMs =
    lastDueAtMs.get(itemIndex) || lastFinishedAtMs.get(itemIndex) - Math.floor(lastTookUs.get(itemIndex) / 1_000);

  const earliestMs = lastMs <= 0 ? 0 : Math.min(maxInstantMs, Math.min(lastMs, atMs) + windowMs);
  return requestRun(job, Math.max(dueMs, earliestMs), true);
}

/**
 * Creates a pending run that supersedes the item's existing runs, and returns those. A run with a ledger is followed
 * instead, so that it keeps its progress. Call it before replacing the payload.
 */
export function addPendingRun(job: ItemChange, dueMs: number, isCoalesced = false): readonly Run[] {
  const { state, atMs, itemIndex, applied } = job;
  setDueTime(job, dueMs);
  reactivate(state, itemIndex);

  const runs = state.runs.ofItem(itemIndex);
  if (runs.length === 0) return runs;

  // These were for a follow-up that was missed.
  if (earlySignalsOf(state, itemIndex)) state.items.setReopenLedger(itemIndex, undefined);

  pinPayload(state, itemIndex);
  const coalescedBy = isCoalesced && { coalescedBy: state.recordCount };
  const superseded = runs.filter(({ metadata }) => !hasLedgerToKeep(metadata?.ledger));
  return cancelRuns(state, atMs, superseded, { reason: "replaced", abort: false, ...coalescedBy }, applied);
}

/**
 * Call when a run is released. A request with `unique: "waiting"` may have superseded it because it looked like it was
 * running, when it was only prefetched. If so, the run takes that request's place, as if it had been waiting all along:
 * new payload, same place in line.
 */
export function absorbCoalescedRun({ items, runs, dependencies }: State, run: Run): void {
  const { itemIndex, cancellation } = run;
  // Any later request that moves or replaces the pending run also changes its rank.
  const isPending = items.nextAtMs.get(itemIndex) !== 0 && items.rank.get(itemIndex) === cancellation?.coalescedBy;
  if (!isPending || hasStarted(run)) return;

  items.nextAtMs.set(itemIndex, 0);
  run.cancellation = undefined;

  const own = run.metadata?.dependencies;
  const merged = dependencies.stored(itemIndex);
  if (own !== undefined && merged !== undefined) {
    const { phase, on, dueMs, dependencies: requested } = dependentFields(merged);
    const met = dependentFields(own).dependencies.filter((dependency) =>
      meetsCondition(dependencyFields(dependency).status, on),
    );
    dependencies.set(itemIndex, [phase, on, dueMs, uniteDependencies(met, requested)]);
  }
  runs.update(run, { payload: null });

  if (run.metadata?.cost !== undefined) {
    const { cost, ...rest } = run.metadata;
    run.metadata = Object.keys(rest).length === 0 ? undefined : rest;
  }
}

/** Changes when the pending run's next attempt is due. A run that's due and stays due keeps its place in line. */
export function movePendingRun(job: ItemChange, dueMs: number): void {
  const { state, atMs, itemIndex } = job;
  if (dueMs <= atMs && !isPendingLater(state, itemIndex, atMs)) return;

  // An explicit move overrides `inheritWait`.
  const { requestedAtMs } = state.items;
  if ((requestedAtMs.get(itemIndex) ?? 0) > atMs && !hasOldRule(state, "noInheritedWait"))
    requestedAtMs.set(itemIndex, atMs);

  const run = pendingRunOf(state, itemIndex);
  if (run === undefined) setDueTime(job, dueMs);
  else moveRun(job, run, dueMs);
}

/**
 * Makes the pending run, if there is one, due no earlier than `dueMs`. Jobs that are postponed together stay in order.
 */
export function postponePendingRun(job: ItemChange, dueMs: number): void {
  const { state, itemIndex } = job;
  const { items } = state;
  const run = pendingRunOf(state, itemIndex);
  if (run !== undefined) moveRun(job, run, Math.max(run.retryAtMs, dueMs));

  const nextAtMs = items.nextAtMs.get(itemIndex);
  if (nextAtMs === 0 || nextAtMs >= dueMs) return;

  const rank = items.rank.get(itemIndex);
  setDueTime(job, dueMs);
  items.rank.set(itemIndex, rank);

  // If the clock turns out to be ahead, the anchor is what gets the due time corrected.
  const definition = state.definitionOf(itemIndex);
  const { schedule } = definition;
  if (hasOwnDelay(definition) && !hasOldRule(state, "delayIsInDefinition"))
    items.anchorMs.set(itemIndex, Math.min(job.atMs, dueMs));
  else if (schedule.kind === "after") items.anchorMs.set(itemIndex, Math.max(0, dueMs - schedule.afterMs));
}

function moveRun({ state, itemIndex, applied }: ItemChange, run: Run, dueMs: number): void {
  state.changes.touch(itemIndex, run);
  if (run.state === "waiting") state.items.waitingRuns.add(itemIndex, -1);
  run.state = "retrying";
  // At least 1, because 0 means that there's no due time.
  run.retryAtMs = Math.max(1, dueMs);
  if (run.attempt === 0) state.items.requestedAtMs.set(itemIndex, run.retryAtMs);

  state.untrustedClock?.runs.add(run.id);
  applied.runs.push(run);
}

/**
 * A run's idempotency key normally comes from its due time, so that it's the same in every copy of the data. If an
 * earlier run with this ID may have used that time, the key comes from this record's number instead.
 */
export function setDueTime({ state, atMs, itemIndex }: ItemChange, requestedMs: number): void {
  const { items, tombstones } = state;
  const lastMs = items.lastScheduledAtMs.get(itemIndex);
  const dueMs = unusedDueMs(Math.max(1, requestedMs), lastMs, atMs);

  items.nextAtMs.set(itemIndex, dueMs);
  items.rank.set(itemIndex, state.recordCount);
  items.setKeyedByRank(itemIndex, dueMs <= Math.max(lastMs, tombstones.usedThroughMs));
}

/**
 * Call before dropping or lowering an item's `lastScheduledAtMs`, so that no later job reuses one of its idempotency
 * keys.
 */
export function retireDueTimes({ items, tombstones }: State, itemIndex: number): void {
  tombstones.usedThroughMs = Math.max(tombstones.usedThroughMs, items.lastScheduledAtMs.get(itemIndex));
}

/**
 * Returns `requestedMs`, bumped to just after `lastMs` if necessary. A run's idempotency key comes from its due time,
 * so no two runs may share one. After a clock step back, the job doesn't wait for the clock.
 */
export function unusedDueMs(requestedMs: number, lastMs: number, nowMs: number): number {
  return requestedMs === lastMs || (requestedMs < lastMs && lastMs <= nowMs) ? lastMs + 1 : requestedMs;
}

/** Call when an item that may have finished gets a new run or schedule. A paused item stays paused. */
export function reactivate({ items, evictable }: State, itemIndex: number): void {
  if (!isFinishedStatus(items.status.get(itemIndex))) return;
  items.status.set(itemIndex, Status.ACTIVE);
  evictable.delete(itemIndex);
  items.setReopenLedger(itemIndex, undefined);
  items.requestedAtMs.delete(itemIndex);
}

/** Whether `TIMER_CANCELLED` would change anything. */
export function hasAnythingToCancel(state: State, itemIndex: number, abort: boolean): boolean {
  const { items, runs } = state;
  const hasFutureRuns = state.isJob(itemIndex)
    ? items.nextAtMs.get(itemIndex) !== 0
    : items.status.get(itemIndex) !== Status.CANCELLED;
  return hasFutureRuns || runs.ofItem(itemIndex).some((run) => wouldCancel(run, abort));
}

/** Cancels the job's pending and active runs. Returns the `Run`s that this changed. */
export function cancelJob(job: ItemChange, abort: boolean): readonly Run[] {
  const { state, atMs, itemIndex, applied } = job;
  const { items } = state;
  const dueMs = items.nextAtMs.get(itemIndex);
  if (dueMs !== 0) {
    cancelUnstartedRun(job, "timer-cancelled");
    // Only a past due time is marked as used, since a future one would hide the last time that really was. A run that's
    // cancelled before it's due therefore gets a fresh idempotency key if it's retried.
    const usedMs = dueMs <= atMs ? dueMs : 0;
    setReopenable(state, itemIndex, usedMs, items.pendingKeyRun(itemIndex));
    items.lastScheduledAtMs.set(itemIndex, Math.max(usedMs, items.lastScheduledAtMs.get(itemIndex)));
    finishJobIfDone(state, itemIndex, "CANCELLED");
    markEvictableIfDone(state, itemIndex, applied);
  }

  return cancelRuns(state, atMs, state.runs.ofItem(itemIndex), { reason: "timer-cancelled", abort }, applied);
}

/** Records the pending run in `nextAtMs`, if there is one, as cancelled. */
export function cancelUnstartedRun({ state, atMs, itemIndex }: ItemChange, reason: CancelReason): void {
  const dueMs = state.items.nextAtMs.get(itemIndex);
  if (dueMs === 0) return;
  state.items.nextAtMs.set(itemIndex, 0);
  recordUnstartedOccurrences(state, atMs, itemIndex, {
    outcome: "CANCELLED",
    firstAtMs: dueMs,
    lastAtMs: dueMs,
    count: 1,
    reason,
  });
}

/**
 * Pins the item's current payload, cost, dependencies, and changes to its unfinished runs, because the next ones belong
 * to different work.
 */
export function pinPayload(state: State, itemIndex: number): void {
  let payload: EncodedValue | undefined;
  for (const run of state.runs.ofItem(itemIndex)) {
    state.changes.touch(itemIndex, run);
    keepLentPayload(state, run);
    if (run.payload !== null) continue;

    // Copy it, because the table may return a view of a much larger buffer.
    payload ??= new Uint8Array(state.items.payloads.get(itemIndex) ?? noPayload) as EncodedValue;
    state.runs.update(run, { payload });

    const { cost } = state.definitionOf(itemIndex);
    if (cost !== undefined) run.metadata = { ...run.metadata, cost };

    const dependencies = state.dependencies.stored(itemIndex);
    if (dependencies !== undefined) run.metadata = { ...run.metadata, dependencies };

    const changes = state.isJob(itemIndex) ? state.items.recordedChangesOf(itemIndex) : undefined;
    if (changes !== undefined) run.metadata = { ...run.metadata, changes };

    const requestedAtMs = state.items.requestedAtMs.get(itemIndex);
    if (requestedAtMs !== undefined && state.definitionOf(itemIndex).expireAfterMs !== undefined)
      run.metadata = { ...run.metadata, requestedAtMs };
  }
}
