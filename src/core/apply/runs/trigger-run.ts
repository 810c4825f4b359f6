/** The part of `apply` that creates a run on request: a trigger, or the retry that reopens a finished job. */

import { fieldsOf, type RunReopened, RunStart, type RunTriggered } from "../../model/record.ts";
import { isFinishedStatus, Status } from "../../model/runs/outcome.ts";
import { decodeRestart, type Restart } from "../../model/runs/restart.ts";
import type { Run } from "../../model/runs/run.ts";
import { timerJobIdOf } from "../../model/runs/timer-job-id.ts";
import type { State } from "../../state/state.ts";
import type { EncodedValue } from "../../values/encoded-value.ts";
import { type Applied, type Rejection, rejected, type TimerChange, timerGone } from "../applied.ts";
import { isUnwantedChild, unwantedChild } from "../steps/apply-children.ts";
import { checkRewind, restartJob, restartLedger } from "../steps/apply-restart.ts";
import { checkRetryCycle } from "../timers/apply-dependencies.ts";
import { movePendingRun, reactivate } from "../timers/apply-job.ts";
import { jobNotDead } from "../timers/apply-timer-job.ts";
import { setPayload } from "../timers/define-timer.ts";
import { checkOverlap, createRun, type NewRun, takeBlockedRun, takeOccurrence } from "./create-run.ts";

export function createTriggeredRun(
  state: State,
  atMs: number,
  record: RunTriggered,
  applied: Applied,
): Run | Rejection {
  const { timer, start, payload, worker = 0, by: startedBy = "", traceparent } = fieldsOf(record);
  const timerIndex = state.timers.resolve(timer);
  if (timerIndex === undefined) return timerGone;

  const isJob = state.isJob(timerIndex);
  const rejection = checkTriggerable(state, timerIndex) ?? checkOverlap(state, timerIndex, start, worker);
  if (rejection !== undefined) return rejection;

  const newRun = { isManual: true, scheduledAtMs: atMs, missedCount: 0, start, worker, payload };
  const run = isJob
    ? triggerJob({ state, atMs, timerIndex, applied }, newRun)
    : createRun(state, atMs, timerIndex, newRun);
  if (run.kind === "rejected") return run;

  if (startedBy !== "") run.metadata = { ...run.metadata, startedBy };
  if (traceparent !== undefined) run.metadata = { ...run.metadata, traceparent };
  return run;
}

/** A cancelled job can run again, but a cancelled recurring timer can't. */
export function checkTriggerable(state: State, timerIndex: number): Rejection | undefined {
  const isCancelled = state.timers.status.get(timerIndex) === Status.CANCELLED;
  return isCancelled && !state.isJob(timerIndex) ? timerCancelled : undefined;
}

/** Promotes a pending job, and gives a finished one a new run. */
function triggerJob(job: TimerChange, newRun: NewRun): Run | Rejection {
  const { state, atMs, timerIndex } = job;
  const { payload, start, worker } = newRun;
  const isFinished = isFinishedStatus(state.timers.status.get(timerIndex));
  if (!isFinished && payload !== null) return rejected("KRON_TIMER_STATE", "the job hasn't finished");
  if (state.dependencies.isRejected(timerIndex)) return jobRejected;

  state.changes.touch(timerIndex);
  if (!isFinished) {
    movePendingRun(job, atMs);
    return takeOccurrence(state, atMs, timerIndex, { nextAtMs: 0, missedCount: 0, start, worker });
  }

  reactivate(state, timerIndex);
  if (payload !== null) setPayload(state, timerIndex, payload);
  return createRun(state, atMs, timerIndex, { ...newRun, payload: null });
}

/** Whether the timer is a job that has finished without succeeding. */
export function canReopen(state: State, timerIndex: number): boolean {
  const status = state.timers.status.get(timerIndex);
  return state.isJob(timerIndex) && isFinishedStatus(status) && status !== Status.COMPLETED;
}

export function reopenRun(state: State, atMs: number, record: RunReopened, applied: Applied): Run | Rejection {
  const { timer, by: startedBy = "", restart } = fieldsOf(record);
  const timerIndex = state.timers.resolve(timer);
  if (timerIndex === undefined) return timerGone;

  const change = { state, atMs, timerIndex, applied };
  const run = state.isJob(timerIndex) ? reopenJob(change, decodeRestart(restart)) : reopenTimerJob(change, record);
  if (run.kind === "run" && startedBy !== "") run.metadata = { ...run.metadata, startedBy };
  return run;
}

function reopenJob(job: TimerChange, restart: Restart | undefined): Run | Rejection {
  const { state, timerIndex } = job;
  const { timers } = state;
  // A bulk retry may have just retried one of its dependencies, which has the same effect.
  const isBlockedAgain = state.dependencies.isBlocked(timerIndex) && timers.liveRuns.get(timerIndex) === 0;
  if (isBlockedAgain) return takeBlockedRun(job);

  if (!canReopen(state, timerIndex)) return rejected("KRON_TIMER_STATE", "the job has no run to retry");
  if (state.dependencies.isRejected(timerIndex)) return jobRejected;
  if (restart === undefined && isUnwantedChild(state, timerIndex)) return unwantedChild;
  const rejection = checkRetryCycle(state, timerIndex) ?? checkRewind(timers.reopenLedgers.get(timerIndex), restart);
  if (rejection !== undefined) return rejection;

  state.changes.touch(timerIndex);
  restartJob(job, restart);
  const ledger = timers.reopenLedgers.get(timerIndex);
  reactivate(state, timerIndex);

  const scheduledAtMs = timers.reopenScheduledAtMs.get(timerIndex);
  return createReopenedRun(job, { scheduledAtMs, keyRun: timers.reopenKeyRun.get(timerIndex), payload: null, ledger });
}

function reopenTimerJob(timer: TimerChange, record: RunReopened): Run | Rejection {
  const { timers, tombstones } = timer.state;
  const { payload, scheduledAtMs = 0, keyRun = 0, ledger, restart: storedRestart } = fieldsOf(record);
  const restart = decodeRestart(storedRestart);
  if (timers.status.get(timer.timerIndex) === Status.CANCELLED) return timerCancelled;

  const id = timerJobIdOf({ timerId: timers.ids.read(timer.timerIndex), keyRun, scheduledAtMs });
  if (scheduledAtMs === 0 || tombstones.ofTimerJob(id) === undefined) return jobNotDead;

  // Copy it, because the record may hold a view of a much larger buffer.
  const before = ledger ? (new Uint8Array(ledger) as EncodedValue) : undefined;
  const rejection = checkRewind(before, restart);
  if (rejection !== undefined) return rejection;

  tombstones.delete(id);
  const after = restartLedger(timer, before, restart);
  return createReopenedRun(timer, { scheduledAtMs, keyRun, payload, ledger: after });
}

interface ReopenedRun extends Pick<NewRun, "payload"> {
  /** 0 gives the run a new identity. */
  readonly scheduledAtMs: number;
  readonly keyRun: number;
  readonly ledger: EncodedValue | undefined;
}

function createReopenedRun({ state, atMs, timerIndex }: TimerChange, reopened: ReopenedRun): Run {
  const { scheduledAtMs, keyRun, payload, ledger } = reopened;
  const run = createRun(state, atMs, timerIndex, {
    isManual: true,
    scheduledAtMs: scheduledAtMs || atMs,
    missedCount: 0,
    start: RunStart.LATER,
    worker: 0,
    payload,
  });

  if (scheduledAtMs !== 0) run.metadata = { keyRun };
  if (ledger !== undefined) state.runs.update(run, { metadata: { ...run.metadata, ledger } });
  return run;
}

const jobRejected = rejected("KRON_TIMER_STATE", "the job was rejected");

const timerCancelled = rejected("KRON_TIMER_STATE", "it's cancelled");
