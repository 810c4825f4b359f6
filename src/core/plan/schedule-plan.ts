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
import { isFinishedStatus, Status } from "../model/outcome.ts";
import { isEqualPayload } from "../model/payload.ts";
import {
  Kind,
  type LogRecord,
  type MissReason,
  nextAtMsOf,
  previousTimer,
  type RunMissed,
  type RunSkippedOverlap,
  type TimerCreated,
  type TimerUpdated,
} from "../model/record.ts";
import { isSameTags, noTags } from "../model/tags.ts";
import type { State } from "../state/state.ts";
import { fixedDelayDueMs, missedOrSkippedRecord, oldestToRunMs } from "./misfire.ts";
import { isFixedDelay, isOneShot, isSameRecurrence, jitterMs, nextOccurrence, type Recurrence } from "./recurrence.ts";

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
  readonly group?: string | undefined;
  /** The caller's trace context. A one-time timer's run is linked to it. */
  readonly traceparent?: string | undefined;
  /** When the call was made. `after` counts from this time. */
  readonly requestedAtMs: number;
  /** Whether the call is a declaration rather than a request. Defaults to false. */
  readonly isDeclared?: boolean | undefined;
  /** Set for an imported timer. Its schedule counts from `fromMs`, and a one-time timer runs no matter how old it is. */
  readonly imported?: { readonly fromMs?: number | undefined; readonly isPaused: boolean } | undefined;
}

/** The state to plan against, and the time of the change. */
export interface PlanContext {
  readonly state: State;
  readonly recurrences: { readonly create: RecurrenceOf; of(state: State, timerIndex: number): Recurrence };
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
  context: PlanContext,
  request: TimerRequest,
  definitionField: unknown,
): SchedulePlan | undefined {
  const plan = planChange(context, request, definitionField);
  const { traceparent, definition, tags = noTags, group = "" } = request;
  if (plan === undefined || traceparent === undefined || !isOneShot(definition)) return plan;
  // `traceparent` is positional, so the optional fields before it must be present.
  const { change } = plan;
  const before = change.slice(0, change[0] === Kind.TIMER_CREATED ? 6 : 7);
  return { ...plan, change: [...before, tags, group, traceparent] as unknown as SchedulePlan["change"] };
}

function planChange(context: PlanContext, request: TimerRequest, definitionField: unknown): SchedulePlan | undefined {
  const { state } = context;
  const { timers } = state;
  const { id, definition, key, atMs, tags = noTags, group, isDeclared = false } = request;
  const payload = request.payload ?? null;
  const timerIndex = timers.indexOf(id);
  if (timerIndex === undefined || timers.status.get(timerIndex) === Status.CANCELLED) {
    const [anchorMs, nextAtMs] = firstTimes(context, request, previousDueMs(context, timerIndex));
    const created = [Kind.TIMER_CREATED, id, definitionField, anchorMs, nextAtMs, payload] as const;
    const change: TimerCreated =
      tags.length === 0 && group === undefined ? created : [...created, ...labelFields(request)];
    return withMissedIfLate(context, request, { change, missed: undefined });
  }
  const timer = timers.reference(timerIndex);
  const isSamePayload = isEqualPayload(timers.payload(timerIndex), payload);
  const hasSameLabels = isSameTags(timers.ownTags(timerIndex), tags) && timers.groups.get(timerIndex) === group;
  const newLabels = hasSameLabels ? ([] as const) : labelFields(request);
  const isSameDefinition =
    state.definitions.keyOf(timers.definition.get(timerIndex)) === key ||
    isSameExceptInherited(state.definitionOf(timerIndex), definition);
  const { schedule } = definition;
  const fixedMs = schedule.kind === "after" ? request.imported?.fromMs : atMs;
  const isSameSchedule =
    (isSameDefinition || isSameRecurrence(state.definitionOf(timerIndex), definition)) &&
    (fixedMs === undefined || fixedMs === timers.anchorMs.get(timerIndex));
  const dueMs = fixedMs === undefined ? undefined : fixedMs + (schedule.kind === "after" ? schedule.afterMs : 0);
  // An import never repeats a one-time timer that has already run here.
  if (request.imported !== undefined && dueMs === timers.lastScheduledAtMs.get(timerIndex)) return undefined;
  // A one-time timer's run keeps its payload, so a new payload needs a new run.
  const isNewWork = isOneShot(definition) && !isSamePayload;
  if (isSameSchedule && !(isNewWork && timers.nextAtMs.get(timerIndex) === 0) && !requestsNewRun(request)) {
    if (isSameDefinition && isSamePayload && newLabels.length === 0) return undefined;
    return {
      change: [Kind.TIMER_UPDATED, timer, definitionField, 0, -1, payload, isNewWork ? 1 : 0, ...newLabels],
      missed: undefined,
    };
  }
  const missed = planMissedOccurrences(context, timerIndex, "updated");
  const lastMs = Math.max(timers.lastScheduledAtMs.get(timerIndex), missed?.[3] ?? 0);
  // This instant was already used under an earlier schedule. Only a request for a one-time timer that has since been moved needs another
  // run.
  const isNewWorkFlag = isOneShot(state.definitionOf(timerIndex)) ? 1 : 0;
  if (atMs === lastMs && isSamePayload && missed === undefined && (isDeclared || isNewWorkFlag === 0)) {
    return { change: [Kind.TIMER_UPDATED, timer, definitionField, atMs, atMs, payload, 0, ...newLabels], missed };
  }
  const [anchorMs, nextAtMs] = firstTimes(context, request, lastMs, timers.aheadOf(timerIndex));
  const waitsForFinish = isFixedDelay(definition) && state.runs.ofTimer(timerIndex).some((run) => !run.isManual);
  const nextMs = waitsForFinish ? 0 : nextAtMs;
  const change: TimerUpdated = [
    Kind.TIMER_UPDATED,
    timer,
    definitionField,
    anchorMs,
    nextMs,
    payload,
    isNewWorkFlag,
    ...newLabels,
  ];
  return withMissedIfLate(context, request, { change, missed });
}

/** Returns a record's `tags` and `group` fields, which are always written together. */
function labelFields({ tags = noTags, group }: TimerRequest): readonly [tags: readonly string[], group?: string] {
  return group === undefined ? [tags] : [tags, group];
}

/**
 * Plans a change to a timer, for `Commands.change` to write. Returns no records if nothing needs to change. The last record is the change
 * itself, unless a `RUN_DUE` follows it, and the earlier ones prepare for it.
 *
 * Every due time needs an outcome, and `kron doctor` recomputes them all from the schedule, so:
 *
 * - Use `RUN_MISSED` to skip occurrences, including future ones. It must start at the timer's `nextAtMs`, which is 0 if there's no due time
 *   or a fixed-delay run is in progress. The due time after `ms` is `nextOccurrence(recurrence, ms) ?? fixedDelayDueMs(definition, ms)`. Any
 *   later schedule also starts after the skipped occurrences.
 * - Use `TIMER_UPDATED` to move a schedule. Its `anchorMs` and `nextAtMs` must be consistent, as in `firstTimes`, and any due occurrences
 *   need the record from `planMissedOccurrences` first. It also replaces the definition and payload. To keep them, pass
 *   `encodeDefinition(state.definitionOf(timerIndex))` and `state.timers.payload(timerIndex) ?? null`.
 */
export type ChangePlan = (context: PlanContext, timerIndex: number) => readonly LogRecord[];

/** A plan must fit into one log entry. Once the timer is cancelled, the scheduler cancels any runs beyond this limit. */
const maxRecordsPerCancel = 10_000;

/** Cancels a timer, along with its due occurrences and its waiting or retrying runs. */
export const planCancel: ChangePlan = (context, timerIndex) => {
  const { timers, runs } = context.state;
  if (timers.status.get(timerIndex) === Status.CANCELLED) return [];
  const missed = planMissedOccurrences(context, timerIndex, "cancelled");
  const records: LogRecord[] = missed === undefined ? [] : [missed];
  for (const run of runs.ofTimer(timerIndex)) {
    if (records.length === maxRecordsPerCancel) break;
    if (run.state !== "running") records.push([Kind.RUN_CANCELLED, run.id, "timer-cancelled", 0]);
  }
  records.push([Kind.TIMER_CANCELLED, timers.reference(timerIndex)]);
  return records;
};

/** Pauses a timer. Throws `KRON_TIMER_STATE` if it has finished. */
export const planPause: ChangePlan = ({ state }, timerIndex) =>
  requireUnfinished(state, timerIndex) === Status.PAUSED
    ? []
    : [[Kind.TIMER_PAUSED, state.timers.reference(timerIndex)]];

/**
 * Resumes a timer. Occurrences that passed during the pause are recorded as missed, or left to the misfire policy if `catchUp` is set. An
 * overdue one-time timer runs no matter how late it is. Throws `KRON_TIMER_STATE` if the timer has finished.
 */
export function planResume(catchUp: boolean): ChangePlan {
  return (context, timerIndex) => {
    const { state, nowMs } = context;
    if (requireUnfinished(state, timerIndex) === Status.ACTIVE) return [];
    const timer = state.timers.reference(timerIndex);
    const resumed: LogRecord = [Kind.TIMER_RESUMED, timer];
    if (isOneShot(state.definitionOf(timerIndex))) {
      const atMs = state.timers.nextAtMs.get(timerIndex);
      return atMs === 0 || atMs > nowMs ? [resumed] : [resumed, [Kind.RUN_DUE, timer, atMs, 0, 0, 0]];
    }
    const missed = catchUp ? undefined : planMissedOccurrences(context, timerIndex, "paused");
    return missed === undefined ? [resumed] : [missed, resumed];
  };
}

function requireUnfinished({ timers }: State, timerIndex: number): number {
  const status = timers.status.get(timerIndex);
  if (!isFinishedStatus(status)) return status;
  throw new KronError("KRON_TIMER_STATE", `Timer "${timers.idOf(timerIndex)}" was not changed: the timer has finished`);
}

/** Whether every such call requests a new run. Other calls describe a desired state, and so are idempotent. */
export function requestsNewRun({ definition, isDeclared }: TimerRequest): boolean {
  return definition.schedule.kind === "after" && isDeclared !== true;
}

/** Returns a cancelled timer's latest due time, or 0 if there's none or the clock has since been set back. */
function previousDueMs({ state, nowMs }: PlanContext, timerIndex: number | undefined): number {
  const lastMs = timerIndex === undefined ? 0 : state.timers.lastScheduledAtMs.get(timerIndex);
  return lastMs > nowMs ? 0 : lastMs;
}

/** Marks an `at` as missed if it's too old to run, in cases where the scheduler couldn't tell from the due time alone. */
function withMissedIfLate({ state, nowMs }: PlanContext, request: TimerRequest, plan: SchedulePlan): SchedulePlan {
  const { definition, atMs, isDeclared } = request;
  if (atMs === undefined) return plan;
  const dueMs = nextAtMsOf(plan.change);
  const isOverLimit = dueMs !== atMs && atMs < oldestToRunMs(definition, nowMs);
  // An app may still declare a job from last year. It mustn't run on every machine that the app is installed on.
  const isOutdated =
    isDeclared === true &&
    request.imported === undefined &&
    definition.misfire.withinMs === oneShotMisfire.withinMs &&
    atMs < state.clockHistory.trustedNowMs(state.atMs, nowMs) - defaultMisfire.withinMs;
  return isOverLimit || isOutdated
    ? { ...plan, late: [Kind.RUN_MISSED, previousTimer, dueMs, dueMs, 1, 0, "late"] }
    : plan;
}

/** Inherited options can be ignored, because they're resolved when an attempt starts. */
function isSameExceptInherited(existing: TimerDefinition, requested: TimerDefinition): boolean {
  if (requested.target.kind !== "task" || existing.inheritedOptions !== requested.inheritedOptions) return false;
  return definitionKey(ownDefinition(existing)) === definitionKey(ownDefinition(requested));
}

/** Returns the record that marks a timer's due occurrences as missed before its schedule changes, or undefined if none are due. */
export function planMissedOccurrences(
  { state, recurrences, nowMs }: PlanContext,
  timerIndex: number,
  reason: MissReason,
): RunMissed | RunSkippedOverlap | undefined {
  const { timers } = state;
  const firstMs = timers.nextAtMs.get(timerIndex);
  if (firstMs === 0 || firstMs > nowMs) return undefined;
  const id = timers.idOf(timerIndex);
  assert(id !== undefined, "the timer exists");
  const definition = state.definitionOf(timerIndex);
  // Jitter may push an occurrence that fell within the pause past its end.
  const untilMs = nowMs - (reason === "paused" ? jitterMs(definition, id, firstMs) : 0);
  if (firstMs > untilMs) return undefined;
  return missedOrSkippedRecord(
    timers.reference(timerIndex),
    recurrences.of(state, timerIndex),
    { firstMs, untilMs, nowMs },
    reason,
  );
}

/** Returns a new schedule's anchor and first due time. `lastMs` is the latest due time that has already been used. */
function firstTimes(
  { recurrences, nowMs }: PlanContext,
  { id, definition, atMs = 0, requestedAtMs, imported }: TimerRequest,
  lastMs: number,
  ahead?: Recurrence["ahead"],
): readonly [anchorMs: number, nextAtMs: number] {
  const { schedule } = definition;
  if (schedule.kind === "at") return [atMs, unusedDueMs(atMs, lastMs, nowMs)];
  if (schedule.kind === "after") {
    const dueMs = unusedDueMs(requestedAtMs + schedule.afterMs, lastMs, nowMs);
    return [dueMs - schedule.afterMs, dueMs];
  }
  const fromMs = imported?.fromMs ?? nowMs;
  const usedThroughMs = Math.max(fromMs, lastMs);
  const recurrence = { ...recurrences.create(id, definition, fromMs), ahead };
  return [fromMs, nextOccurrence(recurrence, usedThroughMs) ?? fixedDelayDueMs(definition, usedThroughMs)];
}

/** Returns `requestedMs`, bumped to just after `lastMs` if necessary. After a clock step back, the timer doesn't wait for the clock. */
function unusedDueMs(requestedMs: number, lastMs: number, nowMs: number): number {
  return requestedMs === lastMs || (requestedMs < lastMs && lastMs <= nowMs) ? lastMs + 1 : requestedMs;
}
