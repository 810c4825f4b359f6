/**
 * The part of `apply` that restores an exported timer's state, in the entry that creates it.
 *
 * An import writes dependencies before their dependents, and children before their parents. The destination may be
 * running, so either can finish in between. Each job therefore looks up the ones that it's waiting for as it arrives.
 */

import { fieldsOf, maxSkippedRecordNumber, type RecordOf } from "../../model/record.ts";
import { isUnfinished, type LiveChildren, packOutcome } from "../../model/runs/children.ts";
import { Failures } from "../../model/runs/failures.ts";
import { isFinishedStatus, Status } from "../../model/runs/outcome.ts";
import { mapCalls, mapDependencies } from "../../model/runs/row-references.ts";
import type { Run } from "../../model/runs/run.ts";
import type { RunMetadata } from "../../model/runs/run-details.ts";
import { decodeMetadata } from "../../model/runs/stored-metadata.ts";
import { dependentFields, type StoredDependent } from "../../model/timers/dependent.ts";
import type { ImportedRun, ImportedState } from "../../model/timers/imported-state.ts";
import type { State } from "../../state/state.ts";
import { exportedColumnsOf } from "../../state/timers/exported-columns.ts";
import { setPauseHistory } from "../../state/timers/pause-history.ts";
import { decodeValue, type EncodedValue } from "../../values/encoded-value.ts";
import { type Accepted, type Rejection, rejected, type TimerChange, type TimerOutcome } from "../applied.ts";
import { markEvictableIfDone } from "../runs/finish-run.ts";
import { adoptChildren, wakeParent } from "../steps/apply-children.ts";
import { currentDependency, releaseIfReady, requestedDependency } from "./apply-dependencies.ts";

/** Applies `STATE_IMPORTED`. */
export function importState(state: State, record: RecordOf<"STATE_IMPORTED">): Accepted {
  const { recordCount, usedThroughMs, retention } = fieldsOf(record);
  state.recordCount = Math.max(state.recordCount, Math.min(recordCount, maxSkippedRecordNumber));
  state.tombstones.usedThroughMs = Math.max(state.tombstones.usedThroughMs, usedThroughMs);

  const own = state.retention ?? [];
  const length = Math.max(own.length, retention.length);
  if (retention.length > 0)
    state.retention = Array.from({ length }, (_, at) => Math.max(own[at] ?? 0, retention[at] ?? 0));
  return { kind: "accepted" };
}

/** Applies `TIMER_STATE_IMPORTED`. */
export function importTimerState(change: TimerChange, encoded: EncodedValue): TimerOutcome | Rejection {
  const { state, timerIndex, applied } = change;
  const { timers } = state;
  const isUsed = timers.liveRuns.get(timerIndex) > 0 || timers.children.has(timerIndex);
  if (isUsed || state.evictable.has(timerIndex)) return rejected("KRON_CONFLICT", "it isn't a new timer");

  const imported = decodeValue(encoded) as ImportedState;
  restoreFields(change, imported);
  restoreParent(change, imported);
  for (const run of imported.runs ?? []) restoreRun(change, run);

  // The runs' attempts were allowed by whatever options the timer had then.
  state.recordCount += 1;
  timers.revision.set(timerIndex, state.recordCount);
  if (imported.dependencies !== undefined) restoreDependencies(change, imported.dependencies);

  markEvictableIfDone(state, timerIndex, applied);
  if (imported.isEdited) {
    state.recordCount += 1;
    timers.revision.set(timerIndex, state.recordCount);
    state.evictable.recount(timerIndex);
  }
  return { kind: "timer", timerIndex };
}

function restoreFields({ state, timerIndex }: TimerChange, imported: ImportedState): void {
  const { timers } = state;
  const { numbers, status, failingSinceMs, retries, rowCount = 0, lastRow = 0 } = imported;
  for (const [name, column] of exportedColumnsOf(timers)) {
    // Writing even a 0 would allocate the column.
    if (column.get(timerIndex) !== (numbers[name] ?? 0)) column.set(timerIndex, numbers[name] ?? 0);
  }

  if (status !== undefined) timers.status.set(timerIndex, status);
  if (status !== undefined || imported.isIdle) timers.nextAtMs.set(timerIndex, 0);

  // Someone may have edited the due time, or this machine's time zone rules may have moved it.
  const nextAtMs = timers.nextAtMs.get(timerIndex);
  const lastMs = timers.lastScheduledAtMs.get(timerIndex);
  const isUsed = nextAtMs !== 0 && (state.isJob(timerIndex) ? nextAtMs === lastMs : nextAtMs <= lastMs);
  if (isUsed) timers.lastScheduledAtMs.set(timerIndex, nextAtMs - 1);
  timers.setKeyedByRank(timerIndex, imported.isKeyedByRank === true || (isUsed && state.isJob(timerIndex)));

  // A cancelled timer that had this ID leaves its own rows.
  if (rowCount > 0 && timers.historyCount.get(timerIndex) === 0) {
    timers.historyCount.set(timerIndex, rowCount);
    timers.lastRow.set(timerIndex, lastRow);
  }

  state.setLastError(timerIndex, imported.lastError);
  timers.setReopenLedger(timerIndex, imported.ledger);
  timers.setTraceparent(timerIndex, imported.traceparent);
  setPauseHistory(timers, timerIndex, imported.pauses ?? []);
  if (failingSinceMs !== undefined) timers.failingSinceMs.set(timerIndex, failingSinceMs);
  if (retries !== undefined) timers.restoreRetries(timerIndex, retries);
}

/**
 * A child that has never finished must have a parent that's waiting for it, so it stays an ordinary job until that one
 * arrives. One that has completed must have a row, and no longer needs a parent if it doesn't.
 */
function restoreParent({ state, timerIndex }: TimerChange, { parentId, abandoned, status }: ImportedState): void {
  const { children, lastRow } = state.timers;
  const isAbandoned = abandoned !== undefined && status === undefined;
  const needsRow = !isAbandoned && (status === undefined || status === Status.COMPLETED);
  if (parentId === undefined || (needsRow && lastRow.get(timerIndex) === 0)) return;

  children.add(timerIndex, parentId);
  if (isAbandoned) children.abandoned.set(timerIndex, abandoned);
}

/** The run gets a new ID, since the destination may have used its old one. It keeps its idempotency key. */
function restoreRun({ state, atMs, timerIndex, applied }: TimerChange, imported: ImportedRun): void {
  const { timers } = state;
  state.recordCount += 1;
  const id = state.recordCount;

  const { children, ledger, ...rest } = decodeMetadata(imported.metadata);
  const metadata: RunMetadata = {
    ...(imported.isManual && { keyRun: imported.id }),
    ...rest,
    ...(ledger && {
      ledger: mapCalls(ledger, (call) => (call.endedIn === imported.id ? { ...call, endedIn: id } : call)),
    }),
  };
  const run: Run = {
    kind: "run",
    ...imported,
    id,
    timerIndex,
    timer: timers.reference(timerIndex),
    token: imported.attempt > 0 ? id : 0,
    worker: 0,
    failures: Failures.of(imported.failures),
    metadata: Object.keys(metadata).length > 0 ? metadata : undefined,
    cancellation: undefined,
  };

  state.runs.add(run);
  timers.liveRuns.add(timerIndex, 1);
  if (run.state === "waiting") timers.waitingRuns.add(timerIndex, 1);
  applied.runs.push(run);

  if (children !== undefined && state.runs.following(children.prefix) === undefined)
    followChildren({ state, atMs, timerIndex, applied }, run, children);
}

function followChildren(change: TimerChange, run: Run, { name, prefix, outcomes: known }: LiveChildren): void {
  const { state } = change;
  adoptChildren(
    state,
    run,
    known.flatMap((outcome, index) => (isUnfinished(outcome) ? prefix + index : [])),
  );

  const outcomes = known.map((outcome, index) => {
    if (!isUnfinished(outcome)) return outcome;

    const { status, row } = currentDependency(state, prefix + index);
    return packOutcome(status, row);
  });
  const unfinishedCount = outcomes.filter(isUnfinished).length;

  state.runs.update(run, { metadata: { ...run.metadata, children: { name, prefix, outcomes, unfinishedCount } } });
  if (unfinishedCount === 0) wakeParent(change, run);
}

function restoreDependencies(change: TimerChange, stored: StoredDependent): void {
  const { state, timerIndex } = change;
  const isBlocked = dependentFields(stored).phase === "blocked";
  const current = mapDependencies(stored, (dependency) => {
    const { id, status, earlierRun } = dependency;
    if (!isBlocked || isFinishedStatus(status)) return dependency;
    return earlierRun === undefined ? currentDependency(state, id) : requestedDependency(state, id);
  });

  releaseIfReady(change, state.dependencies.set(timerIndex, current));
}
