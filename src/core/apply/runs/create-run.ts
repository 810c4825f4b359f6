/** The part of `apply` that creates runs, and turns due times into them. */

import { type RunDue, RunStart } from "../../model/record.ts";
import { runDueFields } from "../../model/record-readers.ts";
import { Status } from "../../model/runs/outcome.ts";
import type { Run } from "../../model/runs/run.ts";
import { isOneShot } from "../../plan/recurrence.ts";
import type { State } from "../../state/state.ts";
import type { EncodedValue } from "../../values/encoded-value.ts";
import {
  type Applied,
  jobBlocked,
  type Rejection,
  rejected,
  resolveTimer,
  type TimerChange,
  timerGone,
} from "../applied.ts";
import { takeEarlySignals } from "../steps/apply-steps.ts";
import { movePendingRun } from "../timers/apply-job.ts";
import { adjustRunningCount, countRuns } from "./finish-run.ts";
import { checkCanStart, leaseToWorker, recordStart, wrongTargetKind } from "./start-attempt.ts";

export function createDueRun(state: State, atMs: number, record: RunDue, applied: Applied): Run | Rejection {
  const { timer, scheduledAtMs, nextAtMs, missedCount, start, worker = 0, waitedFor = 0 } = runDueFields(record);
  const { timers } = state;

  const timerIndex = resolveTimer(state, timer, applied);
  if (timerIndex === undefined) return timerGone;
  if (timers.status.get(timerIndex) !== Status.ACTIVE) return rejected("KRON_TIMER_STATE", "it's paused or finished");
  if (scheduledAtMs !== timers.nextAtMs.get(timerIndex) || scheduledAtMs === 0) {
    return rejected("KRON_CONFLICT", "the occurrence already has an outcome");
  }
  if (nextAtMs !== 0 && nextAtMs <= scheduledAtMs) return rejected("KRON_CONFLICT", "due times must increase");
  if (nextAtMs !== 0 && isOneShot(state.definitionOf(timerIndex))) {
    return rejected("KRON_CONFLICT", "a one-time timer has only one occurrence");
  }
  const rejection = checkOverlap(state, timerIndex, start, worker);
  if (rejection !== undefined) return rejection;

  const run = takeOccurrence(state, atMs, timerIndex, { nextAtMs, missedCount, start, worker });
  run.waitedFor = waitedFor;
  return run;
}

/** Turns the occurrence in the timer's `nextAtMs` into a run. */
export function takeOccurrence(
  state: State,
  atMs: number,
  timerIndex: number,
  { nextAtMs, missedCount, start, worker }: Pick<NewRun, "missedCount" | "start" | "worker"> & { nextAtMs: number },
): Run {
  const { timers } = state;
  const scheduledAtMs = timers.nextAtMs.get(timerIndex);

  state.changes.touch(timerIndex);
  timers.nextAtMs.set(timerIndex, nextAtMs);
  countRuns(state, timerIndex, 1);
  timers.lastScheduledAtMs.set(timerIndex, Math.max(scheduledAtMs, timers.lastScheduledAtMs.get(timerIndex)));
  timers.lastDueAtMs.set(timerIndex, atMs);

  const newRun = { isManual: false, scheduledAtMs, missedCount, start, worker, payload: null };
  const run = createRun(state, atMs, timerIndex, newRun);

  const keyRun = timers.pendingKeyRun(timerIndex);
  if (keyRun !== 0) run.metadata = { ...run.metadata, keyRun };
  if (timers.reopenLedgers.size > 0) takeEarlySignals(state, run);
  return run;
}

/**
 * Turns a blocked job's due time into a run. A future time isn't marked as used, for the same reason as in `cancelJob`.
 */
export function takeBlockedRun(job: TimerChange): Run {
  const { state, atMs, timerIndex } = job;
  const dueMs = state.timers.nextAtMs.get(timerIndex);

  state.changes.touch(timerIndex);
  movePendingRun(job, atMs);
  const run = takeOccurrence(state, atMs, timerIndex, {
    nextAtMs: 0,
    missedCount: 0,
    start: RunStart.LATER,
    worker: 0,
  });
  movePendingRun(job, dueMs);
  return run;
}

/**
 * A job has one run at a time. Unless its policy is `allow`, a recurring timer has at most one running attempt and one
 * waiting run.
 */
export function checkOverlap(state: State, timerIndex: number, start: RunStart, worker: number): Rejection | undefined {
  const { timers } = state;
  const definition = state.definitionOf(timerIndex);
  const isJob = isOneShot(definition);
  if (state.dependencies.isBlocked(timerIndex)) return jobBlocked;
  if (isJob || definition.overlap !== "allow") {
    if ((isJob || start !== RunStart.LATER) && timers.liveRuns.get(timerIndex) > 0)
      return rejected("KRON_CONFLICT", "a run is already in progress");
    if (start === RunStart.LATER && timers.waitingRuns.get(timerIndex) > 0)
      return rejected("KRON_LIMIT_REACHED", "a run is already waiting");
  }

  if (start === RunStart.LATER) return undefined;
  if ((start === RunStart.TASK_NOW) !== (definition.target.kind === "task")) return wrongTargetKind();
  return checkCanStart(state, timerIndex, definition, { worker });
}

export interface NewRun {
  readonly isManual: boolean;
  readonly scheduledAtMs: number;
  readonly missedCount: number;
  readonly start: RunStart;
  readonly worker: number;
  readonly payload: EncodedValue | null;
}

export function createRun(state: State, atMs: number, timerIndex: number, newRun: NewRun): Run {
  const { timers } = state;
  state.changes.touch(timerIndex);

  const sequence = state.recordCount;
  const startsNow = newRun.start !== RunStart.LATER;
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
    triedSinceMs: startsNow ? atMs : 0,
    progressAtMs: 0,
    retryAtMs: 0,
    interruptions: 0,
    failures: null,
    process: "",
    waitedFor: 0,
    metadata: undefined,
    isSnoozed: false,
    cancellation: undefined,
  };

  state.runs.add(run);
  if (timers.traceparents.size > 0 && !newRun.isManual) takeTraceparent(state, run);
  timers.liveRuns.add(timerIndex, 1);
  if (startsNow) adjustRunningCount(state, timerIndex, 1);
  else timers.waitingRuns.add(timerIndex, 1);

  if (startsNow && newRun.worker !== 0) leaseToWorker(state, run, newRun.worker);
  if (startsNow) recordStart(state, run, 0);
  return run;
}

function takeTraceparent({ timers }: State, run: Run): void {
  const traceparent = timers.traceparents.get(run.timerIndex);
  if (traceparent !== undefined) run.metadata = { traceparent };
  timers.setTraceparent(run.timerIndex, undefined);
}
