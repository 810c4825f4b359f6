/**
 * The part of `apply` that tells somebody: notifications, and the jobs of `onDead`.
 *
 * These jobs have no records. `apply` makes them with the record of their cause, from rules that are in the state. So each exists once,
 * whoever leads, and no crash can come between a cause and its job.
 *
 * No record says by itself that a timer is late, a run slow, or a trouble over. These have deadlines, which follow from the state. The
 * leader writes `DEADLINES_PASSED` at such a time (`engine/alert-watch.ts`), and `apply` checks it again.
 *
 * A notification waits a moment, and gathers all that has the same cause. It goes on gathering until it is delivered, so a cause has one job
 * at a time. The next one waits longer, and the number of causes is limited. So neither a storm nor a channel that fails makes many jobs.
 */

import type { Applied, Outcome } from "./applied.ts";
import { applyTimer } from "./apply-timer.ts";
import { encodeDefinition, oneShotMisfire, taskDecides } from "./definition.ts";
import { cutText, errorPattern } from "./error-pattern.ts";
import { lookupId, splitScopedId } from "./ids.ts";
import {
  type DeadJob,
  type NotificationFacts,
  type NotifiedTimer,
  type NotifyEvent,
  notificationPrefix,
} from "./notification.ts";
import { Status } from "./outcome.ts";
import { checkPayload, givenPayload, payloadOfRun } from "./payload.ts";
import {
  type AllResumed,
  type DeadlinesPassed,
  isMissedByChange,
  Kind,
  type LoggedError,
  type LogRecord,
  type NotifyRule,
  nextAtMsOf,
  type RunDue,
  type RunMissed,
  tookUsOf,
} from "./record.ts";
import { isOneShot } from "./recurrence.ts";
import { defaultRetry } from "./retry.ts";
import { formatRunId, type Run } from "./run.ts";
import type { Gathering } from "./state/alerts.ts";
import type { State } from "./state/state.ts";

/** A recurring timer without `expect` is late if its run has not begun after this time. */
export const lateMs = 15 * 60_000;
/** A run is slow after twice the time of the longest success, and at least this much more. */
const slowMarginMs = 60_000;
/** A task is well again when no job has died for this time after a success. Other jobs may succeed all the time. */
const taskWellMs = 60_000;
/** The longest `gather` and `repeat` of a rule. */
export const quietMsMax = 86_400_000;
/** In the column `expectedMs`: the timer was reported as late, and has had no success since. */
const reported = 1;
const timersMax = 10;
/** With so many causes on a channel, further errors share one notification. */
const causesMax = 10;
const errorCharsMax = 500;

/** Where and when `apply` is. */
interface Step {
  readonly state: State;
  readonly atMs: number;
  readonly applied: Applied;
}

/** One thing to tell. Those with the same event and `cause` are gathered. */
interface News extends Pick<NotificationFacts, "error" | "reason"> {
  readonly event: NotifyEvent;
  readonly timer: NotifiedTimer;
  readonly cause?: string;
  readonly count?: number;
}

/** Whether any rule or timer needs `noteRecord`. */
export function hasAlerts({ alerts, definitions }: State): boolean {
  return alerts.rules.length > 0 || definitions.hasAlerts;
}

/** Tells what an applied record means for those who have asked. */
export function noteRecord(step: Step, record: LogRecord, outcome: Outcome): void {
  if (record[0] === Kind.ALL_RESUMED && outcome.kind === "noted") expectAllFrom(step, record);
  if (outcome.kind !== "run" && outcome.kind !== "timer") return;
  const { slot } = outcome;
  // A notification causes no other one.
  if (step.state.definitionOf(slot).notification !== undefined) {
    if (outcome.kind === "run" && outcome.state !== "running") noteAttemptEnd(step, outcome);
  } else if (outcome.kind === "run" && outcome.state === "finished") noteEnd(step, record, outcome);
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
  if (record[0] === Kind.RUN_SUCCEEDED) noteSuccess(step, run.slot, tookUsOf(record));
  // The user has ended the timer, so its run had no further attempts.
  else if (record[0] !== Kind.RUN_CANCELLED && state.timers.status.get(run.slot) !== Status.CANCELLED) {
    noteDead(step, run, run.failures?.at(-1)?.error as LoggedError);
  }
}

function noteDead(step: Step, run: Run, [name, message, , code]: LoggedError): void {
  const { state } = step;
  const { onDead } = state.definitionOf(run.slot);
  const error = { name, message, ...(code !== null && { code }) };
  const timer = { ...named(state, run.slot, run.scheduledAtMs), runId: formatRunId(run.id) };
  if (onDead !== undefined) handOver(step, run, onDead, error);
  report(step, jobSubject(state, run.slot) ?? timerSubject(state, run.slot), {
    event: "dead",
    timer,
    cause: `${name} ${code} ${errorPattern(message)}`,
    error: { ...error, message: cutText(message, errorCharsMax) },
  });
}

/** Makes the job of `onDead`. It takes no `onDead` from its own task, so jobs cannot hand each other over for ever. */
function handOver(step: Step, run: Run, task: string, error: DeadJob["error"]): void {
  const { state, atMs } = step;
  const { tenant = null, sinceMs, ...timer } = named(state, run.slot, run.scheduledAtMs);
  const runId = formatRunId(run.id);
  const job: DeadJob = { ...timer, runId, scheduledAtMs: sinceMs, attempts: run.attempt, error };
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
    taskDecides: taskDecides.retry + taskDecides.timeout + taskDecides.grace + taskDecides.expect,
  });
  const payload = givenPayload(payloadOfRun(run.payload, state.timers.payload(run.slot)));
  makeJob(step, lookupId(tenant, `kron:dead:${runId}`) as string, definition, atMs, withPayload(job, payload));
}

function withPayload(job: DeadJob, payload: unknown): DeadJob {
  if (payload === undefined) return job;
  try {
    checkPayload({ ...job, payload }, "payload");
    return { ...job, payload };
  } catch {
    // The history of the dead run still has it.
    return { ...job, payloadOmitted: true };
  }
}

function noteMissed(step: Step, [, , firstAtMs, , count, , reason]: RunMissed, slot: number): void {
  const { state } = step;
  expectSuccess(state, slot, firstAtMs);
  const news = { event: "missed", timer: named(state, slot, firstAtMs), cause: reason, reason, count } as const;
  report(step, jobSubject(state, slot) ?? timerSubject(state, slot), news);
}

function noteSuccess(step: Step, slot: number, tookUs: number): void {
  const { state, atMs } = step;
  const { timers, alerts } = state;
  // The success may be in the log before the deadline is, as after a callback that has blocked the process.
  const isOwed = timers.expectedMs.get(slot) > reported && state.definitionOf(slot).expectMs !== undefined;
  if (isOwed && state.pauseOf(slot) === undefined && expectedByMs(state, slot) < atMs) noteLate(step, slot);
  timers.expectedMs.set(slot, 0);
  const tookMs = Math.floor(tookUs / 1_000) + 1;
  if (alerts.wants("slow") && tookMs > longestMsOf(state, slot)) {
    const task = jobSubject(state, slot);
    if (task === undefined) timers.longestMs.set(slot, tookMs);
    else alerts.noteLongest(task, tookMs);
  }
  if (alerts.troubles.size === 0) return;
  noteWell(step, timerSubject(state, slot), slot, false);
  const task = jobSubject(state, slot);
  if (task !== undefined) noteWell(step, task, slot, true);
}

/** "Well again" comes after the notification of the trouble. A new trouble before then takes it back. */
function noteWell({ state, atMs }: Step, subject: string, slot: number, isTask: boolean): void {
  const trouble = state.alerts.troubles.get(subject);
  if (trouble === undefined || trouble.well !== undefined) return;
  const timer = { ...named(state, slot, trouble.sinceMs), ...(isTask && { isTask }) };
  const wellMs = Math.max(atMs + (isTask ? taskWellMs : 0), Math.min(trouble.toldAtMs + 1_000, atMs + quietMsMax));
  state.alerts.noteTrouble(subject, { ...trouble, well: { timer, atMs: wellMs } });
}

// Deadlines.

/** Reports those of the timers and runs whose deadline has passed, and all troubles that are over. */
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
  if (state.alerts.nextWellMs <= atMs) endTroubles(step);
}

/** When the timer in a slot is late, unless something happens before; Infinity if it cannot be. */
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

/** The time from which the timer owes a success. A due time during a run counts from the end of that run. */
function expectedSinceMs({ timers }: State, slot: number): number {
  const dueMs = Math.max(timers.nextAtMs.get(slot), timers.anchorMs.get(slot));
  return timers.expectedMs.get(slot) || Math.max(dueMs, timers.lastFinishedAtMs.get(slot));
}

/** An occurrence of `dueMs` has become a run, or was missed. With `expect`, the timer owes a success from then on. */
function expectSuccess(state: State, slot: number, dueMs: number): void {
  const { timers } = state;
  const expectedMs = timers.expectedMs.get(slot);
  if (expectedMs === reported) return;
  const sinceMs = expectedMs || Math.max(dueMs, timers.lastFinishedAtMs.get(slot));
  timers.expectedMs.set(slot, state.definitionOf(slot).expectMs === undefined ? 0 : sinceMs);
}

/** Occurrences were skipped, or missed because of a user. The timer owes no success for them, unless it does for a run. */
function excuse(state: State, slot: number, [kind]: LogRecord): void {
  const { timers } = state;
  const hasRun = kind === Kind.RUN_SKIPPED_OVERLAP || timers.liveRuns.get(slot) > 0;
  const isOwed = hasRun && state.definitionOf(slot).expectMs !== undefined;
  if (!isOwed && timers.expectedMs.get(slot) !== reported) timers.expectedMs.set(slot, 0);
}

/** A pause has ended at `atMs`. Its time does not count. */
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
  const timer = { ...named(state, slot, expectedSinceMs(state, slot)), ...(expectMs && { withinMs: expectMs }) };
  state.changes.touch(slot);
  state.timers.expectedMs.set(slot, reported);
  applied.late = applied.late ?? [];
  applied.late.push(timer);
  report(step, timerSubject(state, slot), { event: "late", timer });
}

/** When the attempt of a run is slow; Infinity if it cannot be. */
export function slowAtMs(state: State, run: Run): number {
  const { alerts } = state;
  const isWatched = alerts.wants("slow") && run.state === "running" && !alerts.slowRuns.has(run.id);
  const longestMs = isWatched ? longestMsOf(state, run.slot) : 0;
  return longestMs === 0 ? Number.POSITIVE_INFINITY : run.startedAtMs + longestMs + Math.max(longestMs, slowMarginMs);
}

/** Jobs are compared with the other jobs of their task. 0: there was no success yet. */
function longestMsOf(state: State, slot: number): number {
  if (state.definitionOf(slot).notification !== undefined) return 0;
  const task = jobSubject(state, slot);
  return task === undefined ? state.timers.longestMs.get(slot) : (state.alerts.longestMs.get(task) ?? 0);
}

function noteSlow(step: Step, { id, slot, startedAtMs }: Run): void {
  const { state } = step;
  state.alerts.slowRuns.add(id);
  const timer = { ...named(state, slot, startedAtMs), runId: formatRunId(id), longestMs: longestMsOf(state, slot) };
  report(step, timerSubject(state, slot), { event: "slow", timer });
}

function endTroubles(step: Step): void {
  const { alerts } = step.state;
  alerts.nextWellMs = Number.POSITIVE_INFINITY;
  for (const [subject, { well, events }] of alerts.troubles) {
    if (well === undefined) continue;
    if (well.atMs > step.atMs) alerts.nextWellMs = Math.min(alerts.nextWellMs, well.atMs);
    else {
      alerts.troubles.delete(subject);
      // A rule that has not told of the trouble does not tell of its end, unless it asks for nothing else.
      const hasTold = (on: readonly string[]): boolean => on.length === 1 || on.some((one) => events.includes(one));
      notify(step, { event: "recovered", timer: well.timer }, hasTold);
    }
  }
}

// Notifications.

/** Tells of a trouble, and keeps it until it is over. */
function report(step: Step, subject: string, news: News): void {
  const { state, atMs } = step;
  const toldAtMs = notify(step, news, () => true);
  if (!state.alerts.wants("recovered")) return;
  const before = state.alerts.troubles.get(subject) ?? { sinceMs: atMs, events: [], toldAtMs };
  state.alerts.noteTrouble(subject, {
    sinceMs: before.sinceMs,
    events: [...new Set([...before.events, news.event])],
    toldAtMs: Math.max(before.toldAtMs, toldAtMs),
  });
}

/** Tells each channel once, by the first of its rules that asks for it. Returns when the last of these notifications is due. */
function notify(step: Step, news: News, isWanted: (on: readonly string[]) => boolean): number {
  const told = new Set<string>();
  let toldAtMs = 0;
  for (const [channel, rule] of step.state.alerts.rules) {
    const { 1: on, 4: match } = rule;
    if (told.has(channel) || !on.includes(news.event) || !isWanted(on) || !matches(match, news.timer)) continue;
    told.add(channel);
    toldAtMs = Math.max(toldAtMs, gather(step, channel, rule, news));
  }
  return toldAtMs;
}

function matches(patterns: readonly string[], { timerId, task = timerId }: NotifiedTimer): boolean {
  const fits = (pattern: string, name: string): boolean =>
    pattern.endsWith("*") ? name.startsWith(pattern.slice(0, -1)) : name === pattern;
  return patterns.length === 0 || patterns.some((pattern) => fits(pattern, timerId) || fits(pattern, task));
}

/** Adds the news to the notification of its cause, or makes one. Returns when that is due. */
function gather(step: Step, channel: string, rule: NotifyRule, news: News): number {
  const { state, atMs } = step;
  const { gatherings } = state.alerts;
  const [definition, , gatherMs, repeatMs, , name] = rule;
  const { event, timer, cause = "", count = 1, error, reason } = news;
  const ownKey = `${channel} ${event} ${cause}`;
  const isOneTooMany = event === "dead" && !gatherings.has(ownKey) && countCauses(step, channel) >= causesMax;
  const key = isOneTooMany ? `${channel} ${event}` : ownKey;
  const found = gatherings.get(key);
  // A later time comes from a clock that was ahead.
  const last = found !== undefined && found.dueMs <= atMs + Math.max(gatherMs, repeatMs) ? found : undefined;
  const facts: NotificationFacts = {
    event,
    ...(name !== "" && { name }),
    count,
    firstAtMs: atMs,
    lastAtMs: atMs,
    timers: [timer],
    ...(error && { error }),
    ...(isOneTooMany && { hasOtherErrors: true }),
    ...(reason && { reason }),
  };
  const dueMs = Math.max(atMs + gatherMs, last === undefined ? 0 : last.dueMs + last.repeatMs);
  const slot = last && liveSlotOf(state, last);
  if (last === undefined || slot === undefined) {
    // The end of a trouble has waited for the notification of that trouble already.
    makeNotification(step, key, { channel, dueMs, repeatMs: event === "recovered" ? 0 : repeatMs }, definition, facts);
    return dueMs;
  }
  if (state.timers.runningRuns.get(slot) === 0) {
    addFacts(step, slot, facts);
    return last.dueMs;
  }
  const unsent =
    last.unsent === undefined ? { dueMs, facts } : { ...last.unsent, facts: joined(last.unsent.facts, facts) };
  gatherings.set(key, { ...last, unsent });
  return unsent.dueMs;
}

/** What has happened during an attempt joins the notification if that is tried again. Otherwise it becomes the next one. */
function noteAttemptEnd(step: Step, { slot, state: phase, startedAtMs }: Run): void {
  const { timers, alerts } = step.state;
  const id = timers.idOf(slot);
  for (const [key, { unsent, ...last }] of alerts.gatherings) {
    if (last.id !== id) continue;
    const dueMs = Math.max(last.dueMs, startedAtMs);
    alerts.gatherings.set(key, { ...last, dueMs });
    if (unsent === undefined) continue;
    const next = { ...last, dueMs: Math.max(unsent.dueMs, dueMs + last.repeatMs) };
    if (phase === "finished") makeNotification(step, key, next, timers.definition.get(slot), unsent.facts);
    else addFacts(step, slot, unsent.facts);
  }
}

function makeNotification(
  step: Step,
  key: string,
  gathering: Omit<Gathering, "id">,
  definition: unknown,
  facts: NotificationFacts,
): void {
  const id = `${notificationPrefix}${step.state.recordCount.toString(36)}-${step.applied.made?.length ?? 0}`;
  makeJob(step, id, definition, gathering.dueMs, facts);
  step.state.alerts.gatherings.set(key, { ...gathering, id });
}

/** How many causes a channel has now. Forgets those that are over, of all channels. */
function countCauses({ state, atMs }: Step, channel: string): number {
  const { gatherings } = state.alerts;
  let count = 0;
  for (const [key, gathering] of gatherings) {
    const isOver = gathering.dueMs + gathering.repeatMs <= atMs && liveSlotOf(state, gathering) === undefined;
    if (isOver) gatherings.delete(key);
    else if (gathering.channel === channel) count += 1;
  }
  return count;
}

/** The slot of a notification that is still to be sent. */
function liveSlotOf(state: State, { id }: Gathering): number | undefined {
  const slot = state.timers.slotOf(id);
  if (slot === undefined || state.timers.status.get(slot) !== Status.ACTIVE) return undefined;
  // An application may have given the id to a timer of its own.
  return state.definitionOf(slot).notification === undefined ? undefined : slot;
}

function addFacts({ state, atMs, applied }: Step, slot: number, more: NotificationFacts): void {
  const { timers } = state;
  const facts = joined(timers.payload(slot) as NotificationFacts, more);
  const definition = timers.definition.get(slot);
  applyTimer(state, atMs, [Kind.TIMER_UPDATED, timers.reference(slot), definition, 0, -1, facts], applied);
}

function joined(first: NotificationFacts, more: NotificationFacts): NotificationFacts {
  const isNew = ({ timerId, tenant }: NotifiedTimer): boolean =>
    !first.timers.some((one) => one.timerId === timerId && one.tenant === tenant);
  const timers = [...first.timers, ...more.timers.filter(isNew)];
  return {
    ...first,
    count: first.count + more.count,
    lastAtMs: more.lastAtMs,
    timers: timers.slice(0, timersMax),
    ...((more.hasMoreTimers || timers.length > timersMax) && { hasMoreTimers: true }),
  };
}

/** Makes a one-shot as its record would. Nothing is made if the id is taken, or if there is no room for another timer. */
function makeJob(
  { state, atMs, applied }: Step,
  id: string,
  definition: unknown,
  dueMs: number,
  payload: object,
): void {
  const made = applyTimer(state, atMs, [Kind.TIMER_CREATED, id, definition, dueMs, dueMs, payload], applied);
  if (made.kind === "refused") return;
  applied.slots.push(made.slot);
  applied.made = applied.made ?? [];
  applied.made.push(made.slot);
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

function timerSubject({ timers }: State, slot: number): string {
  return `timer ${timers.idOf(slot)}`;
}

/** The task of a job, which stands for all of its jobs; undefined for other timers. */
function jobSubject(state: State, slot: number): string | undefined {
  const definition = state.definitionOf(slot);
  return definition.target.kind === "task" && isOneShot(definition) ? `task ${definition.target.task}` : undefined;
}
