/**
 * The part of `apply` that creates, starts, retries, and finishes runs.
 *
 * Hot paths destructure records as `{ 1: id }`, because `[, id]` goes through an iterator and takes V8 much longer to compile.
 */

import { assert, unreachable } from "../../primitives/assert.ts";
import type { TimerDefinition } from "../model/definition.ts";
import type { HistoryDetail, HistoryRow } from "../model/history.ts";
import { type AttemptOutcome, outcomeCode, type RunOutcome, Status } from "../model/outcome.ts";
import {
  Kind,
  type RunCancelled,
  type RunDue,
  type RunFailed,
  type RunStart,
  type RunStarted,
  type RunSucceeded,
  type RunTriggered,
} from "../model/record.ts";
import { interruptionsMaxOf } from "../model/retry.ts";
import { failuresMax, firstFailuresKept, lastAttemptOf, type Run } from "../model/run.ts";
import { isOneShot, jitterOf } from "../plan/recurrence.ts";
import type { State } from "../state/state.ts";
import { type Applied, type Refusal, refused } from "./applied.ts";
import { addHistory, keepGoing, retireIfDone, slotOfRecord } from "./apply-timer.ts";

/** The records that `applyRun` handles. */
export type RunRecord = RunDue | RunTriggered | RunStarted | RunSucceeded | RunFailed | RunCancelled;

/** Applies one run record. A rejected record leaves the state unchanged. */
export function applyRun(state: State, atMs: number, record: RunRecord, applied: Applied): Run | Refusal {
  switch (record[0]) {
    case Kind.RUN_DUE:
      return makeDue(state, atMs, record, applied);
    case Kind.RUN_TRIGGERED:
      return makeTriggered(state, atMs, record);
    case Kind.RUN_STARTED:
      return start(state, atMs, record);
    case Kind.RUN_SUCCEEDED:
      return succeed(state, atMs, record, applied);
    case Kind.RUN_FAILED:
    case Kind.RUN_TIMED_OUT:
    case Kind.RUN_LOST:
    case Kind.RUN_LEASE_EXPIRED:
      return fail(state, atMs, record, applied);
    case Kind.RUN_CANCELLED:
      return cancel(state, atMs, record, applied);
    default:
      return unreachable(record);
  }
}

function makeDue(state: State, atMs: number, record: RunDue, applied: Applied): Run | Refusal {
  const { 1: timer, 2: scheduledAtMs, 3: nextAtMs, 4: missedCount, 5: start, 6: worker = 0, 7: waitedFor = 0 } = record;
  const { timers } = state;
  const slot = slotOfRecord(state, timer, applied);
  if (slot === undefined) return refused("KRON_TIMER_NOT_FOUND", "the timer no longer exists");
  if (timers.status.get(slot) !== Status.ACTIVE) return refused("KRON_TIMER_STATE", "the timer is paused or finished");
  if (scheduledAtMs !== timers.nextAtMs.get(slot) || scheduledAtMs === 0) {
    return refused("KRON_CONFLICT", "the occurrence already has an outcome");
  }
  if (nextAtMs !== 0 && nextAtMs <= scheduledAtMs) return refused("KRON_CONFLICT", "due times must increase");
  if (nextAtMs !== 0 && isOneShot(state.definitionOf(slot))) {
    return refused("KRON_CONFLICT", "a one-time timer has only one occurrence");
  }
  const obstacle = whyNotNow(state, slot, start, worker);
  if (obstacle !== undefined) return obstacle;
  state.changes.touch(slot);
  timers.nextAtMs.set(slot, nextAtMs);
  timers.lastScheduledAtMs.set(slot, Math.max(scheduledAtMs, timers.lastScheduledAtMs.get(slot)));
  timers.lastDueAtMs.set(slot, atMs);
  const run = make(state, atMs, slot, { isManual: false, scheduledAtMs, missedCount, start, worker, payload: null });
  run.waitedFor = waitedFor;
  return run;
}

function makeTriggered(state: State, atMs: number, record: RunTriggered): Run | Refusal {
  const [, timer, start, payload, worker = 0, startedBy = "", traceparent] = record;
  const slot = state.timers.resolve(timer);
  if (slot === undefined) return refused("KRON_TIMER_NOT_FOUND", "the timer no longer exists");
  if (state.timers.status.get(slot) === Status.CANCELLED) return refused("KRON_TIMER_STATE", "the timer is cancelled");
  const obstacle = whyNotNow(state, slot, start, worker);
  if (obstacle !== undefined) return obstacle;
  const run = make(state, atMs, slot, { isManual: true, scheduledAtMs: atMs, missedCount: 0, start, worker, payload });
  if (startedBy !== "") run.notes = { startedBy };
  if (traceparent !== undefined) run.notes = { ...run.notes, traceparent };
  return run;
}

/** Enforces the overlap rule: unless the policy is `allow`, a timer has at most one running attempt and one waiting run. */
function whyNotNow(state: State, slot: number, start: RunStart, worker: number): Refusal | undefined {
  const { timers } = state;
  const definition = state.definitionOf(slot);
  if (definition.overlap !== "allow") {
    if (start !== 0 && timers.liveRuns.get(slot) > 0) return refused("KRON_CONFLICT", "a run is already in progress");
    if (start === 0 && timers.waitingRuns.get(slot) > 0) return refused("KRON_QUEUE_FULL", "a run is already waiting");
  }
  if (start === 0) return undefined;
  if ((start === 2) !== (definition.target.kind === "task")) return wrongStart();
  return whyNotBegin(state, slot, definition, { worker });
}

/**
 * Checks that an attempt may start. Workers can only run tasks, attached apps can also run callbacks, and the timer may limit concurrency.
 */
function whyNotBegin(
  state: State,
  slot: number,
  definition: TimerDefinition,
  { worker, isAhead }: Omit<Start, "attempt">,
): Refusal | undefined {
  if (state.pauseOf(slot) !== undefined) return refused("KRON_CONFLICT", "all timers and jobs are paused");
  if (worker !== 0) {
    if (state.workers.get(worker)?.isLost !== false) return unknownWorker();
    const { kind } = definition.target;
    if (kind !== "task" && (kind !== "callback" || !state.workers.isApp(worker))) {
      return refused("KRON_CONFLICT", "workers can't execute this run");
    }
  }
  const runningMax = definition.overlap === "allow" ? definition.concurrency * (isAhead ? 2 : 1) : 1;
  if (runningMax === 0 || state.timers.runningRuns.get(slot) < runningMax) return undefined;
  return refused("KRON_CONFLICT", "the timer is at its concurrency limit");
}

interface Making {
  readonly isManual: boolean;
  readonly scheduledAtMs: number;
  readonly missedCount: number;
  readonly start: RunStart;
  readonly worker: number;
  readonly payload: unknown;
}

function make(state: State, atMs: number, slot: number, making: Making): Run {
  const { timers } = state;
  state.changes.touch(slot);
  const sequence = state.recordCount;
  const startsNow = making.start !== 0;
  const run: Run = {
    kind: "run",
    id: sequence,
    slot,
    timer: timers.reference(slot),
    isManual: making.isManual,
    scheduledAtMs: making.scheduledAtMs,
    dueAtMs: atMs,
    missedCount: making.missedCount,
    payload: making.payload,
    state: startsNow ? "running" : "waiting",
    attempt: startsNow ? 1 : 0,
    token: startsNow ? sequence : 0,
    worker: 0,
    startedAtMs: startsNow ? atMs : 0,
    retryAtMs: 0,
    interruptions: 0,
    failures: null,
    process: "",
    waitedFor: 0,
    notes: undefined,
  };
  state.runs.add(run);
  if (timers.traceparents.size > 0 && !making.isManual) takeTraceparent(state, run);
  // Only a manual trigger can run a finished timer.
  if (making.isManual) state.retired.delete(slot);
  timers.liveRuns.add(slot, 1);
  if (startsNow) addRunning(state, slot, 1);
  else timers.waitingRuns.add(slot, 1);
  if (startsNow && making.worker !== 0) giveToWorker(state, run, making.worker);
  if (startsNow) noteStart(state, run);
  return run;
}

function takeTraceparent({ timers }: State, run: Run): void {
  const traceparent = timers.traceparents.get(run.slot);
  if (traceparent !== undefined) run.notes = { traceparent };
  timers.setTraceparent(run.slot, undefined);
}

function start(state: State, atMs: number, record: RunStarted): Run | Refusal {
  const { 1: id, 2: attempt, 3: ahead, 4: waitedFor } = record;
  const run = state.runs.get(id);
  if (run === undefined) return refused("KRON_CONFLICT", "the run has already finished");
  if (state.definitionOf(run.slot).target.kind === "task") return wrongStart();
  return beginAttempt(state, atMs, run, { attempt, worker: 0, isAhead: ahead === 1, waitedFor });
}

interface Start {
  readonly attempt: number;
  /** The number of the worker that holds the lease, or 0 for the runtime itself. */
  readonly worker: number;
  readonly isAhead?: boolean;
  readonly waitedFor?: number | undefined;
}

/** Starts the next attempt of a waiting or retrying run. */
export function beginAttempt(state: State, atMs: number, run: Run, start: Start): Run | Refusal {
  const { attempt, worker } = start;
  if (run.state === "running" || attempt !== run.attempt + 1) {
    return refused("KRON_CONFLICT", "the attempt has already started");
  }
  // No need to check `maxAttempts`: the previous failure already decided that there's another attempt.
  const obstacle = whyNotBegin(state, run.slot, state.definitionOf(run.slot), start);
  if (obstacle !== undefined) return obstacle;
  state.changes.touch(run.slot, run);
  if (run.state === "waiting") state.timers.waitingRuns.add(run.slot, -1);
  addRunning(state, run.slot, 1);
  run.state = "running";
  run.attempt = attempt;
  run.token = state.recordCount;
  run.startedAtMs = atMs;
  run.retryAtMs = 0;
  run.worker = 0;
  if (worker !== 0) giveToWorker(state, run, worker);
  if (attempt === 1) run.waitedFor = start.waitedFor ?? 0;
  noteStart(state, run);
  return run;
}

/** Records which process is running the new attempt. For a first attempt with jitter, also records its delay beyond the jitter. */
function noteStart(state: State, run: Run): void {
  run.process = run.worker === 0 ? state.process : (state.workers.get(run.worker)?.process ?? "");
  const jitterMs = run.attempt === 1 && !run.isManual ? jitterOf(state, run.slot, run.scheduledAtMs) : 0;
  if (jitterMs > 0) run.notes = { ...run.notes, lateMs: run.startedAtMs - run.scheduledAtMs - jitterMs };
}

/** Leases the run's current attempt to a worker. */
export function giveToWorker(state: State, run: Run, number: number): void {
  const worker = state.workers.get(number);
  assert(worker !== undefined, "attempts are only assigned to registered workers");
  run.worker = number;
  worker.runningCount += 1;
  state.leasedCount += 1;
  state.timers.lastToken.set(run.slot, Math.max(run.token, state.timers.lastToken.get(run.slot)));
}

/** Removes the run's current attempt from the running and leased counts. */
export function endAttempt(state: State, run: Run): void {
  addRunning(state, run.slot, -1);
  if (run.worker === 0) return;
  state.leasedCount -= 1;
  const worker = state.workers.get(run.worker);
  assert(worker !== undefined, "a worker stays registered while it has runs");
  worker.runningCount -= 1;
}

function succeed(state: State, atMs: number, record: RunSucceeded, applied: Applied): Run | Refusal {
  const { 1: id, 2: token, 3: tookUs, 4: nextAtMs, 5: result, 6: resultNote } = record;
  const run = state.runs.get(id);
  if (run === undefined || run.state !== "running" || run.token !== token) return staleToken();
  state.changes.touch(run.slot, run);
  state.timers.succeededCount.add(run.slot, 1);
  const isPlain = run.failures === null && result === null && resultNote === null;
  const detail = isPlain ? undefined : successDetail(run, result, resultNote);
  return finish(state, atMs, run, { outcome: "SUCCEEDED", tookUs, nextAtMs, detail }, applied);
}

function successDetail(run: Run, result: unknown, resultNote: string | null): HistoryDetail {
  return {
    ...(run.failures !== null && { failures: run.failures }),
    ...(result !== null && { result }),
    ...(resultNote !== null && { resultNote }),
  };
}

const failureOutcomes: Readonly<Record<RunFailed[0], AttemptOutcome>> = {
  [Kind.RUN_FAILED]: "FAILED",
  [Kind.RUN_TIMED_OUT]: "TIMED_OUT",
  [Kind.RUN_LOST]: "LOST",
  [Kind.RUN_LEASE_EXPIRED]: "LOST",
};

function fail(state: State, atMs: number, record: RunFailed, applied: Applied): Run | Refusal {
  const [kind, id, token, tookUs, retryAtMs, nextAtMs, error, ending = null, interrupted = 0] = record;
  const run = state.runs.get(id);
  if (run === undefined || run.state !== "running" || run.token !== token) return staleToken();
  const { timers } = state;
  state.changes.touch(run.slot, run);
  run.failures ??= [];
  const worker = state.workers.shownIdOf(run.worker) ?? null;
  const outcome = failureOutcomes[kind];
  const attemptToken = worker === null ? 0 : token;
  run.failures.push({
    attempt: run.attempt,
    outcome,
    endedAtMs: atMs,
    tookUs,
    error,
    worker,
    ending,
    token: attemptToken,
    ...(run.process !== "" && { process: run.process }),
  });
  if (run.failures.length > failuresMax) run.failures.splice(firstFailuresKept, 1);
  run.interruptions += interrupted;
  const { retry } = state.definitionOf(run.slot);
  const mayRetry =
    interrupted === 1 ? run.interruptions <= interruptionsMaxOf(retry) : run.attempt < lastAttemptOf(run, retry);
  if (retryAtMs === 0 || !mayRetry || timers.status.get(run.slot) === Status.CANCELLED) {
    timers.deadCount.add(run.slot, 1);
    const detail = { failures: run.failures };
    return finish(state, atMs, run, { outcome: "DEAD", tookUs, nextAtMs, detail }, applied);
  }
  endAttempt(state, run);
  timers.noteRetry(run.slot, atMs);
  timers.lastTookUs.set(run.slot, tookUs);
  // Save the first attempt's start delay, because the next attempt overwrites `startedAtMs`.
  run.notes = { lateMs: run.startedAtMs - run.scheduledAtMs, ...run.notes };
  run.state = "retrying";
  run.retryAtMs = retryAtMs;
  return run;
}

function cancel(state: State, atMs: number, record: RunCancelled, applied: Applied): Run | Refusal {
  const [, id, reason, nextAtMs, ending] = record;
  const run = state.runs.get(id);
  if (run === undefined) return refused("KRON_CONFLICT", "the run has already finished");
  state.changes.touch(run.slot, run);
  const detail: HistoryDetail = {
    reason,
    ...(run.failures !== null && { failures: run.failures }),
    ...(ending !== undefined && { ending }),
  };
  return finish(state, atMs, run, { outcome: "CANCELLED", tookUs: 0, nextAtMs, detail }, applied);
}

interface Finish {
  readonly outcome: RunOutcome;
  readonly tookUs: number;
  /** The next due time of a fixed-delay timer, or 0 for other schedules. */
  readonly nextAtMs: number;
  readonly detail: HistoryDetail | undefined;
}

function finish(state: State, atMs: number, run: Run, end: Finish, applied: Applied): Run {
  const { timers } = state;
  const { outcome, tookUs } = end;
  const detail = run.notes === undefined ? end.detail : { ...end.detail, ...run.notes };
  const { slot } = run;
  const worker = state.workers.shownIdOf(run.worker);
  if (run.state === "running") endAttempt(state, run);
  if (run.state === "waiting") timers.waitingRuns.add(slot, -1);
  timers.liveRuns.add(slot, -1);
  run.state = "finished";
  state.runs.remove(run);
  timers.lastFinishedAtMs.set(slot, atMs);
  if (!run.isManual) timers.busyUntilMs.set(slot, atMs);
  timers.lastTookUs.set(slot, tookUs);
  timers.lastOutcome.set(slot, outcomeCode(outcome));
  const row: HistoryRow = {
    outcome,
    run: run.id,
    isManual: run.isManual,
    attempts: run.attempt,
    scheduledAtMs: run.scheduledAtMs,
    lastScheduledAtMs: run.scheduledAtMs,
    dueAtMs: run.dueAtMs,
    startedAtMs: run.startedAtMs,
    finishedAtMs: atMs,
    tookUs,
    count: 1,
    missedCount: run.missedCount,
    process: run.process,
    waitedFor: run.waitedFor,
    detail: worker === undefined ? detail : { ...detail, worker, token: run.token },
  };
  addHistory(state, slot, row, run.payload);
  continueTimer(state, atMs, run, end);
  retireIfDone(state, slot, applied);
  return run;
}

/** Advances the timer after a run. A fixed delay counts from the end of the run, and a one-time timer finishes with its only occurrence. */
function continueTimer(state: State, atMs: number, run: Run, end: Finish): void {
  const { timers } = state;
  const { slot } = run;
  if (timers.nextAtMs.get(slot) !== 0 || timers.status.get(slot) === Status.CANCELLED) return;
  const definition = state.definitionOf(slot);
  if (isOneShot(definition)) {
    if (!run.isManual) timers.status.set(slot, statusAfter(end.outcome));
  } else if (definition.schedule.kind === "every" && !run.isManual && end.nextAtMs !== 0) {
    // Even if the clock was set back, the timer must keep going without repeating an occurrence.
    timers.nextAtMs.set(slot, Math.max(end.nextAtMs, timers.lastScheduledAtMs.get(slot) + 1));
  } else {
    keepGoing(state, slot, atMs);
  }
}

function statusAfter(outcome: RunOutcome): number {
  if (outcome === "DEAD") return Status.DEAD;
  return outcome === "CANCELLED" ? Status.RUN_CANCELLED : Status.COMPLETED;
}

function addRunning(state: State, slot: number, delta: 1 | -1): void {
  state.timers.runningRuns.add(slot, delta);
  state.runningCount += delta;
}

/** The rejection for a record that refers to an unknown or lost worker. */
export function unknownWorker(): Refusal {
  return refused("KRON_CONFLICT", "the worker is unknown or was lost");
}

function wrongStart(): Refusal {
  return refused("KRON_CONFLICT", "this record can't start a run with this kind of target");
}

function staleToken(): Refusal {
  return refused("KRON_CONFLICT", "the attempt is no longer current");
}
