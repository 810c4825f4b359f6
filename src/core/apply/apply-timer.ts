/** The part of `apply` that handles timers: their definitions, their status, and occurrences that are missed or skipped. */

import { unreachable } from "../../primitives/assert.ts";
import { taskCheckOf } from "../../primitives/hash.ts";
import type { TimerDefinition } from "../model/definition.ts";
import type { HistoryRow } from "../model/history.ts";
import { isHoldableId } from "../model/ids.ts";
import { isDone, outcomeCode, type RunOutcome, Status } from "../model/outcome.ts";
import { noPayload } from "../model/payload.ts";
import {
  Kind,
  type RecordsOf,
  type RunMissed,
  type RunSkippedOverlap,
  type TimerCreated,
  type TimerRestored,
  type TimerRewound,
  type TimerUpdated,
  timerBefore,
  timerOf,
} from "../model/record.ts";
import { noTags } from "../model/tags.ts";
import { isOneShot, isSameRule } from "../plan/recurrence.ts";
import { isPrivilegeChange } from "../policy/privileges.ts";
import type { State } from "../state/state.ts";
import type { EndedId, NamedEnd } from "../state/tombstones.ts";
import { durationMsMax } from "../time/duration.ts";
import { type Applied, type Refusal, refused, type TimerChange } from "./applied.ts";
import { hasStaleDueTime } from "./apply-clock.ts";

/** Spans of already-run occurrences are merged if they start less than this far apart. */
const aheadJoinMs = 3_600_000;

/** The records that `applyTimer` handles. */
export type TimerRecord = RecordsOf<"TIMER_"> | RunMissed | RunSkippedOverlap;

/** Applies one timer record. A rejected record leaves the state unchanged. */
export function applyTimer(state: State, atMs: number, record: TimerRecord, applied: Applied): TimerChange | Refusal {
  if (record[0] === Kind.TIMER_CREATED) return create(state, atMs, record);
  if (record[0] === Kind.TIMER_RESTORED) return restore(state, record, applied);
  const slot = slotOfRecord(state, timerOf(record), applied);
  if (slot === undefined) return refused("KRON_TIMER_NOT_FOUND", "the timer no longer exists");
  state.changes.touch(slot);
  switch (record[0]) {
    case Kind.TIMER_UPDATED:
      return update(state, atMs, slot, record, applied);
    case Kind.TIMER_PAUSED:
      return changeStatus(state, slot, Status.ACTIVE, Status.PAUSED);
    case Kind.TIMER_RESUMED:
      return changeStatus(state, slot, Status.PAUSED, Status.ACTIVE);
    case Kind.TIMER_CANCELLED:
      return cancel(state, atMs, slot, applied);
    case Kind.TIMER_REWOUND:
      return rewind(state, atMs, slot, record);
    case Kind.RUN_MISSED:
    case Kind.RUN_SKIPPED_OVERLAP:
      return passBy(state, atMs, slot, record, applied);
    default:
      return unreachable(record);
  }
}

/** Resolves a record's timer reference, which may be `timerBefore`, to a timer index. Returns undefined if there's no such timer. */
export function slotOfRecord(state: State, timer: number, { outcomes }: Applied): number | undefined {
  if (timer !== timerBefore) return state.timers.resolve(timer);
  const before = outcomes.at(-1);
  return before?.kind === "timer" ? before.slot : undefined;
}

/** Returns the first rejection that applying these records in order would produce. Their IDs must be distinct. Changes nothing. */
export function checkCreations(state: State, records: readonly TimerCreated[]): Refusal | undefined {
  let { room } = state.timers;
  for (const record of records) {
    const [, id] = record;
    const existing = state.timers.slotOf(id);
    const checked = checkCreation(state, record, existing, room);
    if ("kind" in checked) return checked;
    if (existing === undefined) room -= 1;
  }
  return undefined;
}

/** Returns the new timer's definition, or a rejection. `existing` is the index of the timer that already has this ID, if any. */
function checkCreation(
  { timers, definitions }: State,
  { 1: id, 2: definitionField, 4: nextAtMs }: TimerCreated,
  existing: number | undefined,
  room: number,
): TimerDefinition | Refusal {
  if (!isHoldableId(id)) return refused("KRON_ID_INVALID", "an ID must be 1 to 200 bytes of well-formed Unicode");
  if (existing !== undefined && timers.status.get(existing) !== Status.CANCELLED) {
    return refused("KRON_CONFLICT", "a timer with this ID already exists");
  }
  if (existing === undefined && room === 0) return refused("KRON_TIMERS_FULL", "the timer limit has been reached");
  const definition = definitions.read(definitionField);
  if (definition === undefined) return noDefinition();
  return nextAtMs === 0 && isOneShot(definition) ? noDueTime() : definition;
}

function create(state: State, atMs: number, record: TimerCreated): TimerChange | Refusal {
  const { 1: id, 3: anchorMs, 4: nextAtMs, 5: payload, 6: tags = noTags, 7: traceparent } = record;
  const { timers } = state;
  const existing = timers.slotOf(id);
  const definition = checkCreation(state, record, existing, timers.room);
  if ("kind" in definition) return definition;
  if (existing !== undefined && wouldCarryPayload(state, existing, definition, record)) return payloadInUse();
  state.changes.touch(existing ?? timers.nextSlot);
  const slot = existing ?? timers.insert(id);
  if (existing !== undefined) keepPayload(state, slot);
  define(state, slot, definition, payload);
  if (existing !== undefined || tags.length > 0) timers.setTags(slot, tags);
  if (existing !== undefined || traceparent !== undefined) timers.setTraceparent(slot, traceparent);
  state.retired.delete(slot);
  timers.status.set(slot, Status.ACTIVE);
  timers.createdAtMs.set(slot, atMs);
  timers.anchorMs.set(slot, anchorMs);
  timers.nextAtMs.set(slot, nextAtMs);
  if (existing !== undefined) forgetDueTimes(state, slot, Math.min(atMs, nextAtMs === 0 ? atMs : nextAtMs - 1));
  keepGoing(state, slot, atMs);
  return { kind: "timer", slot };
}

/** A re-created timer keeps its history and counters. Its due times are reset, except for the latest if that's at or before `keptMs`. */
function forgetDueTimes({ timers }: State, slot: number, keptMs: number): void {
  if (timers.lastScheduledAtMs.get(slot) > keptMs) timers.lastScheduledAtMs.set(slot, 0);
  timers.lastDueAtMs.set(slot, 0);
  timers.busyUntilMs.set(slot, 0);
  timers.aheadFromMs.set(slot, 0);
  timers.aheadToMs.set(slot, 0);
}

function update(
  state: State,
  atMs: number,
  slot: number,
  record: TimerUpdated,
  applied: Applied,
): TimerChange | Refusal {
  const [, , definitionField, anchorMs, nextAtMs, payload, another = 0, tags, traceparent] = record;
  const { timers, definitions } = state;
  if (timers.status.get(slot) === Status.CANCELLED) return refused("KRON_TIMER_STATE", "the timer is cancelled");
  if (nextAtMs !== -1 && isDue(state, atMs, slot)) return dueFirst();
  const definition = definitions.read(definitionField);
  if (definition === undefined) return noDefinition();
  const obstacle = whyNotDueAt(state, slot, definition, nextAtMs);
  if (obstacle !== undefined) return obstacle;
  if (another === 1 && nextAtMs === -1 && timers.nextAtMs.get(slot) === 0) {
    return refused("KRON_CONFLICT", "the job has already started, so a new payload needs a new due time");
  }
  if (wouldCarryPayload(state, slot, definition, record)) return payloadInUse();
  if (another === 1) keepPayload(state, slot);
  define(state, slot, definition, payload);
  if (tags !== undefined) timers.setTags(slot, tags);
  if (nextAtMs !== -1 || traceparent !== undefined) timers.setTraceparent(slot, traceparent);
  if (nextAtMs === -1) return { kind: "timer", slot };
  timers.anchorMs.set(slot, anchorMs);
  if (isOneShot(definition) && nextAtMs === timers.lastScheduledAtMs.get(slot)) {
    complete(state, slot, applied);
    return { kind: "timer", slot };
  }
  timers.nextAtMs.set(slot, nextAtMs);
  state.retired.delete(slot);
  if (timers.status.get(slot) !== Status.PAUSED) timers.status.set(slot, Status.ACTIVE);
  keepGoing(state, slot, atMs);
  return { kind: "timer", slot };
}

/** Whether `change` would pass an unfinished run's payload to a command, module or request that it wasn't meant for. */
export function wouldCarryPayload(
  state: State,
  slot: number,
  { target }: TimerDefinition,
  change: TimerCreated | TimerUpdated,
): boolean {
  if (!isPrivilegeChange(state.definitionOf(slot).target.kind, target.kind)) return false;
  const keepsPayload = change[0] === Kind.TIMER_CREATED || change[6] === 1;
  const inherited = keepsPayload ? state.timers.payload(slot) : null;
  return state.runs.ofSlot(slot).some((run) => (run.payload ?? inherited ?? noPayload) !== noPayload);
}

function payloadInUse(): Refusal {
  return refused("KRON_CONFLICT", "an unfinished run has a payload for a different kind of target");
}

/** Pins the timer's current payload to its unfinished runs, so that their retries don't pick up the new one. */
function keepPayload(state: State, slot: number): void {
  const payload = state.timers.payload(slot) ?? noPayload;
  for (const run of state.runs.ofSlot(slot)) {
    state.changes.touch(slot, run);
    run.payload ??= payload;
  }
}

/** Finishes a one-time timer whose due time has already been used, even if that was under an earlier schedule. */
function complete(state: State, slot: number, applied: Applied): void {
  const { timers } = state;
  timers.nextAtMs.set(slot, 0);
  if (!isDone(timers.status.get(slot))) timers.status.set(slot, Status.COMPLETED);
  retireIfDone(state, slot, applied);
}

/** The due time can only be kept if the schedule is unchanged. A new one must be later than the timer's past occurrences. */
function whyNotDueAt(state: State, slot: number, definition: TimerDefinition, nextAtMs: number): Refusal | undefined {
  const { timers } = state;
  if (nextAtMs === -1) {
    const before = state.definitionOf(slot);
    return isSameRule(before, definition) ? undefined : refused("KRON_CONFLICT", "the schedule has changed");
  }
  const isOnce = isOneShot(definition);
  if (nextAtMs === 0) return isOnce ? noDueTime() : undefined;
  // For a one-time timer, an earlier time is simply a new occurrence. The misfire policy decides whether it's too late to run.
  const isNew = isOnce || nextAtMs > timers.lastScheduledAtMs.get(slot);
  return isNew ? undefined : refused("KRON_CONFLICT", "due times must increase");
}

function define(state: State, slot: number, definition: TimerDefinition, payload: unknown): void {
  const { timers, definitions } = state;
  const before = timers.definition.get(slot);
  // Add before dropping: both may be the same definition, with this timer as its last user.
  timers.definition.set(slot, definitions.addUser(definition));
  if (before !== 0) definitions.dropUser(before);
  timers.revision.set(slot, state.recordCount);
  if (definition.expectMs === undefined) timers.expectedMs.set(slot, 0);
  const hadLarge = timers.payloads.hasLarge(slot);
  timers.payloads.set(slot, payload);
  if (hadLarge || timers.payloads.hasLarge(slot)) state.changes.touchLargePayload(slot);
}

function noDefinition(): Refusal {
  return refused("KRON_CONFLICT", "the shared definition no longer exists");
}

function noDueTime(): Refusal {
  return refused("KRON_OPTION_INVALID", "the schedule needs a due time after 1970-01-01T00:00Z");
}

function changeStatus(state: State, slot: number, from: number, to: number): TimerChange | Refusal {
  const status = state.timers.status.get(slot);
  if (isDone(status)) return refused("KRON_TIMER_STATE", "the timer has finished");
  if (status !== from)
    return refused("KRON_TIMER_STATE", `the timer is ${from === Status.ACTIVE ? "already" : "not"} paused`);
  state.timers.status.set(slot, to);
  return { kind: "timer", slot };
}

function cancel(state: State, atMs: number, slot: number, applied: Applied): TimerChange | Refusal {
  const { timers } = state;
  if (timers.status.get(slot) === Status.CANCELLED) {
    return refused("KRON_TIMER_STATE", "the timer is already cancelled");
  }
  if (isDue(state, atMs, slot)) return dueFirst();
  timers.status.set(slot, Status.CANCELLED);
  timers.nextAtMs.set(slot, 0);
  retireIfDone(state, slot, applied);
  return { kind: "timer", slot };
}

/** Moves a timer back after the clock was ahead, while keeping track of the occurrences that have already run. */
function rewind(state: State, atMs: number, slot: number, record: TimerRewound): TimerChange | Refusal {
  const [, , anchorMs, nextAtMs, aheadFromMs] = record;
  const { timers } = state;
  const recordedMs = timers.nextAtMs.get(slot);
  // An interval timer has no due time while it's running, and this record must not give it one.
  const isEarlier = recordedMs === 0 ? nextAtMs === 0 : nextAtMs !== 0 && nextAtMs < recordedMs;
  if (!isEarlier && !hasStaleDueTime(state, slot)) return refused("KRON_CONFLICT", "the timer is already due earlier");
  const lastMs = timers.lastScheduledAtMs.get(slot);
  if (aheadFromMs !== 0 && aheadFromMs <= lastMs) keepAhead(state, slot, nextAtMs, aheadFromMs, lastMs);
  timers.anchorMs.set(slot, anchorMs);
  timers.nextAtMs.set(slot, nextAtMs);
  timers.lastScheduledAtMs.set(slot, Math.min(lastMs, atMs, (nextAtMs || atMs + 1) - 1));
  timers.lastDueAtMs.set(slot, Math.min(atMs, timers.lastDueAtMs.get(slot)));
  timers.busyUntilMs.set(slot, Math.min(atMs, timers.busyUntilMs.get(slot)));
  return { kind: "timer", slot };
}

/**
 * Records the span of occurrences that ran early. Only one is stored: a repeat of the same clock error extends it, and any other replaces
 * it.
 */
function keepAhead({ timers }: State, slot: number, nextAtMs: number, fromMs: number, toMs: number): void {
  const recordedMs = timers.aheadFromMs.get(slot);
  // Don't extend a span that the timer has reached, because the occurrences between it and the new one haven't run.
  const isOver = timers.aheadToMs.get(slot) > 0 && recordedMs <= nextAtMs;
  const isSame = !isOver && Math.abs(recordedMs - fromMs) < aheadJoinMs;
  timers.aheadFromMs.set(slot, isSame ? Math.min(fromMs, recordedMs) : fromMs);
  timers.aheadToMs.set(slot, isSame ? Math.max(toMs, timers.aheadToMs.get(slot)) : toMs);
}

function isDue(state: State, atMs: number, slot: number): boolean {
  const nextAtMs = state.timers.nextAtMs.get(slot);
  return nextAtMs !== 0 && nextAtMs <= atMs;
}

/** An occurrence that came due after the change was proposed needs an outcome before the schedule can change. */
function dueFirst(): Refusal {
  return refused("KRON_CONFLICT", "an occurrence is due and has no outcome yet");
}

/** Records missed or skipped occurrences. The range must start at the timer's next due time, so nothing is counted twice. */
function passBy(
  state: State,
  atMs: number,
  slot: number,
  record: RunMissed | RunSkippedOverlap,
  applied: Applied,
): TimerChange | Refusal {
  const [kind, , firstAtMs, lastAtMs, count, nextAtMs, reason] = record;
  const { timers } = state;
  if (firstAtMs !== timers.nextAtMs.get(slot) || firstAtMs === 0) {
    return refused("KRON_CONFLICT", "the occurrence already has an outcome");
  }
  if (nextAtMs !== 0 && nextAtMs <= lastAtMs) return refused("KRON_CONFLICT", "due times must increase");
  if (!isPossibleCount(firstAtMs, lastAtMs, count)) {
    return refused("KRON_CONFLICT", "the occurrence count doesn't fit the time range");
  }
  const isOnce = isOneShot(state.definitionOf(slot));
  if (isOnce && (count > 1 || nextAtMs !== 0))
    return refused("KRON_CONFLICT", "a one-time timer has only one occurrence");
  const isMissed = kind === Kind.RUN_MISSED;
  const outcome: RunOutcome = isMissed ? "MISSED" : "SKIPPED_OVERLAP";
  (isMissed ? timers.missedCount : timers.skippedCount).add(slot, count);
  timers.nextAtMs.set(slot, nextAtMs);
  timers.lastScheduledAtMs.set(slot, Math.max(lastAtMs, timers.lastScheduledAtMs.get(slot)));
  timers.lastOutcome.set(slot, outcomeCode(outcome));
  addHistory(state, slot, {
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
  if (isOnce) timers.status.set(slot, Status.MISSED);
  else keepGoing(state, slot, atMs);
  retireIfDone(state, slot, applied);
  return { kind: "timer", slot };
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
export function keepGoing(state: State, slot: number, atMs: number): void {
  const { timers } = state;
  if (timers.nextAtMs.get(slot) !== 0 || timers.liveRuns.get(slot) > 0) return;
  const { schedule } = state.definitionOf(slot);
  if (schedule.kind !== "every") return;
  const fromMs = Math.max(atMs, timers.lastScheduledAtMs.get(slot));
  timers.nextAtMs.set(slot, fromMs + Math.min(schedule.everyMs, durationMsMax));
}

/**
 * Call when a timer or one of its runs finishes. A finished timer with no live runs is retired. The most recently retired timers stay in
 * the state, and the rest are evicted.
 */
export function retireIfDone(state: State, slot: number, applied: Applied): void {
  const { timers, retired } = state;
  if (!isDone(timers.status.get(slot)) || timers.liveRuns.get(slot) > 0) return;
  retired.add(slot, state.recordCount);
  applied.retired.push(slot);
}

/** Evicts the given timers, skipping any that are no longer retired. */
export function forgetRetired(state: State, references: readonly number[]): void {
  const { timers, retired, changes } = state;
  const slots: number[] = [];
  const ends: NamedEnd[] = [];
  for (const reference of references) {
    const slot = timers.resolve(reference);
    if (slot === undefined || !retired.has(slot)) continue;
    const definition = state.definitionOf(slot);
    // Only a one-time timer with a history row gets a tombstone. For the rest, remove any tombstone left by an earlier timer with this ID.
    if (isOneShot(definition) && timers.lastRow.get(slot) !== 0) ends.push(endOf(state, slot, definition));
    else state.endedIds.delete(timers.ids.read(slot));
    changes.touch(slot);
    if (timers.payloads.hasLarge(slot)) changes.touchLargePayload(slot);
    retired.delete(slot);
    state.definitions.dropUser(timers.definition.get(slot));
    slots.push(slot);
  }
  timers.remove(slots);
  // The boot ID makes a good hash seed: it's random, and clients never see it.
  state.endedIds.add(ends, state.boot);
}

function endOf({ timers }: State, slot: number, { target }: TimerDefinition): NamedEnd {
  return {
    id: timers.ids.read(slot),
    lastRow: timers.lastRow.get(slot),
    status: timers.status.get(slot),
    lastOutcome: timers.lastOutcome.get(slot),
    rowCount: timers.historyCount.get(slot),
    taskCheck: taskCheckOf(target.kind === "task" ? target.task : undefined),
  };
}

function restore(state: State, record: TimerRestored, applied: Applied): TimerChange | Refusal {
  const [, id, definitionField, lastRow] = record;
  const ended = state.endedIds.get(id);
  if (ended?.lastRow !== lastRow || state.timers.slotOf(id) !== undefined) {
    return refused("KRON_CONFLICT", "the ID has no tombstone for this history row");
  }
  if (state.timers.isFull) return refused("KRON_TIMERS_FULL", "the timer limit has been reached");
  const definition = state.definitions.read(definitionField);
  if (definition === undefined || !isOneShot(definition))
    return refused("KRON_TIMER_STATE", "it isn't a one-time timer");
  state.endedIds.delete(id);
  const slot = restoreTimer(state, record, ended);
  retireIfDone(state, slot, applied);
  return { kind: "timer", slot };
}

/** Inserts the timer from an already validated record, and returns its index. */
export function restoreTimer(state: State, record: TimerRestored, ended: EndedId): number {
  const [, id, definition, lastRow, payload, tags, lastError, ...numbers] = record;
  const { timers } = state;
  state.changes.touch(timers.nextSlot);
  const slot = timers.insert(id);
  define(state, slot, state.definitions.read(definition) as TimerDefinition, payload);
  timers.setTags(slot, tags);
  if (lastError !== null) timers.lastErrors.set(slot, lastError);
  timers.status.set(slot, ended.status);
  timers.lastOutcome.set(slot, ended.lastOutcome);
  timers.historyCount.set(slot, ended.rowCount);
  timers.lastRow.set(slot, lastRow);
  for (const [at, name] of restoredColumns.entries()) timers[name].set(slot, numbers[at] as number);
  return slot;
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
export function addHistory(state: State, slot: number, row: HistoryRow, ownPayload: unknown = null): void {
  const { timers } = state;
  const failure = row.detail?.failures?.at(-1);
  if (failure !== undefined) timers.lastErrors.set(slot, failure.error);
  else if (row.outcome === "SUCCEEDED" && timers.lastErrors.size > 0) timers.lastErrors.delete(slot);
  timers.historyCount.add(slot, 1);
  state.historyCount += 1;
  timers.lastRow.set(slot, state.historyCount);
  // Retention counts from `finishedAtMs`. A row dated 1970 would expire as soon as the clock is corrected.
  const earliestMs = state.distrust?.untilMs ?? 0;
  state.historySink?.add(slot, row.finishedAtMs < earliestMs ? { ...row, finishedAtMs: earliestMs } : row, ownPayload);
}
