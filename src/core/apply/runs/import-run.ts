/** The part of `apply` that recreates an exported run, with its progress. */

import { fieldsOf, previousItem, type RunImported, RunStart } from "../../model/record.ts";
import { decodeWaitKey } from "../../model/runs/ledger.ts";
import { isFinishedStatus } from "../../model/runs/outcome.ts";
import { importedKinds } from "../../model/runs/parse-ledger.ts";
import type { Run } from "../../model/runs/run.ts";
import { isValidLoggedLedger } from "../../older-formats/ledgers.ts";
import { isFixedDelay } from "../../plan/recurrence.ts";
import type { State } from "../../state/state.ts";
import type { EncodedValue } from "../../values/encoded-value.ts";
import { type Applied, type ItemChange, itemGone, type Rejection, rejected, resolveItem } from "../applied.ts";
import { setDueTime } from "../items/apply-job.ts";
import { keepItemPayload } from "../steps/apply-restart.ts";
import { earlySignalsOf, invalidLedger } from "../steps/apply-steps.ts";
import { createRun } from "./create-run.ts";

/** The imported `runCount` already includes this run. */
export function createImportedRun(state: State, atMs: number, record: RunImported, applied: Applied): Run | Rejection {
  const { timer, scheduledAtMs, ledger } = fieldsOf(record);
  const { items } = state;

  // It may follow another of the item's runs.
  const before = timer === previousItem ? applied.outcomes.at(-1) : undefined;
  const itemIndex = before?.kind === "run" ? before.itemIndex : resolveItem(state, timer, applied);
  if (itemIndex === undefined) return itemGone;
  if (ledger !== undefined && !isValidLoggedLedger(state, ledger, importedKinds)) return invalidLedger;
  if (ledger !== undefined && state.isJob(itemIndex)) return importJobRun({ state, atMs, itemIndex, applied }, record);
  if (state.isJob(itemIndex) || isFinishedStatus(items.status.get(itemIndex)))
    return rejected("KRON_TIMER_STATE", "it isn't an unfinished recurring timer");

  const nextAtMs = isFixedDelay(state.definitionOf(itemIndex)) ? 0 : items.nextAtMs.get(itemIndex);
  if (scheduledAtMs <= items.lastScheduledAtMs.get(itemIndex) || (nextAtMs !== 0 && nextAtMs <= scheduledAtMs))
    return rejected("KRON_CONFLICT", "due times must increase");

  state.changes.touch(itemIndex);
  items.nextAtMs.set(itemIndex, nextAtMs);
  items.lastScheduledAtMs.set(itemIndex, scheduledAtMs);

  const newRun = { isManual: false, scheduledAtMs, missedCount: 0, start: RunStart.LATER, worker: 0, payload: null };
  const run = restoreProgress(state, createRun(state, atMs, itemIndex, newRun), record);
  if (run.state === "retrying") keepItemPayload(state, run);
  return run;
}

/** The run takes the place of the job's pending one, unless it has its own payload, which makes that a follow-up. */
function importJobRun(job: ItemChange, record: RunImported): Run | Rejection {
  const { state, atMs, itemIndex } = job;
  const { scheduledAtMs, payload = null, keyRun } = fieldsOf(record);
  const { items } = state;
  const dueMs = items.nextAtMs.get(itemIndex);
  if (dueMs === 0 || items.liveRuns.get(itemIndex) > 0 || earlySignalsOf(state, itemIndex))
    return rejected("KRON_CONFLICT", "it isn't a new job");

  state.changes.touch(itemIndex);
  items.lastScheduledAtMs.set(itemIndex, Math.max(scheduledAtMs, items.lastScheduledAtMs.get(itemIndex)));
  if (payload === null) items.nextAtMs.set(itemIndex, 0);
  else if (dueMs <= scheduledAtMs) setDueTime(job, dueMs);

  const newRun = { isManual: false, scheduledAtMs, missedCount: 0, start: RunStart.LATER, worker: 0, payload };
  const run = createRun(state, atMs, itemIndex, newRun);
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

  state.items.waitingRuns.add(run.itemIndex, -1);
  run.state = "retrying";
  run.retryAtMs = dueAtMs;
  run.isSnoozed = snoozeCount > 0;
  return run;
}
