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
import { type Applied, type ItemChange, itemGone, type Rejection, rejected, resolveItem } from "../applied.ts";
import { canFail, dependencyErrorOf } from "../items/apply-dependencies.ts";
import { takeBlockedRun } from "./create-run.ts";
import { finishRun } from "./finish-run.ts";

export function failDependent(
  state: State,
  atMs: number,
  record: RunDependencyFailed,
  applied: Applied,
): Run | Rejection {
  const { timer } = fieldsOf(record);
  const { items, dependencies, runs } = state;
  const dependent = dependencies.get(items.resolve(timer) ?? -1);
  if (dependent === undefined || dependent.failedCount === 0 || !canFail(state, dependent)) {
    return rejected("KRON_CONFLICT", "the job isn't blocked by a failed dependency");
  }

  const { itemIndex } = dependent;
  const run = runs.ofItem(itemIndex)[0] ?? takeBlockedRun({ state, atMs, itemIndex, applied });
  const error = dependencyErrorOf(state, dependent);

  state.changes.touch(itemIndex, run);
  dependencies.setPhase(dependent, "failed", run.retryAtMs);
  return failPendingRun({ state, atMs, itemIndex, applied }, run, error);
}

export function rejectJob(state: State, atMs: number, record: RunRejected, applied: Applied): Run | Rejection {
  const { timer, error } = fieldsOf(record);
  const { items, dependencies } = state;
  const itemIndex = resolveItem(state, timer, applied);
  if (itemIndex === undefined) return itemGone;
  if (!state.isJob(itemIndex) || items.nextAtMs.get(itemIndex) === 0 || items.liveRuns.get(itemIndex) > 0)
    return rejected("KRON_CONFLICT", "it isn't a new job");

  const job = { state, atMs, itemIndex, applied };
  const run = takeBlockedRun(job);
  dependencies.set(itemIndex, ["rejected", "completed", 0, []]);
  return failPendingRun(job, run, error);
}

export function expireRun(state: State, atMs: number, record: RunExpired, applied: Applied): Run | Rejection {
  const { run: id } = fieldsOf(record);
  const run = findPendingRun(state, id);
  if (run.kind === "rejected") return run;

  const { itemIndex } = run;
  state.changes.touch(itemIndex, run);
  const isMissed = state.isJob(itemIndex)
    ? !hasStarted(run)
    : state.isWaitingOccurrence(run) && !hasOldRule(state, "noWaitingOccurrences");
  if (isMissed) {
    state.items.missedCount.add(itemIndex, 1);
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
  return failPendingRun({ state, atMs, itemIndex, applied }, run, error);
}

export function discardRun(state: State, atMs: number, record: RunDiscarded, applied: Applied): Run | Rejection {
  const { run: id, error } = fieldsOf(record);
  const run = findPendingRun(state, id);
  if (run.kind === "rejected") return run;

  state.changes.touch(run.itemIndex, run);
  return failPendingRun({ state, atMs, itemIndex: run.itemIndex, applied }, run, error);
}

/** A blocked job's run is left to its dependencies. */
function findPendingRun(state: State, id: number): Run | Rejection {
  const run = state.runs.get(id);
  if (run === undefined || run.state === "running" || (state.dependencies.isBlocked(run.itemIndex) && !run.payload))
    return rejected("KRON_CONFLICT", "the run isn't waiting to start");
  return run;
}

/** Ends a run as dead, without another attempt. The caller must already have called `changes.touch` for it. */
function failPendingRun({ state, atMs, itemIndex, applied }: ItemChange, run: Run, error: LoggedError): Run {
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
  state.items.deadCount.add(itemIndex, 1);

  const detail = { failures: failures.list() };
  return finishRun(state, atMs, run, { outcome: "DEAD", durationUs: 0, nextAtMs: 0, detail }, applied);
}
