/**
 * The part of `apply` that restores an exported item's state, in the entry that creates it.
 *
 * An import writes dependencies before their dependents, and children before their parents. The destination may be
 * running, so either can finish in between. Each job therefore looks up the ones that it's waiting for as it arrives.
 */

import { dependentFields, type StoredDependent } from "../../model/items/dependent.ts";
import type { ImportedRun, ImportedState } from "../../model/items/imported-state.ts";
import { fieldsOf, maxSkippedRecordNumber, type RecordOf } from "../../model/record.ts";
import { isUnfinished, type LiveChildren, packOutcome } from "../../model/runs/children.ts";
import { Failures } from "../../model/runs/failures.ts";
import { isFinishedStatus, Status } from "../../model/runs/outcome.ts";
import { mapCalls, mapDependencies } from "../../model/runs/row-references.ts";
import type { Run } from "../../model/runs/run.ts";
import type { RunMetadata } from "../../model/runs/run-details.ts";
import { decodeMetadata } from "../../model/runs/stored-metadata.ts";
import { exportedColumnsOf } from "../../state/items/exported-columns.ts";
import { setPauseHistory } from "../../state/items/pause-history.ts";
import type { State } from "../../state/state.ts";
import { decodeValue, type EncodedValue } from "../../values/encoded-value.ts";
import { type Accepted, type ItemChange, type ItemOutcome, type Rejection, rejected } from "../applied.ts";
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
export function importItemState(change: ItemChange, encoded: EncodedValue): ItemOutcome | Rejection {
  const { state, itemIndex, applied } = change;
  const { items } = state;
  const isUsed = items.liveRuns.get(itemIndex) > 0 || items.children.has(itemIndex);
  if (isUsed || state.evictable.has(itemIndex)) return rejected("KRON_CONFLICT", "it isn't a new timer");

  const imported = decodeValue(encoded) as ImportedState;
  restoreFields(change, imported);
  restoreParent(change, imported);
  for (const run of imported.runs ?? []) restoreRun(change, run);

  // The runs' attempts were allowed by whatever options the item had then.
  state.recordCount += 1;
  items.revision.set(itemIndex, state.recordCount);
  if (imported.dependencies !== undefined) restoreDependencies(change, imported.dependencies);

  markEvictableIfDone(state, itemIndex, applied);
  if (imported.isEdited) {
    state.recordCount += 1;
    items.revision.set(itemIndex, state.recordCount);
    state.evictable.recount(itemIndex);
  }
  return { kind: "item", itemIndex };
}

function restoreFields({ state, itemIndex }: ItemChange, imported: ImportedState): void {
  const { items } = state;
  const { numbers, status, failingSinceMs, retries, rowCount = 0, lastRow = 0 } = imported;
  for (const [name, column] of exportedColumnsOf(items)) {
    // Writing even a 0 would allocate the column.
    if (column.get(itemIndex) !== (numbers[name] ?? 0)) column.set(itemIndex, numbers[name] ?? 0);
  }

  if (status !== undefined) items.status.set(itemIndex, status);
  if (status !== undefined || imported.isIdle) items.nextAtMs.set(itemIndex, 0);

  // Someone may have edited the due time, or this machine's time zone rules may have moved it.
  const nextAtMs = items.nextAtMs.get(itemIndex);
  const lastMs = items.lastScheduledAtMs.get(itemIndex);
  const isUsed = nextAtMs !== 0 && (state.isJob(itemIndex) ? nextAtMs === lastMs : nextAtMs <= lastMs);
  if (isUsed) items.lastScheduledAtMs.set(itemIndex, nextAtMs - 1);
  items.setKeyedByRank(itemIndex, imported.isKeyedByRank === true || (isUsed && state.isJob(itemIndex)));

  // A cancelled item that had this ID leaves its own rows.
  if (rowCount > 0 && items.historyCount.get(itemIndex) === 0) {
    items.historyCount.set(itemIndex, rowCount);
    items.lastRow.set(itemIndex, lastRow);
  }

  state.setLastError(itemIndex, imported.lastError);
  items.setReopenLedger(itemIndex, imported.ledger);
  items.setTraceparent(itemIndex, imported.traceparent);
  setPauseHistory(items, itemIndex, imported.pauses ?? []);
  items.setRecordedChanges(itemIndex, imported.changes);
  if (failingSinceMs !== undefined) items.failingSinceMs.set(itemIndex, failingSinceMs);
  if (retries !== undefined) items.restoreRetries(itemIndex, retries);
}

/**
 * A child that has never finished must have a parent that's waiting for it, so it stays an ordinary job until that one
 * arrives. One that has completed must have a row, and no longer needs a parent if it doesn't.
 */
function restoreParent({ state, itemIndex }: ItemChange, { parentId, abandoned, status }: ImportedState): void {
  const { children, lastRow } = state.items;
  const isAbandoned = abandoned !== undefined && status === undefined;
  const needsRow = !isAbandoned && (status === undefined || status === Status.COMPLETED);
  if (parentId === undefined || (needsRow && lastRow.get(itemIndex) === 0)) return;

  children.add(itemIndex, parentId);
  if (isAbandoned) children.abandoned.set(itemIndex, abandoned);
}

/** The run gets a new ID, since the destination may have used its old one. It keeps its idempotency key. */
function restoreRun({ state, atMs, itemIndex, applied }: ItemChange, imported: ImportedRun): void {
  const { items } = state;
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
    itemIndex,
    item: items.reference(itemIndex),
    token: imported.attempt > 0 ? id : 0,
    worker: 0,
    failures: Failures.of(imported.failures),
    metadata: Object.keys(metadata).length > 0 ? metadata : undefined,
    cancellation: undefined,
  };

  state.runs.add(run);
  items.liveRuns.add(itemIndex, 1);
  if (run.state === "waiting") items.waitingRuns.add(itemIndex, 1);
  applied.runs.push(run);

  if (children !== undefined && state.runs.following(children.prefix) === undefined)
    followChildren({ state, atMs, itemIndex, applied }, run, children);
}

function followChildren(change: ItemChange, run: Run, { name, prefix, outcomes: known }: LiveChildren): void {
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

function restoreDependencies(change: ItemChange, stored: StoredDependent): void {
  const { state, itemIndex } = change;
  const isBlocked = dependentFields(stored).phase === "blocked";
  const current = mapDependencies(stored, (dependency) => {
    const { id, status, earlierRun } = dependency;
    if (!isBlocked || isFinishedStatus(status)) return dependency;
    return earlierRun === undefined ? currentDependency(state, id) : requestedDependency(state, id);
  });

  releaseIfReady(change, state.dependencies.set(itemIndex, current));
}
