/**
 * The part of `apply` that raises alerts: notifications and `onDead` jobs.
 *
 * These jobs have no records of their own. `apply` creates each one while applying the record that caused it, using
 * rules stored in the state. That way the job is created exactly once, regardless of crashes and failovers.
 *
 * No record tells us directly that a timer is late, a run is slow, or a problem has cleared. Those are deadlines
 * derived from the state. The leader writes `DEADLINES_PASSED` when one expires
 * (`engine/alerts/alert-scheduler.ts`), and `apply` rechecks it.
 *
 * This file detects problems. `apply-notifications.ts` groups them into messages.
 */

import { lookupId, noTenant, splitScopedId } from "../../model/ids.ts";
import { defaultMisfire, isZoned } from "../../model/items/definition.ts";
import { encodeDefinition } from "../../model/items/definition-codec.ts";
import { defaultRetry } from "../../model/items/retry.ts";
import type { DeadJob, NotifiedTimer } from "../../model/notification.ts";
import { maxPayloadBytes } from "../../model/payload.ts";
import {
  type AllResumed,
  type DeadlinesPassed,
  durationUsOf,
  type FieldsOf,
  fieldsOf,
  isMissedByChange,
  Kind,
  keepDueTime,
  type LogRecord,
  nextAtMsOf,
  type RunDue,
  type RunMissed,
  ruleFields,
} from "../../model/record.ts";
import { runDueFields } from "../../model/record-readers.ts";
import { fingerprintOf, summarizeMessage } from "../../model/runs/error-fingerprint.ts";
import { failedStepOf } from "../../model/runs/ledger.ts";
import { errorFields, type LoggedError } from "../../model/runs/logged-error.ts";
import { Status } from "../../model/runs/outcome.ts";
import { formatRunId, outcomeFrom, type Run } from "../../model/runs/run.ts";
import { timerJobIdOf } from "../../model/runs/timer-job-id.ts";
import { hasOldRule } from "../../older-formats/rules.ts";
import { policyOptions } from "../../options/option-table.ts";
import { isOneShot } from "../../plan/recurrence.ts";
import type { ChannelRule } from "../../state/alerts.ts";
import { payloadOfRun, type State } from "../../state/state.ts";
import { decodeValue, encodeValue, isLostValue } from "../../values/encoded-value.ts";
import type { Outcome } from "../applied.ts";
import {
  type AlertEvent,
  type ApplyContext,
  cancelRecovering,
  createJob,
  markRecovering,
  matchesRule,
  onDeliveryAttempt,
  report,
  reportRecoveries,
} from "./apply-notifications.ts";

/** A recurring timer without `expect` is late if its run hasn't started this long after its due time. */
export const defaultLateMs = 15 * 60_000;
/** A run is slow once it has taken twice as long as the longest successful run, and at least this much longer. */
const slowMarginMs = 60_000;
/** Sentinel in the `expectedMs` column: the timer was reported late and hasn't succeeded since. */
const reportedLate = 1;
const maxErrorChars = 500;
const expiredError = { name: "KronError", message: "The job expired before it started", code: "KRON_JOB_EXPIRED" };

/** Whether there are any rules or timers that require calling `updateAlerts`. */
export function hasAlerts({ alerts, definitions }: State): boolean {
  return alerts.rules.length > 0 || definitions.hasAlerts;
}

/** Updates the alert state after a record is applied, and reports any problem it reveals. */
export function updateAlerts(context: ApplyContext, record: LogRecord, outcome: Outcome): void {
  if (record[0] === Kind.ALL_RESUMED && outcome.kind === "accepted") restartExpectWindows(context, record);
  if (outcome.kind !== "run" && outcome.kind !== "item") return;

  const { itemIndex } = outcome;
  if (outcome.kind === "item") for (const run of outcome.cancelledRuns ?? []) updateAlerts(context, record, run);
  // Notifications never trigger further notifications.
  if (context.state.definitionOf(itemIndex).notification !== undefined) {
    if (outcome.kind === "run" && outcome.state !== "running") onDeliveryAttempt(context, record, outcome);
  } else if (outcome.kind === "run" && outcome.state === "finished") onRunFinished(context, record, outcome);
  else if (outcome.kind === "run" && (record[0] === Kind.RUN_FAILED || record[0] === Kind.RUN_TIMED_OUT))
    onRetry(context, outcome);
  else if (record[0] === Kind.RUN_DUE) onDue(context.state, itemIndex, record);
  else if (record[0] === Kind.RUN_MISSED && !isMissedByChange(record)) onOccurrencesMissed(context, itemIndex, record);
  else if (record[0] === Kind.RUN_MISSED || record[0] === Kind.RUN_SKIPPED_OVERLAP)
    waiveExpectation(context.state, itemIndex, record);
  else if (record[0] === Kind.TIMER_RESUMED) restartExpectWindow(context.state, itemIndex, context.atMs);
  else if (startsSchedule(record)) context.state.items.expectedMs.set(itemIndex, 0);
}

function startsSchedule(record: LogRecord): boolean {
  return record[0] === Kind.TIMER_CREATED || (record[0] === Kind.TIMER_UPDATED && nextAtMsOf(record) !== keepDueTime);
}

function onDue(state: State, itemIndex: number, record: RunDue): void {
  const { scheduledAtMs } = runDueFields(record);
  expectSuccess(state, itemIndex, scheduledAtMs);
}

function onRunFinished(context: ApplyContext, record: LogRecord, run: Run): void {
  const { state } = context;
  state.alerts.slowRuns.delete(run.id);
  if (record[0] === Kind.RUN_SUCCEEDED) onSuccess(context, run, durationUsOf(record));
  else if (outcomeFrom(record, run) === "MISSED") {
    if (!hasOldRule(state, "noOnDeadForExpired")) createOnDeadJob(context, run, expiredError);
    onMissed(context, run.itemIndex, { firstAtMs: run.scheduledAtMs, count: 1, reason: "late" });
  } else if (run.cancellation === undefined) onRunDead(context, run, run.failures?.latest().error as LoggedError);
}

function onRunDead(context: ApplyContext, run: Run, logged: LoggedError): void {
  const { state } = context;
  const { name, message, code } = errorFields(logged);
  const step = failedStepOf(logged);
  const error = { name, message, ...(code !== null && { code }), ...(step !== undefined && { step }) };
  const { timer, isOneOff } = alertSubjectOf(state, run.itemIndex, run.scheduledAtMs);
  createOnDeadJob(context, run, error);

  const rules = rulesForDeath(state, run.itemIndex);
  if (rules.length === 0) return;

  const alert: AlertEvent = {
    event: "dead",
    timer: { ...timer, runId: formatRunId(run.id) },
    isOneOff,
    error: { ...error, message: message.length > maxErrorChars ? summarizeMessage(message, maxErrorChars) : message },
    fingerprint: fingerprintOf(logged),
  };
  report(context, alert, rules);
}

/** A rule that covers a failed dependency hears about it once, rather than for each job that it takes down. */
function rulesForDeath(state: State, itemIndex: number): readonly ChannelRule[] {
  const { rules } = state.alerts;
  const cause = state.dependencies.causeOf(itemIndex);
  if (cause === undefined) return rules;

  const causeIndex = state.items.indexOf(cause.id);
  const subject =
    causeIndex === undefined ? { timerId: splitScopedId(cause.id).name } : describeItem(state, causeIndex, 0);
  const event = cause.status === Status.MISSED ? "missed" : "dead";
  return rules.filter(({ rule }) => {
    const { on, match } = ruleFields(rule);
    return !(on.includes(event) && matchesRule(match, subject));
  });
}

/** Work that came due, but never became a run. */
interface Occurrence extends Pick<Run, "itemIndex" | "scheduledAtMs"> {
  readonly kind: "occurrence";
}

/** Creates the `onDead` job, if any. It doesn't inherit `onDead` from its own task, which rules out endless chains. */
function createOnDeadJob(context: ApplyContext, work: Run | Occurrence, error: DeadJob["error"]): void {
  const { state, atMs } = context;
  const { itemIndex, scheduledAtMs } = work;
  const { onDead: task } = state.definitionOf(itemIndex);
  if (task === undefined) return;

  const run = work.kind === "run" ? work : undefined;
  const { tenant = null, sinceMs, timerId, ...rest } = describeItem(state, itemIndex, scheduledAtMs);
  const timer = hasOldRule(state, "onDeadAlwaysNamesTimer") || state.isTimer(itemIndex) ? { timerId, ...rest } : rest;
  // A run is numbered after the record that created it, so none has this record's number.
  const runId = formatRunId(run?.id ?? state.recordCount);
  const jobId = splitScopedId(jobIdOf(state, work)).name;
  const job: DeadJob = { ...timer, jobId, ...(run && { runId }), scheduledAtMs, attempts: run?.attempt ?? 0, error };

  // Listed explicitly, because replaying an old log must create the same job even after options are added.
  const { retry, timeout, grace, expect } = policyOptions;
  const definition = encodeDefinition({
    schedule: { kind: "at" },
    target: { kind: "task", task },
    overlap: "delay",
    retry: defaultRetry,
    misfire: defaultMisfire,
    timeoutMs: 0,
    graceMs: 5_000,
    jitterMs: 0,
    jitterMode: "stable",
    concurrency: 0,
    inheritedOptions: retry.inheritBit + timeout.inheritBit + grace.inheritBit + expect.inheritBit,
  });

  const stored = run ? payloadOfRun(state, run) : state.items.payloads.get(itemIndex);
  // Another node may still have the payload, but all of them have to create the same job.
  const isLost = isLostValue(stored) || (!hasOldRule(state, "noPayloadFiles") && error.code === "KRON_PAYLOAD_LOST");
  const payload = isLost ? { ...job, payloadOmitted: true } : withPayload(job, decodeValue(stored));
  const id = lookupId(tenant, `kron:dead:${runId}`) as string;
  // It has a copy of the payload, so removing the group's jobs has to find it.
  const group = hasOldRule(state, "onDeadHasNoGroup") ? undefined : state.items.groups.get(itemIndex);
  createJob(context, { id, definition, dueMs: atMs, payload, group });
}

function jobIdOf(state: State, work: Run | Occurrence): string {
  if (work.kind === "run") return state.jobIdOf(work);
  const { itemIndex, scheduledAtMs } = work;
  const timerId = state.items.ids.read(itemIndex);
  return state.isJob(itemIndex) ? timerId : timerJobIdOf({ timerId, keyRun: 0, scheduledAtMs });
}

function withPayload(job: DeadJob, payload: unknown): DeadJob {
  if (payload === undefined) return job;
  try {
    encodeValue({ ...job, payload }, "payload", maxPayloadBytes);
    return { ...job, payload };
  } catch {
    // The payload is still available in the dead run's history.
    return { ...job, payloadOmitted: true };
  }
}

/** A timer's occurrences that expire together get one `onDead` job, for the last of them. */
function onOccurrencesMissed(context: ApplyContext, itemIndex: number, record: RunMissed): void {
  const { state, atMs } = context;
  const missed = fieldsOf(record);
  const { expireAfterMs } = state.definitionOf(itemIndex);
  // The misfire policy also drops occurrences that are still within their deadline.
  const hasExpired = expireAfterMs !== undefined && missed.lastAtMs + expireAfterMs < atMs;

  if (hasExpired && !hasOldRule(state, "noOnDeadForExpired"))
    createOnDeadJob(context, { kind: "occurrence", itemIndex, scheduledAtMs: missed.lastAtMs }, expiredError);
  onMissed(context, itemIndex, missed);
}

function onMissed(
  context: ApplyContext,
  itemIndex: number,
  missed: Pick<FieldsOf<RunMissed>, "firstAtMs" | "count" | "reason">,
): void {
  const { firstAtMs, count, reason } = missed;
  const { state } = context;
  expectSuccess(state, itemIndex, firstAtMs);
  report(context, { event: "missed", ...alertSubjectOf(state, itemIndex, firstAtMs), reason, count });
}

function onRetry(context: ApplyContext, { itemIndex }: Run): void {
  if (context.state.alerts.incidents.size > 0)
    cancelRecovering(context, alertSubjectOf(context.state, itemIndex, 0).timer);
}

function onSuccess(context: ApplyContext, { itemIndex, token }: Run, durationUs: number): void {
  const { state, atMs } = context;
  const { items, alerts } = state;
  // The success can reach the log before `DEADLINES_PASSED` does, for example if the handler blocked the event loop.
  const isSuccessExpected =
    items.expectedMs.get(itemIndex) > reportedLate && state.definitionOf(itemIndex).expectMs !== undefined;
  if (isSuccessExpected && state.pauseOf(itemIndex) === undefined && expectedByMs(state, itemIndex) < atMs)
    reportLate(context, itemIndex);
  items.expectedMs.set(itemIndex, 0);

  const durationMs = Math.floor(durationUs / 1_000) + 1;
  if (alerts.subscribesTo("slow") && durationMs > longestMsOf(state, itemIndex)) {
    const task = taskOfJob(state, itemIndex);
    if (task === undefined) items.longestMs.set(itemIndex, durationMs);
    else alerts.recordLongest(task, durationMs);
  }

  if (alerts.incidents.size === 0) return;
  if (alerts.slowRuns.size > 0 && state.runs.ofItem(itemIndex).some(({ id }) => alerts.slowRuns.has(id))) return;

  const subject = alertSubjectOf(state, itemIndex, 0);
  markRecovering(context, subject, token);
  if (subject.timer.isTask)
    markRecovering(context, { timer: describeItem(state, itemIndex, 0), isOneOff: true }, token);
}

// Deadlines.

/** Reports the listed timers and runs whose deadlines have really passed, along with any recoveries that are due. */
export function applyDeadlines(context: ApplyContext, record: DeadlinesPassed): void {
  const { timers: references, runs } = fieldsOf(record);
  const { state, atMs } = context;
  for (const reference of references) {
    const itemIndex = state.items.resolve(reference);
    if (itemIndex !== undefined && lateAtMs(state, itemIndex) <= atMs) reportLate(context, itemIndex);
  }

  for (const id of runs) {
    const run = state.runs.get(id);
    if (run !== undefined && slowAtMs(state, run) <= atMs) reportSlow(context, run);
  }

  if (state.alerts.nextRecoveryMs <= atMs) reportRecoveries(context);
}

/** Returns the time at which the timer becomes late if nothing changes, or Infinity if it can't. */
export function lateAtMs(state: State, itemIndex: number): number {
  const { items, alerts } = state;
  const expectedMs = items.expectedMs.get(itemIndex);
  const isWatched =
    items.status.get(itemIndex) === Status.ACTIVE &&
    expectedMs !== reportedLate &&
    !state.dependencies.isBlocked(itemIndex) &&
    state.pauseOf(itemIndex) === undefined;
  if (!isWatched || (expectedMs === 0 && items.nextAtMs.get(itemIndex) === 0)) return Number.POSITIVE_INFINITY;

  const definition = state.definitionOf(itemIndex);
  const isAwaitingStart = alerts.subscribesTo("late") && !isOneShot(definition) && items.liveRuns.get(itemIndex) === 0;
  return definition.expectMs !== undefined || isAwaitingStart
    ? expectedByMs(state, itemIndex)
    : Number.POSITIVE_INFINITY;
}

function expectedByMs(state: State, itemIndex: number): number {
  const { expectMs = defaultLateMs, jitterMs } = state.definitionOf(itemIndex);
  return expectedSinceMs(state, itemIndex) + jitterMs + expectMs;
}

/**
 * Returns the start of the window in which a success is expected. If the timer came due mid-run, that's the end of that
 * run.
 */
function expectedSinceMs({ items }: State, itemIndex: number): number {
  const dueMs = Math.max(items.nextAtMs.get(itemIndex), items.anchorMs.get(itemIndex));
  return items.expectedMs.get(itemIndex) || Math.max(dueMs, items.lastFinishedAtMs.get(itemIndex));
}

/**
 * Call when the occurrence at `dueMs` becomes a run or is missed. With `expect`, this opens the window for a success.
 */
function expectSuccess(state: State, itemIndex: number, dueMs: number): void {
  const { items } = state;
  const expectedMs = items.expectedMs.get(itemIndex);
  if (expectedMs === reportedLate) return;
  const sinceMs = expectedMs || Math.max(dueMs, items.lastFinishedAtMs.get(itemIndex));
  items.expectedMs.set(itemIndex, state.definitionOf(itemIndex).expectMs === undefined ? 0 : sinceMs);
}

/**
 * Call when occurrences are skipped, or missed because of a user's change. No success is expected for them, only for a
 * live run.
 */
function waiveExpectation(state: State, itemIndex: number, [kind]: LogRecord): void {
  const { items } = state;
  const hasRun = kind === Kind.RUN_SKIPPED_OVERLAP || items.liveRuns.get(itemIndex) > 0;
  const isSuccessExpected = hasRun && state.definitionOf(itemIndex).expectMs !== undefined;
  if (!isSuccessExpected && items.expectedMs.get(itemIndex) !== reportedLate) items.expectedMs.set(itemIndex, 0);
}

/** Restarts the window at `atMs`, the end of a pause, so that time spent paused doesn't count. */
function restartExpectWindow(state: State, itemIndex: number, atMs: number): void {
  const { items } = state;
  const definition = state.definitionOf(itemIndex);
  const nextAtMs = items.nextAtMs.get(itemIndex);
  const hasExpect = definition.expectMs !== undefined;
  if (items.expectedMs.get(itemIndex) === reportedLate || (!hasExpect && isOneShot(definition))) return;

  const isSuccessExpected = (nextAtMs !== 0 && nextAtMs <= atMs) || (hasExpect && items.liveRuns.get(itemIndex) > 0);
  state.changes.touch(itemIndex);
  items.expectedMs.set(itemIndex, isSuccessExpected ? atMs : 0);
}

function restartExpectWindows({ state, atMs }: ApplyContext, record: AllResumed): void {
  const { tenant } = fieldsOf(record);
  const { items } = state;
  const isGlobal = tenant === noTenant;
  for (let itemIndex = 0; itemIndex < items.indexCount; itemIndex++) {
    if (items.has(itemIndex) && (isGlobal || items.tenantOf(itemIndex) === tenant))
      restartExpectWindow(state, itemIndex, atMs);
  }
}

function reportLate(context: ApplyContext, itemIndex: number): void {
  const { state } = context;
  const { expectMs } = state.definitionOf(itemIndex);
  const subject = alertSubjectOf(state, itemIndex, expectedSinceMs(state, itemIndex));
  const timer = { ...subject.timer, ...(expectMs && { withinMs: expectMs }) };

  state.changes.touch(itemIndex);
  state.items.expectedMs.set(itemIndex, reportedLate);
  report(context, { event: "late", ...subject, timer });
}

/** Returns the time at which the run's current attempt becomes slow, or Infinity if it can't. */
export function slowAtMs(state: State, run: Run): number {
  const { alerts } = state;
  const isWatched = alerts.subscribesTo("slow") && run.state === "running" && !alerts.slowRuns.has(run.id);
  const longestMs = isWatched ? longestMsOf(state, run.itemIndex) : 0;
  return longestMs === 0 ? Number.POSITIVE_INFINITY : run.startedAtMs + longestMs + Math.max(longestMs, slowMarginMs);
}

/**
 * Returns the duration of the longest successful run, or 0 if there hasn't been one. For a job, that's across all of
 * its task's jobs.
 */
function longestMsOf(state: State, itemIndex: number): number {
  if (state.definitionOf(itemIndex).notification !== undefined) return 0;
  const task = taskOfJob(state, itemIndex);
  return task === undefined ? state.items.longestMs.get(itemIndex) : (state.alerts.longestMs.get(task) ?? 0);
}

function reportSlow(context: ApplyContext, { id, itemIndex, startedAtMs }: Run): void {
  const { state } = context;
  state.alerts.slowRuns.add(id);
  const subject = alertSubjectOf(state, itemIndex, startedAtMs);
  const timer = { ...subject.timer, runId: formatRunId(id), longestMs: longestMsOf(state, itemIndex) };
  report(context, { event: "slow", ...subject, timer });
}

function describeItem(state: State, itemIndex: number, sinceMs: number): NotifiedTimer {
  const { tenant, name } = splitScopedId(state.items.idOf(itemIndex) as string);
  const { target } = state.definitionOf(itemIndex);
  return {
    timerId: name,
    ...(tenant !== null && { tenant }),
    ...(target.kind === "task" && { task: target.task }),
    sinceMs,
  };
}

/** Identifies the item in a notification, where a job stands for its task. */
function alertSubjectOf(state: State, itemIndex: number, sinceMs: number): Pick<AlertEvent, "timer" | "isOneOff"> {
  const timer = describeItem(state, itemIndex, sinceMs);
  if (taskOfJob(state, itemIndex) !== undefined) return { timer: { ...timer, isTask: true }, isOneOff: false };

  const definition = state.definitionOf(itemIndex);
  const { schedule } = definition;
  const zone = isZoned(schedule) && schedule.timezone !== "UTC" && { timezone: schedule.timezone };
  return { timer: { ...timer, ...zone }, isOneOff: isOneShot(definition) };
}

/** Returns undefined unless the item is a one-time job for a task. */
export function taskOfJob(state: State, itemIndex: number): string | undefined {
  const definition = state.definitionOf(itemIndex);
  return definition.target.kind === "task" && isOneShot(definition) ? definition.target.task : undefined;
}
