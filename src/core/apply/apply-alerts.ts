/**
 * The part of `apply` that raises alerts: notifications and `onDead` jobs.
 *
 * These jobs have no records of their own. `apply` creates each one while applying the record that caused it, using rules stored in the
 * state. That way the job is created exactly once, regardless of crashes and failovers.
 *
 * No record tells us directly that a timer is late, a run is slow, or a problem has cleared. Those are deadlines derived from the state.
 * The leader writes `DEADLINES_PASSED` when one expires (`engine/maintenance/alert-scheduler.ts`), and `apply` rechecks it.
 *
 * This file detects problems. `apply-notifications.ts` groups them into messages.
 */

import { oneShotMisfire } from "../model/definition.ts";
import { encodeDefinition } from "../model/definition-codec.ts";
import { lookupId, splitScopedId } from "../model/ids.ts";
import type { DeadJob, NotifiedTimer } from "../model/notification.ts";
import { Status } from "../model/outcome.ts";
import { checkPayload, givenPayload, payloadOfRun } from "../model/payload.ts";
import {
  type AllResumed,
  type DeadlinesPassed,
  isMissedByChange,
  Kind,
  type LoggedError,
  type LogRecord,
  nextAtMsOf,
  type RunDue,
  type RunMissed,
  tookUsOf,
} from "../model/record.ts";
import { defaultRetry } from "../model/retry.ts";
import { formatRunId, type Run } from "../model/run.ts";
import { policyOptions } from "../options/option-table.ts";
import { isOneShot } from "../plan/recurrence.ts";
import type { State } from "../state/state.ts";
import type { Outcome } from "./applied.ts";
import {
  cancelRecovering,
  createJob,
  markRecovering,
  type News,
  onDeliveryAttempt,
  report,
  reportRecoveries,
  type Step,
} from "./apply-notifications.ts";
import { cutText } from "./error-pattern.ts";

/** A recurring timer without `expect` is late if its run hasn't started this long after its due time. */
export const lateMs = 15 * 60_000;
/** A run is slow once it has taken twice as long as the longest success, and at least this much longer. */
const slowMarginMs = 60_000;
/** Sentinel in the `expectedMs` column: the timer was reported late and hasn't succeeded since. */
const reported = 1;
const errorCharsMax = 500;

/** Whether there are any rules or timers that require calling `noteRecord`. */
export function hasAlerts({ alerts, definitions }: State): boolean {
  return alerts.rules.length > 0 || definitions.hasAlerts;
}

/** Updates the alert state after a record is applied, and reports any problem it reveals. */
export function noteRecord(step: Step, record: LogRecord, outcome: Outcome): void {
  if (record[0] === Kind.ALL_RESUMED && outcome.kind === "noted") expectAllFrom(step, record);
  if (outcome.kind !== "run" && outcome.kind !== "timer") return;
  const { slot } = outcome;
  // Notifications never trigger further notifications.
  if (step.state.definitionOf(slot).notification !== undefined) {
    if (outcome.kind === "run" && outcome.state !== "running") onDeliveryAttempt(step, record, outcome);
  } else if (outcome.kind === "run" && outcome.state === "finished") noteEnd(step, record, outcome);
  else if (outcome.kind === "run" && (record[0] === Kind.RUN_FAILED || record[0] === Kind.RUN_TIMED_OUT))
    noteRetry(step, outcome);
  else if (record[0] === Kind.RUN_DUE) noteDue(step.state, slot, record);
  else if (record[0] === Kind.RUN_MISSED && !isMissedByChange(record)) noteMissed(step, record, slot);
  else if (record[0] === Kind.RUN_MISSED || record[0] === Kind.RUN_SKIPPED_OVERLAP) excuse(step.state, slot, record);
  else if (record[0] === Kind.TIMER_RESUMED) expectFrom(step.state, slot, step.atMs);
  else if (beginsSchedule(record)) step.state.timers.expectedMs.set(slot, 0);
}

function beginsSchedule(record: LogRecord): boolean {
  return record[0] === Kind.TIMER_CREATED || (record[0] === Kind.TIMER_UPDATED && nextAtMsOf(record) !== -1);
}

function noteDue(state: State, slot: number, { 2: scheduledAtMs }: RunDue): void {
  expectSuccess(state, slot, scheduledAtMs);
}

function noteEnd(step: Step, record: LogRecord, run: Run): void {
  const { state } = step;
  state.alerts.slowRuns.delete(run.id);
  if (record[0] === Kind.RUN_SUCCEEDED) noteSuccess(step, run, tookUsOf(record));
  // Don't alert if the run only lost its retries because the user cancelled the timer.
  else if (record[0] !== Kind.RUN_CANCELLED && state.timers.status.get(run.slot) !== Status.CANCELLED) {
    noteDead(step, run, run.failures?.at(-1)?.error as LoggedError);
  }
}

function noteDead(step: Step, run: Run, [name, message, , code]: LoggedError): void {
  const { state } = step;
  const { onDead } = state.definitionOf(run.slot);
  const error = { name, message, ...(code !== null && { code }) };
  const { timer, isOneOff } = subjectAt(state, run.slot, run.scheduledAtMs);
  if (onDead !== undefined) handOver(step, run, onDead, error);
  report(step, {
    event: "dead",
    timer: { ...timer, runId: formatRunId(run.id) },
    isOneOff,
    error: { ...error, message: cutText(message, errorCharsMax) },
  });
}

/** Creates the `onDead` job. It doesn't inherit `onDead` from its own task, which rules out endless chains. */
function handOver(step: Step, run: Run, task: string, error: DeadJob["error"]): void {
  const { state, atMs } = step;
  const { tenant = null, sinceMs, ...timer } = named(state, run.slot, run.scheduledAtMs);
  const runId = formatRunId(run.id);
  const job: DeadJob = { ...timer, runId, scheduledAtMs: sinceMs, attempts: run.attempt, error };
  // Listed explicitly, because replaying an old log must create the same job even after options are added.
  const { retry, timeout, grace, expect } = policyOptions;
  const definition = encodeDefinition({
    schedule: { kind: "at" },
    target: { kind: "task", task },
    overlap: "delay",
    retry: defaultRetry,
    misfire: oneShotMisfire,
    timeoutMs: 0,
    graceMs: 5_000,
    jitterMs: 0,
    jitterMode: "stable",
    concurrency: 0,
    taskDecides: retry.inheritBit + timeout.inheritBit + grace.inheritBit + expect.inheritBit,
  });
  const payload = givenPayload(payloadOfRun(run.payload, state.timers.payload(run.slot)));
  createJob(step, lookupId(tenant, `kron:dead:${runId}`) as string, definition, atMs, withPayload(job, payload));
}

function withPayload(job: DeadJob, payload: unknown): DeadJob {
  if (payload === undefined) return job;
  try {
    checkPayload({ ...job, payload }, "payload");
    return { ...job, payload };
  } catch {
    // The payload is still available in the dead run's history.
    return { ...job, payloadOmitted: true };
  }
}

function noteMissed(step: Step, [, , firstAtMs, , count, , reason]: RunMissed, slot: number): void {
  const { state } = step;
  expectSuccess(state, slot, firstAtMs);
  report(step, { event: "missed", ...subjectAt(state, slot, firstAtMs), reason, count });
}

function noteRetry(step: Step, { slot }: Run): void {
  if (step.state.alerts.troubles.size > 0) cancelRecovering(step, subjectAt(step.state, slot, 0).timer);
}

function noteSuccess(step: Step, { slot, token }: Run, tookUs: number): void {
  const { state, atMs } = step;
  const { timers, alerts } = state;
  // The success can reach the log before `DEADLINES_PASSED` does, for example if the handler blocked the event loop.
  const isOwed = timers.expectedMs.get(slot) > reported && state.definitionOf(slot).expectMs !== undefined;
  if (isOwed && state.pauseOf(slot) === undefined && expectedByMs(state, slot) < atMs) noteLate(step, slot);
  timers.expectedMs.set(slot, 0);
  const tookMs = Math.floor(tookUs / 1_000) + 1;
  if (alerts.wants("slow") && tookMs > longestMsOf(state, slot)) {
    const task = taskOfJob(state, slot);
    if (task === undefined) timers.longestMs.set(slot, tookMs);
    else alerts.noteLongest(task, tookMs);
  }
  if (alerts.troubles.size === 0) return;
  if (alerts.slowRuns.size > 0 && state.runs.ofSlot(slot).some(({ id }) => alerts.slowRuns.has(id))) return;
  const subject = subjectAt(state, slot, 0);
  markRecovering(step, subject, token);
  if (subject.timer.isTask) markRecovering(step, { timer: named(state, slot, 0), isOneOff: true }, token);
}

// Deadlines.

/** Reports the listed timers and runs whose deadlines have really passed, along with any recoveries that are due. */
export function passDeadlines(step: Step, [, references, runs]: DeadlinesPassed): void {
  const { state, atMs } = step;
  for (const reference of references) {
    const slot = state.timers.resolve(reference);
    if (slot !== undefined && lateAtMs(state, slot) <= atMs) noteLate(step, slot);
  }
  for (const id of runs) {
    const run = state.runs.get(id);
    if (run !== undefined && slowAtMs(state, run) <= atMs) noteSlow(step, run);
  }
  if (state.alerts.nextWellMs <= atMs) reportRecoveries(step);
}

/** Returns the time at which the timer becomes late if nothing changes, or Infinity if it can't. */
export function lateAtMs(state: State, slot: number): number {
  const { timers, alerts } = state;
  const expectedMs = timers.expectedMs.get(slot);
  const isWatched =
    timers.status.get(slot) === Status.ACTIVE && expectedMs !== reported && state.pauseOf(slot) === undefined;
  if (!isWatched || (expectedMs === 0 && timers.nextAtMs.get(slot) === 0)) return Number.POSITIVE_INFINITY;
  const definition = state.definitionOf(slot);
  const waitsToBegin = alerts.wants("late") && !isOneShot(definition) && timers.liveRuns.get(slot) === 0;
  return definition.expectMs !== undefined || waitsToBegin ? expectedByMs(state, slot) : Number.POSITIVE_INFINITY;
}

function expectedByMs(state: State, slot: number): number {
  const { expectMs = lateMs, jitterMs } = state.definitionOf(slot);
  return expectedSinceMs(state, slot) + jitterMs + expectMs;
}

/** Returns the start of the window in which a success is expected. If the timer came due mid-run, that's the end of that run. */
function expectedSinceMs({ timers }: State, slot: number): number {
  const dueMs = Math.max(timers.nextAtMs.get(slot), timers.anchorMs.get(slot));
  return timers.expectedMs.get(slot) || Math.max(dueMs, timers.lastFinishedAtMs.get(slot));
}

/** Call when the occurrence at `dueMs` becomes a run or is missed. With `expect`, this opens the window for a success. */
function expectSuccess(state: State, slot: number, dueMs: number): void {
  const { timers } = state;
  const expectedMs = timers.expectedMs.get(slot);
  if (expectedMs === reported) return;
  const sinceMs = expectedMs || Math.max(dueMs, timers.lastFinishedAtMs.get(slot));
  timers.expectedMs.set(slot, state.definitionOf(slot).expectMs === undefined ? 0 : sinceMs);
}

/** Call when occurrences are skipped, or missed because of a user's change. No success is expected for them, only for a live run. */
function excuse(state: State, slot: number, [kind]: LogRecord): void {
  const { timers } = state;
  const hasRun = kind === Kind.RUN_SKIPPED_OVERLAP || timers.liveRuns.get(slot) > 0;
  const isOwed = hasRun && state.definitionOf(slot).expectMs !== undefined;
  if (!isOwed && timers.expectedMs.get(slot) !== reported) timers.expectedMs.set(slot, 0);
}

/** Restarts the window at `atMs`, the end of a pause, so that time spent paused doesn't count. */
function expectFrom(state: State, slot: number, atMs: number): void {
  const { timers } = state;
  const definition = state.definitionOf(slot);
  const nextAtMs = timers.nextAtMs.get(slot);
  const hasExpect = definition.expectMs !== undefined;
  if (timers.expectedMs.get(slot) === reported || (!hasExpect && isOneShot(definition))) return;
  const isOwed = (nextAtMs !== 0 && nextAtMs <= atMs) || (hasExpect && timers.liveRuns.get(slot) > 0);
  state.changes.touch(slot);
  timers.expectedMs.set(slot, isOwed ? atMs : 0);
}

function expectAllFrom({ state, atMs }: Step, [, tenant]: AllResumed): void {
  const { timers } = state;
  for (let slot = 0; slot < timers.slotCount; slot++) {
    if (timers.has(slot) && (tenant === "" || timers.tenantOf(slot) === tenant)) expectFrom(state, slot, atMs);
  }
}

function noteLate(step: Step, slot: number): void {
  const { state, applied } = step;
  const { expectMs } = state.definitionOf(slot);
  const subject = subjectAt(state, slot, expectedSinceMs(state, slot));
  const timer = { ...subject.timer, ...(expectMs && { withinMs: expectMs }) };
  state.changes.touch(slot);
  state.timers.expectedMs.set(slot, reported);
  applied.late = applied.late ?? [];
  applied.late.push(timer);
  report(step, { event: "late", ...subject, timer });
}

/** Returns the time at which the run's current attempt becomes slow, or Infinity if it can't. */
export function slowAtMs(state: State, run: Run): number {
  const { alerts } = state;
  const isWatched = alerts.wants("slow") && run.state === "running" && !alerts.slowRuns.has(run.id);
  const longestMs = isWatched ? longestMsOf(state, run.slot) : 0;
  return longestMs === 0 ? Number.POSITIVE_INFINITY : run.startedAtMs + longestMs + Math.max(longestMs, slowMarginMs);
}

/** Returns the duration of the longest success, or 0 if there hasn't been one. For a job, that's across all of its task's jobs. */
function longestMsOf(state: State, slot: number): number {
  if (state.definitionOf(slot).notification !== undefined) return 0;
  const task = taskOfJob(state, slot);
  return task === undefined ? state.timers.longestMs.get(slot) : (state.alerts.longestMs.get(task) ?? 0);
}

function noteSlow(step: Step, { id, slot, startedAtMs }: Run): void {
  const { state } = step;
  state.alerts.slowRuns.add(id);
  const subject = subjectAt(state, slot, startedAtMs);
  const timer = { ...subject.timer, runId: formatRunId(id), longestMs: longestMsOf(state, slot) };
  report(step, { event: "slow", ...subject, timer });
}

function named(state: State, slot: number, sinceMs: number): NotifiedTimer {
  const { tenant, name } = splitScopedId(state.timers.idOf(slot) as string);
  const { target } = state.definitionOf(slot);
  return {
    timerId: name,
    ...(tenant !== null && { tenant }),
    ...(target.kind === "task" && { task: target.task }),
    sinceMs,
  };
}

/** Identifies the timer in a notification, where a job stands for its task. */
function subjectAt(state: State, slot: number, sinceMs: number): Pick<News, "timer" | "isOneOff"> {
  const timer = named(state, slot, sinceMs);
  if (taskOfJob(state, slot) !== undefined) return { timer: { ...timer, isTask: true }, isOneOff: false };
  return { timer, isOneOff: isOneShot(state.definitionOf(slot)) };
}

/** Returns undefined unless the timer is a one-time job for a task. */
function taskOfJob(state: State, slot: number): string | undefined {
  const definition = state.definitionOf(slot);
  return definition.target.kind === "task" && isOneShot(definition) ? definition.target.task : undefined;
}
