/**
 * Plans the records for `schedule` and other changes to due times. Runtimes and offline commands share this logic.
 *
 * A call is either a declaration or a request. A declaration means "make sure this timer exists". Apps repeat it on every start, so it
 * leaves an identical one-time timer alone. A request means "run this": `after` counts from the call, whatever the timer has done before.
 *
 * A one-time timer's due times increase like any other timer's, so no two of its occurrences share an idempotency key.
 */

import { assert } from "../../primitives/assert.ts";
import { KronError } from "../../primitives/errors.ts";
import type { RecurrenceOf } from "../checks/verify-timers.ts";
import { defaultMisfire, oneShotMisfire, type TimerDefinition } from "../model/definition.ts";
import { definitionKey, ownDefinition } from "../model/definition-codec.ts";
import { isDone, Status } from "../model/outcome.ts";
import { isEqualPayload } from "../model/payload.ts";
import {
  Kind,
  type LogRecord,
  type MissReason,
  nextAtMsOf,
  type RunMissed,
  type RunSkippedOverlap,
  type TimerCreated,
  type TimerUpdated,
  timerBefore,
} from "../model/record.ts";
import { isSameTags, noTags } from "../model/tags.ts";
import type { State } from "../state/state.ts";
import { oldestToRunMs, passedRecord, restartMs } from "./misfire.ts";
import { isFixedDelay, isOneShot, isSameRule, jitterMs, nextOccurrence, type Recurrence } from "./recurrence.ts";

/** A timer as the caller requested it. */
export interface TimerRequest {
  readonly id: string;
  readonly definition: TimerDefinition;
  /** The definition's `definitionKey`. */
  readonly key: string;
  /** The value of `at`, or undefined for other schedules. */
  readonly atMs: number | undefined;
  readonly payload: unknown;
  readonly tags?: readonly string[] | undefined;
  /** The caller's trace context. A one-time timer's run is linked to it. */
  readonly traceparent?: string | undefined;
  /** When the call was made. `after` counts from this time. */
  readonly askedAtMs: number;
  /** Whether the call is a declaration rather than a request. Defaults to false. */
  readonly isDeclared?: boolean | undefined;
  /** Set for an imported timer. Its schedule counts from `fromMs`, and a one-time timer runs no matter how old it is. */
  readonly imported?: { readonly fromMs?: number | undefined; readonly isPaused: boolean } | undefined;
}

/** The state to plan against, and the time of the change. */
export interface Planning {
  readonly state: State;
  readonly recurrences: { readonly make: RecurrenceOf; of(state: State, slot: number): Recurrence };
  readonly nowMs: number;
}

/** The records that `schedule` writes. */
export interface SchedulePlan {
  /** Records an outcome for occurrences that were due under the old schedule. Must be written before `change`. */
  readonly missed: LogRecord | undefined;
  readonly change: TimerCreated | TimerUpdated;
  /** Records a one-time timer that's too old to run as missed. Must follow `change` in the same entry. */
  readonly late?: RunMissed;
}

/**
 * Returns the records that make the timer match `request`, or undefined if it already does. `definitionField` is the definition in its
 * record form. Due times are kept if the schedule is unchanged, unless the call requests another run of a one-time timer.
 */
export function planSchedule(
  planning: Planning,
  request: TimerRequest,
  definitionField: unknown,
): SchedulePlan | undefined {
  const plan = planChange(planning, request, definitionField);
  const { traceparent, definition, tags = noTags } = request;
  if (plan === undefined || traceparent === undefined || !isOneShot(definition)) return plan;
  // `traceparent` is positional, so the optional fields before it must be present.
  const { change } = plan;
  const before = change.slice(0, change[0] === Kind.TIMER_CREATED ? 6 : 7);
  return { ...plan, change: [...before, tags, traceparent] as unknown as SchedulePlan["change"] };
}

function planChange(planning: Planning, request: TimerRequest, definitionField: unknown): SchedulePlan | undefined {
  const { state } = planning;
  const { timers } = state;
  const { id, definition, key, atMs, tags = noTags, isDeclared = false } = request;
  const payload = request.payload ?? null;
  const slot = timers.slotOf(id);
  if (slot === undefined || timers.status.get(slot) === Status.CANCELLED) {
    const [anchorMs, nextAtMs] = firstTimes(planning, request, latestBefore(planning, slot));
    const created = [Kind.TIMER_CREATED, id, definitionField, anchorMs, nextAtMs, payload] as const;
    const change: TimerCreated = tags.length === 0 ? created : [...created, tags];
    return withLateness(planning, request, { change, missed: undefined });
  }
  const timer = timers.reference(slot);
  const isSamePayload = isEqualPayload(timers.payload(slot), payload);
  const newTags = isSameTags(timers.ownTags(slot), tags) ? ([] as const) : ([tags] as const);
  const isSameDefinition =
    state.definitions.keyOf(timers.definition.get(slot)) === key ||
    isSameApartFromTask(state.definitionOf(slot), definition);
  const { schedule } = definition;
  const fixedMs = schedule.kind === "after" ? request.imported?.fromMs : atMs;
  const isSameSchedule =
    (isSameDefinition || isSameRule(state.definitionOf(slot), definition)) &&
    (fixedMs === undefined || fixedMs === timers.anchorMs.get(slot));
  const dueMs = fixedMs === undefined ? undefined : fixedMs + (schedule.kind === "after" ? schedule.afterMs : 0);
  // An import never repeats a one-time timer that has already run here.
  if (request.imported !== undefined && dueMs === timers.lastScheduledAtMs.get(slot)) return undefined;
  // A one-time timer's run keeps its payload, so a new payload needs a new run.
  const isOtherWork = isOneShot(definition) && !isSamePayload;
  if (isSameSchedule && !(isOtherWork && timers.nextAtMs.get(slot) === 0) && !asksForRun(request)) {
    if (isSameDefinition && isSamePayload && newTags.length === 0) return undefined;
    return {
      change: [Kind.TIMER_UPDATED, timer, definitionField, 0, -1, payload, isOtherWork ? 1 : 0, ...newTags],
      missed: undefined,
    };
  }
  const missed = missedBefore(planning, slot, "updated");
  const lastMs = Math.max(timers.lastScheduledAtMs.get(slot), missed?.[3] ?? 0);
  // This instant was already used under an earlier schedule. Only a request for a one-time timer that has since been moved needs another
  // run.
  const another = isOneShot(state.definitionOf(slot)) ? 1 : 0;
  if (atMs === lastMs && isSamePayload && missed === undefined && (isDeclared || another === 0)) {
    return { change: [Kind.TIMER_UPDATED, timer, definitionField, atMs, atMs, payload, 0, ...newTags], missed };
  }
  const [anchorMs, nextAtMs] = firstTimes(planning, request, lastMs, timers.aheadOf(slot));
  const waitsForFinish = isFixedDelay(definition) && state.runs.ofSlot(slot).some((run) => !run.isManual);
  const nextMs = waitsForFinish ? 0 : nextAtMs;
  const change: TimerUpdated = [
    Kind.TIMER_UPDATED,
    timer,
    definitionField,
    anchorMs,
    nextMs,
    payload,
    another,
    ...newTags,
  ];
  return withLateness(planning, request, { change, missed });
}

/**
 * Plans a change to a timer, for `Commands.change` to write. Returns no records if nothing needs to change. The last record is the change
 * itself, unless a `RUN_DUE` follows it, and the earlier ones prepare for it.
 *
 * Every due time needs an outcome, and `kron doctor` recomputes them all from the schedule, so:
 *
 * - Use `RUN_MISSED` to skip occurrences, including future ones. It must start at the timer's `nextAtMs`, which is 0 if there's no due time
 *   or a fixed-delay run is in progress. The due time after `ms` is `nextOccurrence(recurrence, ms) ?? restartMs(definition, ms)`. Any
 *   later schedule also starts after the skipped occurrences.
 * - Use `TIMER_UPDATED` to move a schedule. Its `anchorMs` and `nextAtMs` must be consistent, as in `firstTimes`, and any due occurrences
 *   need the record from `missedBefore` first. It also replaces the definition and payload. To keep them, pass
 *   `encodeDefinition(state.definitionOf(timerIndex))` and `state.timers.payload(timerIndex) ?? null`.
 */
export type ChangePlan = (planning: Planning, slot: number) => readonly LogRecord[];

/** A plan must fit into one log entry. Once the timer is cancelled, the scheduler cancels any runs beyond this limit. */
const maxRecordsPerCancel = 10_000;

/** Cancels a timer, along with its due occurrences and its waiting or retrying runs. */
export const planCancel: ChangePlan = (planning, slot) => {
  const { timers, runs } = planning.state;
  if (timers.status.get(slot) === Status.CANCELLED) return [];
  const missed = missedBefore(planning, slot, "cancelled");
  const records: LogRecord[] = missed === undefined ? [] : [missed];
  for (const run of runs.ofSlot(slot)) {
    if (records.length === maxRecordsPerCancel) break;
    if (run.state !== "running") records.push([Kind.RUN_CANCELLED, run.id, "timer-cancelled", 0]);
  }
  records.push([Kind.TIMER_CANCELLED, timers.reference(slot)]);
  return records;
};

/** Pauses a timer. Throws `KRON_TIMER_STATE` if it has finished. */
export const planPause: ChangePlan = ({ state }, slot) =>
  statusBeforeEnd(state, slot) === Status.PAUSED ? [] : [[Kind.TIMER_PAUSED, state.timers.reference(slot)]];

/**
 * Resumes a timer. Occurrences that passed during the pause are recorded as missed, or left to the misfire policy if `catchUp` is set. An
 * overdue one-time timer runs no matter how late it is. Throws `KRON_TIMER_STATE` if the timer has finished.
 */
export function planResume(catchUp: boolean): ChangePlan {
  return (planning, slot) => {
    const { state, nowMs } = planning;
    if (statusBeforeEnd(state, slot) === Status.ACTIVE) return [];
    const timer = state.timers.reference(slot);
    const resumed: LogRecord = [Kind.TIMER_RESUMED, timer];
    if (isOneShot(state.definitionOf(slot))) {
      const atMs = state.timers.nextAtMs.get(slot);
      return atMs === 0 || atMs > nowMs ? [resumed] : [resumed, [Kind.RUN_DUE, timer, atMs, 0, 0, 0]];
    }
    const missed = catchUp ? undefined : missedBefore(planning, slot, "paused");
    return missed === undefined ? [resumed] : [missed, resumed];
  };
}

function statusBeforeEnd({ timers }: State, slot: number): number {
  const status = timers.status.get(slot);
  if (!isDone(status)) return status;
  throw new KronError("KRON_TIMER_STATE", `Timer "${timers.idOf(slot)}" was not changed: the timer has finished`);
}

/** Whether every such call requests a new run. Other calls describe a desired state, and so are idempotent. */
export function asksForRun({ definition, isDeclared }: TimerRequest): boolean {
  return definition.schedule.kind === "after" && isDeclared !== true;
}

/** Returns a cancelled timer's latest due time, or 0 if there's none or the clock has since been set back. */
function latestBefore({ state, nowMs }: Planning, slot: number | undefined): number {
  const lastMs = slot === undefined ? 0 : state.timers.lastScheduledAtMs.get(slot);
  return lastMs > nowMs ? 0 : lastMs;
}

/** Marks an `at` as missed if it's too old to run, in cases where the scheduler couldn't tell from the due time alone. */
function withLateness({ state, nowMs }: Planning, request: TimerRequest, plan: SchedulePlan): SchedulePlan {
  const { definition, atMs, isDeclared } = request;
  if (atMs === undefined) return plan;
  const dueMs = nextAtMsOf(plan.change);
  const isOverLimit = dueMs !== atMs && atMs < oldestToRunMs(definition, nowMs);
  // An app may still declare a job from last year. It mustn't run on every machine that the app is installed on.
  const isOutdated =
    isDeclared === true &&
    request.imported === undefined &&
    definition.misfire.withinMs === oneShotMisfire.withinMs &&
    atMs < state.lived.settledMs(state.atMs, nowMs) - defaultMisfire.withinMs;
  return isOverLimit || isOutdated
    ? { ...plan, late: [Kind.RUN_MISSED, timerBefore, dueMs, dueMs, 1, 0, "late"] }
    : plan;
}

/** Inherited options can be ignored, because they're resolved when an attempt starts. */
function isSameApartFromTask(existing: TimerDefinition, asked: TimerDefinition): boolean {
  if (asked.target.kind !== "task" || existing.taskDecides !== asked.taskDecides) return false;
  return definitionKey(ownDefinition(existing)) === definitionKey(ownDefinition(asked));
}

/** Returns the record that marks a timer's due occurrences as missed before its schedule changes, or undefined if none are due. */
export function missedBefore(
  { state, recurrences, nowMs }: Planning,
  slot: number,
  reason: MissReason,
): RunMissed | RunSkippedOverlap | undefined {
  const { timers } = state;
  const firstMs = timers.nextAtMs.get(slot);
  if (firstMs === 0 || firstMs > nowMs) return undefined;
  const id = timers.idOf(slot);
  assert(id !== undefined, "the timer exists");
  const definition = state.definitionOf(slot);
  // Jitter may push an occurrence that fell within the pause past its end.
  const untilMs = nowMs - (reason === "paused" ? jitterMs(definition, id, firstMs) : 0);
  if (firstMs > untilMs) return undefined;
  return passedRecord(timers.reference(slot), recurrences.of(state, slot), { firstMs, untilMs, nowMs }, reason);
}

/** Returns a new schedule's anchor and first due time. `lastMs` is the latest due time that has already been used. */
function firstTimes(
  { recurrences, nowMs }: Planning,
  { id, definition, atMs = 0, askedAtMs, imported }: TimerRequest,
  lastMs: number,
  ahead?: Recurrence["ahead"],
): readonly [anchorMs: number, nextAtMs: number] {
  const { schedule } = definition;
  if (schedule.kind === "at") return [atMs, unusedMs(atMs, lastMs, nowMs)];
  if (schedule.kind === "after") {
    const dueMs = unusedMs(askedAtMs + schedule.afterMs, lastMs, nowMs);
    return [dueMs - schedule.afterMs, dueMs];
  }
  const fromMs = imported?.fromMs ?? nowMs;
  const doneMs = Math.max(fromMs, lastMs);
  const recurrence = { ...recurrences.make(id, definition, fromMs), ahead };
  return [fromMs, nextOccurrence(recurrence, doneMs) ?? restartMs(definition, doneMs)];
}

/** Returns `wantedMs`, bumped to just after `lastMs` if necessary. If the clock was set back, the timer doesn't wait for it to catch up. */
function unusedMs(wantedMs: number, lastMs: number, nowMs: number): number {
  return wantedMs === lastMs || (wantedMs < lastMs && lastMs <= nowMs) ? lastMs + 1 : wantedMs;
}
