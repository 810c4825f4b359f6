/**
 * The part of `apply` that handles timers: their definitions, their status, and occurrences that are missed or skipped.
 */

import { unreachable } from "../../../primitives/assert.ts";
import { isStorableId } from "../../model/ids.ts";
import {
  CancelMode,
  fieldsOf,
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
  timerOf,
} from "../../model/record.ts";
import { timerCreatedFields } from "../../model/record-readers.ts";
import { isFinishedStatus, Status } from "../../model/runs/outcome.ts";
import { importedKinds, isValidLedger } from "../../model/runs/parse-ledger.ts";
import { decodeRestart, RestartMode } from "../../model/runs/restart.ts";
import type { Run } from "../../model/runs/run.ts";
import { noTags } from "../../model/tags.ts";
import type { PauseChange } from "../../model/timers/pause-change.ts";
import type { TimerDefinition } from "../../model/timers/timer-definition.ts";
import { hasOldRule } from "../../older-formats/rules.ts";
import { hasEnded, isOneShot, isSameRecurrence, keepsDueTime, keepsRunCount } from "../../plan/recurrence.ts";
import { isPrivilegeChange } from "../../policy/privileges.ts";
import type { State } from "../../state/state.ts";
import { keepsPauseHistory, pauseHistoryOf, setPauseHistory } from "../../state/timers/pause-history.ts";
import {
  type Applied,
  invalidId,
  jobBlocked,
  type Rejection,
  rejected,
  resolveTimer,
  type TimerChange,
  type TimerOutcome,
  timerGone,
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
  lendTimerPayload,
  ownRunOf,
  restartJob,
} from "../steps/apply-restart.ts";
import { applySignal, earlySignalsOf, invalidLedger, wouldRedirectSignals } from "../steps/apply-steps.ts";
import { checkEditedRetry } from "../steps/edited-retry.ts";
import { applyBlock, checkDependencies } from "./apply-dependencies.ts";
import { applyRestore } from "./apply-eviction.ts";
import { importTimerState } from "./apply-import.ts";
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
import { setDeclaredTime, setDefinition, setPayload } from "./define-timer.ts";

/** Spans of already-run occurrences are merged if they start less than this far apart. */
const aheadMergeMs = 3_600_000;

export type TimerRecord = Exclude<RecordsOf<"TIMER_">, TimerRemoved> | RunMissed | RunSkippedOverlap;

/** Applies one timer record. A rejected record leaves the state unchanged. */
export function applyTimer(
  state: State,
  atMs: number,
  record: TimerRecord,
  applied: Applied,
): TimerOutcome | Rejection {
  if (record[0] === Kind.TIMER_CREATED) return create(state, atMs, record, applied);
  if (record[0] === Kind.TIMER_BLOCKED) return applyBlock(state, atMs, record, applied);
  if (record[0] === Kind.TIMER_RESTORED) return applyRestore(state, record, applied);

  const timerIndex = resolveTimer(state, timerOf(record), applied);
  if (timerIndex === undefined) return timerGone;

  state.changes.touch(timerIndex);
  const change = { state, atMs, timerIndex, applied };
  switch (record[0]) {
    case Kind.TIMER_UPDATED:
      return update(change, record);
    case Kind.TIMER_OPTIONS_INHERITED:
      return inheritOptions(state, timerIndex, record);
    case Kind.TIMER_DECLARED: {
      const { time } = fieldsOf(record);
      setDeclaredTime(state, timerIndex, time);
      state.evictable.recount(timerIndex);
      return { kind: "timer", timerIndex };
    }
    case Kind.TIMER_RUNS_IMPORTED: {
      const { count, requestedAtMs = 0, signals } = fieldsOf(record);
      if (signals !== undefined) return importSignals(change, signals);

      const isForJob = requestedAtMs !== 0;
      if (isForJob !== state.isJob(timerIndex)) return scheduleChanged;

      if (isForJob) state.timers.requestedAtMs.set(timerIndex, requestedAtMs);
      else countRuns(state, timerIndex, Math.max(0, count - (state.timers.runCounts.get(timerIndex) ?? 0)));
      return { kind: "timer", timerIndex };
    }
    case Kind.TIMER_STATE_IMPORTED:
      return importTimerState(change, fieldsOf(record).state);
    case Kind.TIMER_PAUSED:
      return pauseOrResume(change, "paused", fieldsOf(record).by);
    case Kind.TIMER_RESUMED:
      return pauseOrResume(change, "resumed", fieldsOf(record).by);
    case Kind.TIMER_CANCELLED: {
      const { mode = CancelMode.LET_FINISH } = fieldsOf(record);
      return cancel(change, mode);
    }
    case Kind.TIMER_PROMOTED:
      if (!state.isJob(timerIndex) || !hasPendingRun(state, timerIndex)) return noPendingRun;
      movePendingRun(change, atMs);
      return { kind: "timer", timerIndex };
    case Kind.TIMER_SIGNALED:
      return applySignal(change, record);
    case Kind.TIMER_DISMISSED:
      return dismiss(change);
    case Kind.TIMER_CLOCK_CORRECTED:
      return rewind(state, atMs, timerIndex, record);
    case Kind.RUN_MISSED:
    case Kind.RUN_SKIPPED_OVERLAP:
      return skipOccurrences(state, atMs, timerIndex, record, applied);
    default:
      return unreachable(record);
  }
}

function importSignals({ state, timerIndex }: TimerChange, signals: Uint8Array): TimerOutcome | Rejection {
  if (!isValidLedger(signals, importedKinds, state.format)) return invalidLedger;
  if (!state.isJob(timerIndex) || state.timers.nextAtMs.get(timerIndex) === 0) return noPendingRun;

  state.timers.setReopenLedger(timerIndex, signals);
  return { kind: "timer", timerIndex };
}

/**
 * Returns the first rejection that applying a batch of `enqueue` records in order would produce. Their IDs must be
 * distinct. Changes nothing.
 */
export function checkEnqueues(state: State, atMs: number, records: readonly LogRecord[]): Rejection | undefined {
  let { remainingCapacity } = state.timers;
  for (const record of records) {
    if (record[0] === Kind.TIMER_CREATED) {
      const { id } = timerCreatedFields(record);
      const existing = state.timers.indexOf(id);
      const checked = checkCreation(state, record, existing, remainingCapacity);
      if ("kind" in checked) return checked;
      if (existing === undefined) remainingCapacity -= 1;
    } else if (record[0] === Kind.TIMER_UPDATED && intentOf(record) === JobIntent.COALESCE) {
      const timerIndex = state.timers.resolve(timerOf(record));
      const checked = timerIndex === undefined ? timerGone : checkUpdate(state, atMs, timerIndex, record);
      if ("kind" in checked) return checked;
    } else if (record[0] === Kind.RUN_INVOKED) {
      const checked = checkInvoke(state, record);
      if (checked.kind === "rejected") return checked;
    }
  }

  return checkDependencies(state, records) ?? checkEditedRetry(state, records);
}

/**
 * Returns the new timer's definition, or a rejection. `existing` is the index of the timer that already has this ID, if
 * any.
 */
function checkCreation(
  state: State,
  record: TimerCreated,
  existing: number | undefined,
  remainingCapacity: number,
): TimerDefinition | Rejection {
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

function create(state: State, atMs: number, record: TimerCreated, applied: Applied): TimerOutcome | Rejection {
  const { id, anchorMs, nextAtMs, payload, tags = noTags, group, traceparent } = timerCreatedFields(record);
  const { timers } = state;
  const existing = timers.indexOf(id);
  const definition = checkCreation(state, record, existing, timers.remainingCapacity);
  if ("kind" in definition) return definition;

  if (existing === undefined) state.uncountHiddenJob(id);
  state.changes.touch(existing ?? timers.nextIndex);
  const timerIndex = existing ?? timers.insert(id);
  if (existing === undefined) timers.status.set(timerIndex, Status.ACTIVE);
  // A job's latest due time may have been bumped to just after now.
  else reuseId(state, timerIndex, isOneShot(definition) ? atMs + 1 : Math.min(atMs, (nextAtMs || atMs + 1) - 1));
  if (existing !== undefined) forgetFailedJob(state, timerIndex, definition);
  disownChild({ state, atMs, timerIndex, applied });

  setDefinition(state, timerIndex, definition);
  // Any runs that the ID still has are already cancelled, so there's nothing for this to supersede.
  if (isOneShot(definition)) addPendingRun({ state, atMs, timerIndex, applied }, nextAtMs);
  else startSchedule(state, atMs, timerIndex, nextAtMs);

  setPayload(state, timerIndex, payload);
  if (existing !== undefined || tags.length > 0) timers.setTags(timerIndex, tags);
  timers.groups.set(timerIndex, group || undefined);
  if (existing !== undefined || traceparent !== undefined) timers.setTraceparent(timerIndex, traceparent);
  timers.createdAtMs.set(timerIndex, atMs);
  timers.anchorMs.set(timerIndex, anchorMs);
  return { kind: "timer", timerIndex };
}

/**
 * A re-created timer keeps its history and counters. Its due times are reset, except for the latest if that's at or
 * before `cutoffMs`.
 */
function reuseId(state: State, timerIndex: number, cutoffMs: number): void {
  const { timers } = state;
  pinPayload(state, timerIndex);
  state.dependencies.delete(timerIndex);
  timers.runCounts.delete(timerIndex);
  timers.setReopenLedger(timerIndex, undefined);

  if (timers.lastScheduledAtMs.get(timerIndex) > cutoffMs) {
    retireDueTimes(state, timerIndex);
    timers.lastScheduledAtMs.set(timerIndex, 0);
  }

  timers.requestedAtMs.delete(timerIndex);
  timers.lastDueAtMs.set(timerIndex, 0);
  timers.busyUntilMs.set(timerIndex, 0);
  timers.aheadFromMs.set(timerIndex, 0);
  timers.aheadToMs.set(timerIndex, 0);
}

/** If a job is about to become a recurring timer, `retry` no longer applies to the job's last run. */
function forgetFailedJob(state: State, timerIndex: number, definition: TimerDefinition): void {
  if (state.isJob(timerIndex) && !isOneShot(definition)) setReopenable(state, timerIndex, 0, 0);
}

/** Starts a recurring schedule. The definition must already be in place. */
function startSchedule(state: State, atMs: number, timerIndex: number, nextAtMs: number): void {
  const { timers } = state;
  reactivate(state, timerIndex);
  timers.nextAtMs.set(timerIndex, state.runsLeftOf(timerIndex) === 0 ? 0 : nextAtMs);
  timers.rank.set(timerIndex, state.recordCount);
  timers.setKeyedByRank(timerIndex, false);
  ensureNextDueTime(state, timerIndex, atMs);
}

/**
 * Returns the anchor to store. A coalesced request that leaves the due time alone mustn't make its own `at` the job's
 * current one.
 */
function anchorAfter({ state, timerIndex }: TimerChange, record: TimerUpdated, { schedule }: TimerDefinition): number {
  const { anchorMs } = fieldsOf(record);
  if (intentOf(record) !== JobIntent.COALESCE || schedule.kind !== "at" || !state.isJob(timerIndex)) return anchorMs;
  const dueMs = unstartedDueMs(state, timerIndex);
  if (dueMs === undefined) return anchorMs;
  return state.definitionOf(timerIndex).schedule.kind === "at" ? state.timers.anchorMs.get(timerIndex) : dueMs;
}

function intentOf(record: TimerUpdated): JobIntent {
  return fieldsOf(record).intent ?? JobIntent.MOVE;
}

/** Returns the timer's new definition, or a rejection. */
function checkUpdate(
  state: State,
  atMs: number,
  timerIndex: number,
  record: TimerUpdated,
): TimerDefinition | Rejection {
  const { definition: definitionField, nextAtMs } = fieldsOf(record);
  const { timers } = state;
  const wasJob = state.isJob(timerIndex);
  if (!wasJob && timers.status.get(timerIndex) === Status.CANCELLED) return timerCancelled;
  const staysDue =
    nextAtMs === keepDueTime ||
    (nextAtMs === timers.nextAtMs.get(timerIndex) && !hasOldRule(state, "updateSettlesDueOccurrence"));
  if (!wasJob && !staysDue && isDue(state, atMs, timerIndex)) return occurrenceStillDue;

  const definition = state.definitions.read(definitionField);
  if (definition === undefined) return noDefinition;
  if (wouldRedirectPayload(state, timerIndex, definition, record)) return payloadInUse;

  const isJob = isOneShot(definition);
  if (nextAtMs === keepDueTime) {
    const keepsSchedule = wasJob ? isJob : keepsDueTime(state, timerIndex, definition);
    return keepsSchedule ? definition : scheduleChanged;
  }
  if (!isJob) {
    const isIncreasing = nextAtMs === 0 || nextAtMs > timers.lastScheduledAtMs.get(timerIndex);
    return isIncreasing ? definition : rejected("KRON_CONFLICT", "due times must increase");
  }

  if (nextAtMs === 0) return noDueTime;
  if (!wasJob) return intentOf(record) === JobIntent.COALESCE ? scheduleChanged : definition;
  if (intentOf(record) === JobIntent.MOVE) return hasPendingRun(state, timerIndex) ? definition : noPendingRun;
  return wouldRedirectSignals(state, timerIndex, record, true) ? payloadSignaled : definition;
}

function update(change: TimerChange, record: TimerUpdated): TimerOutcome | Rejection {
  const { state, atMs, timerIndex } = change;
  const { nextAtMs, payload, tags, group, traceparent, restart: storedRestart } = fieldsOf(record);
  const restart = decodeRestart(storedRestart);
  const { timers } = state;
  const definition = checkUpdate(state, atMs, timerIndex, record);
  if ("kind" in definition) return definition;

  const isEdit = nextAtMs === keepDueTime;
  const wasJob = state.isJob(timerIndex);
  if (restart !== undefined && !isOneShot(definition)) {
    if (restart.mode !== RestartMode.NO_PROGRESS || hasRunUnderWay(state, timerIndex)) return scheduleChanged;
  } else if (wasJob) {
    const isMove = !isEdit && isOneShot(definition) && intentOf(record) === JobIntent.MOVE;
    const rejection = checkRestart(state, timerIndex, restart, isMove);
    if (rejection !== undefined) return rejection;
    restartJob(change, restart);
  } else if (restart !== undefined) return scheduleChanged;

  const anchorMs = anchorAfter(change, record, definition);
  const isOtherWork = !isEdit && (state.evictable.has(timerIndex) || !isOneShot(definition));

  // Runs that this finishes go to the history with the old definition and payload.
  const cancelledRuns = isEdit ? [] : replaceDueTime(change, record, definition);
  if (isOtherWork) state.dependencies.delete(timerIndex);
  if (isOtherWork) disownChild(change);
  forgetFailedJob(state, timerIndex, definition);
  const hasRunCount = timers.runCounts.has(timerIndex);
  if (hasRunCount && !keepsRunCount(state.definitionOf(timerIndex), definition)) timers.runCounts.delete(timerIndex);

  // The old payload mustn't reach a command, module, or request.
  if (
    !hasOldRule(state, "progressIsNotTiedToPayload") &&
    !isOneShot(definition) &&
    !isPrivilegeChange(state.definitionOf(timerIndex).target.kind, definition.target.kind)
  ) {
    if (wasJob) keepJobPayload(state, timerIndex);
    lendTimerPayload(state, timerIndex, payload);
  }

  noteFormerTask(change, definition, wasJob && restart !== undefined ? ownRunOf(state, timerIndex) : undefined);
  setDefinition(state, timerIndex, definition);
  setPayload(state, timerIndex, payload);
  if (tags !== undefined) {
    timers.setTags(timerIndex, tags);
    timers.groups.set(timerIndex, group || undefined);
  }

  if (!isEdit || traceparent) timers.setTraceparent(timerIndex, traceparent || undefined);
  if (!isEdit || anchorMs !== 0) timers.anchorMs.set(timerIndex, anchorMs);
  if (!isEdit && !isOneShot(definition)) startSchedule(state, atMs, timerIndex, nextAtMs);
  return cancelledRuns.length === 0 ? { kind: "timer", timerIndex } : { kind: "timer", timerIndex, cancelledRuns };
}

/** Handles a job's pending run when the timer is or becomes a job. Returns the runs that are superseded. */
function replaceDueTime(change: TimerChange, record: TimerUpdated, definition: TimerDefinition): readonly Run[] {
  const { nextAtMs, debounceMaxMs = 0, throttleMs = 0 } = fieldsOf(record);
  const wasJob = change.state.isJob(change.timerIndex);
  const intent = intentOf(record);

  if (!isOneShot(definition)) {
    const { state, atMs, timerIndex, applied } = change;
    if (wasJob) cancelUnstartedRun(change, "replaced");
    // A recurring timer has no dependencies, so a blocked run would start early.
    const blocked = state.dependencies.isBlocked(timerIndex) ? state.runs.ofTimer(timerIndex) : [];
    return cancelRuns(state, atMs, blocked, { reason: "replaced", abort: false }, applied);
  }

  if (!wasJob) return addPendingRun(change, nextAtMs);
  if (debounceMaxMs > 0) return debounceRun(change, nextAtMs, debounceMaxMs);
  if (throttleMs > 0) return throttleRun(change, nextAtMs, throttleMs);
  if (intent !== JobIntent.MOVE) return requestRun(change, nextAtMs, intent === JobIntent.COALESCE);
  movePendingRun(change, nextAtMs);
  return [];
}

function inheritOptions(state: State, timerIndex: number, record: TimerOptionsInherited): TimerOutcome | Rejection {
  const { definition: definitionField, before } = fieldsOf(record);
  const definition = state.definitions.read(definitionField);
  if (definition === undefined) return noDefinition;

  const isCurrent = state.timers.definition.get(timerIndex) === before;
  if (!isCurrent || !isSameRecurrence(state.definitionOf(timerIndex), definition)) return scheduleChanged;
  setDefinition(state, timerIndex, definition);
  return { kind: "timer", timerIndex };
}

/** Whether `change` would pass an unfinished run's payload to a command, module or request that it wasn't meant for. */
export function wouldRedirectPayload(
  state: State,
  timerIndex: number,
  { target }: TimerDefinition,
  change: TimerCreated | TimerUpdated,
): boolean {
  if (!isPrivilegeChange(state.definitionOf(timerIndex).target.kind, target.kind)) return false;
  const keepsPayload = change[0] === Kind.TIMER_CREATED || intentOf(change) !== JobIntent.MOVE;
  const inheritsPayload = keepsPayload && state.timers.payloads.has(timerIndex);
  return state.runs
    .ofTimer(timerIndex)
    .some(({ payload }) => (payload === null ? inheritsPayload : payload.length > 0));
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

function pauseOrResume(change: TimerChange, action: PauseChange["action"], by = ""): TimerOutcome | Rejection {
  const { state, atMs, timerIndex, applied } = change;
  const [from, to] = action === "paused" ? [Status.ACTIVE, Status.PAUSED] : [Status.PAUSED, Status.ACTIVE];
  const status = state.timers.status.get(timerIndex);
  if (isFinishedStatus(status)) return rejected("KRON_TIMER_STATE", "it has finished");
  if (status !== from) return rejected("KRON_TIMER_STATE", `it's ${from === Status.ACTIVE ? "already" : "not"} paused`);

  state.timers.status.set(timerIndex, to);
  if (keepsPauseHistory(state, timerIndex)) {
    const latest = { action, atMs, ...(by !== "" && { by }) };
    setPauseHistory(state.timers, timerIndex, [...pauseHistoryOf(state.timers, timerIndex), latest]);
  }

  for (const run of state.runs.ofTimer(timerIndex)) {
    if (!state.isJob(timerIndex) && !state.isWaitingOccurrence(run)) continue;

    if (run.state !== "running") applied.runs.push(run);
    else if (to === Status.PAUSED) applied.runsToStop.push(run);
  }
  return { kind: "timer", timerIndex };
}

/** A job's dismissal is its status, so that it survives eviction. A recurring timer stays active. */
function dismiss({ state, atMs, timerIndex }: TimerChange): TimerOutcome | Rejection {
  const { timers } = state;
  const status = timers.status.get(timerIndex);
  if (status === Status.DEAD || status === Status.MISSED) timers.status.set(timerIndex, Status.DISMISSED);
  else if (state.isJob(timerIndex) || status === Status.CANCELLED) {
    return rejected("KRON_TIMER_STATE", "there's nothing to dismiss");
  }

  timers.dismissedAtMs.set(timerIndex, Math.max(1, atMs));
  timers.failingSinceMs.delete(timerIndex);
  return { kind: "timer", timerIndex };
}

function cancel(change: TimerChange, mode: CancelMode): TimerOutcome | Rejection {
  const { state, atMs, timerIndex, applied } = change;
  const { timers } = state;
  const abort = mode === CancelMode.ABORT;
  if (mode === CancelMode.UNLESS_RUNNING && timers.runningRuns.get(timerIndex) > 0) {
    return rejected("KRON_TIMER_STATE", "it's running");
  }

  if (!hasAnythingToCancel(state, timerIndex, abort)) {
    // A removal cancels overdue runs first, which may have been all that was left.
    const isRemovable = mode === CancelMode.UNLESS_RUNNING && timers.status.get(timerIndex) === Status.CANCELLED;
    if (isRemovable) return { kind: "timer", timerIndex };
    return rejected("KRON_TIMER_STATE", "there's nothing to cancel");
  }

  if (state.isJob(timerIndex)) return { kind: "timer", timerIndex, cancelledRuns: cancelJob(change, abort) };
  if (isDue(state, atMs, timerIndex)) return occurrenceStillDue;

  timers.status.set(timerIndex, Status.CANCELLED);
  timers.nextAtMs.set(timerIndex, 0);
  markEvictableIfDone(state, timerIndex, applied);

  const runs = state.runs.ofTimer(timerIndex);
  const cancelledRuns = cancelRuns(state, atMs, runs, { reason: "timer-cancelled", abort }, applied);
  return { kind: "timer", timerIndex, cancelledRuns };
}

/** Moves a timer back after the clock was ahead, while keeping track of the occurrences that have already run. */
function rewind(state: State, atMs: number, timerIndex: number, record: TimerClockCorrected): TimerOutcome | Rejection {
  const { anchorMs, nextAtMs, aheadFromMs } = fieldsOf(record);
  const { timers } = state;
  const recordedMs = timers.nextAtMs.get(timerIndex);
  // A fixed-delay timer has no due time while it's running, and this record must not give it one.
  const isEarlier = recordedMs === 0 ? nextAtMs === 0 : nextAtMs !== 0 && nextAtMs < recordedMs;
  if (!isEarlier && !hasEnded(state, timerIndex) && !hasStaleDueTime(state, timerIndex))
    return rejected("KRON_CONFLICT", "it's already due earlier");

  const lastMs = timers.lastScheduledAtMs.get(timerIndex);
  if (aheadFromMs !== 0 && aheadFromMs <= lastMs) recordAheadSpan(state, timerIndex, nextAtMs, aheadFromMs, lastMs);
  timers.anchorMs.set(timerIndex, anchorMs);
  timers.nextAtMs.set(timerIndex, nextAtMs);

  if (state.isJob(timerIndex)) retireDueTimes(state, timerIndex);
  timers.lastScheduledAtMs.set(timerIndex, Math.min(lastMs, atMs, (nextAtMs || atMs + 1) - 1));
  timers.lastDueAtMs.set(timerIndex, Math.min(atMs, timers.lastDueAtMs.get(timerIndex)));
  timers.busyUntilMs.set(timerIndex, Math.min(atMs, timers.busyUntilMs.get(timerIndex)));
  return { kind: "timer", timerIndex };
}

/**
 * Records the span of occurrences that ran early. Only one is stored: a repeat of the same clock error extends it, and
 * any other replaces it.
 */
function recordAheadSpan({ timers }: State, timerIndex: number, nextAtMs: number, fromMs: number, toMs: number): void {
  const recordedMs = timers.aheadFromMs.get(timerIndex);
  // Don't extend a span that the timer has reached, because the occurrences between it and the new one haven't run.
  const isReached = timers.aheadToMs.get(timerIndex) > 0 && recordedMs <= nextAtMs;
  const shouldMerge = !isReached && Math.abs(recordedMs - fromMs) < aheadMergeMs;
  timers.aheadFromMs.set(timerIndex, shouldMerge ? Math.min(fromMs, recordedMs) : fromMs);
  timers.aheadToMs.set(timerIndex, shouldMerge ? Math.max(toMs, timers.aheadToMs.get(timerIndex)) : toMs);
}

function isDue(state: State, atMs: number, timerIndex: number): boolean {
  const nextAtMs = state.timers.nextAtMs.get(timerIndex);
  return nextAtMs !== 0 && nextAtMs <= atMs;
}

/**
 * Records missed or skipped occurrences. The range must start at the timer's next due time, so nothing is counted
 * twice.
 */
function skipOccurrences(
  state: State,
  atMs: number,
  timerIndex: number,
  record: RunMissed | RunSkippedOverlap,
  applied: Applied,
): TimerOutcome | Rejection {
  const [kind] = record;
  const { firstAtMs, lastAtMs, count, nextAtMs, reason } = { reason: undefined, ...fieldsOf(record) };
  const { timers } = state;

  if (firstAtMs !== timers.nextAtMs.get(timerIndex) || firstAtMs === 0) {
    return rejected("KRON_CONFLICT", "the occurrence already has an outcome");
  }
  if (nextAtMs !== 0 && nextAtMs <= lastAtMs) return rejected("KRON_CONFLICT", "due times must increase");
  if (!isPossibleCount(firstAtMs, lastAtMs, count)) {
    return rejected("KRON_CONFLICT", "the occurrence count doesn't fit the time range");
  }

  const isOneTime = isOneShot(state.definitionOf(timerIndex));
  if (isOneTime && (count > 1 || nextAtMs !== 0))
    return rejected("KRON_CONFLICT", "a one-time timer has only one occurrence");
  if (state.dependencies.isBlocked(timerIndex)) return jobBlocked;

  const isMissed = kind === Kind.RUN_MISSED;
  const outcome = isMissed ? "MISSED" : "SKIPPED_OVERLAP";
  (isMissed ? timers.missedCount : timers.skippedCount).add(timerIndex, count);
  timers.nextAtMs.set(timerIndex, nextAtMs);
  timers.lastScheduledAtMs.set(timerIndex, Math.max(lastAtMs, timers.lastScheduledAtMs.get(timerIndex)));
  const signals = earlySignalsOf(state, timerIndex);
  recordUnstartedOccurrences(state, atMs, timerIndex, { outcome, firstAtMs, lastAtMs, count, reason, signals });

  if (isOneTime) {
    setReopenable(state, timerIndex, firstAtMs, timers.pendingKeyRun(timerIndex), signals);
    finishJobIfDone(state, timerIndex, outcome);
  } else ensureNextDueTime(state, timerIndex, atMs);
  markEvictableIfDone(state, timerIndex, applied);
  return { kind: "timer", timerIndex };
}

/**
 * A single instant holds exactly one occurrence. A longer range holds at least two, and at most one per millisecond.
 */
function isPossibleCount(firstAtMs: number, lastAtMs: number, count: number): boolean {
  if (firstAtMs === lastAtMs) return count === 1;
  return count >= 2 && count <= lastAtMs - firstAtMs + 1;
}
