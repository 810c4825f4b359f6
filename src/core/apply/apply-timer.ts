/** The part of `apply` that handles timers: their definitions, their status, and occurrences that are missed or skipped. */

import { unreachable } from "../../primitives/assert.ts";
import { taskHashOf } from "../../primitives/hash.ts";
import type { TimerDefinition } from "../model/definition.ts";
import type { HistoryRow } from "../model/history.ts";
import { isStorableId } from "../model/ids.ts";
import { isFinishedStatus, outcomeCode, type RunOutcome, Status } from "../model/outcome.ts";
import { noPayload } from "../model/payload.ts";
import {
  Kind,
  previousTimer,
  type RecordsOf,
  type RunMissed,
  type RunSkippedOverlap,
  type TimerClockCorrected,
  type TimerCreated,
  type TimerRestored,
  type TimerUpdated,
  timerOf,
} from "../model/record.ts";
import { noTags } from "../model/tags.ts";
import { isOneShot, isSameRecurrence } from "../plan/recurrence.ts";
import { isPrivilegeChange } from "../policy/privileges.ts";
import type { State } from "../state/state.ts";
import type { NamedTombstone, Tombstone } from "../state/tombstones.ts";
import { maxDurationMs } from "../time/duration.ts";
import { type Applied, type Rejection, rejected, type TimerOutcome } from "./applied.ts";
import { hasStaleDueTime } from "./apply-clock.ts";

/** Spans of already-run occurrences are merged if they start less than this far apart. */
const aheadMergeMs = 3_600_000;

/** The records that `applyTimer` handles. */
export type TimerRecord = RecordsOf<"TIMER_"> | RunMissed | RunSkippedOverlap;

/** Applies one timer record. A rejected record leaves the state unchanged. */
export function applyTimer(
  state: State,
  atMs: number,
  record: TimerRecord,
  applied: Applied,
): TimerOutcome | Rejection {
  if (record[0] === Kind.TIMER_CREATED) return create(state, atMs, record);
  if (record[0] === Kind.TIMER_RESTORED) return restore(state, record, applied);
  const timerIndex = resolveTimer(state, timerOf(record), applied);
  if (timerIndex === undefined) return rejected("KRON_TIMER_NOT_FOUND", "the timer no longer exists");
  state.changes.touch(timerIndex);
  switch (record[0]) {
    case Kind.TIMER_UPDATED:
      return update(state, atMs, timerIndex, record, applied);
    case Kind.TIMER_PAUSED:
      return changeStatus(state, timerIndex, Status.ACTIVE, Status.PAUSED);
    case Kind.TIMER_RESUMED:
      return changeStatus(state, timerIndex, Status.PAUSED, Status.ACTIVE);
    case Kind.TIMER_CANCELLED:
      return cancel(state, atMs, timerIndex, applied);
    case Kind.TIMER_CLOCK_CORRECTED:
      return rewind(state, atMs, timerIndex, record);
    case Kind.RUN_MISSED:
    case Kind.RUN_SKIPPED_OVERLAP:
      return skipOccurrences(state, atMs, timerIndex, record, applied);
    default:
      return unreachable(record);
  }
}

/** Resolves a record's timer reference, which may be `previousTimer`, to a timer index. Returns undefined if there's no such timer. */
export function resolveTimer(state: State, timer: number, { outcomes }: Applied): number | undefined {
  if (timer !== previousTimer) return state.timers.resolve(timer);
  const before = outcomes.at(-1);
  return before?.kind === "timer" ? before.timerIndex : undefined;
}

/** Returns the first rejection that applying these records in order would produce. Their IDs must be distinct. Changes nothing. */
export function checkCreations(state: State, records: readonly TimerCreated[]): Rejection | undefined {
  let { remainingCapacity } = state.timers;
  for (const record of records) {
    const [, id] = record;
    const existing = state.timers.indexOf(id);
    const checked = checkCreation(state, record, existing, remainingCapacity);
    if ("kind" in checked) return checked;
    if (existing === undefined) remainingCapacity -= 1;
  }
  return undefined;
}

/** Returns the new timer's definition, or a rejection. `existing` is the index of the timer that already has this ID, if any. */
function checkCreation(
  { timers, definitions }: State,
  { 1: id, 2: definitionField, 4: nextAtMs }: TimerCreated,
  existing: number | undefined,
  remainingCapacity: number,
): TimerDefinition | Rejection {
  if (!isStorableId(id)) return rejected("KRON_ID_INVALID", "an ID must be 1 to 200 bytes of well-formed Unicode");
  if (existing !== undefined && timers.status.get(existing) !== Status.CANCELLED) {
    return rejected("KRON_CONFLICT", "a timer with this ID already exists");
  }
  if (existing === undefined && remainingCapacity === 0)
    return rejected("KRON_TIMERS_FULL", "the timer limit has been reached");
  const definition = definitions.read(definitionField);
  if (definition === undefined) return noDefinition();
  return nextAtMs === 0 && isOneShot(definition) ? noDueTime() : definition;
}

function create(state: State, atMs: number, record: TimerCreated): TimerOutcome | Rejection {
  const { 1: id, 3: anchorMs, 4: nextAtMs, 5: payload, 6: tags = noTags, 7: group, 8: traceparent } = record;
  const { timers } = state;
  const existing = timers.indexOf(id);
  const definition = checkCreation(state, record, existing, timers.remainingCapacity);
  if ("kind" in definition) return definition;
  if (existing !== undefined && wouldCarryPayload(state, existing, definition, record)) return payloadInUse();
  state.changes.touch(existing ?? timers.nextIndex);
  const timerIndex = existing ?? timers.insert(id);
  if (existing !== undefined) pinPayload(state, timerIndex);
  define(state, timerIndex, definition, payload);
  if (existing !== undefined || tags.length > 0) timers.setTags(timerIndex, tags);
  timers.groups.set(timerIndex, group || undefined);
  if (existing !== undefined || traceparent !== undefined) timers.setTraceparent(timerIndex, traceparent);
  state.evictable.delete(timerIndex);
  timers.status.set(timerIndex, Status.ACTIVE);
  timers.createdAtMs.set(timerIndex, atMs);
  timers.anchorMs.set(timerIndex, anchorMs);
  timers.nextAtMs.set(timerIndex, nextAtMs);
  if (existing !== undefined) resetDueTimes(state, timerIndex, Math.min(atMs, nextAtMs === 0 ? atMs : nextAtMs - 1));
  ensureNextDueTime(state, timerIndex, atMs);
  return { kind: "timer", timerIndex };
}

/** A re-created timer keeps its history and counters. Its due times are reset, except for the latest if that's at or before `cutoffMs`. */
function resetDueTimes({ timers }: State, timerIndex: number, cutoffMs: number): void {
  if (timers.lastScheduledAtMs.get(timerIndex) > cutoffMs) timers.lastScheduledAtMs.set(timerIndex, 0);
  timers.lastDueAtMs.set(timerIndex, 0);
  timers.busyUntilMs.set(timerIndex, 0);
  timers.aheadFromMs.set(timerIndex, 0);
  timers.aheadToMs.set(timerIndex, 0);
}

function update(
  state: State,
  atMs: number,
  timerIndex: number,
  record: TimerUpdated,
  applied: Applied,
): TimerOutcome | Rejection {
  const [, , definitionField, anchorMs, nextAtMs, payload, isNewWork = 0, tags, group, traceparent] = record;
  const { timers, definitions } = state;
  if (timers.status.get(timerIndex) === Status.CANCELLED) return rejected("KRON_TIMER_STATE", "the timer is cancelled");
  if (nextAtMs !== -1 && isDue(state, atMs, timerIndex)) return occurrenceStillDue();
  const definition = definitions.read(definitionField);
  if (definition === undefined) return noDefinition();
  const rejection = checkDueTime(state, timerIndex, definition, nextAtMs);
  if (rejection !== undefined) return rejection;
  if (isNewWork === 1 && nextAtMs === -1 && timers.nextAtMs.get(timerIndex) === 0) {
    return rejected("KRON_CONFLICT", "the job has already started, so a new payload needs a new due time");
  }
  if (wouldCarryPayload(state, timerIndex, definition, record)) return payloadInUse();
  if (isNewWork === 1) pinPayload(state, timerIndex);
  define(state, timerIndex, definition, payload);
  if (tags !== undefined) {
    timers.setTags(timerIndex, tags);
    timers.groups.set(timerIndex, group || undefined);
  }
  if (nextAtMs !== -1 || traceparent !== undefined) timers.setTraceparent(timerIndex, traceparent);
  if (nextAtMs === -1) return { kind: "timer", timerIndex };
  timers.anchorMs.set(timerIndex, anchorMs);
  if (isOneShot(definition) && nextAtMs === timers.lastScheduledAtMs.get(timerIndex)) {
    complete(state, timerIndex, applied);
    return { kind: "timer", timerIndex };
  }
  timers.nextAtMs.set(timerIndex, nextAtMs);
  state.evictable.delete(timerIndex);
  if (timers.status.get(timerIndex) !== Status.PAUSED) timers.status.set(timerIndex, Status.ACTIVE);
  ensureNextDueTime(state, timerIndex, atMs);
  return { kind: "timer", timerIndex };
}

/** Whether `change` would pass an unfinished run's payload to a command, module or request that it wasn't meant for. */
export function wouldCarryPayload(
  state: State,
  timerIndex: number,
  { target }: TimerDefinition,
  change: TimerCreated | TimerUpdated,
): boolean {
  if (!isPrivilegeChange(state.definitionOf(timerIndex).target.kind, target.kind)) return false;
  const keepsPayload = change[0] === Kind.TIMER_CREATED || change[6] === 1;
  const inherited = keepsPayload ? state.timers.payload(timerIndex) : null;
  return state.runs.ofTimer(timerIndex).some((run) => (run.payload ?? inherited ?? noPayload) !== noPayload);
}

function payloadInUse(): Rejection {
  return rejected("KRON_CONFLICT", "an unfinished run has a payload for a different kind of target");
}

/** Pins the timer's current payload to its unfinished runs, so that their retries don't pick up the new one. */
function pinPayload(state: State, timerIndex: number): void {
  const payload = state.timers.payload(timerIndex) ?? noPayload;
  for (const run of state.runs.ofTimer(timerIndex)) {
    state.changes.touch(timerIndex, run);
    run.payload ??= payload;
  }
}

/** Finishes a one-time timer whose due time has already been used, even if that was under an earlier schedule. */
function complete(state: State, timerIndex: number, applied: Applied): void {
  const { timers } = state;
  timers.nextAtMs.set(timerIndex, 0);
  if (!isFinishedStatus(timers.status.get(timerIndex))) timers.status.set(timerIndex, Status.COMPLETED);
  markEvictableIfDone(state, timerIndex, applied);
}

/** The due time can only be kept if the schedule is unchanged. A recurring timer's new one must be later than its past occurrences. */
function checkDueTime(
  state: State,
  timerIndex: number,
  definition: TimerDefinition,
  nextAtMs: number,
): Rejection | undefined {
  const { timers } = state;
  if (nextAtMs === -1) {
    const before = state.definitionOf(timerIndex);
    return isSameRecurrence(before, definition) ? undefined : rejected("KRON_CONFLICT", "the schedule has changed");
  }
  const isOneTime = isOneShot(definition);
  if (nextAtMs === 0) return isOneTime ? noDueTime() : undefined;
  // For a one-time timer, an earlier time is simply a new occurrence. The misfire policy decides whether it's too late to run.
  const isNew = isOneTime || nextAtMs > timers.lastScheduledAtMs.get(timerIndex);
  return isNew ? undefined : rejected("KRON_CONFLICT", "due times must increase");
}

function define(state: State, timerIndex: number, definition: TimerDefinition, payload: unknown): void {
  const { timers, definitions } = state;
  const before = timers.definition.get(timerIndex);
  // Add before dropping: both may be the same definition, with this timer as its last user.
  timers.definition.set(timerIndex, definitions.addUser(definition));
  if (before !== 0) definitions.dropUser(before);
  timers.revision.set(timerIndex, state.recordCount);
  if (definition.expectMs === undefined) timers.expectedMs.set(timerIndex, 0);
  const hadLarge = timers.payloads.hasLarge(timerIndex);
  timers.payloads.set(timerIndex, payload);
  if (hadLarge || timers.payloads.hasLarge(timerIndex)) state.changes.touchLargePayload(timerIndex);
}

function noDefinition(): Rejection {
  return rejected("KRON_CONFLICT", "the shared definition no longer exists");
}

function noDueTime(): Rejection {
  return rejected("KRON_OPTION_INVALID", "the schedule needs a due time after 1970-01-01T00:00Z");
}

function changeStatus(state: State, timerIndex: number, from: number, to: number): TimerOutcome | Rejection {
  const status = state.timers.status.get(timerIndex);
  if (isFinishedStatus(status)) return rejected("KRON_TIMER_STATE", "the timer has finished");
  if (status !== from)
    return rejected("KRON_TIMER_STATE", `the timer is ${from === Status.ACTIVE ? "already" : "not"} paused`);
  state.timers.status.set(timerIndex, to);
  return { kind: "timer", timerIndex };
}

function cancel(state: State, atMs: number, timerIndex: number, applied: Applied): TimerOutcome | Rejection {
  const { timers } = state;
  if (timers.status.get(timerIndex) === Status.CANCELLED) {
    return rejected("KRON_TIMER_STATE", "the timer is already cancelled");
  }
  if (isDue(state, atMs, timerIndex)) return occurrenceStillDue();
  timers.status.set(timerIndex, Status.CANCELLED);
  timers.nextAtMs.set(timerIndex, 0);
  markEvictableIfDone(state, timerIndex, applied);
  return { kind: "timer", timerIndex };
}

/** Moves a timer back after the clock was ahead, while keeping track of the occurrences that have already run. */
function rewind(state: State, atMs: number, timerIndex: number, record: TimerClockCorrected): TimerOutcome | Rejection {
  const [, , anchorMs, nextAtMs, aheadFromMs] = record;
  const { timers } = state;
  const recordedMs = timers.nextAtMs.get(timerIndex);
  // An interval timer has no due time while it's running, and this record must not give it one.
  const isEarlier = recordedMs === 0 ? nextAtMs === 0 : nextAtMs !== 0 && nextAtMs < recordedMs;
  if (!isEarlier && !hasStaleDueTime(state, timerIndex))
    return rejected("KRON_CONFLICT", "the timer is already due earlier");
  const lastMs = timers.lastScheduledAtMs.get(timerIndex);
  if (aheadFromMs !== 0 && aheadFromMs <= lastMs) recordAheadSpan(state, timerIndex, nextAtMs, aheadFromMs, lastMs);
  timers.anchorMs.set(timerIndex, anchorMs);
  timers.nextAtMs.set(timerIndex, nextAtMs);
  timers.lastScheduledAtMs.set(timerIndex, Math.min(lastMs, atMs, (nextAtMs || atMs + 1) - 1));
  timers.lastDueAtMs.set(timerIndex, Math.min(atMs, timers.lastDueAtMs.get(timerIndex)));
  timers.busyUntilMs.set(timerIndex, Math.min(atMs, timers.busyUntilMs.get(timerIndex)));
  return { kind: "timer", timerIndex };
}

/**
 * Records the span of occurrences that ran early. Only one is stored: a repeat of the same clock error extends it, and any other replaces
 * it.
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

/** An occurrence that came due after the change was proposed needs an outcome before the schedule can change. */
function occurrenceStillDue(): Rejection {
  return rejected("KRON_CONFLICT", "an occurrence is due and has no outcome yet");
}

/** Records missed or skipped occurrences. The range must start at the timer's next due time, so nothing is counted twice. */
function skipOccurrences(
  state: State,
  atMs: number,
  timerIndex: number,
  record: RunMissed | RunSkippedOverlap,
  applied: Applied,
): TimerOutcome | Rejection {
  const [kind, , firstAtMs, lastAtMs, count, nextAtMs, reason] = record;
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
  const isMissed = kind === Kind.RUN_MISSED;
  const outcome: RunOutcome = isMissed ? "MISSED" : "SKIPPED_OVERLAP";
  (isMissed ? timers.missedCount : timers.skippedCount).add(timerIndex, count);
  timers.nextAtMs.set(timerIndex, nextAtMs);
  timers.lastScheduledAtMs.set(timerIndex, Math.max(lastAtMs, timers.lastScheduledAtMs.get(timerIndex)));
  timers.lastOutcome.set(timerIndex, outcomeCode(outcome));
  addHistory(state, timerIndex, {
    outcome,
    run: 0,
    isManual: false,
    attempts: 0,
    scheduledAtMs: firstAtMs,
    lastScheduledAtMs: lastAtMs,
    dueAtMs: atMs,
    startedAtMs: 0,
    finishedAtMs: atMs,
    tookUs: 0,
    count,
    missedCount: 0,
    process: "",
    waitedFor: 0,
    detail: reason === undefined ? undefined : { reason },
  });
  if (isOneTime) timers.status.set(timerIndex, Status.MISSED);
  else ensureNextDueTime(state, timerIndex, atMs);
  markEvictableIfDone(state, timerIndex, applied);
  return { kind: "timer", timerIndex };
}

/** A single instant holds exactly one occurrence. A longer range holds at least two, and at most one per millisecond. */
function isPossibleCount(firstAtMs: number, lastAtMs: number, count: number): boolean {
  if (firstAtMs === lastAtMs) return count === 1;
  return count >= 2 && count <= lastAtMs - firstAtMs + 1;
}

/**
 * Schedules an `every` timer one interval from now if it has no due time and no live run that would set one. Normally the record supplies
 * the due time, but an update or failure may have intervened since it was proposed.
 */
export function ensureNextDueTime(state: State, timerIndex: number, atMs: number): void {
  const { timers } = state;
  if (timers.nextAtMs.get(timerIndex) !== 0 || timers.liveRuns.get(timerIndex) > 0) return;
  const { schedule } = state.definitionOf(timerIndex);
  if (schedule.kind !== "every") return;
  const fromMs = Math.max(atMs, timers.lastScheduledAtMs.get(timerIndex));
  timers.nextAtMs.set(timerIndex, fromMs + Math.min(schedule.everyMs, maxDurationMs));
}

/**
 * Call when a timer or one of its runs finishes. A finished timer with no live runs is evictable. The most recently finished timers stay in
 * the state, and the rest are evicted.
 */
export function markEvictableIfDone(state: State, timerIndex: number, applied: Applied): void {
  const { timers, evictable } = state;
  if (!isFinishedStatus(timers.status.get(timerIndex)) || timers.liveRuns.get(timerIndex) > 0) return;
  evictable.add(timerIndex, state.recordCount);
  applied.evictable.push(timerIndex);
}

/** Evicts the given timers, skipping any that are no longer evictable. */
export function evictTimers(state: State, references: readonly number[]): void {
  const { timers, evictable, changes } = state;
  const timerIndexes: number[] = [];
  const tombstones: NamedTombstone[] = [];
  for (const reference of references) {
    const timerIndex = timers.resolve(reference);
    if (timerIndex === undefined || !evictable.has(timerIndex)) continue;
    const definition = state.definitionOf(timerIndex);
    // Only a one-time timer with a history row gets a tombstone. For the rest, remove any tombstone left by an earlier timer with this ID.
    if (isOneShot(definition) && timers.lastRow.get(timerIndex) !== 0)
      tombstones.push(tombstoneOf(state, timerIndex, definition));
    else state.tombstones.delete(timers.ids.read(timerIndex));
    changes.touch(timerIndex);
    if (timers.payloads.hasLarge(timerIndex)) changes.touchLargePayload(timerIndex);
    evictable.delete(timerIndex);
    state.definitions.dropUser(timers.definition.get(timerIndex));
    timerIndexes.push(timerIndex);
  }
  timers.remove(timerIndexes);
  // The runtime ID makes a good hash seed: it's random, and clients never see it.
  state.tombstones.add(tombstones, state.runtimeId);
}

function tombstoneOf({ timers }: State, timerIndex: number, { target }: TimerDefinition): NamedTombstone {
  return {
    id: timers.ids.read(timerIndex),
    lastRow: timers.lastRow.get(timerIndex),
    status: timers.status.get(timerIndex),
    lastOutcome: timers.lastOutcome.get(timerIndex),
    rowCount: timers.historyCount.get(timerIndex),
    taskHash: taskHashOf(target.kind === "task" ? target.task : undefined),
  };
}

function restore(state: State, record: TimerRestored, applied: Applied): TimerOutcome | Rejection {
  const [, id, definitionField, lastRow] = record;
  const tombstone = state.tombstones.get(id);
  if (tombstone?.lastRow !== lastRow || state.timers.indexOf(id) !== undefined) {
    return rejected("KRON_CONFLICT", "the ID has no tombstone for this history row");
  }
  if (state.timers.isFull) return rejected("KRON_TIMERS_FULL", "the timer limit has been reached");
  const definition = state.definitions.read(definitionField);
  if (definition === undefined || !isOneShot(definition))
    return rejected("KRON_TIMER_STATE", "it isn't a one-time timer");
  state.tombstones.delete(id);
  const timerIndex = restoreTimer(state, record, tombstone);
  markEvictableIfDone(state, timerIndex, applied);
  return { kind: "timer", timerIndex };
}

/** Inserts the timer from an already validated record, and returns its index. */
export function restoreTimer(state: State, record: TimerRestored, tombstone: Tombstone): number {
  const [, id, definition, lastRow, payload, tags, lastError, ...numbers] = record;
  const { timers } = state;
  state.changes.touch(timers.nextIndex);
  const timerIndex = timers.insert(id);
  define(state, timerIndex, state.definitions.read(definition) as TimerDefinition, payload);
  timers.setTags(timerIndex, tags);
  timers.groups.set(timerIndex, record[16] || undefined);
  if (lastError !== null) timers.lastErrors.set(timerIndex, lastError);
  timers.status.set(timerIndex, tombstone.status);
  timers.lastOutcome.set(timerIndex, tombstone.lastOutcome);
  timers.historyCount.set(timerIndex, tombstone.rowCount);
  timers.lastRow.set(timerIndex, lastRow);
  for (const [at, name] of restoredColumns.entries()) timers[name].set(timerIndex, numbers[at] as number);
  return timerIndex;
}

/** The columns that receive the trailing fields of `TimerRestored`, in order. */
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
] as const;

/** Adds a history row for the timer. The caller must already have called `changes.touch` for it. */
export function addHistory(state: State, timerIndex: number, row: HistoryRow, ownPayload: unknown = null): void {
  const { timers } = state;
  const failure = row.detail?.failures?.at(-1);
  if (failure !== undefined) timers.lastErrors.set(timerIndex, failure.error);
  else if (row.outcome === "SUCCEEDED" && timers.lastErrors.size > 0) timers.lastErrors.delete(timerIndex);
  timers.historyCount.add(timerIndex, 1);
  state.historyCount += 1;
  timers.lastRow.set(timerIndex, state.historyCount);
  // Retention counts from `finishedAtMs`. A row dated 1970 would expire as soon as the clock is corrected.
  const earliestMs = state.untrustedClock?.untilMs ?? 0;
  state.historySink?.add(
    timerIndex,
    row.finishedAtMs < earliestMs ? { ...row, finishedAtMs: earliestMs } : row,
    ownPayload,
  );
}
