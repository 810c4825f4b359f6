/**
 * What `schedule` and other changes of due times write: the same rule for runtimes and for commands that change the files without a runtime.
 *
 * A call is a declaration or a request. A declaration says that a timer shall exist. An application repeats it at each start, so it leaves
 * an equal one-shot as it is. A request asks for a run: `after` counts from the call, whatever the one-shot has done before.
 *
 * The due times of a one-shot increase, like those of other timers. So no two of its occurrences have the same idempotency key.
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

/** A timer as it was asked for. */
export interface TimerRequest {
  readonly id: string;
  readonly definition: TimerDefinition;
  /** The definition's `definitionKey`. */
  readonly key: string;
  /** The instant of `at`; undefined for other schedules. */
  readonly atMs: number | undefined;
  readonly payload: unknown;
  /** Undefined for none. */
  readonly tags?: readonly string[] | undefined;
  /** The span of the caller. The run of a one-shot is linked to it. */
  readonly traceparent?: string | undefined;
  /** When it was asked for; `after` counts from it. */
  readonly askedAtMs: number;
  /** Whether the call is a declaration; by default it is a request. */
  readonly isDeclared?: boolean | undefined;
  /** For a timer from an export. Its schedule counts from `fromMs`, and a one-shot of any age is due. */
  readonly imported?: { readonly fromMs?: number | undefined; readonly isPaused: boolean } | undefined;
}

/** The timers on record, and the time at which they are changed. */
export interface Planning {
  readonly state: State;
  readonly recurrences: { readonly make: RecurrenceOf; of(state: State, slot: number): Recurrence };
  readonly nowMs: number;
}

/** The records that `schedule` writes. */
export interface SchedulePlan {
  /** Gives an outcome to occurrences that were due under the old schedule; must be written before `change`. */
  readonly missed: LogRecord | undefined;
  readonly change: TimerCreated | TimerUpdated;
  /** The outcome of a one-shot that is too old to run; must follow `change` in the same entry. */
  readonly late?: RunMissed;
}

/**
 * The records that make the timer match `request`; undefined if it already does. `definitionField`: the definition as the record has it.
 * Due times stay if the schedule does, unless the call asks for another run of a one-shot.
 */
export function planSchedule(
  planning: Planning,
  request: TimerRequest,
  definitionField: unknown,
): SchedulePlan | undefined {
  const plan = planChange(planning, request, definitionField);
  const { traceparent, definition, tags = noTags } = request;
  if (plan === undefined || traceparent === undefined || !isOneShot(definition)) return plan;
  // The fields before it can no longer be absent.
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
  // An import never repeats a one-shot that has had its turn here.
  if (request.imported !== undefined && dueMs === timers.lastScheduledAtMs.get(slot)) return undefined;
  // The run of a one-shot keeps its payload, so another payload needs another run.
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
  // The instant has run already, under an earlier schedule. Only a request for a one-shot that was moved meanwhile needs another run.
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
 * The records for a change of the timer in `slot`; none if nothing has to change. The last one is the change, and the others prepare it.
 * Only a `RUN_DUE` may follow the change. `Commands.change` writes them. Each due time needs an outcome, and `kron doctor` recomputes all of them from the schedule:
 *
 * - `RUN_MISSED` leaves occurrences out, also future ones. It begins at `nextAtMs` of the timer, which is 0 if there is none, and while a
 *   fixed delay runs. The due time after `ms` is `nextOccurrence(recurrence, ms) ?? restartMs(definition, ms)`. A later schedule begins
 *   after these occurrences, too.
 * - `TIMER_UPDATED` moves a schedule. It sets `anchorMs` and `nextAtMs`, which must agree as in `firstTimes`. Occurrences that are due need
 *   the record of `missedBefore` first. It also replaces the definition and the payload: to keep them, give it
 *   `encodeDefinition(state.definitionOf(slot))` and `state.timers.payload(slot) ?? null`.
 */
export type ChangePlan = (planning: Planning, slot: number) => readonly LogRecord[];

/** A plan must fit into one log entry. Once the timer is cancelled, the scheduler cancels any runs beyond this limit. */
const maxRecordsPerCancel = 10_000;

/** Ends a timer, with its due occurrences and its runs that wait. */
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

/** Pauses a timer. Throws `KRON_TIMER_STATE` if it has ended. */
export const planPause: ChangePlan = ({ state }, slot) =>
  statusBeforeEnd(state, slot) === Status.PAUSED ? [] : [[Kind.TIMER_PAUSED, state.timers.reference(slot)]];

/**
 * Resumes a timer. Occurrences of the pause are recorded as missed, or with `catchUp` left to the misfire policy. A one-shot whose time has
 * passed runs, however long ago that was. Throws `KRON_TIMER_STATE` if the timer has ended.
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
  throw new KronError("KRON_TIMER_STATE", `Timer "${timers.idOf(slot)}" was not changed: the timer has ended`);
}

/** Whether each such call asks for a run of its own. Other calls name the state that they want, so a repetition changes nothing. */
export function asksForRun({ definition, isDeclared }: TimerRequest): boolean {
  return definition.schedule.kind === "after" && isDeclared !== true;
}

/** The latest due time of the cancelled timer in `slot`; 0 for none, and if the clock was set back since. */
function latestBefore({ state, nowMs }: Planning, slot: number | undefined): number {
  const lastMs = slot === undefined ? 0 : state.timers.lastScheduledAtMs.get(slot);
  return lastMs > nowMs ? 0 : lastMs;
}

/** Adds the outcome of an `at` that is too old to run, if the scheduler could not tell that from the due time. */
function withLateness({ state, nowMs }: Planning, request: TimerRequest, plan: SchedulePlan): SchedulePlan {
  const { definition, atMs, isDeclared } = request;
  if (atMs === undefined) return plan;
  const dueMs = nextAtMsOf(plan.change);
  const isOverLimit = dueMs !== atMs && atMs < oldestToRunMs(definition, nowMs);
  // An application may declare a one-shot of last year. It must not run on each machine where the application is installed.
  const isOutdated =
    isDeclared === true &&
    request.imported === undefined &&
    definition.misfire.withinMs === oneShotMisfire.withinMs &&
    atMs < state.lived.settledMs(state.atMs, nowMs) - defaultMisfire.withinMs;
  return isOverLimit || isOutdated
    ? { ...plan, late: [Kind.RUN_MISSED, timerBefore, dueMs, dueMs, 1, 0, "late"] }
    : plan;
}

/** The options that the task decides are looked up when an attempt begins. */
function isSameApartFromTask(existing: TimerDefinition, asked: TimerDefinition): boolean {
  if (asked.target.kind !== "task" || existing.taskDecides !== asked.taskDecides) return false;
  return definitionKey(ownDefinition(existing)) === definitionKey(ownDefinition(asked));
}

/** Gives an outcome to occurrences that are due but have no run, before their schedule changes; undefined if there are none. */
export function missedBefore(
  { state, recurrences, nowMs }: Planning,
  slot: number,
  reason: MissReason,
): RunMissed | RunSkippedOverlap | undefined {
  const { timers } = state;
  const firstMs = timers.nextAtMs.get(slot);
  if (firstMs === 0 || firstMs > nowMs) return undefined;
  const id = timers.idOf(slot);
  assert(id !== undefined, "the timer is there");
  const definition = state.definitionOf(slot);
  // The jitter of a due time during the pause may reach beyond the pause.
  const untilMs = nowMs - (reason === "paused" ? jitterMs(definition, id, firstMs) : 0);
  if (firstMs > untilMs) return undefined;
  return passedRecord(timers.reference(slot), recurrences.of(state, slot), { firstMs, untilMs, nowMs }, reason);
}

/** The instant from which a new schedule counts, and its first due time. `lastMs`: the latest due time that has had its turn. */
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

/** The due time for a one-shot of `wantedMs`: after `lastMs`. If the clock was set back, the one-shot does not wait until it has caught up. */
function unusedMs(wantedMs: number, lastMs: number, nowMs: number): number {
  return wantedMs === lastMs || (wantedMs < lastMs && lastMs <= nowMs) ? lastMs + 1 : wantedMs;
}
