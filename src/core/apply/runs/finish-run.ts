/** The part of `apply` that ends attempts and runs, and advances their item afterward. */

import { assert } from "../../../primitives/assert.ts";
import type { CancelReason } from "../../model/record.ts";
import type { RecordedChange } from "../../model/recorded-change.ts";
import type { HistoryDetail, HistoryRow } from "../../model/runs/history.ts";
import { failedStepOf, hasSteps, isOpenLedger } from "../../model/runs/ledger.ts";
import { closeLedger } from "../../model/runs/open-ledger.ts";
import { isFinishedStatus, outcomeCode, type RunOutcome, Status, statusAfter } from "../../model/runs/outcome.ts";
import { type Cancellation, hasStarted, keyRunOf, type Run } from "../../model/runs/run.ts";
import type { RunMetadata } from "../../model/runs/run-details.ts";
import { encodeMetadata } from "../../model/runs/stored-metadata.ts";
import { hasOldRule } from "../../older-formats/rules.ts";
import { isFixedDelay, unlessEnded } from "../../plan/recurrence.ts";
import type { State } from "../../state/state.ts";
import { maxDurationMs } from "../../time/duration.ts";
import type { EncodedValue } from "../../values/encoded-value.ts";
import { tallyRow } from "../alerts/apply-tally.ts";
import type { Applied } from "../applied.ts";
import { noteChanges } from "../items/apply-changes.ts";
import { addDeadTimerJob } from "../items/apply-timer-job.ts";
import { settleHold } from "../steps/apply-hold.ts";
import { completeTrace } from "../steps/apply-trace.ts";
import { endChildren } from "../steps/end-children.ts";

export interface RunCompletion {
  readonly outcome: RunOutcome;
  readonly durationUs: number;
  /** The next due time of a fixed-delay timer, or 0 for other schedules. */
  readonly nextAtMs: number;
  readonly detail: HistoryDetail | undefined;
  /** Whether the trace has its last attempt already. */
  readonly isTraced?: boolean;
}

/** Moves a run to the history. The caller must already have called `changes.touch` for it. */
export function finishRun(state: State, atMs: number, run: Run, end: RunCompletion, applied: Applied): Run {
  const { items } = state;
  const { outcome } = end;
  const { itemIndex } = run;
  const isJob = state.isJob(itemIndex);
  const worker = state.workers.displayIdOf(run.worker);
  // The occurrences behind one that has expired have deadlines of their own.
  const skipsOverlapping = !run.isManual && (isJob || outcome !== "MISSED") && !catchesUpAfter(state, run);

  const durationUs = (run.metadata && endLedger(state, atMs, run, end)) ?? end.durationUs;
  endChildren(state, atMs, run);
  if (run.state === "running") endAttempt(state, run);
  if (run.state === "waiting") items.waitingRuns.add(itemIndex, -1);
  items.liveRuns.add(itemIndex, -1);
  run.state = "finished";
  state.runs.remove(run);

  // A job's run only has its own payload if it was superseded. In that case, `retry` should reopen the newer run
  // instead.
  const isSuperseded = isJob && run.payload !== null;
  if (isJob && outcome !== "SUCCEEDED" && !isSuperseded)
    setReopenable(state, itemIndex, run.scheduledAtMs, keyRunOf(run), run.metadata?.ledger);

  const detail = run.metadata === undefined ? end.detail : { ...end.detail, ...encodeMetadata(run.metadata) };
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
    durationUs,
    count: 1,
    missedCount: run.missedCount,
    process: run.process,
    waitedFor: run.waitedFor,
    detail: worker === undefined ? detail : { ...detail, worker, token: run.token },
  };
  tallyRow(state, itemIndex, row, run.triedSinceMs);

  // A job's retention counts from this time, so it's dated like its history row.
  const { untrustedClock } = state;
  const isRedated = untrustedClock !== undefined && isJob;
  items.lastFinishedAtMs.set(itemIndex, isRedated ? Math.max(atMs, untrustedClock.untilMs) : atMs);
  if (skipsOverlapping) items.busyUntilMs.set(itemIndex, atMs);
  items.lastTookUs.set(itemIndex, durationUs);

  addHistory(state, itemIndex, row, run.payload);
  if (!isJob && outcome === "DEAD") addDeadTimerJob(state, run);

  if (isJob) finishJobIfDone(state, itemIndex, outcome);
  else advanceItem(state, atMs, run, end.nextAtMs);
  markEvictableIfDone(state, itemIndex, applied);

  // A superseded run's history row lacks the job's current payload, so an edit made since the job was last scheduled
  // might not be in any row. Backdating the finish to that point makes the job count as edited after it finished, which
  // keeps it in memory.
  const rank = items.rank.get(itemIndex);
  if (isSuperseded && rank !== 0 && items.revision.get(itemIndex) > rank) state.evictable.backdate(itemIndex, rank);
  return run;
}

/** Completes the run's trace, and drops its ledger if there's nothing to retry. Returns its working time if it has steps. */
function endLedger(state: State, atMs: number, run: Run, end: RunCompletion): number | undefined {
  settleHold(state, run, false);

  const isSuccess = end.outcome === "SUCCEEDED";
  // A cancellation's record has no duration.
  const durationUs = isSuccess ? end.durationUs : (atMs - run.startedAtMs) * 1_000;
  const workedUs = completeTrace(
    state,
    atMs,
    run,
    run.state === "running" && !end.isTraced ? { durationUs } : undefined,
  );

  if (isSuccess && run.metadata?.ledger !== undefined) {
    const { ledger, lastSave, ...metadata } = run.metadata;
    state.runs.update(run, { metadata });
  }
  return workedUs;
}

/** Whether the occurrences that have come due behind a waiting run are caught up, rather than skipped as overlapping it. */
export function catchesUpAfter(state: State, run: Run): boolean {
  if (hasOldRule(state, "noWaitingOccurrences")) return false;
  return state.isWaitingOccurrence(run) && state.definitionOf(run.itemIndex).misfire.mode === "all";
}

/**
 * Stores the identity and ledger that `RUN_REOPENED` gives to the job's next retry. A `scheduledAtMs` of 0 means a
 * fresh one.
 */
export function setReopenable(
  { items }: State,
  itemIndex: number,
  scheduledAtMs: number,
  keyRun: number,
  ledger?: EncodedValue,
): void {
  items.reopenScheduledAtMs.set(itemIndex, scheduledAtMs);
  items.reopenKeyRun.set(itemIndex, keyRun);
  items.setReopenLedger(itemIndex, ledger);
}

/**
 * A job with no active or pending run left takes its state from the outcome of the last one. That also clears a pause.
 */
export function finishJobIfDone({ items }: State, itemIndex: number, outcome: RunOutcome): void {
  const isDone = items.nextAtMs.get(itemIndex) === 0 && items.liveRuns.get(itemIndex) === 0;
  if (isDone) items.status.set(itemIndex, statusAfter(outcome));
}

/** A fixed delay counts from the end of the run, so this is where such a timer gets its next due time. */
function advanceItem(state: State, atMs: number, run: Run, nextAtMs: number): void {
  const { items } = state;
  const { itemIndex, isManual, startedAtMs } = run;
  if (items.nextAtMs.get(itemIndex) !== 0 || items.status.get(itemIndex) === Status.CANCELLED) return;

  const { schedule, startsMs = 0 } = state.definitionOf(itemIndex);
  // If the schedule changed during the run, `nextAtMs` may have been computed from the old interval.
  const anchorMs = items.anchorMs.get(itemIndex);
  const isUsable = nextAtMs !== 0 && (anchorMs < startedAtMs || anchorMs > atMs);
  if (schedule.kind === "every" && !isManual && isUsable && state.runsLeftOf(itemIndex) > 0) {
    // Even if the clock was set back, the timer must keep going without repeating an occurrence.
    const dueMs = Math.max(nextAtMs, startsMs, items.lastScheduledAtMs.get(itemIndex) + 1);
    items.nextAtMs.set(itemIndex, unlessEnded(state.definitionOf(itemIndex), dueMs));
  } else {
    ensureNextDueTime(state, itemIndex, atMs);
  }
}

/**
 * Makes sure that these runs start no more attempts. A pending run finishes now. An active one finishes along with its
 * attempt, as `SUCCEEDED` or `CANCELLED`. Returns the runs that this changed.
 */
export function cancelRuns(
  state: State,
  atMs: number,
  runs: readonly Run[],
  cancellation: Cancellation,
  applied: Applied,
  changes?: readonly RecordedChange[],
): readonly Run[] {
  const changed = runs.filter((run) => wouldCancel(run, cancellation.abort, cancellation.reason));
  for (const run of changed) {
    state.changes.touch(run.itemIndex, run);
    noteChanges(state, run.itemIndex, changes, run);
    run.cancellation = cancellation;
    if (run.state === "running") applied.runsToStop.push(run);
    else applied.runs.push(finishCancelled(state, atMs, run, applied));
  }
  return changed;
}

/**
 * Whether cancelling would change the run. Aborting one that's already cancelled does, and so does cancelling one that
 * was only replaced, which a ledger could still save.
 */
export function wouldCancel({ cancellation }: Run, abort: boolean, reason: CancelReason = "requested"): boolean {
  if (cancellation === undefined) return true;
  return !cancellation.abort && (abort || (cancellation.reason === "replaced" && reason !== "replaced"));
}

/** Finishes a run whose `cancellation` is set. `attempt` describes the attempt that just ended, if there was one. */
export function finishCancelled(
  state: State,
  atMs: number,
  run: Run,
  applied: Applied,
  attempt?: Partial<Omit<RunCompletion, "outcome">>,
): Run {
  assert(run.cancellation !== undefined, "only a cancelled run finishes as cancelled");

  // A job that never started loses its signals, whether or not it had a `Run` yet.
  if (run.metadata?.ledger !== undefined && hasSteps(run.metadata.ledger) && !hasStarted(run)) {
    const { ledger, ...metadata } = run.metadata;
    state.runs.update(run, { metadata });
  }

  const { durationUs = 0, nextAtMs = 0, isTraced = false } = attempt ?? {};
  const failures = run.failures === null ? {} : { failures: run.failures.list() };
  const detail = { reason: run.cancellation.reason, ...failures, ...attempt?.detail };
  return finishRun(state, atMs, run, { outcome: "CANCELLED", durationUs, nextAtMs, detail, isTraced }, applied);
}

export function adjustRunningCount(state: State, itemIndex: number, delta: 1 | -1): void {
  state.items.runningRuns.add(itemIndex, delta);
  state.runningCount += delta;
}

/** Removes the run's current attempt from the running and leased counts. */
export function endAttempt(state: State, run: Run): void {
  if (run.metadata !== undefined) dropAttemptMetadata(state, run, run.metadata);
  if (isOpenLedger(run.metadata?.ledger))
    state.runs.update(run, {
      metadata: { ...run.metadata, ledger: closeLedger(run.metadata?.ledger as EncodedValue) },
    });

  adjustRunningCount(state, run.itemIndex, -1);
  if (run.worker === 0) return;

  state.leasedCount -= 1;
  const worker = state.workers.get(run.worker);
  assert(worker !== undefined, "a worker stays registered while it has runs");
  worker.runningCount -= 1;
}

function dropAttemptMetadata(state: State, run: Run, metadata: RunMetadata): void {
  if ((metadata.limits ?? metadata.resumedFrom ?? metadata.isPromoted ?? metadata.isPayloadOnLoan) === undefined)
    return;

  const { limits, resumedFrom, isPromoted, isPayloadOnLoan, ...rest } = metadata;
  run.metadata = Object.keys(rest).length === 0 ? undefined : rest;
  if (isPayloadOnLoan) state.runs.update(run, { payload: null });
}

/**
 * Schedules an `every` timer one interval from now if it has no due time and no live run that would set one. Normally
 * the record supplies the due time, but an update or failure may have intervened since it was proposed.
 */
export function ensureNextDueTime(state: State, itemIndex: number, atMs: number): void {
  const { items } = state;
  if (items.nextAtMs.get(itemIndex) !== 0) return;

  const definition = state.definitionOf(itemIndex);
  const { schedule, startsMs = 0, endsMs } = definition;
  if (schedule.kind !== "every" || state.runsLeftOf(itemIndex) === 0) return;
  // A fixed rate can run out long before its end, if a clock that was ahead has already run the rest.
  if (endsMs !== undefined && !isFixedDelay(definition)) return;
  if (state.runs.ofItem(itemIndex).some((run) => !run.isManual)) return;

  const fromMs = Math.max(atMs, items.lastScheduledAtMs.get(itemIndex));
  const dueMs = Math.max(startsMs, fromMs + Math.min(schedule.everyMs, maxDurationMs));
  items.nextAtMs.set(itemIndex, unlessEnded(definition, dueMs));
}

/** Counts runs toward the timer's `times`, if it has one. After the last run, the timer has no next due time. */
export function countRuns(state: State, itemIndex: number, count: number): void {
  const { times } = state.definitionOf(itemIndex);
  if (times === undefined || count === 0) return;
  const { runCounts, nextAtMs } = state.items;
  runCounts.set(itemIndex, Math.min(times, (runCounts.get(itemIndex) ?? 0) + count));
  if (state.runsLeftOf(itemIndex) === 0) nextAtMs.set(itemIndex, 0);
}

/** Call when an item or one of its runs finishes. A finished item with no live runs may be evicted, oldest first. */
export function markEvictableIfDone(state: State, itemIndex: number, applied: Applied): void {
  const { items, evictable } = state;
  if (!isFinishedStatus(items.status.get(itemIndex)) || items.liveRuns.get(itemIndex) > 0) return;
  evictable.add(itemIndex, state.recordCount);
  applied.evictable.push(itemIndex);
}

/** Occurrences that got an outcome without becoming a run. */
export interface UnstartedOccurrences {
  readonly outcome: RunOutcome;
  readonly firstAtMs: number;
  readonly lastAtMs: number;
  readonly count: number;
  readonly reason: string | undefined;
  /** A missed job's early signals, for a retry after it has been evicted. */
  readonly signals?: EncodedValue | undefined;
  /** Who cancelled a recurring timer's occurrence. */
  readonly changes?: readonly RecordedChange[] | undefined;
}

/** Adds one history row for occurrences that never became a run. */
export function recordUnstartedOccurrences(
  state: State,
  atMs: number,
  itemIndex: number,
  unstarted: UnstartedOccurrences,
): void {
  const { outcome, firstAtMs, lastAtMs, count, reason, signals, changes } = unstarted;
  const keyRun = state.items.pendingKeyRun(itemIndex);
  const cause = reason === undefined ? undefined : { reason, ...(changes && { changes }) };
  const detail = signals === undefined ? cause : { ...cause, ledger: signals };

  const row: HistoryRow = {
    outcome,
    run: 0,
    isManual: false,
    attempts: 0,
    scheduledAtMs: firstAtMs,
    lastScheduledAtMs: lastAtMs,
    dueAtMs: atMs,
    startedAtMs: 0,
    finishedAtMs: atMs,
    durationUs: 0,
    count,
    missedCount: 0,
    process: "",
    waitedFor: 0,
    detail: keyRun === 0 ? detail : { ...detail, keyRun },
  };
  tallyRow(state, itemIndex, row);
  addHistory(state, itemIndex, row);
}

const ownErrorsSinceFormat = 9;

/** A job only keeps its last run's error, unless an earlier one names a step that a retry can still restart from. */
function dropsEarlierError(state: State, itemIndex: number): boolean {
  if (state.format < ownErrorsSinceFormat || !state.isJob(itemIndex)) return false;
  return failedStepOf(state.items.lastErrors.get(itemIndex)) === undefined;
}

function addHistory(state: State, itemIndex: number, row: HistoryRow, ownPayload: EncodedValue | null = null): void {
  const { items } = state;
  const failure = row.detail?.failures?.at(-1);
  if (failure !== undefined) state.setLastError(itemIndex, failure.error);
  else if (row.outcome === "SUCCEEDED" || dropsEarlierError(state, itemIndex)) state.setLastError(itemIndex, undefined);

  items.lastOutcome.set(itemIndex, outcomeCode(row.outcome));
  if (row.outcome !== "SKIPPED_OVERLAP" && row.outcome !== "CANCELLED") items.dismissedAtMs.set(itemIndex, 0);

  items.historyCount.add(itemIndex, 1);
  state.historyCount += 1;
  items.lastRow.set(itemIndex, state.historyCount);

  // Retention counts from `finishedAtMs`. A row dated 1970 would expire as soon as the clock is corrected.
  const earliestMs = state.untrustedClock?.untilMs ?? 0;
  const dated = row.finishedAtMs < earliestMs ? { ...row, finishedAtMs: earliestMs } : row;

  // An evicted job is restored from its rows.
  const dependencies = ownPayload === null ? state.dependencies.stored(itemIndex) : undefined;
  const parentId = items.children.parentIdOf(itemIndex);
  const hasChanges = items.recordedChanges.has(itemIndex) && ownPayload === null && state.isJob(itemIndex);
  const changes = hasChanges ? items.recordedChangesOf(itemIndex) : undefined;
  const links = (dependencies ?? parentId ?? changes) && {
    ...(dependencies && { dependencies }),
    ...(parentId && { parentId }),
    ...(changes && { changes }),
  };
  const stored = links ? { ...dated, detail: { ...row.detail, ...links } } : dated;
  state.historySink?.add(itemIndex, stored, ownPayload);
}
