/** The part of `apply` that evicts finished timers from memory, and restores evicted jobs. */

import { taskHashOf } from "../../../primitives/hash.ts";
import { isGeneratedId } from "../../model/generated-id.ts";
import { reservedPrefix, splitScopedId } from "../../model/ids.ts";
import { fieldsOf, type RecordOf, type TimerRestored } from "../../model/record.ts";
import { missedOccurrencesKeyOf } from "../../model/runs/timer-job-id.ts";
import type { TimerDefinition } from "../../model/timers/timer-definition.ts";
import { hasOldRule } from "../../older-formats/rules.ts";
import { isOneShot } from "../../plan/recurrence.ts";
import { correctedMs } from "../../state/clock-corrections.ts";
import type { State } from "../../state/state.ts";
import { reservationsSinceFormat } from "../../state/timers/reservations.ts";
import type { NamedTombstone, Tombstone } from "../../state/timers/tombstones.ts";
import { type Accepted, type Applied, type Rejection, rejected, type TimerOutcome, timerGone } from "../applied.ts";
import { markEvictableIfDone } from "../runs/finish-run.ts";
import { restoreDependent } from "./apply-dependencies.ts";
import { retireDueTimes } from "./apply-job.ts";
import { setDefinition, setPayload } from "./define-timer.ts";

/** Evicts the given timers, skipping any that are no longer evictable. */
export function evictTimers(state: State, atMs: number, references: readonly number[]): void {
  const { timers } = state;
  const timerIndexes: number[] = [];
  const tombstones: NamedTombstone[] = [];

  for (const reference of references) {
    const timerIndex = timers.resolve(reference);
    if (timerIndex === undefined || !state.evictable.has(timerIndex)) continue;
    const definition = state.definitionOf(timerIndex);
    // Only a job gets a tombstone. For the rest, remove any tombstone left by an earlier timer with this ID.
    if (isOneShot(definition)) tombstones.push(tombstoneOf(state, timerIndex));
    else state.tombstones.delete(timers.ids.read(timerIndex));
    detach(state, timerIndex);
    timerIndexes.push(timerIndex);
  }

  timers.remove(timerIndexes);
  // The runtime ID makes a good hash seed: it's random, and clients never see it.
  const droppedCount = state.tombstones.add(tombstones, state.runtimeId);
  state.tombstones.countDroppedDead(droppedCount, atMs);
}

/** Applies `IDS_DROPPED`. */
export function dropIds({ tombstones }: State, atMs: number, record: RecordOf<"IDS_DROPPED">): void {
  const { jobsThrough, deadThrough, completedThrough, timersThrough, ...fields } = fieldsOf(record);
  const { jobRanges, jobsUntilMs = 0, deadRanges = [], deadUntilMs = 0, completedMs = 0, failedMs = 0 } = fields;
  const reserving = jobRanges && {
    pruned: { jobs: { ranges: jobRanges, untilMs: jobsUntilMs }, dead: { ranges: deadRanges, untilMs: deadUntilMs } },
    cutoff: { completedMs, failedMs },
  };

  const deadCount = tombstones.drop(jobsThrough, deadThrough, completedThrough, timersThrough, reserving);
  tombstones.countDroppedDead(deadCount, atMs);
}

/** Applies `JOB_PRUNED`. Returns a rejection if it doesn't apply. */
export function pruneJob(
  state: State,
  atMs: number,
  record: RecordOf<"JOB_PRUNED">,
  applied: Applied,
): Rejection | undefined {
  const { id, lastRow, finishedAtMs } = fieldsOf(record);
  const { timers, tombstones } = state;
  const timerIndex = timers.indexOf(id);
  if (timerIndex === undefined) return tombstones.prune(id, lastRow, finishedAtMs, atMs) ? undefined : hasChanged;

  const isSameJob = state.isJob(timerIndex) && timers.lastRow.get(timerIndex) === lastRow;
  if (!isSameJob || state.isDeclaredJob(timerIndex) || !canLeave(state, timerIndex, applied)) return hasChanged;

  // If its own row has been pruned, the eviction leaves nothing to do.
  evictTimers(state, atMs, [timers.reference(timerIndex)]);
  tombstones.prune(id, lastRow, finishedAtMs, atMs);
  return undefined;
}

/** Applies `IDS_IMPORTED`. Returns a rejection if it doesn't apply. */
export function importIds({ tombstones }: State, record: RecordOf<"IDS_IMPORTED">): Rejection | undefined {
  const { key0, key1, entries } = fieldsOf(record);
  if (tombstones.importReservations([key0 >>> 0, key1 >>> 0], entries)) return undefined;
  return rejected("KRON_CONFLICT", "they're damaged, or the destination already has a history of its own");
}

const hasChanged = rejected("KRON_CONFLICT", "it has changed");

/** If an earlier record in this entry touched a timer, it must still exist when that record's outcome is processed. */
function canLeave({ evictable }: State, timerIndex: number, applied: Applied): boolean {
  return evictable.has(timerIndex) && !applied.timerIndexes.includes(timerIndex);
}

/** Applies `TIMER_REMOVED`. Returns a rejection if it doesn't apply. */
export function removeTimer(state: State, id: string, applied: Applied): Accepted | Rejection {
  const timerIndex = state.timers.indexOf(id);
  const tombstone = state.tombstones.get(id) ?? state.tombstones.reservationOf(id);
  if (timerIndex === undefined && tombstone === undefined) return timerGone;

  // A tombstone doesn't say how it was created, so one that has a task counts as a job.
  const wasPublicTimer =
    timerIndex === undefined ? tombstone?.taskHash === taskHashOf(undefined) : state.isPublicTimer(timerIndex);
  const mayHaveDied = tombstone !== undefined || state.timers.deadCount.get(timerIndex as number) > 0;
  if (timerIndex !== undefined) {
    if (!canLeave(state, timerIndex, applied)) return hasChanged;

    // Its jobs outlive it, but nothing else could remove the occurrences that never became jobs.
    if (!state.isJob(timerIndex) && state.timers.historyCount.get(timerIndex) > 0 && !hasOldRule(state, "noRemovals"))
      state.tombstones.addRemoval(missedOccurrencesKeyOf(id), state.historyCount, state.runtimeId);
    detach(state, timerIndex);
    state.timers.remove([timerIndex]);
  }

  state.tombstones.delete(id);
  if (mayHaveDied) state.tombstones.removedFailureCount += 1;
  return { kind: "accepted", wasPublicTimer };
}

/** Drops what the rest of the state holds for a timer that's about to leave the table. */
function detach(state: State, timerIndex: number): void {
  const { timers, changes, evictable, definitions } = state;
  retireDueTimes(state, timerIndex);
  if (state.tallies.size > 0) state.tallies.delete(timers.reference(timerIndex));

  changes.touch(timerIndex);
  if (timers.payloads.hasLarge(timerIndex)) changes.touchLargePayload(timerIndex);
  evictable.delete(timerIndex);
  state.dependencies.delete(timerIndex);
  state.tenantTasks.delete(timerIndex);
  definitions.release(timers.definition.get(timerIndex));
}

/** Returns the tombstone that evicting a job would leave. */
export function tombstoneOf(state: State, timerIndex: number): NamedTombstone {
  const { timers } = state;
  const { target } = state.definitionOf(timerIndex);
  const id = timers.ids.read(timerIndex);
  const canReserve = state.format >= reservationsSinceFormat;
  const isUnowned = timers.children.has(timerIndex) || state.dependencies.isRejected(timerIndex);
  return {
    id,
    isIdDisposable: canReserve && (isUnowned || isMadeByKron(id)),
    finishedAtMs: canReserve ? approximateFinishOf(state, timerIndex) : undefined,
    lastRow: timers.lastRow.get(timerIndex),
    status: timers.status.get(timerIndex),
    lastOutcome: timers.lastOutcome.get(timerIndex),
    rowCount: timers.historyCount.get(timerIndex),
    taskHash: taskHashOf(target.kind === "task" ? target.task : undefined),
  };
}

/** Whether no caller chose this ID. */
export function isMadeByKron(id: string): boolean {
  return isGeneratedId(id) || splitScopedId(id).name.startsWith(reservedPrefix);
}

/** A job that was missed has only its due time. */
function approximateFinishOf({ timers, clockCorrections }: State, timerIndex: number): number {
  const atMs = Math.max(timers.lastFinishedAtMs.get(timerIndex), timers.lastScheduledAtMs.get(timerIndex));
  return correctedMs(clockCorrections, atMs);
}

/** Applies `TIMER_RESTORED`. */
export function applyRestore(state: State, record: TimerRestored, applied: Applied): TimerOutcome | Rejection {
  const { id, definition: definitionField, lastRow } = fieldsOf(record);
  const tombstone = state.tombstones.get(id);
  if (tombstone?.lastRow !== lastRow || state.timers.indexOf(id) !== undefined) {
    return rejected("KRON_CONFLICT", "the ID has no tombstone for this history row");
  }
  if (state.timers.isFull) return rejected("KRON_LIMIT_REACHED", "Kron is holding as many IDs as it can");
  const definition = state.definitions.read(definitionField);
  if (definition === undefined || !isOneShot(definition))
    return rejected("KRON_TIMER_STATE", "it isn't a one-time timer");

  state.tombstones.delete(id);
  const timerIndex = restoreTimer(state, record, tombstone);
  const { dependencies: dependent } = fieldsOf(record);
  if (dependent) restoreDependent(state, timerIndex, dependent);
  markEvictableIfDone(state, timerIndex, applied);
  return { kind: "timer", timerIndex };
}

/** Inserts the timer from an already validated record, and returns its index. */
export function restoreTimer(state: State, record: TimerRestored, tombstone: Tombstone): number {
  const fields = fieldsOf(record);
  const { id, definition, lastRow, payload, tags, lastError, group, reopenLedger, parentId } = fields;
  const { timers } = state;

  state.changes.touch(timers.nextIndex);
  const timerIndex = timers.insert(id);
  setDefinition(state, timerIndex, state.definitions.read(definition) as TimerDefinition);
  setPayload(state, timerIndex, payload);
  timers.setTags(timerIndex, tags);

  if (reopenLedger instanceof Uint8Array) timers.setReopenLedger(timerIndex, reopenLedger);
  timers.groups.set(timerIndex, group || undefined);
  if (parentId) timers.children.add(timerIndex, parentId);
  if (lastError !== null) state.setLastError(timerIndex, lastError);

  timers.status.set(timerIndex, tombstone.status);
  timers.lastOutcome.set(timerIndex, tombstone.lastOutcome);
  timers.historyCount.set(timerIndex, tombstone.rowCount);
  timers.lastRow.set(timerIndex, lastRow);
  for (const name of restoredColumns) timers[name].set(timerIndex, fields[name]);
  return timerIndex;
}

/** The columns that receive the `TimerRestored` field of the same name. */
const restoredColumns = [
  "createdAtMs",
  "anchorMs",
  "lastScheduledAtMs",
  "lastFinishedAtMs",
  "lastTookUs",
  "lastToken",
  "succeededCount",
  "deadCount",
  "missedCount",
  "reopenScheduledAtMs",
  "reopenKeyRun",
] as const;
