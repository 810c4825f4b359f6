/** The part of `apply` that ties a job's progress to its payload, and forgets it as the job is retried or edited. */

import { noPayload } from "../../model/payload.ts";
import { acceptAnyList } from "../../model/runs/children.ts";
import { decodeLedger, isWithinLimits } from "../../model/runs/ledger.ts";
import { notesSinceFormat } from "../../model/runs/ledger-notes.ts";
import { outcomeOf } from "../../model/runs/outcome.ts";
import {
  hasProgress,
  isRewind,
  type Progress,
  type Restart,
  RestartMode,
  type Rewind,
  rewindLedger,
} from "../../model/runs/restart.ts";
import type { Run } from "../../model/runs/run.ts";
import { excuseTries } from "../../model/runs/try-marks.ts";
import { hasOldRule } from "../../older-formats/rules.ts";
import type { State } from "../../state/state.ts";
import { type EncodedValue, isEqualValue } from "../../values/encoded-value.ts";
import { type ItemChange, type Rejection, rejected } from "../applied.ts";
import { isHeldRun } from "./apply-hold.ts";
import { traceLedger } from "./apply-trace.ts";
import { abandonForgottenChildren, endChildren } from "./end-children.ts";

export const jobRunning = rejected("KRON_CONFLICT", "it's running");
export const jobHasProgress = rejected("KRON_CONFLICT", "its steps, signals, or cursor belong to the old payload");
export const jobInWait = rejected("KRON_CONFLICT", "it's in a sleep(), waitFor(), or invoke()");
export const tooManyRestarts = rejected("KRON_LIMIT_REACHED", "it has restarted too many different steps");

/** Returns the run that uses the job's own payload, if any. */
export function ownRunOf({ runs }: State, itemIndex: number): Run | undefined {
  return runs.ofItem(itemIndex).find(({ payload }) => payload === null);
}

/** Returns the progress of the job's own run, or else what its next run would start with. */
export function progressOfJob(state: State, itemIndex: number): Progress {
  const { reopenLedgers, lastErrors, lastOutcome } = state.items;
  const run = ownRunOf(state, itemIndex);
  if (run !== undefined) return progressOfRun(run);

  const ledger = reopenLedgers.get(itemIndex);
  if (!state.evictable.has(itemIndex)) return { ledger, error: undefined };
  return { ledger, error: lastErrors.get(itemIndex), isDead: outcomeOf(lastOutcome.get(itemIndex)) === "DEAD" };
}

export function progressOfRun({ metadata, failures }: Run): Progress {
  return { ledger: metadata?.ledger, waitKey: metadata?.waitKey, error: failures?.latest().error };
}

/** Whether any of an item's runs has progress, or is running and so may be about to make some. */
export function hasRunUnderWay({ runs }: State, itemIndex: number): boolean {
  return runs.ofItem(itemIndex).some((run) => run.state === "running" || hasProgress(progressOfRun(run)));
}

/** Checks what an update or a retry does to a job's progress. `isMove` says that it sets a new due time. */
export function checkRestart(
  state: State,
  itemIndex: number,
  restart: Restart | undefined,
  isMove = false,
): Rejection | undefined {
  const isKept = restart?.mode === RestartMode.KEEP || restart?.mode === RestartMode.KEEP_ANY_LIST;
  if (isKept || (restart === undefined && !isMove) || hasOldRule(state, "progressIsNotTiedToPayload")) return undefined;

  const run = ownRunOf(state, itemIndex);
  if (isMove && !isRewind(restart) && run?.metadata?.waitKey !== undefined) return jobInWait;
  if (restart === undefined) return undefined;

  // A running attempt may be about to store a step, so it can't be sent back, or be said to have no progress.
  if (run?.state === "running") return jobRunning;

  const progress = progressOfJob(state, itemIndex);
  if (isRewind(restart)) return checkRewind(progress.ledger, restart);
  return hasProgress(progress) ? jobHasProgress : undefined;
}

/** An import would refuse a ledger that's over its limits. Starting over always fits. */
export function checkRewind(ledger: EncodedValue | undefined, restart: Restart | undefined): Rejection | undefined {
  if (!isRewind(restart)) return undefined;
  return isWithinLimits(decodeLedger(rewindLedger(ledger, restart, 0)).entries) ? undefined : tooManyRestarts;
}

/** Call once `checkRestart` has passed. */
export function restartJob(job: ItemChange, restart: Restart | undefined): void {
  if (isRewind(restart)) rewindJob(job, restart);
  else if (restart?.mode === RestartMode.KEEP_ANY_LIST) acceptNewWork(job, acceptAnyList);
  else if (restart?.mode === RestartMode.NO_PROGRESS) acceptNewWork(job);
}

/** Returns the ledger that a recurring timer's job is retried with. */
export function restartLedger(
  { state, atMs }: ItemChange,
  ledger: EncodedValue | undefined,
  restart: Restart | undefined,
): EncodedValue | undefined {
  if (isRewind(restart)) return forget(state, atMs, ledger, restart);
  return restart?.mode === RestartMode.KEEP_ANY_LIST ? acceptAnyList(ledger) : ledger;
}

function forget(state: State, atMs: number, ledger: EncodedValue | undefined, rewind: Rewind): EncodedValue {
  const rewound = rewindLedger(ledger, rewind, atMs);
  abandonForgottenChildren(state, ledger, rewound);
  if (ledger !== undefined) state.staleness.onReplaced(atMs);
  return rewound;
}

/** Prepares the job's ledger for another payload or task, with which a held job may be able to carry on. */
function acceptNewWork({ state, atMs, itemIndex, applied }: ItemChange, change?: typeof acceptAnyList): void {
  const run = ownRunOf(state, itemIndex);
  const hasNotes = state.format >= notesSinceFormat;
  const before = progressOfJob(state, itemIndex).ledger;
  const changed = change === undefined ? before : change(before);
  const ledger = hasNotes ? excuseTries(changed) : changed;
  if (ledger === undefined || (change === undefined && ledger === before)) return;

  state.changes.touch(itemIndex, run);
  if (run === undefined) state.items.setReopenLedger(itemIndex, ledger);
  else state.runs.update(run, { metadata: { ...run.metadata, ledger } });

  if (hasNotes && run !== undefined && isHeldRun(run)) {
    run.retryAtMs = Math.max(1, Math.min(atMs, run.retryAtMs));
    applied.runs.push(run);
  }
}

function rewindJob({ state, atMs, itemIndex, applied }: ItemChange, rewind: Rewind): void {
  const { items } = state;
  const run = ownRunOf(state, itemIndex);
  if (run !== undefined) {
    restartRun(state, atMs, run, rewind);
    applied.runs.push(run);
    return;
  }

  items.setReopenLedger(itemIndex, forget(state, atMs, items.reopenLedgers.get(itemIndex), rewind));
  if (rewind.mode === RestartMode.START_OVER) items.reopenKeyRun.set(itemIndex, state.recordCount);
}

/** Ends the run's wait or backoff, and gives it a fresh set of attempts. A release only ends its hold. */
export function restartRun(state: State, atMs: number, run: Run, rewind: Rewind): void {
  state.changes.touch(run.itemIndex, run);
  if (rewind.mode === RestartMode.RELEASE) {
    const { hold, ...metadata } = run.metadata ?? {};
    state.runs.update(run, { metadata: { ...metadata, ledger: rewindLedger(metadata.ledger, rewind, atMs) } });
    return;
  }

  // The call is about to be forgotten, so nothing would ever cancel its children.
  endChildren(state, atMs, run);

  const ledger = forget(state, atMs, run.metadata?.ledger, rewind);
  traceLedger(state, atMs, run, ledger, "restart");

  const { waitKey, hold, ...kept } = run.metadata ?? {};
  const metadata = {
    ...kept,
    ledger,
    excusedCount: run.interruptions,
    excusedFailureCount: run.attempt - run.interruptions,
    ...(rewind.mode === RestartMode.START_OVER && { keyRun: state.recordCount }),
  };
  state.runs.update(run, { metadata });

  // A run that has only been moved keeps its due time.
  const hasRun = run.attempt > 0 || run.isSnoozed;
  if (run.state === "retrying" && hasRun) run.retryAtMs = Math.max(1, Math.min(atMs, run.retryAtMs));
}

/** Once a recurring timer's job has progress, it keeps the payload that made it, even if the timer's payload changes. */
export function keepItemPayload(state: State, run: Run): void {
  if (hasOldRule(state, "progressIsNotTiedToPayload")) return;

  keepLentPayload(state, run);
  if (run.payload === null && !state.isJob(run.itemIndex)) copyItemPayload(state, run);
}

/** Call as a job becomes a recurring timer, before its payload is set. */
export function keepJobPayload(state: State, itemIndex: number): void {
  const run = ownRunOf(state, itemIndex);
  if (run === undefined || !hasProgress(progressOfRun(run))) return;

  state.changes.touch(itemIndex, run);
  copyItemPayload(state, run);
}

/**
 * Call before a recurring timer's payload is set to `next`. A running attempt may yet make progress with the old one, so it
 * holds on to that until it ends.
 */
export function lendItemPayload(state: State, itemIndex: number, next: EncodedValue | null): void {
  const { payloads, runningRuns } = state.items;
  if (runningRuns.get(itemIndex) === 0) return;
  if (!payloads.hasLarge(itemIndex) && isEqualValue(payloads.get(itemIndex), next ?? undefined)) return;

  for (const run of state.runs.ofItem(itemIndex)) {
    if (run.state !== "running" || run.payload !== null) continue;

    state.changes.touch(itemIndex, run);
    copyItemPayload(state, run);
    state.runs.update(run, { metadata: { ...run.metadata, isPayloadOnLoan: true } });
  }
}

/** Lets a run keep what `lendItemPayload` gave it. */
export function keepLentPayload(state: State, run: Run): void {
  if (run.metadata?.isPayloadOnLoan === undefined) return;

  const { isPayloadOnLoan, ...metadata } = run.metadata;
  state.runs.update(run, { metadata });
}

function copyItemPayload(state: State, run: Run): void {
  const payload = new Uint8Array(state.items.payloads.peek(run.itemIndex) ?? noPayload) as EncodedValue;
  state.runs.update(run, { payload });
}
