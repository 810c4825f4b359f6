/** The part of `apply` that creates a run on request: a trigger, or the retry that reopens a finished job. */

import { fieldsOf, type RunReopened, RunStart, type RunTriggered } from "../../model/record.ts";
import { isFinishedStatus, Status } from "../../model/runs/outcome.ts";
import { decodeRestart, type Restart } from "../../model/runs/restart.ts";
import type { Run } from "../../model/runs/run.ts";
import { timerJobIdOf } from "../../model/runs/timer-job-id.ts";
import type { State } from "../../state/state.ts";
import type { EncodedValue } from "../../values/encoded-value.ts";
import { type Applied, type ItemChange, itemGone, type Rejection, rejected } from "../applied.ts";
import { noteChanges } from "../items/apply-changes.ts";
import { checkRetryCycle } from "../items/apply-dependencies.ts";
import { movePendingRun, reactivate } from "../items/apply-job.ts";
import { jobNotDead } from "../items/apply-timer-job.ts";
import { setPayload } from "../items/define-item.ts";
import { isUnwantedChild, unwantedChild } from "../steps/apply-children.ts";
import { checkRewind, restartJob, restartLedger } from "../steps/apply-restart.ts";
import { checkOverlap, createRun, type NewRun, takeBlockedRun, takeOccurrence } from "./create-run.ts";

export function createTriggeredRun(
  state: State,
  atMs: number,
  record: RunTriggered,
  applied: Applied,
): Run | Rejection {
  const { timer, start, payload, worker = 0, by: startedBy = "", traceparent } = fieldsOf(record);
  const itemIndex = state.items.resolve(timer);
  if (itemIndex === undefined) return itemGone;

  const isJob = state.isJob(itemIndex);
  const rejection = checkTriggerable(state, itemIndex) ?? checkOverlap(state, itemIndex, start, worker);
  if (rejection !== undefined) return rejection;

  const newRun = { isManual: true, scheduledAtMs: atMs, missedCount: 0, start, worker, payload };
  const run = isJob
    ? triggerJob({ state, atMs, itemIndex, applied }, newRun)
    : createRun(state, atMs, itemIndex, newRun);
  if (run.kind === "rejected") return run;

  if (startedBy !== "") run.metadata = { ...run.metadata, startedBy };
  if (traceparent !== undefined) run.metadata = { ...run.metadata, traceparent };
  return run;
}

/** A cancelled job can run again, but a cancelled recurring timer can't. */
export function checkTriggerable(state: State, itemIndex: number): Rejection | undefined {
  const isCancelled = state.items.status.get(itemIndex) === Status.CANCELLED;
  return isCancelled && !state.isJob(itemIndex) ? timerCancelled : undefined;
}

/** Promotes a pending job, and gives a finished one a new run. */
function triggerJob(job: ItemChange, newRun: NewRun): Run | Rejection {
  const { state, atMs, itemIndex } = job;
  const { payload, start, worker } = newRun;
  const isFinished = isFinishedStatus(state.items.status.get(itemIndex));
  if (!isFinished && payload !== null) return rejected("KRON_TIMER_STATE", "the job hasn't finished");
  if (state.dependencies.isRejected(itemIndex)) return jobRejected;

  state.changes.touch(itemIndex);
  if (!isFinished) {
    movePendingRun(job, atMs);
    return takeOccurrence(state, atMs, itemIndex, { nextAtMs: 0, missedCount: 0, start, worker });
  }

  reactivate(state, itemIndex);
  if (payload !== null) setPayload(state, itemIndex, payload);
  return createRun(state, atMs, itemIndex, { ...newRun, payload: null });
}

/** Whether the item is a job that has finished without succeeding. */
export function canReopen(state: State, itemIndex: number): boolean {
  const status = state.items.status.get(itemIndex);
  return state.isJob(itemIndex) && isFinishedStatus(status) && status !== Status.COMPLETED;
}

export function reopenRun(state: State, atMs: number, record: RunReopened, applied: Applied): Run | Rejection {
  const { timer, by: startedBy = "", restart, changes } = fieldsOf(record);
  const itemIndex = state.items.resolve(timer);
  if (itemIndex === undefined) return itemGone;

  const change = { state, atMs, itemIndex, applied };
  const run = state.isJob(itemIndex) ? reopenJob(change, decodeRestart(restart)) : reopenTimerJob(change, record);
  if (run.kind === "rejected") return run;

  if (startedBy !== "") run.metadata = { ...run.metadata, startedBy };
  noteChanges(state, itemIndex, changes, run);
  return run;
}

function reopenJob(job: ItemChange, restart: Restart | undefined): Run | Rejection {
  const { state, itemIndex } = job;
  const { items } = state;
  // A bulk retry may have just retried one of its dependencies, which has the same effect.
  const isBlockedAgain = state.dependencies.isBlocked(itemIndex) && items.liveRuns.get(itemIndex) === 0;
  if (isBlockedAgain) return takeBlockedRun(job);

  if (!canReopen(state, itemIndex)) return rejected("KRON_TIMER_STATE", "the job has no run to retry");
  if (state.dependencies.isRejected(itemIndex)) return jobRejected;
  if (restart === undefined && isUnwantedChild(state, itemIndex)) return unwantedChild;
  const rejection = checkRetryCycle(state, itemIndex) ?? checkRewind(items.reopenLedgers.get(itemIndex), restart);
  if (rejection !== undefined) return rejection;

  state.changes.touch(itemIndex);
  restartJob(job, restart);
  const ledger = items.reopenLedgers.get(itemIndex);
  reactivate(state, itemIndex);

  const scheduledAtMs = items.reopenScheduledAtMs.get(itemIndex);
  return createReopenedRun(job, { scheduledAtMs, keyRun: items.reopenKeyRun.get(itemIndex), payload: null, ledger });
}

function reopenTimerJob(item: ItemChange, record: RunReopened): Run | Rejection {
  const { items, tombstones } = item.state;
  const { payload, scheduledAtMs = 0, keyRun = 0, ledger, restart: storedRestart } = fieldsOf(record);
  const restart = decodeRestart(storedRestart);
  if (items.status.get(item.itemIndex) === Status.CANCELLED) return timerCancelled;

  const id = timerJobIdOf({ timerId: items.ids.read(item.itemIndex), keyRun, scheduledAtMs });
  if (scheduledAtMs === 0 || tombstones.ofTimerJob(id) === undefined) return jobNotDead;

  // Copy it, because the record may hold a view of a much larger buffer.
  const before = ledger ? (new Uint8Array(ledger) as EncodedValue) : undefined;
  const rejection = checkRewind(before, restart);
  if (rejection !== undefined) return rejection;

  tombstones.delete(id);
  const after = restartLedger(item, before, restart);
  return createReopenedRun(item, { scheduledAtMs, keyRun, payload, ledger: after });
}

interface ReopenedRun extends Pick<NewRun, "payload"> {
  /** 0 gives the run a new identity. */
  readonly scheduledAtMs: number;
  readonly keyRun: number;
  readonly ledger: EncodedValue | undefined;
}

function createReopenedRun({ state, atMs, itemIndex }: ItemChange, reopened: ReopenedRun): Run {
  const { scheduledAtMs, keyRun, payload, ledger } = reopened;
  const run = createRun(state, atMs, itemIndex, {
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
