/** The part of `apply` that takes an attempt's outcome, and either finishes its run or schedules the next attempt. */

import { hasRetryDelay, maxInterruptionsOf } from "../../model/items/retry.ts";
import {
  fieldsOf,
  Kind,
  type RecordOf,
  type RunCancelled,
  type RunFailed,
  type RunReleased,
  type RunSnoozed,
  type RunSucceeded,
} from "../../model/record.ts";
import { runSucceededFields } from "../../model/record-readers.ts";
import { summarizeCalls } from "../../model/runs/children.ts";
import { Failures } from "../../model/runs/failures.ts";
import type { HistoryDetail } from "../../model/runs/history.ts";
import { decodeWaitKey } from "../../model/runs/ledger.ts";
import type { AttemptOutcome } from "../../model/runs/outcome.ts";
import { attemptLimitOf, chargedInterruptionsOf, type Run } from "../../model/runs/run.ts";
import { hasOldRule } from "../../older-formats/rules.ts";
import type { State } from "../../state/state.ts";
import { minuteMs } from "../../time/units.ts";
import type { EncodedValue } from "../../values/encoded-value.ts";
import { type Accepted, type Applied, type Rejection, rejected } from "../applied.ts";
import { absorbCoalescedRun, inheritWait } from "../items/apply-job.ts";
import { settleHold } from "../steps/apply-hold.ts";
import { keepItemPayload } from "../steps/apply-restart.ts";
import { beginWait, keepIfReplaced } from "../steps/apply-steps.ts";
import { markLastStep, traceAttempt } from "../steps/apply-trace.ts";
import { endAttempt, finishCancelled, finishRun } from "./finish-run.ts";

export function succeedAttempt(state: State, atMs: number, record: RunSucceeded, applied: Applied): Run | Rejection {
  const { run: id, token, durationUs, nextAtMs, result, resultOmittedReason } = runSucceededFields(record);
  const run = state.runs.get(id);
  if (run === undefined || run.state !== "running" || run.token !== token) return staleToken();

  state.changes.touch(run.itemIndex, run);
  state.items.succeededCount.add(run.itemIndex, 1);
  const calls = summarizeCalls(run.metadata?.ledger);

  const isPlain = run.failures === null && result === null && resultOmittedReason === null && calls === undefined;
  const detail = isPlain ? undefined : successDetail(run, result, resultOmittedReason, calls);
  return finishRun(state, atMs, run, { outcome: "SUCCEEDED", durationUs, nextAtMs, detail }, applied);
}

function successDetail(
  run: Run,
  encodedResult: EncodedValue | null,
  resultOmittedReason: string | null,
  calls: HistoryDetail["calls"],
): HistoryDetail {
  return {
    ...(calls !== undefined && { calls }),
    ...(run.failures !== null && { failures: run.failures.list() }),
    ...(encodedResult !== null && { encodedResult }),
    ...(resultOmittedReason !== null && { resultOmittedReason }),
  };
}

const failureOutcomes: Readonly<Record<RunFailed[0], AttemptOutcome>> = {
  [Kind.RUN_FAILED]: "FAILED",
  [Kind.RUN_TIMED_OUT]: "TIMED_OUT",
  [Kind.RUN_LOST]: "LOST",
  [Kind.RUN_LEASE_EXPIRED]: "LOST",
};

export function failAttempt(state: State, atMs: number, record: RunFailed, applied: Applied): Run | Rejection {
  const [kind] = record;
  const {
    run: id,
    token,
    durationUs,
    retryAtMs,
    nextAtMs,
    error,
    termination = null,
    interrupted = 0,
    wasStopped = 0,
  } = fieldsOf(record);
  const run = state.runs.get(id);
  if (run === undefined || run.state !== "running" || run.token !== token) return staleToken();

  const { items } = state;
  state.changes.touch(run.itemIndex, run);
  const worker = state.workers.displayIdOf(run.worker) ?? null;
  const outcome = failureOutcomes[kind];
  const attemptToken = worker === null ? 0 : token;
  const failures = Failures.append(run.failures, {
    attempt: run.attempt,
    outcome,
    endedAtMs: atMs,
    durationUs,
    error,
    worker,
    termination,
    token: attemptToken,
    ...(run.process !== "" && { process: run.process }),
  });
  state.runs.update(run, { failures });
  settleHold(state, run, false);
  const isInterrupted = outcome === "LOST";
  const isLost = isInterrupted && wasStopped === 0;
  traceAttempt(state, atMs, run, { durationUs, error, isInterrupted, isLost });
  if (isLost || outcome === "TIMED_OUT") markLastStep(state, run);

  if (interrupted === 1 && run.interruptions === 0) run.triedSinceMs = 0;
  run.interruptions += interrupted;
  const isShutdown = interrupted === 1 && wasStopped === 1;
  if (isShutdown) run.metadata = { ...run.metadata, excusedCount: (run.metadata?.excusedCount ?? 0) + 1 };

  const { retry } = state.definitionOf(run.itemIndex);
  const mayRestart = maxInterruptionsOf(retry) >= (isShutdown ? 1 : chargedInterruptionsOf(run));
  const mayRetry = interrupted === 1 ? mayRestart : run.attempt < attemptLimitOf(run, retry);
  const isDead = retryAtMs === 0 || !mayRetry;

  if (run.cancellation !== undefined) {
    if (hasRetryDelay(error)) inheritWait({ state, atMs, itemIndex: run.itemIndex, applied }, run, retryAtMs);
    return finishCancelled(state, atMs, run, applied, { durationUs, nextAtMs, isTraced: true });
  }
  if (isDead) {
    items.deadCount.add(run.itemIndex, 1);
    const detail = { failures: failures.list() };
    return finishRun(state, atMs, run, { outcome: "DEAD", durationUs, nextAtMs, detail, isTraced: true }, applied);
  }

  items.recordRetry(run.itemIndex, atMs);
  items.lastTookUs.set(run.itemIndex, durationUs);
  return scheduleNextAttempt(state, run, retryAtMs);
}

export function snoozeAttempt(state: State, atMs: number, record: RunSnoozed, applied: Applied): Run | Rejection {
  const { run: id, token, untilMs, waitKey } = fieldsOf(record);
  const run = state.runs.get(id);
  if (run === undefined || run.state !== "running" || run.token !== token) return staleToken();

  state.changes.touch(run.itemIndex, run);
  if (waitKey !== undefined) keepIfReplaced(state, run);
  if (run.cancellation !== undefined) {
    inheritWait({ state, atMs, itemIndex: run.itemIndex, applied }, run, untilMs);
    return finishCancelled(state, atMs, run, applied);
  }

  // A signal or a promotion may have arrived after the handler last looked.
  const isWoken =
    waitKey === undefined ? run.metadata?.isPromoted : !beginWait(state, atMs, run, decodeWaitKey(waitKey), untilMs);
  if (waitKey !== undefined) keepItemPayload(state, run);
  settleHold(state, run, waitKey === undefined);
  if (waitKey !== undefined || isExcusedSnooze(state, run, untilMs - atMs)) run.triedSinceMs = 0;

  traceAttempt(state, atMs, run, { durationUs: (atMs - run.startedAtMs) * 1_000 });
  run.attempt -= 1;
  run.isSnoozed = true;
  run.metadata = { ...run.metadata, snoozeCount: (run.metadata?.snoozeCount ?? 0) + 1 };
  return scheduleNextAttempt(state, run, isWoken ? Math.min(atMs, untilMs) : untilMs);
}

/** A shorter snooze fits in the time that the health checks allow any job. This is part of the format. */
const longSnoozeMs = 5 * minuteMs;

/**
 * A long snooze restarts a run's clock for the health checks, if it's the first or follows progress. A run that only keeps
 * snoozing, or that has a deadline, can still be late.
 */
function isExcusedSnooze(state: State, run: Run, snoozeMs: number): boolean {
  if (snoozeMs < longSnoozeMs || run.metadata?.hold !== undefined || hasOldRule(state, "noExcusedSnoozes"))
    return false;

  const isFresh = run.metadata?.snoozeCount === undefined || run.progressAtMs >= run.startedAtMs;
  return isFresh && state.definitionOf(run.itemIndex).expectMs === undefined;
}

/** Applies `RUN_PROMOTED`. The attempt may have ended since it was proposed, but a wait that it began then isn't cut short. */
export function promoteRunning(
  state: State,
  atMs: number,
  record: RecordOf<"RUN_PROMOTED">,
): Run | Accepted | Rejection {
  const run = state.runs.get(fieldsOf(record).run);
  if (run === undefined) return rejected("KRON_CONFLICT", "the run has already finished");

  state.changes.touch(run.itemIndex, run);
  if (run.state === "running") run.metadata = { ...run.metadata, isPromoted: true };
  if (run.state !== "retrying" || run.metadata?.waitKey !== undefined) return { kind: "accepted" };

  run.retryAtMs = Math.max(1, Math.min(atMs, run.retryAtMs));
  return run;
}

/** Ends the current attempt, and makes the next one due at `dueMs`. */
function scheduleNextAttempt(state: State, run: Run, dueMs: number): Run {
  endAttempt(state, run);
  // Save the first attempt's start delay, because the next attempt overwrites `startedAtMs`.
  run.metadata = { lateMs: run.startedAtMs - run.scheduledAtMs, ...run.metadata };
  run.state = "retrying";
  // At least 1, because 0 means that there's no due time.
  run.retryAtMs = Math.max(1, dueMs);
  return run;
}

/** Undoes an attempt that never executed. It doesn't count toward `maxAttempts`, but its token isn't reused. */
export function releaseAttempt(state: State, atMs: number, record: RunReleased, applied: Applied): Run | Rejection {
  const { run: id, token } = fieldsOf(record);
  const run = state.runs.get(id);
  if (run === undefined || run.state !== "running" || run.token !== token) return staleToken();

  state.changes.touch(run.itemIndex, run);
  if (run.triedSinceMs === run.startedAtMs) run.triedSinceMs = 0;
  run.attempt -= 1;
  if (run.attempt > 0) scheduleNextAttempt(state, run, atMs);
  else {
    endAttempt(state, run);
    state.items.waitingRuns.add(run.itemIndex, 1);
    Object.assign(run, { state: "waiting", token: 0, startedAtMs: 0, worker: 0, process: "", waitedFor: 0 });
  }

  absorbCoalescedRun(state, run);
  return run.cancellation === undefined ? run : finishCancelled(state, atMs, run, applied);
}

export function cancelRun(state: State, atMs: number, record: RunCancelled, applied: Applied): Run | Rejection {
  const { run: id, reason, nextAtMs, termination } = fieldsOf(record);
  const run = state.runs.get(id);
  if (run === undefined) return rejected("KRON_CONFLICT", "the run has already finished");

  state.changes.touch(run.itemIndex, run);
  run.cancellation = { reason, abort: true };
  return finishCancelled(state, atMs, run, applied, { nextAtMs, detail: termination && { termination } });
}

export function staleToken(): Rejection {
  return rejected("KRON_CONFLICT", "the attempt is no longer current");
}
