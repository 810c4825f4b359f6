/** The part of `apply` that ends a run while it's waiting for an attempt. */

import {
  fieldsOf,
  type RunDependencyFailed,
  type RunDiscarded,
  type RunExpired,
  type RunRejected,
} from "../../model/record.ts";
import { Failures } from "../../model/runs/failures.ts";
import { errorFields, type LoggedError } from "../../model/runs/logged-error.ts";
import { hasStarted, type Run } from "../../model/runs/run.ts";
import { hasOldRule } from "../../older-formats/rules.ts";
import type { State } from "../../state/state.ts";
import { type Applied, type Rejection, rejected, resolveTimer, type TimerChange, timerGone } from "../applied.ts";
import { canFail, dependencyErrorOf } from "../timers/apply-dependencies.ts";
import { takeBlockedRun } from "./create-run.ts";
import { finishRun } from "./finish-run.ts";

export function failDependent(
  state: State,
  atMs: number,
  record: RunDependencyFailed,
  applied: Applied,
): Run | Rejection {
  const { timer } = fieldsOf(record);
  const { timers, dependencies, runs } = state;
  const dependent = dependencies.get(timers.resolve(timer) ?? -1);
  if (dependent === undefined || dependent.failedCount === 0 || !canFail(state, dependent)) {
    return rejected("KRON_CONFLICT", "the job isn't blocked by a failed dependency");
  }

  const { timerIndex } = dependent;
  const run = runs.ofTimer(timerIndex)[0] ?? takeBlockedRun({ state, atMs, timerIndex, applied });
  const error = dependencyErrorOf(state, dependent);

  state.changes.touch(timerIndex, run);
  dependencies.setPhase(dependent, "failed", run.retryAtMs);
  return failPendingRun({ state, atMs, timerIndex, applied }, run, error);
}

export function rejectJob(state: State, atMs: number, record: RunRejected, applied: Applied): Run | Rejection {
  const { timer, error } = fieldsOf(record);
  const { timers, dependencies } = state;
  const timerIndex = resolveTimer(state, timer, applied);
  if (timerIndex === undefined) return timerGone;
  if (!state.isJob(timerIndex) || timers.nextAtMs.get(timerIndex) === 0 || timers.liveRuns.get(timerIndex) > 0)
    return rejected("KRON_CONFLICT", "it isn't a new job");

  const job = { state, atMs, timerIndex, applied };
  const run = takeBlockedRun(job);
  dependencies.set(timerIndex, ["rejected", "completed", 0, []]);
  return failPendingRun(job, run, error);
}

export function expireRun(state: State, atMs: number, record: RunExpired, applied: Applied): Run | Rejection {
  const { run: id } = fieldsOf(record);
  const run = findPendingRun(state, id);
  if (run.kind === "rejected") return run;

  const { timerIndex } = run;
  state.changes.touch(timerIndex, run);
  const isMissed = state.isJob(timerIndex)
    ? !hasStarted(run)
    : state.isWaitingOccurrence(run) && !hasOldRule(state, "noWaitingOccurrences");
  if (isMissed) {
    state.timers.missedCount.add(timerIndex, 1);
    return finishRun(
      state,
      atMs,
      run,
      { outcome: "MISSED", durationUs: 0, nextAtMs: 0, detail: { reason: "late" } },
      applied,
    );
  }

  const cause = run.failures === null ? "" : `. Last error: ${errorFields(run.failures.latest().error).message}`;
  const error = ["KronError", `The job expired before its next attempt${cause}`, null, "KRON_JOB_EXPIRED"] as const;
  return failPendingRun({ state, atMs, timerIndex, applied }, run, error);
}

export function discardRun(state: State, atMs: number, record: RunDiscarded, applied: Applied): Run | Rejection {
  const { run: id, error } = fieldsOf(record);
  const run = findPendingRun(state, id);
  if (run.kind === "rejected") return run;

  state.changes.touch(run.timerIndex, run);
  return failPendingRun({ state, atMs, timerIndex: run.timerIndex, applied }, run, error);
}

/** A blocked job's run is left to its dependencies. */
function findPendingRun(state: State, id: number): Run | Rejection {
  const run = state.runs.get(id);
  if (run === undefined || run.state === "running" || (state.dependencies.isBlocked(run.timerIndex) && !run.payload))
    return rejected("KRON_CONFLICT", "the run isn't waiting to start");
  return run;
}

/** Ends a run as dead, without another attempt. The caller must already have called `changes.touch` for it. */
function failPendingRun({ state, atMs, timerIndex, applied }: TimerChange, run: Run, error: LoggedError): Run {
  const failures = Failures.append(run.failures, {
    attempt: run.attempt,
    outcome: "FAILED",
    endedAtMs: atMs,
    durationUs: 0,
    error,
    worker: null,
    termination: null,
    token: 0,
  });

  state.runs.update(run, { failures });
  state.timers.deadCount.add(timerIndex, 1);

  const detail = { failures: failures.list() };
  return finishRun(state, atMs, run, { outcome: "DEAD", durationUs: 0, nextAtMs: 0, detail }, applied);
}
