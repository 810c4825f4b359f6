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
import { maxInterruptionsOf } from "../model/retry.ts";
import { lastAttemptOf, maxStoredFailures, type Run, retainedFirstFailures } from "../model/run.ts";
import { isOneShot, jitterOf } from "../plan/recurrence.ts";
import type { State } from "../state/state.ts";
import { type Applied, type Rejection, rejected } from "./applied.ts";
import { addHistory, ensureNextDueTime, markEvictableIfDone, resolveTimer } from "./apply-timer.ts";

/** The records that `applyRun` handles. */
export type RunRecord = RunDue | RunTriggered | RunStarted | RunSucceeded | RunFailed | RunCancelled;

/** Applies one run record. A rejected record leaves the state unchanged. */
export function applyRun(state: State, atMs: number, record: RunRecord, applied: Applied): Run | Rejection {
  switch (record[0]) {
    case Kind.RUN_DUE:
      return createDueRun(state, atMs, record, applied);
    case Kind.RUN_TRIGGERED:
      return createTriggeredRun(state, atMs, record);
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

function createDueRun(state: State, atMs: number, record: RunDue, applied: Applied): Run | Rejection {
  const { 1: timer, 2: scheduledAtMs, 3: nextAtMs, 4: missedCount, 5: start, 6: worker = 0, 7: waitedFor = 0 } = record;
  const { timers } = state;
  const timerIndex = resolveTimer(state, timer, applied);
  if (timerIndex === undefined) return rejected("KRON_TIMER_NOT_FOUND", "the timer no longer exists");
  if (timers.status.get(timerIndex) !== Status.ACTIVE)
    return rejected("KRON_TIMER_STATE", "the timer is paused or finished");
  if (scheduledAtMs !== timers.nextAtMs.get(timerIndex) || scheduledAtMs === 0) {
    return rejected("KRON_CONFLICT", "the occurrence already has an outcome");
  }
  if (nextAtMs !== 0 && nextAtMs <= scheduledAtMs) return rejected("KRON_CONFLICT", "due times must increase");
  if (nextAtMs !== 0 && isOneShot(state.definitionOf(timerIndex))) {
    return rejected("KRON_CONFLICT", "a one-time timer has only one occurrence");
  }
  const rejection = checkOverlap(state, timerIndex, start, worker);
  if (rejection !== undefined) return rejection;
  state.changes.touch(timerIndex);
  timers.nextAtMs.set(timerIndex, nextAtMs);
  timers.lastScheduledAtMs.set(timerIndex, Math.max(scheduledAtMs, timers.lastScheduledAtMs.get(timerIndex)));
  timers.lastDueAtMs.set(timerIndex, atMs);
  const run = createRun(state, atMs, timerIndex, {
    isManual: false,
    scheduledAtMs,
    missedCount,
    start,
    worker,
    payload: null,
  });
  run.waitedFor = waitedFor;
  return run;
}

function createTriggeredRun(state: State, atMs: number, record: RunTriggered): Run | Rejection {
  const [, timer, start, payload, worker = 0, startedBy = "", traceparent] = record;
  const timerIndex = state.timers.resolve(timer);
  if (timerIndex === undefined) return rejected("KRON_TIMER_NOT_FOUND", "the timer no longer exists");
  if (state.timers.status.get(timerIndex) === Status.CANCELLED)
    return rejected("KRON_TIMER_STATE", "the timer is cancelled");
  const rejection = checkOverlap(state, timerIndex, start, worker);
  if (rejection !== undefined) return rejection;
  const run = createRun(state, atMs, timerIndex, {
    isManual: true,
    scheduledAtMs: atMs,
    missedCount: 0,
    start,
    worker,
    payload,
  });
  if (startedBy !== "") run.metadata = { startedBy };
  if (traceparent !== undefined) run.metadata = { ...run.metadata, traceparent };
  return run;
}

/** Enforces the overlap rule: unless the policy is `allow`, a timer has at most one running attempt and one waiting run. */
function checkOverlap(state: State, timerIndex: number, start: RunStart, worker: number): Rejection | undefined {
  const { timers } = state;
  const definition = state.definitionOf(timerIndex);
  if (definition.overlap !== "allow") {
    if (start !== 0 && timers.liveRuns.get(timerIndex) > 0)
      return rejected("KRON_CONFLICT", "a run is already in progress");
    if (start === 0 && timers.waitingRuns.get(timerIndex) > 0)
      return rejected("KRON_QUEUE_FULL", "a run is already waiting");
  }
  if (start === 0) return undefined;
  if ((start === 2) !== (definition.target.kind === "task")) return wrongTargetKind();
  return checkCanStart(state, timerIndex, definition, { worker });
}

/**
 * Checks that an attempt may start. Workers can only run tasks, attached apps can also run callbacks, and the timer may limit concurrency.
 */
function checkCanStart(
  state: State,
  timerIndex: number,
  definition: TimerDefinition,
  { worker, isPrefetched }: Omit<AttemptStart, "attempt">,
): Rejection | undefined {
  if (state.pauseOf(timerIndex) !== undefined) return rejected("KRON_CONFLICT", "all timers and jobs are paused");
  if (worker !== 0) {
    if (state.workers.get(worker)?.isLost !== false) return unknownWorker();
    const { kind } = definition.target;
    if (kind !== "task" && (kind !== "callback" || !state.workers.isApp(worker))) {
      return rejected("KRON_CONFLICT", "workers can't execute this run");
    }
  }
  const maxRunning = definition.overlap === "allow" ? definition.concurrency * (isPrefetched ? 2 : 1) : 1;
  if (maxRunning === 0 || state.timers.runningRuns.get(timerIndex) < maxRunning) return undefined;
  return rejected("KRON_CONFLICT", "the timer is at its concurrency limit");
}

interface NewRun {
  readonly isManual: boolean;
  readonly scheduledAtMs: number;
  readonly missedCount: number;
  readonly start: RunStart;
  readonly worker: number;
  readonly payload: unknown;
}

function createRun(state: State, atMs: number, timerIndex: number, newRun: NewRun): Run {
  const { timers } = state;
  state.changes.touch(timerIndex);
  const sequence = state.recordCount;
  const startsNow = newRun.start !== 0;
  const run: Run = {
    kind: "run",
    id: sequence,
    timerIndex,
    timer: timers.reference(timerIndex),
    isManual: newRun.isManual,
    scheduledAtMs: newRun.scheduledAtMs,
    dueAtMs: atMs,
    missedCount: newRun.missedCount,
    payload: newRun.payload,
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
    metadata: undefined,
  };
  state.runs.add(run);
  if (timers.traceparents.size > 0 && !newRun.isManual) takeTraceparent(state, run);
  // Only a manual trigger can run a finished timer.
  if (newRun.isManual) state.evictable.delete(timerIndex);
  timers.liveRuns.add(timerIndex, 1);
  if (startsNow) addRunning(state, timerIndex, 1);
  else timers.waitingRuns.add(timerIndex, 1);
  if (startsNow && newRun.worker !== 0) leaseToWorker(state, run, newRun.worker);
  if (startsNow) recordStart(state, run);
  return run;
}

function takeTraceparent({ timers }: State, run: Run): void {
  const traceparent = timers.traceparents.get(run.timerIndex);
  if (traceparent !== undefined) run.metadata = { traceparent };
  timers.setTraceparent(run.timerIndex, undefined);
}

function start(state: State, atMs: number, record: RunStarted): Run | Rejection {
  const { 1: id, 2: attempt, 3: ahead, 4: waitedFor } = record;
  const run = state.runs.get(id);
  if (run === undefined) return rejected("KRON_CONFLICT", "the run has already finished");
  if (state.definitionOf(run.timerIndex).target.kind === "task") return wrongTargetKind();
  return startAttempt(state, atMs, run, { attempt, worker: 0, isPrefetched: ahead === 1, waitedFor });
}

interface AttemptStart {
  readonly attempt: number;
  /** The number of the worker that holds the lease, or 0 for the runtime itself. */
  readonly worker: number;
  readonly isPrefetched?: boolean;
  readonly waitedFor?: number | undefined;
}

/** Starts the next attempt of a waiting or retrying run. */
export function startAttempt(state: State, atMs: number, run: Run, start: AttemptStart): Run | Rejection {
  const { attempt, worker } = start;
  if (run.state === "running" || attempt !== run.attempt + 1) {
    return rejected("KRON_CONFLICT", "the attempt has already started");
  }
  // No need to check `maxAttempts`: the previous failure already decided that there's another attempt.
  const rejection = checkCanStart(state, run.timerIndex, state.definitionOf(run.timerIndex), start);
  if (rejection !== undefined) return rejection;
  state.changes.touch(run.timerIndex, run);
  if (run.state === "waiting") state.timers.waitingRuns.add(run.timerIndex, -1);
  addRunning(state, run.timerIndex, 1);
  run.state = "running";
  run.attempt = attempt;
  run.token = state.recordCount;
  run.startedAtMs = atMs;
  run.retryAtMs = 0;
  run.worker = 0;
  if (worker !== 0) leaseToWorker(state, run, worker);
  if (attempt === 1) run.waitedFor = start.waitedFor ?? 0;
  recordStart(state, run);
  return run;
}

/** Records which process is running the new attempt. For a first attempt with jitter, also records its delay beyond the jitter. */
function recordStart(state: State, run: Run): void {
  run.process = run.worker === 0 ? state.process : (state.workers.get(run.worker)?.process ?? "");
  const jitterMs = run.attempt === 1 && !run.isManual ? jitterOf(state, run.timerIndex, run.scheduledAtMs) : 0;
  if (jitterMs > 0) run.metadata = { ...run.metadata, lateMs: run.startedAtMs - run.scheduledAtMs - jitterMs };
}

/** Leases the run's current attempt to a worker. */
export function leaseToWorker(state: State, run: Run, number: number): void {
  const worker = state.workers.get(number);
  assert(worker !== undefined, "attempts are only assigned to registered workers");
  run.worker = number;
  worker.runningCount += 1;
  state.leasedCount += 1;
  state.timers.lastToken.set(run.timerIndex, Math.max(run.token, state.timers.lastToken.get(run.timerIndex)));
}

/** Removes the run's current attempt from the running and leased counts. */
export function endAttempt(state: State, run: Run): void {
  addRunning(state, run.timerIndex, -1);
  if (run.worker === 0) return;
  state.leasedCount -= 1;
  const worker = state.workers.get(run.worker);
  assert(worker !== undefined, "a worker stays registered while it has runs");
  worker.runningCount -= 1;
}

function succeed(state: State, atMs: number, record: RunSucceeded, applied: Applied): Run | Rejection {
  const { 1: id, 2: token, 3: tookUs, 4: nextAtMs, 5: result, 6: resultOmittedReason } = record;
  const run = state.runs.get(id);
  if (run === undefined || run.state !== "running" || run.token !== token) return staleToken();
  state.changes.touch(run.timerIndex, run);
  state.timers.succeededCount.add(run.timerIndex, 1);
  const isPlain = run.failures === null && result === null && resultOmittedReason === null;
  const detail = isPlain ? undefined : successDetail(run, result, resultOmittedReason);
  return finish(state, atMs, run, { outcome: "SUCCEEDED", tookUs, nextAtMs, detail }, applied);
}

function successDetail(run: Run, result: unknown, resultOmittedReason: string | null): HistoryDetail {
  return {
    ...(run.failures !== null && { failures: run.failures }),
    ...(result !== null && { result }),
    ...(resultOmittedReason !== null && { resultOmittedReason }),
  };
}

const failureOutcomes: Readonly<Record<RunFailed[0], AttemptOutcome>> = {
  [Kind.RUN_FAILED]: "FAILED",
  [Kind.RUN_TIMED_OUT]: "TIMED_OUT",
  [Kind.RUN_LOST]: "LOST",
  [Kind.RUN_LEASE_EXPIRED]: "LOST",
};

function fail(state: State, atMs: number, record: RunFailed, applied: Applied): Run | Rejection {
  const [kind, id, token, tookUs, retryAtMs, nextAtMs, error, termination = null, interrupted = 0] = record;
  const run = state.runs.get(id);
  if (run === undefined || run.state !== "running" || run.token !== token) return staleToken();
  const { timers } = state;
  state.changes.touch(run.timerIndex, run);
  run.failures ??= [];
  const worker = state.workers.displayIdOf(run.worker) ?? null;
  const outcome = failureOutcomes[kind];
  const attemptToken = worker === null ? 0 : token;
  run.failures.push({
    attempt: run.attempt,
    outcome,
    endedAtMs: atMs,
    tookUs,
    error,
    worker,
    termination,
    token: attemptToken,
    ...(run.process !== "" && { process: run.process }),
  });
  if (run.failures.length > maxStoredFailures) run.failures.splice(retainedFirstFailures, 1);
  run.interruptions += interrupted;
  const { retry } = state.definitionOf(run.timerIndex);
  const mayRetry =
    interrupted === 1 ? run.interruptions <= maxInterruptionsOf(retry) : run.attempt < lastAttemptOf(run, retry);
  if (retryAtMs === 0 || !mayRetry || timers.status.get(run.timerIndex) === Status.CANCELLED) {
    timers.deadCount.add(run.timerIndex, 1);
    const detail = { failures: run.failures };
    return finish(state, atMs, run, { outcome: "DEAD", tookUs, nextAtMs, detail }, applied);
  }
  endAttempt(state, run);
  timers.recordRetry(run.timerIndex, atMs);
  timers.lastTookUs.set(run.timerIndex, tookUs);
  // Save the first attempt's start delay, because the next attempt overwrites `startedAtMs`.
  run.metadata = { lateMs: run.startedAtMs - run.scheduledAtMs, ...run.metadata };
  run.state = "retrying";
  run.retryAtMs = retryAtMs;
  return run;
}

function cancel(state: State, atMs: number, record: RunCancelled, applied: Applied): Run | Rejection {
  const [, id, reason, nextAtMs, termination] = record;
  const run = state.runs.get(id);
  if (run === undefined) return rejected("KRON_CONFLICT", "the run has already finished");
  state.changes.touch(run.timerIndex, run);
  const detail: HistoryDetail = {
    reason,
    ...(run.failures !== null && { failures: run.failures }),
    ...(termination !== undefined && { termination }),
  };
  return finish(state, atMs, run, { outcome: "CANCELLED", tookUs: 0, nextAtMs, detail }, applied);
}

interface RunResult {
  readonly outcome: RunOutcome;
  readonly tookUs: number;
  /** The next due time of a fixed-delay timer, or 0 for other schedules. */
  readonly nextAtMs: number;
  readonly detail: HistoryDetail | undefined;
}

function finish(state: State, atMs: number, run: Run, result: RunResult, applied: Applied): Run {
  const { timers } = state;
  const { outcome, tookUs } = result;
  const detail = run.metadata === undefined ? result.detail : { ...result.detail, ...run.metadata };
  const { timerIndex } = run;
  const worker = state.workers.displayIdOf(run.worker);
  if (run.state === "running") endAttempt(state, run);
  if (run.state === "waiting") timers.waitingRuns.add(timerIndex, -1);
  timers.liveRuns.add(timerIndex, -1);
  run.state = "finished";
  state.runs.remove(run);
  timers.lastFinishedAtMs.set(timerIndex, atMs);
  if (!run.isManual) timers.busyUntilMs.set(timerIndex, atMs);
  timers.lastTookUs.set(timerIndex, tookUs);
  timers.lastOutcome.set(timerIndex, outcomeCode(outcome));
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
  addHistory(state, timerIndex, row, run.payload);
  advanceTimer(state, atMs, run, result);
  markEvictableIfDone(state, timerIndex, applied);
  return run;
}

/** Advances the timer after a run. A fixed delay counts from the end of the run, and a one-time timer finishes with its only occurrence. */
function advanceTimer(state: State, atMs: number, run: Run, result: RunResult): void {
  const { timers } = state;
  const { timerIndex } = run;
  if (timers.nextAtMs.get(timerIndex) !== 0 || timers.status.get(timerIndex) === Status.CANCELLED) return;
  const definition = state.definitionOf(timerIndex);
  if (isOneShot(definition)) {
    if (!run.isManual) timers.status.set(timerIndex, statusAfter(result.outcome));
  } else if (definition.schedule.kind === "every" && !run.isManual && result.nextAtMs !== 0) {
    // Even if the clock was set back, the timer must keep going without repeating an occurrence.
    timers.nextAtMs.set(timerIndex, Math.max(result.nextAtMs, timers.lastScheduledAtMs.get(timerIndex) + 1));
  } else {
    ensureNextDueTime(state, timerIndex, atMs);
  }
}

function statusAfter(outcome: RunOutcome): number {
  if (outcome === "DEAD") return Status.DEAD;
  return outcome === "CANCELLED" ? Status.RUN_CANCELLED : Status.COMPLETED;
}

function addRunning(state: State, timerIndex: number, delta: 1 | -1): void {
  state.timers.runningRuns.add(timerIndex, delta);
  state.runningCount += delta;
}

/** The rejection for a record that refers to an unknown or lost worker. */
export function unknownWorker(): Rejection {
  return rejected("KRON_CONFLICT", "the worker is unknown or was lost");
}

function wrongTargetKind(): Rejection {
  return rejected("KRON_CONFLICT", "this record can't start a run with this kind of target");
}

function staleToken(): Rejection {
  return rejected("KRON_CONFLICT", "the attempt is no longer current");
}
