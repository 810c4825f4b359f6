/**
 * The part of `apply` that handles items: their definitions, their status, and occurrences that are missed or skipped.
 */

import { unreachable } from "../../../primitives/assert.ts";
import { isStorableId } from "../../model/ids.ts";
import type { ItemDefinition } from "../../model/items/item-definition.ts";
import type { PauseChange } from "../../model/items/pause-change.ts";
import type { RecordOf } from "../../model/record.ts";
import {
  CancelMode,
  fieldsOf,
  itemOf,
  JobIntent,
  Kind,
  keepDueTime,
  type LogRecord,
  type RecordsOf,
  type RunMissed,
  type RunSkippedOverlap,
  type TimerClockCorrected,
  type TimerCreated,
  type TimerOptionsInherited,
  type TimerRemoved,
  type TimerUpdated,
} from "../../model/record.ts";
import { timerCreatedFields } from "../../model/record-readers.ts";
import { isFinishedStatus, Status } from "../../model/runs/outcome.ts";
import { importedKinds, isValidLedger } from "../../model/runs/parse-ledger.ts";
import { decodeRestart, RestartMode } from "../../model/runs/restart.ts";
import type { Run } from "../../model/runs/run.ts";
import { noTags } from "../../model/tags.ts";
import { hasOldRule } from "../../older-formats/rules.ts";
import { hasEnded, isOneShot, isSameRecurrence, keepsDueTime, keepsRunCount } from "../../plan/recurrence.ts";
import { isPrivilegeChange } from "../../policy/privileges.ts";
import { keepsPauseHistory, pauseHistoryOf, setPauseHistory } from "../../state/items/pause-history.ts";
import type { State } from "../../state/state.ts";
import {
  type Applied,
  type ItemChange,
  type ItemOutcome,
  invalidId,
  itemGone,
  jobBlocked,
  type Rejection,
  rejected,
  resolveItem,
} from "../applied.ts";
import { hasStaleDueTime } from "../apply-clock.ts";
import {
  cancelRuns,
  countRuns,
  ensureNextDueTime,
  finishJobIfDone,
  markEvictableIfDone,
  recordUnstartedOccurrences,
  setReopenable,
} from "../runs/finish-run.ts";
import { noteFormerTask } from "../runs/former-task.ts";
import { checkInvoke, disownChild } from "../steps/apply-children.ts";
import {
  checkRestart,
  hasRunUnderWay,
  keepJobPayload,
  lendItemPayload,
  ownRunOf,
  restartJob,
} from "../steps/apply-restart.ts";
import { applySignal, earlySignalsOf, invalidLedger, wouldRedirectSignals } from "../steps/apply-steps.ts";
import { checkEditedRetry } from "../steps/edited-retry.ts";
import { noteChanges } from "./apply-changes.ts";
import { applyBlock, checkDependencies } from "./apply-dependencies.ts";
import { applyRestore } from "./apply-eviction.ts";
import { importItemState } from "./apply-import.ts";
import {
  addPendingRun,
  cancelJob,
  cancelUnstartedRun,
  debounceRun,
  hasAnythingToCancel,
  hasPendingRun,
  movePendingRun,
  pinPayload,
  reactivate,
  requestRun,
  retireDueTimes,
  throttleRun,
  unstartedDueMs,
} from "./apply-job.ts";
import { setDeclaredTime, setDefinition, setPayload } from "./define-item.ts";

/** Spans of already-run occurrences are merged if they start less than this far apart. */
const aheadMergeMs = 3_600_000;

export type TimerRecord = Exclude<RecordsOf<"TIMER_">, TimerRemoved> | RunMissed | RunSkippedOverlap;

/** Applies a record about one item. A rejected record leaves the state unchanged. */
export function applyItem(state: State, atMs: number, record: TimerRecord, applied: Applied): ItemOutcome | Rejection {
  if (record[0] === Kind.TIMER_CREATED) return create(state, atMs, record, applied);
  if (record[0] === Kind.TIMER_BLOCKED) return applyBlock(state, atMs, record, applied);
  if (record[0] === Kind.TIMER_RESTORED) return applyRestore(state, record, applied);

  const itemIndex = resolveItem(state, itemOf(record), applied);
  if (itemIndex === undefined) return itemGone;

  state.changes.touch(itemIndex);
  const change = { state, atMs, itemIndex, applied };
  switch (record[0]) {
    case Kind.TIMER_UPDATED:
      return update(change, record);
    case Kind.TIMER_OPTIONS_INHERITED:
      return inheritOptions(state, itemIndex, record);
    case Kind.TIMER_DECLARED: {
      const { time } = fieldsOf(record);
      setDeclaredTime(state, itemIndex, time);
      state.evictable.recount(itemIndex);
      return { kind: "item", itemIndex };
    }
    case Kind.TIMER_RUNS_IMPORTED: {
      const { count, requestedAtMs = 0, signals } = fieldsOf(record);
      if (signals !== undefined) return importSignals(change, signals);

      const isForJob = requestedAtMs !== 0;
      if (isForJob !== state.isJob(itemIndex)) return scheduleChanged;

      if (isForJob) state.items.requestedAtMs.set(itemIndex, requestedAtMs);
      else countRuns(state, itemIndex, Math.max(0, count - (state.items.runCounts.get(itemIndex) ?? 0)));
      return { kind: "item", itemIndex };
    }
    case Kind.TIMER_STATE_IMPORTED:
      return importItemState(change, fieldsOf(record).state);
    case Kind.TIMER_PAUSED:
      return pauseOrResume(change, "paused", fieldsOf(record).by);
    case Kind.TIMER_RESUMED:
      return pauseOrResume(change, "resumed", fieldsOf(record).by);
    case Kind.TIMER_CANCELLED:
      return cancel(change, record);
    case Kind.TIMER_PROMOTED:
      if (!state.isJob(itemIndex) || !hasPendingRun(state, itemIndex)) return noPendingRun;
      movePendingRun(change, atMs);
      return { kind: "item", itemIndex };
    case Kind.TIMER_SIGNALED:
      return applySignal(change, record);
    case Kind.TIMER_DISMISSED:
      return dismiss(change);
    case Kind.TIMER_CLOCK_CORRECTED:
      return rewind(state, atMs, itemIndex, record);
    case Kind.RUN_MISSED:
    case Kind.RUN_SKIPPED_OVERLAP:
      return skipOccurrences(state, atMs, itemIndex, record, applied);
    default:
      return unreachable(record);
  }
}

function importSignals({ state, itemIndex }: ItemChange, signals: Uint8Array): ItemOutcome | Rejection {
  if (!isValidLedger(signals, importedKinds, state.format)) return invalidLedger;
  if (!state.isJob(itemIndex) || state.items.nextAtMs.get(itemIndex) === 0) return noPendingRun;

  state.items.setReopenLedger(itemIndex, signals);
  return { kind: "item", itemIndex };
}

/**
 * Returns the first rejection that applying a batch of `enqueue` records in order would produce. Their IDs must be
 * distinct. Changes nothing.
 */
export function checkEnqueues(state: State, atMs: number, records: readonly LogRecord[]): Rejection | undefined {
  let { remainingCapacity } = state.items;
  for (const record of records) {
    if (record[0] === Kind.TIMER_CREATED) {
      const { id } = timerCreatedFields(record);
      const existing = state.items.indexOf(id);
      const checked = checkCreation(state, record, existing, remainingCapacity);
      if ("kind" in checked) return checked;
      if (existing === undefined) remainingCapacity -= 1;
    } else if (record[0] === Kind.TIMER_UPDATED && intentOf(record) === JobIntent.COALESCE) {
      const itemIndex = state.items.resolve(itemOf(record));
      const checked = itemIndex === undefined ? itemGone : checkUpdate(state, atMs, itemIndex, record);
      if ("kind" in checked) return checked;
    } else if (record[0] === Kind.RUN_INVOKED) {
      const checked = checkInvoke(state, record);
      if (checked.kind === "rejected") return checked;
    }
  }

  return checkDependencies(state, records) ?? checkEditedRetry(state, records);
}

/**
 * Returns the new item's definition, or a rejection. `existing` is the index of the item that already has this ID, if
 * any.
 */
function checkCreation(
  state: State,
  record: TimerCreated,
  existing: number | undefined,
  remainingCapacity: number,
): ItemDefinition | Rejection {
  const { id, definition: definitionField, nextAtMs } = timerCreatedFields(record);
  if (!isStorableId(id)) return invalidId;
  if (existing !== undefined && !state.isIdFree(existing)) {
    return rejected("KRON_CONFLICT", "its ID is in use");
  }
  if (existing === undefined && remainingCapacity === 0) {
    return rejected("KRON_LIMIT_REACHED", "Kron is holding as many IDs as it can");
  }

  const definition = state.definitions.read(definitionField);
  if (definition === undefined) return noDefinition;
  if (existing !== undefined && wouldRedirectPayload(state, existing, definition, record)) return payloadInUse;
  return nextAtMs === 0 && isOneShot(definition) ? noDueTime : definition;
}

function create(state: State, atMs: number, record: TimerCreated, applied: Applied): ItemOutcome | Rejection {
  const { id, anchorMs, nextAtMs, payload, tags = noTags, group, traceparent } = timerCreatedFields(record);
  const { items } = state;
  const existing = items.indexOf(id);
  const definition = checkCreation(state, record, existing, items.remainingCapacity);
  if ("kind" in definition) return definition;

  if (existing === undefined) state.uncountHiddenJob(id);
  state.changes.touch(existing ?? items.nextIndex);
  const itemIndex = existing ?? items.insert(id);
  if (existing === undefined) items.status.set(itemIndex, Status.ACTIVE);
  // A job's latest due time may have been bumped to just after now.
  else reuseId(state, itemIndex, isOneShot(definition) ? atMs + 1 : Math.min(atMs, (nextAtMs || atMs + 1) - 1));
  if (existing !== undefined) forgetFailedJob(state, itemIndex, definition);
  disownChild({ state, atMs, itemIndex, applied });

  setDefinition(state, itemIndex, definition);
  // Any runs that the ID still has are already cancelled, so there's nothing for this to supersede.
  if (isOneShot(definition)) addPendingRun({ state, atMs, itemIndex, applied }, nextAtMs);
  else startSchedule(state, atMs, itemIndex, nextAtMs);

  setPayload(state, itemIndex, payload);
  if (existing !== undefined || tags.length > 0) items.setTags(itemIndex, tags);
  items.groups.set(itemIndex, group || undefined);
  if (existing !== undefined || traceparent !== undefined) items.setTraceparent(itemIndex, traceparent);
  items.createdAtMs.set(itemIndex, atMs);
  items.anchorMs.set(itemIndex, anchorMs);
  return { kind: "item", itemIndex };
}

/**
 * A re-created item keeps its history and counters. Its due times are reset, except for the latest if that's at or
 * before `cutoffMs`.
 */
function reuseId(state: State, itemIndex: number, cutoffMs: number): void {
  const { items } = state;
  pinPayload(state, itemIndex);
  state.dependencies.delete(itemIndex);
  items.runCounts.delete(itemIndex);
  items.setReopenLedger(itemIndex, undefined);
  items.setRecordedChanges(itemIndex, undefined);

  if (items.lastScheduledAtMs.get(itemIndex) > cutoffMs) {
    retireDueTimes(state, itemIndex);
    items.lastScheduledAtMs.set(itemIndex, 0);
  }

  items.requestedAtMs.delete(itemIndex);
  items.lastDueAtMs.set(itemIndex, 0);
  items.busyUntilMs.set(itemIndex, 0);
  items.aheadFromMs.set(itemIndex, 0);
  items.aheadToMs.set(itemIndex, 0);
}

/** If a job is about to become a recurring timer, `retry` no longer applies to the job's last run. */
function forgetFailedJob(state: State, itemIndex: number, definition: ItemDefinition): void {
  if (state.isJob(itemIndex) && !isOneShot(definition)) setReopenable(state, itemIndex, 0, 0);
}

/** Starts a recurring schedule. The definition must already be in place. */
function startSchedule(state: State, atMs: number, itemIndex: number, nextAtMs: number): void {
  const { items } = state;
  reactivate(state, itemIndex);
  items.nextAtMs.set(itemIndex, state.runsLeftOf(itemIndex) === 0 ? 0 : nextAtMs);
  items.rank.set(itemIndex, state.recordCount);
  items.setKeyedByRank(itemIndex, false);
  ensureNextDueTime(state, itemIndex, atMs);
}

/**
 * Returns the anchor to store. A coalesced request that leaves the due time alone mustn't make its own `at` the job's
 * current one.
 */
function anchorAfter({ state, itemIndex }: ItemChange, record: TimerUpdated, { schedule }: ItemDefinition): number {
  const { anchorMs } = fieldsOf(record);
  if (intentOf(record) !== JobIntent.COALESCE || schedule.kind !== "at" || !state.isJob(itemIndex)) return anchorMs;
  const dueMs = unstartedDueMs(state, itemIndex);
  if (dueMs === undefined) return anchorMs;
  return state.definitionOf(itemIndex).schedule.kind === "at" ? state.items.anchorMs.get(itemIndex) : dueMs;
}

function intentOf(record: TimerUpdated): JobIntent {
  return fieldsOf(record).intent ?? JobIntent.MOVE;
}

/** Returns the item's new definition, or a rejection. */
function checkUpdate(state: State, atMs: number, itemIndex: number, record: TimerUpdated): ItemDefinition | Rejection {
  const { definition: definitionField, nextAtMs } = fieldsOf(record);
  const { items } = state;
  const wasJob = state.isJob(itemIndex);
  if (!wasJob && items.status.get(itemIndex) === Status.CANCELLED) return timerCancelled;
  const staysDue =
    nextAtMs === keepDueTime ||
    (nextAtMs === items.nextAtMs.get(itemIndex) && !hasOldRule(state, "updateSettlesDueOccurrence"));
  if (!wasJob && !staysDue && isDue(state, atMs, itemIndex)) return occurrenceStillDue;

  const definition = state.definitions.read(definitionField);
  if (definition === undefined) return noDefinition;
  if (wouldRedirectPayload(state, itemIndex, definition, record)) return payloadInUse;

  const isJob = isOneShot(definition);
  if (nextAtMs === keepDueTime) {
    const keepsSchedule = wasJob ? isJob : keepsDueTime(state, itemIndex, definition);
    return keepsSchedule ? definition : scheduleChanged;
  }
  if (!isJob) {
    const isIncreasing = nextAtMs === 0 || nextAtMs > items.lastScheduledAtMs.get(itemIndex);
    return isIncreasing ? definition : rejected("KRON_CONFLICT", "due times must increase");
  }

  if (nextAtMs === 0) return noDueTime;
  if (!wasJob) return intentOf(record) === JobIntent.COALESCE ? scheduleChanged : definition;
  if (intentOf(record) === JobIntent.MOVE) return hasPendingRun(state, itemIndex) ? definition : noPendingRun;
  return wouldRedirectSignals(state, itemIndex, record, true) ? payloadSignaled : definition;
}

function update(change: ItemChange, record: TimerUpdated): ItemOutcome | Rejection {
  const { state, atMs, itemIndex } = change;
  const { nextAtMs, payload, tags, group, traceparent, restart: storedRestart, changes } = fieldsOf(record);
  const restart = decodeRestart(storedRestart);
  const { items } = state;
  const definition = checkUpdate(state, atMs, itemIndex, record);
  if ("kind" in definition) return definition;

  const isEdit = nextAtMs === keepDueTime;
  const wasJob = state.isJob(itemIndex);
  if (restart !== undefined && !isOneShot(definition)) {
    if (restart.mode !== RestartMode.NO_PROGRESS || hasRunUnderWay(state, itemIndex)) return scheduleChanged;
  } else if (wasJob) {
    const isMove = !isEdit && isOneShot(definition) && intentOf(record) === JobIntent.MOVE;
    const rejection = checkRestart(state, itemIndex, restart, isMove);
    if (rejection !== undefined) return rejection;
    restartJob(change, restart);
  } else if (restart !== undefined) return scheduleChanged;

  const anchorMs = anchorAfter(change, record, definition);
  const isOtherWork = !isEdit && (state.evictable.has(itemIndex) || !isOneShot(definition));

  // Runs that this finishes go to the history with the old definition and payload.
  const cancelledRuns = isEdit ? [] : replaceDueTime(change, record, definition);
  if (isOtherWork) state.dependencies.delete(itemIndex);
  if (isOtherWork) disownChild(change);
  if (isOtherWork) items.setRecordedChanges(itemIndex, undefined);
  noteChanges(state, itemIndex, changes);
  forgetFailedJob(state, itemIndex, definition);
  const hasRunCount = items.runCounts.has(itemIndex);
  if (hasRunCount && !keepsRunCount(state.definitionOf(itemIndex), definition)) items.runCounts.delete(itemIndex);

  // The old payload mustn't reach a command, module, or request.
  if (
    !hasOldRule(state, "progressIsNotTiedToPayload") &&
    !isOneShot(definition) &&
    !isPrivilegeChange(state.definitionOf(itemIndex).target.kind, definition.target.kind)
  ) {
    if (wasJob) keepJobPayload(state, itemIndex);
    lendItemPayload(state, itemIndex, payload);
  }

  noteFormerTask(change, definition, wasJob && restart !== undefined ? ownRunOf(state, itemIndex) : undefined);
  setDefinition(state, itemIndex, definition);
  setPayload(state, itemIndex, payload);
  if (tags !== undefined) {
    const hasLostTag = items.ownTags(itemIndex).some((tag) => !tags.includes(tag));
    if (hasLostTag || (items.groups.get(itemIndex) ?? group) !== group) state.staleness.onReplaced(atMs);
    items.setTags(itemIndex, tags);
    items.groups.set(itemIndex, group || undefined);
  }

  if (!isEdit || traceparent) items.setTraceparent(itemIndex, traceparent || undefined);
  if (!isEdit || anchorMs !== 0) items.anchorMs.set(itemIndex, anchorMs);
  if (!isEdit && !isOneShot(definition)) startSchedule(state, atMs, itemIndex, nextAtMs);
  return cancelledRuns.length === 0 ? { kind: "item", itemIndex } : { kind: "item", itemIndex, cancelledRuns };
}

/** Handles a job's pending run when the item is or becomes a job. Returns the runs that are superseded. */
function replaceDueTime(change: ItemChange, record: TimerUpdated, definition: ItemDefinition): readonly Run[] {
  const { nextAtMs, debounceMaxMs = 0, throttleMs = 0 } = fieldsOf(record);
  const wasJob = change.state.isJob(change.itemIndex);
  const intent = intentOf(record);

  if (!isOneShot(definition)) {
    const { state, atMs, itemIndex, applied } = change;
    if (wasJob) cancelUnstartedRun(change, "replaced");
    // A recurring timer has no dependencies, so a blocked run would start early.
    const blocked = state.dependencies.isBlocked(itemIndex) ? state.runs.ofItem(itemIndex) : [];
    return cancelRuns(state, atMs, blocked, { reason: "replaced", abort: false }, applied);
  }

  if (!wasJob) return addPendingRun(change, nextAtMs);
  if (debounceMaxMs > 0) return debounceRun(change, nextAtMs, debounceMaxMs);
  if (throttleMs > 0) return throttleRun(change, nextAtMs, throttleMs);
  if (intent !== JobIntent.MOVE) return requestRun(change, nextAtMs, intent === JobIntent.COALESCE);
  movePendingRun(change, nextAtMs);
  return [];
}

function inheritOptions(state: State, itemIndex: number, record: TimerOptionsInherited): ItemOutcome | Rejection {
  const { definition: definitionField, before } = fieldsOf(record);
  const definition = state.definitions.read(definitionField);
  if (definition === undefined) return noDefinition;

  const isCurrent = state.items.definition.get(itemIndex) === before;
  if (!isCurrent || !isSameRecurrence(state.definitionOf(itemIndex), definition)) return scheduleChanged;
  setDefinition(state, itemIndex, definition);
  return { kind: "item", itemIndex };
}

/** Whether `change` would pass an unfinished run's payload to a command, module or request that it wasn't meant for. */
export function wouldRedirectPayload(
  state: State,
  itemIndex: number,
  { target }: ItemDefinition,
  change: TimerCreated | TimerUpdated,
): boolean {
  if (!isPrivilegeChange(state.definitionOf(itemIndex).target.kind, target.kind)) return false;
  const keepsPayload = change[0] === Kind.TIMER_CREATED || intentOf(change) !== JobIntent.MOVE;
  const inheritsPayload = keepsPayload && state.items.payloads.has(itemIndex);
  return state.runs.ofItem(itemIndex).some(({ payload }) => (payload === null ? inheritsPayload : payload.length > 0));
}

const payloadInUse = rejected("KRON_CONFLICT", "an unfinished run has a payload for a different kind of target");
const payloadSignaled = rejected("KRON_CONFLICT", "the job has a signal for its current payload");
const noDefinition = rejected("KRON_CONFLICT", "the shared definition no longer exists");
const noDueTime = rejected("KRON_OPTION_INVALID", "the schedule needs a due time after 1970-01-01T00:00Z");
const noPendingRun = rejected("KRON_TIMER_STATE", "the job has no pending run");
const scheduleChanged = rejected("KRON_CONFLICT", "the schedule has changed");
const timerCancelled = rejected("KRON_TIMER_STATE", "it's cancelled");
/** An occurrence that came due after the change was proposed needs an outcome before the schedule can change. */
const occurrenceStillDue = rejected("KRON_CONFLICT", "an occurrence is due and has no outcome yet");

function pauseOrResume(change: ItemChange, action: PauseChange["action"], by = ""): ItemOutcome | Rejection {
  const { state, atMs, itemIndex, applied } = change;
  const [from, to] = action === "paused" ? [Status.ACTIVE, Status.PAUSED] : [Status.PAUSED, Status.ACTIVE];
  const status = state.items.status.get(itemIndex);
  if (isFinishedStatus(status)) return rejected("KRON_TIMER_STATE", "it has finished");
  if (status !== from) return rejected("KRON_TIMER_STATE", `it's ${from === Status.ACTIVE ? "already" : "not"} paused`);

  state.items.status.set(itemIndex, to);
  if (keepsPauseHistory(state, itemIndex)) {
    const latest = { action, atMs, ...(by !== "" && { by }) };
    setPauseHistory(state.items, itemIndex, [...pauseHistoryOf(state.items, itemIndex), latest]);
  }

  for (const run of state.runs.ofItem(itemIndex)) {
    if (!state.isJob(itemIndex) && !state.isWaitingOccurrence(run)) continue;

    if (run.state !== "running") applied.runs.push(run);
    else if (to === Status.PAUSED) applied.runsToStop.push(run);
  }
  return { kind: "item", itemIndex };
}

/** A job's dismissal is its status, so that it survives eviction. A recurring timer stays active. */
function dismiss({ state, atMs, itemIndex }: ItemChange): ItemOutcome | Rejection {
  const { items } = state;
  const status = items.status.get(itemIndex);
  if (status === Status.DEAD || status === Status.MISSED) items.status.set(itemIndex, Status.DISMISSED);
  else if (state.isJob(itemIndex) || status === Status.CANCELLED) {
    return rejected("KRON_TIMER_STATE", "there's nothing to dismiss");
  }

  items.dismissedAtMs.set(itemIndex, Math.max(1, atMs));
  items.failingSinceMs.delete(itemIndex);
  return { kind: "item", itemIndex };
}

function cancel(change: ItemChange, record: RecordOf<"TIMER_CANCELLED">): ItemOutcome | Rejection {
  const { mode = CancelMode.LET_FINISH, changes } = fieldsOf(record);
  const { state, atMs, itemIndex, applied } = change;
  const { items } = state;
  const abort = mode === CancelMode.ABORT;
  if (mode === CancelMode.UNLESS_RUNNING && items.runningRuns.get(itemIndex) > 0) {
    return rejected("KRON_TIMER_STATE", "it's running");
  }

  if (!hasAnythingToCancel(state, itemIndex, abort)) {
    // A removal cancels overdue runs first, which may have been all that was left.
    const isRemovable = mode === CancelMode.UNLESS_RUNNING && items.status.get(itemIndex) === Status.CANCELLED;
    if (isRemovable) return { kind: "item", itemIndex };
    return rejected("KRON_TIMER_STATE", "there's nothing to cancel");
  }

  const isJob = state.isJob(itemIndex);
  if (!isJob && isDue(state, atMs, itemIndex)) return occurrenceStillDue;

  noteChanges(state, itemIndex, changes);
  if (isJob) return { kind: "item", itemIndex, cancelledRuns: cancelJob(change, abort) };

  items.status.set(itemIndex, Status.CANCELLED);
  items.nextAtMs.set(itemIndex, 0);
  markEvictableIfDone(state, itemIndex, applied);

  const runs = state.runs.ofItem(itemIndex);
  const cancelledRuns = cancelRuns(state, atMs, runs, { reason: "timer-cancelled", abort }, applied, changes);
  return { kind: "item", itemIndex, cancelledRuns };
}

/** Moves an item back after the clock was ahead, while keeping track of the occurrences that have already run. */
function rewind(state: State, atMs: number, itemIndex: number, record: TimerClockCorrected): ItemOutcome | Rejection {
  const { anchorMs, nextAtMs, aheadFromMs } = fieldsOf(record);
  const { items } = state;
  const recordedMs = items.nextAtMs.get(itemIndex);
  // A fixed-delay timer has no due time while it's running, and this record must not give it one.
  const isEarlier = recordedMs === 0 ? nextAtMs === 0 : nextAtMs !== 0 && nextAtMs < recordedMs;
  if (!isEarlier && !hasEnded(state, itemIndex) && !hasStaleDueTime(state, itemIndex))
    return rejected("KRON_CONFLICT", "it's already due earlier");

  const lastMs = items.lastScheduledAtMs.get(itemIndex);
  if (aheadFromMs !== 0 && aheadFromMs <= lastMs) recordAheadSpan(state, itemIndex, nextAtMs, aheadFromMs, lastMs);
  items.anchorMs.set(itemIndex, anchorMs);
  items.nextAtMs.set(itemIndex, nextAtMs);

  if (state.isJob(itemIndex)) retireDueTimes(state, itemIndex);
  items.lastScheduledAtMs.set(itemIndex, Math.min(lastMs, atMs, (nextAtMs || atMs + 1) - 1));
  items.lastDueAtMs.set(itemIndex, Math.min(atMs, items.lastDueAtMs.get(itemIndex)));
  items.busyUntilMs.set(itemIndex, Math.min(atMs, items.busyUntilMs.get(itemIndex)));
  return { kind: "item", itemIndex };
}

/**
 * Records the span of occurrences that ran early. Only one is stored: a repeat of the same clock error extends it, and
 * any other replaces it.
 */
function recordAheadSpan({ items }: State, itemIndex: number, nextAtMs: number, fromMs: number, toMs: number): void {
  const recordedMs = items.aheadFromMs.get(itemIndex);
  // Don't extend a span that the item has reached, because the occurrences between it and the new one haven't run.
  const isReached = items.aheadToMs.get(itemIndex) > 0 && recordedMs <= nextAtMs;
  const shouldMerge = !isReached && Math.abs(recordedMs - fromMs) < aheadMergeMs;
  items.aheadFromMs.set(itemIndex, shouldMerge ? Math.min(fromMs, recordedMs) : fromMs);
  items.aheadToMs.set(itemIndex, shouldMerge ? Math.max(toMs, items.aheadToMs.get(itemIndex)) : toMs);
}

function isDue(state: State, atMs: number, itemIndex: number): boolean {
  const nextAtMs = state.items.nextAtMs.get(itemIndex);
  return nextAtMs !== 0 && nextAtMs <= atMs;
}

/**
 * Records missed or skipped occurrences. The range must start at the item's next due time, so nothing is counted
 * twice.
 */
function skipOccurrences(
  state: State,
  atMs: number,
  itemIndex: number,
  record: RunMissed | RunSkippedOverlap,
  applied: Applied,
): ItemOutcome | Rejection {
  const [kind] = record;
  const { firstAtMs, lastAtMs, count, nextAtMs, reason, changes } = {
    reason: undefined,
    changes: undefined,
    ...fieldsOf(record),
  };
  const { items } = state;

  if (firstAtMs !== items.nextAtMs.get(itemIndex) || firstAtMs === 0) {
    return rejected("KRON_CONFLICT", "the occurrence already has an outcome");
  }
  if (nextAtMs !== 0 && nextAtMs <= lastAtMs) return rejected("KRON_CONFLICT", "due times must increase");
  if (!isPossibleCount(firstAtMs, lastAtMs, count)) {
    return rejected("KRON_CONFLICT", "the occurrence count doesn't fit the time range");
  }

  const isOneTime = isOneShot(state.definitionOf(itemIndex));
  if (isOneTime && (count > 1 || nextAtMs !== 0))
    return rejected("KRON_CONFLICT", "a one-time timer has only one occurrence");
  if (state.dependencies.isBlocked(itemIndex)) return jobBlocked;

  const isMissed = kind === Kind.RUN_MISSED;
  const outcome = isMissed ? "MISSED" : "SKIPPED_OVERLAP";
  (isMissed ? items.missedCount : items.skippedCount).add(itemIndex, count);
  items.nextAtMs.set(itemIndex, nextAtMs);
  items.lastScheduledAtMs.set(itemIndex, Math.max(lastAtMs, items.lastScheduledAtMs.get(itemIndex)));
  const signals = earlySignalsOf(state, itemIndex);
  recordUnstartedOccurrences(state, atMs, itemIndex, { outcome, firstAtMs, lastAtMs, count, reason, signals, changes });

  if (isOneTime) {
    setReopenable(state, itemIndex, firstAtMs, items.pendingKeyRun(itemIndex), signals);
    finishJobIfDone(state, itemIndex, outcome);
  } else ensureNextDueTime(state, itemIndex, atMs);
  markEvictableIfDone(state, itemIndex, applied);
  return { kind: "item", itemIndex };
}

/**
 * A single instant holds exactly one occurrence. A longer range holds at least two, and at most one per millisecond.
 */
function isPossibleCount(firstAtMs: number, lastAtMs: number, count: number): boolean {
  if (firstAtMs === lastAtMs) return count === 1;
  return count >= 2 && count <= lastAtMs - firstAtMs + 1;
}
