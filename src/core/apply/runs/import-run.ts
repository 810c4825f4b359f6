/** The part of `apply` that recreates an exported run, with its progress. */

import { fieldsOf, previousTimer, type RunImported, RunStart } from "../../model/record.ts";
import { decodeWaitKey } from "../../model/runs/ledger.ts";
import { isFinishedStatus } from "../../model/runs/outcome.ts";
import { importedKinds } from "../../model/runs/parse-ledger.ts";
import type { Run } from "../../model/runs/run.ts";
import { isValidLoggedLedger } from "../../older-formats/ledgers.ts";
import { isFixedDelay } from "../../plan/recurrence.ts";
import type { State } from "../../state/state.ts";
import type { EncodedValue } from "../../values/encoded-value.ts";
import { type Applied, type Rejection, rejected, resolveTimer, type TimerChange, timerGone } from "../applied.ts";
import { keepTimerPayload } from "../steps/apply-restart.ts";
import { earlySignalsOf, invalidLedger } from "../steps/apply-steps.ts";
import { setDueTime } from "../timers/apply-job.ts";
import { createRun } from "./create-run.ts";

/** The imported `runCount` already includes this run. */
export function createImportedRun(state: State, atMs: number, record: RunImported, applied: Applied): Run | Rejection {
  const { timer, scheduledAtMs, ledger } = fieldsOf(record);
  const { timers } = state;

  // It may follow another of the timer's runs.
  const before = timer === previousTimer ? applied.outcomes.at(-1) : undefined;
  const timerIndex = before?.kind === "run" ? before.timerIndex : resolveTimer(state, timer, applied);
  if (timerIndex === undefined) return timerGone;
  if (ledger !== undefined && !isValidLoggedLedger(state, ledger, importedKinds)) return invalidLedger;
  if (ledger !== undefined && state.isJob(timerIndex))
    return importJobRun({ state, atMs, timerIndex, applied }, record);
  if (state.isJob(timerIndex) || isFinishedStatus(timers.status.get(timerIndex)))
    return rejected("KRON_TIMER_STATE", "it isn't an unfinished recurring timer");

  const nextAtMs = isFixedDelay(state.definitionOf(timerIndex)) ? 0 : timers.nextAtMs.get(timerIndex);
  if (scheduledAtMs <= timers.lastScheduledAtMs.get(timerIndex) || (nextAtMs !== 0 && nextAtMs <= scheduledAtMs))
    return rejected("KRON_CONFLICT", "due times must increase");

  state.changes.touch(timerIndex);
  timers.nextAtMs.set(timerIndex, nextAtMs);
  timers.lastScheduledAtMs.set(timerIndex, scheduledAtMs);

  const newRun = { isManual: false, scheduledAtMs, missedCount: 0, start: RunStart.LATER, worker: 0, payload: null };
  const run = restoreProgress(state, createRun(state, atMs, timerIndex, newRun), record);
  if (run.state === "retrying") keepTimerPayload(state, run);
  return run;
}

/** The run takes the place of the job's pending one, unless it has its own payload, which makes that a follow-up. */
function importJobRun(job: TimerChange, record: RunImported): Run | Rejection {
  const { state, atMs, timerIndex } = job;
  const { scheduledAtMs, payload = null, keyRun } = fieldsOf(record);
  const { timers } = state;
  const dueMs = timers.nextAtMs.get(timerIndex);
  if (dueMs === 0 || timers.liveRuns.get(timerIndex) > 0 || earlySignalsOf(state, timerIndex))
    return rejected("KRON_CONFLICT", "it isn't a new job");

  state.changes.touch(timerIndex);
  timers.lastScheduledAtMs.set(timerIndex, Math.max(scheduledAtMs, timers.lastScheduledAtMs.get(timerIndex)));
  if (payload === null) timers.nextAtMs.set(timerIndex, 0);
  else if (dueMs <= scheduledAtMs) setDueTime(job, dueMs);

  const newRun = { isManual: false, scheduledAtMs, missedCount: 0, start: RunStart.LATER, worker: 0, payload };
  const run = createRun(state, atMs, timerIndex, newRun);
  if (keyRun) run.metadata = { ...run.metadata, keyRun };
  return restoreProgress(state, run, record);
}

function restoreProgress(state: State, run: Run, record: RunImported): Run {
  const { ledger, dueAtMs = 0, snoozeCount = 0, waitKey } = fieldsOf(record);
  if (ledger === undefined) return run;

  const copy = new Uint8Array(ledger) as EncodedValue;
  const metadata = {
    ...run.metadata,
    ledger: copy,
    ...(snoozeCount > 0 && { snoozeCount }),
    ...(waitKey && { waitKey: decodeWaitKey(waitKey) }),
  };
  state.runs.update(run, { metadata });
  if (dueAtMs === 0) return run;

  state.timers.waitingRuns.add(run.timerIndex, -1);
  run.state = "retrying";
  run.retryAtMs = dueAtMs;
  run.isSnoozed = snoozeCount > 0;
  return run;
}
