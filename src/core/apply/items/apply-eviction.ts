/** The part of `apply` that evicts finished items from memory, and restores evicted jobs. */

import { taskHashOf } from "../../../primitives/hash.ts";
import { isGeneratedId } from "../../model/generated-id.ts";
import { reservedPrefix, splitScopedId } from "../../model/ids.ts";
import type { ItemDefinition } from "../../model/items/item-definition.ts";
import { fieldsOf, type RecordOf, type TimerRestored } from "../../model/record.ts";
import { Status } from "../../model/runs/outcome.ts";
import { missedOccurrencesKeyOf } from "../../model/runs/timer-job-id.ts";
import { hasOldRule } from "../../older-formats/rules.ts";
import { isOneShot } from "../../plan/recurrence.ts";
import { correctedMs } from "../../state/clock-corrections.ts";
import { reservationsSinceFormat } from "../../state/items/reservations.ts";
import type { NamedTombstone, Tombstone } from "../../state/items/tombstones.ts";
import type { State } from "../../state/state.ts";
import { type Accepted, type Applied, type ItemOutcome, itemGone, type Rejection, rejected } from "../applied.ts";
import { markEvictableIfDone } from "../runs/finish-run.ts";
import { restoreDependent } from "./apply-dependencies.ts";
import { retireDueTimes } from "./apply-job.ts";
import { setDefinition, setPayload } from "./define-item.ts";

/** Evicts the given items, skipping any that are no longer evictable. */
export function evictItems(state: State, atMs: number, references: readonly number[]): void {
  const { items } = state;
  const itemIndexes: number[] = [];
  const tombstones: NamedTombstone[] = [];

  for (const reference of references) {
    const itemIndex = items.resolve(reference);
    if (itemIndex === undefined || !state.evictable.has(itemIndex)) continue;
    const definition = state.definitionOf(itemIndex);
    // Only a job gets a tombstone. For the rest, remove any tombstone left by an earlier item with this ID.
    if (isOneShot(definition)) tombstones.push(tombstoneOf(state, itemIndex));
    else state.tombstones.delete(items.ids.read(itemIndex));
    detach(state, itemIndex);
    itemIndexes.push(itemIndex);
  }

  items.remove(itemIndexes);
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

  const deadCount = tombstones.drop({ jobsThrough, deadThrough, completedThrough, timersThrough }, reserving);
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
  const { items, tombstones } = state;
  const itemIndex = items.indexOf(id);
  if (itemIndex === undefined) return tombstones.prune(id, lastRow, finishedAtMs, atMs) ? undefined : hasChanged;

  const isSameJob = state.isJob(itemIndex) && items.lastRow.get(itemIndex) === lastRow;
  if (!isSameJob || state.isDeclaredJob(itemIndex) || !canLeave(state, itemIndex, applied)) return hasChanged;

  // If its own row has been pruned, the eviction leaves nothing to do.
  evictItems(state, atMs, [items.reference(itemIndex)]);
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

/** If an earlier record in this entry touched an item, it must still exist when that record's outcome is processed. */
function canLeave({ evictable }: State, itemIndex: number, applied: Applied): boolean {
  return evictable.has(itemIndex) && !applied.itemIndexes.includes(itemIndex);
}

/** Applies `TIMER_REMOVED`. Returns a rejection if it doesn't apply. */
export function removeItem(state: State, id: string, applied: Applied): Accepted | Rejection {
  const itemIndex = state.items.indexOf(id);
  const tombstone = state.tombstones.get(id) ?? state.tombstones.reservationOf(id);
  if (itemIndex === undefined && tombstone === undefined) return itemGone;

  // A tombstone doesn't say how it was created, so one that has a task counts as a job.
  const wasTimer = itemIndex === undefined ? tombstone?.taskHash === taskHashOf(undefined) : state.isTimer(itemIndex);
  const mayHaveDied = tombstone !== undefined || state.items.deadCount.get(itemIndex as number) > 0;
  if (itemIndex !== undefined) {
    if (!canLeave(state, itemIndex, applied)) return hasChanged;

    // Its jobs outlive it, but nothing else could remove the occurrences that never became jobs.
    if (!state.isJob(itemIndex) && state.items.historyCount.get(itemIndex) > 0 && !hasOldRule(state, "noRemovals"))
      state.tombstones.addRemoval(missedOccurrencesKeyOf(id), state.historyCount, state.runtimeId);
    detach(state, itemIndex);
    state.items.remove([itemIndex]);
  }

  state.tombstones.delete(id);
  if (mayHaveDied) state.tombstones.removedFailureCount += 1;
  return { kind: "accepted", wasTimer };
}

/** Drops what the rest of the state holds for an item that's about to leave the table. */
function detach(state: State, itemIndex: number): void {
  const { items, changes, evictable, definitions } = state;
  retireDueTimes(state, itemIndex);
  if (state.tallies.size > 0) state.tallies.delete(items.reference(itemIndex));

  changes.touch(itemIndex);
  if (items.payloads.hasLarge(itemIndex)) changes.touchLargePayload(itemIndex);
  evictable.delete(itemIndex);
  state.dependencies.delete(itemIndex);
  state.tenantTasks.delete(itemIndex);
  definitions.release(items.definition.get(itemIndex));
}

/** Returns the tombstone that evicting a job would leave. */
export function tombstoneOf(state: State, itemIndex: number): NamedTombstone {
  const { items } = state;
  const { target } = state.definitionOf(itemIndex);
  const id = items.ids.read(itemIndex);
  const canReserve = state.format >= reservationsSinceFormat;
  const isUnowned = items.children.has(itemIndex) || state.dependencies.isRejected(itemIndex);
  return {
    id,
    isIdDisposable: canReserve && (isUnowned || isMadeByKron(id)),
    finishedAtMs: canReserve ? approximateFinishOf(state, itemIndex) : undefined,
    lastRow: items.lastRow.get(itemIndex),
    status: items.status.get(itemIndex),
    lastOutcome: items.lastOutcome.get(itemIndex),
    rowCount: items.historyCount.get(itemIndex),
    taskHash: taskHashOf(target.kind === "task" ? target.task : undefined),
  };
}

/** Whether no caller chose this ID. */
export function isMadeByKron(id: string): boolean {
  return isGeneratedId(id) || splitScopedId(id).name.startsWith(reservedPrefix);
}

/** A job that was missed has only its due time. */
function approximateFinishOf({ items, clockCorrections }: State, itemIndex: number): number {
  const atMs = Math.max(items.lastFinishedAtMs.get(itemIndex), items.lastScheduledAtMs.get(itemIndex));
  return correctedMs(clockCorrections, atMs);
}

/** Applies `TIMER_RESTORED`. */
export function applyRestore(state: State, record: TimerRestored, applied: Applied): ItemOutcome | Rejection {
  const { id, definition: definitionField, lastRow } = fieldsOf(record);
  const tombstone = state.tombstones.get(id);
  if (tombstone?.lastRow !== lastRow || state.items.indexOf(id) !== undefined) {
    return rejected("KRON_CONFLICT", "the ID has no tombstone for this history row");
  }
  if (state.items.isFull) return rejected("KRON_LIMIT_REACHED", "Kron is holding as many IDs as it can");
  const definition = state.definitions.read(definitionField);
  if (definition === undefined || !isOneShot(definition))
    return rejected("KRON_TIMER_STATE", "it isn't a one-time timer");

  state.tombstones.delete(id);
  const itemIndex = restoreItem(state, record, tombstone);
  const { dependencies: dependent } = fieldsOf(record);
  if (dependent) restoreDependent(state, itemIndex, dependent);
  markEvictableIfDone(state, itemIndex, applied);
  return { kind: "item", itemIndex };
}

/** Inserts the item from an already validated record, and returns its index. */
export function restoreItem(state: State, record: TimerRestored, tombstone: Tombstone): number {
  const fields = fieldsOf(record);
  const { id, definition, lastRow, payload, tags, lastError, group, reopenLedger, parentId } = fields;
  const { items } = state;

  state.changes.touch(items.nextIndex);
  const itemIndex = items.insert(id);
  setDefinition(state, itemIndex, state.definitions.read(definition) as ItemDefinition);
  setPayload(state, itemIndex, payload);
  items.setTags(itemIndex, tags);

  if (reopenLedger instanceof Uint8Array) items.setReopenLedger(itemIndex, reopenLedger);
  items.groups.set(itemIndex, group || undefined);
  items.setRecordedChanges(itemIndex, fields.changes);
  if (parentId) items.children.add(itemIndex, parentId);
  if (lastError !== null) state.setLastError(itemIndex, lastError);

  items.status.set(itemIndex, tombstone.status);
  items.lastOutcome.set(itemIndex, tombstone.lastOutcome);
  items.historyCount.set(itemIndex, tombstone.rowCount);
  items.lastRow.set(itemIndex, lastRow);
  for (const name of restoredColumns) items[name].set(itemIndex, fields[name]);
  return itemIndex;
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

/**
 * Returns how long ago a job succeeded, to compare with the scheduler's `history.age`, since an expiry is logged as a
 * removal. That's Infinity once it's past an age of its own, and 0 until then, or if it hasn't succeeded.
 */
export function successAgeMsOf(state: State, id: string, atMs: number): number {
  const { items } = state;
  const itemIndex = items.indexOf(id);
  if (itemIndex === undefined || items.status.get(itemIndex) !== Status.COMPLETED) return 0;

  const ageMs = atMs - items.lastFinishedAtMs.get(itemIndex);
  const ownAgeMs = state.definitionOf(itemIndex).history?.ageMs;
  if (ownAgeMs === undefined) return ageMs;
  return ageMs > ownAgeMs ? Number.POSITIVE_INFINITY : 0;
}
