/**
 * The part of `apply` that follows a run's children. One entry creates them and adds them to the run, and the record that
 * finishes the last one also makes the run due, so no crash can come in between. See `end-children.ts` for the way out.
 *
 * A job is a child because `ChildTable` says so, and never because of its ID. A request that reuses the ID makes an
 * ordinary job.
 */

import { lookupId, splitScopedId, timerIdOfJob } from "../../model/ids.ts";
import { fieldsOf, type RecordOf } from "../../model/record.ts";
import {
  type Children,
  childrenOf,
  findChildren,
  isCompleted,
  isUnfinished,
  maxOutcomeBytes,
  packOutcome,
  splitChildId,
  unpackOutcome,
  withChildren,
} from "../../model/runs/children.ts";
import { decodeLedger, EntryKind, findEntry, isEntryName, isWithinLimits } from "../../model/runs/ledger.ts";
import { isFinishedStatus, Status } from "../../model/runs/outcome.ts";
import type { Run } from "../../model/runs/run.ts";
import { maxJobsPerEnqueue } from "../../options/batch-size.ts";
import type { State } from "../../state/state.ts";
import type { EncodedValue } from "../../values/encoded-value.ts";
import { type Accepted, type ItemChange, type Rejection, rejected } from "../applied.ts";
import { keepItemPayload } from "./apply-restart.ts";
import { invalidLedger, isCancelled, keepIfReplaced } from "./apply-steps.ts";
import { childIndexOf, endChildren, storeChildren } from "./end-children.ts";

export const unwantedChild = rejected(
  "KRON_TIMER_STATE",
  "its parent isn't waiting for it, and may have acted on its failure",
);

/** Returns the run, unless the record is stale or repeated, or doesn't fit. That rejects the children in its batch too. */
export function checkInvoke(state: State, record: RecordOf<"RUN_INVOKED">): Run | Rejection {
  const { run: id, token, name, prefix, count, digest } = fieldsOf(record);
  const run = state.runs.get(id);
  if (run?.state !== "running" || run.token !== token || isCancelled(state, run))
    return rejected("KRON_CONFLICT", "the attempt is no longer current");
  if (!isEntryName(name) || !prefix.endsWith(":") || count > maxJobsPerEnqueue) return invalidLedger;

  const { prefix: storedPrefix = prefix, endedIn } = findChildren(run.metadata?.ledger, name) ?? {};
  const isRepeat = storedPrefix !== prefix || endedIn === id || state.runs.following(prefix) !== undefined;
  if (isRepeat) return rejected("KRON_CONFLICT", "the run already has those children");

  const stored = decodeLedger(run.metadata?.ledger).entries;
  if (findEntry(stored, EntryKind.SEEN, name))
    return rejected("KRON_CONFLICT", "the run has carried on from that call");

  const entries = withChildren(stored, name, { prefix, endedIn: 0, outcomes: [], digest }, 0);
  const hasRoom = isWithinLimits(entries, state.format, bytesToEnd(count));
  return hasRoom ? run : rejected("KRON_LIMIT_REACHED", "the run has too many steps");
}

/** Returns the room that a ledger has to keep for a call's outcomes, for `endedIn`, and for the array's length. */
export function bytesToEnd(childCount: number): number {
  return maxOutcomeBytes * (childCount + 2);
}

/** Applies `RUN_INVOKED`. */
export function applyInvoke(state: State, atMs: number, record: RecordOf<"RUN_INVOKED">): Accepted | Rejection {
  const run = checkInvoke(state, record);
  if (run.kind === "rejected") return run;

  const { name, prefix, count, digest } = fieldsOf(record);
  const earlier = findChildren(run.metadata?.ledger, name)?.outcomes;
  if (earlier === undefined)
    adoptChildren(
      state,
      run,
      Array.from({ length: count }, (_, index) => prefix + index),
    );

  const outcomes = Array.from({ length: count }, (_, index) => outcomeOf(state, prefix + index, earlier?.[index]));
  const unfinishedCount = outcomes.filter(isUnfinished).length;

  state.changes.touch(run.itemIndex, run);
  keepIfReplaced(state, run);
  keepItemPayload(state, run);
  // After a deploy, an attempt may take another path than the one that was waiting.
  endChildren(state, atMs, run);

  storeChildren(state, atMs, run, name, { prefix, endedIn: 0, outcomes, digest });
  state.runs.update(run, { metadata: { ...run.metadata, children: { name, prefix, outcomes, unfinishedCount } } });
  if (unfinishedCount === 0) endChildren(state, atMs, run);
  return { kind: "accepted" };
}

export function adoptChildren(state: State, run: Run, ids: readonly string[]): void {
  const { items } = state;
  const parentId = splitScopedId(state.jobIdOf(run)).name;
  for (const id of ids) {
    const itemIndex = items.indexOf(id);
    if (itemIndex === undefined || !state.isJob(itemIndex) || items.children.has(itemIndex)) continue;

    state.changes.touch(itemIndex);
    items.children.add(itemIndex, parentId);
  }
}

/** Call after a record has changed a child. As with dependencies, only a success is final before the wait is over. */
export function updateParent({ state, atMs, itemIndex, applied }: ItemChange): void {
  const { items, runs } = state;
  if (isFinishedStatus(items.status.get(itemIndex))) items.children.abandoned.delete(itemIndex);

  const id = items.ids.read(itemIndex);
  const { prefix, index } = splitChildId(id);
  const run = runs.following(prefix);
  const children = run?.metadata?.children;
  const before = children?.outcomes[index];
  if (run === undefined || children === undefined || before === undefined) return;

  const after = outcomeOf(state, id, before);
  if (after === before) return;

  state.changes.touch(run.itemIndex, run);
  children.outcomes[index] = after;
  children.unfinishedCount += Number(isUnfinished(after)) - Number(isUnfinished(before));
  if (children.unfinishedCount === 0) wakeParent({ state, atMs, itemIndex, applied }, run);
}

/** Call once all of a run's children have finished. */
export function wakeParent({ state, atMs, applied }: ItemChange, run: Run): void {
  endChildren(state, atMs, run);
  if (run.metadata?.waitKey?.kind !== EntryKind.CHILDREN || run.retryAtMs <= atMs) return;

  run.retryAtMs = Math.max(1, atMs);
  state.untrustedClock?.runs.add(run.id);
  applied.runs.push(run);
  applied.itemIndexes.push(run.itemIndex);
}

/** Call as an item's ID is given to other work. To a parent, that's like removing its child. */
export function disownChild(change: ItemChange): void {
  const { children } = change.state.items;
  if (!children.has(change.itemIndex)) return;

  children.delete(change.itemIndex);
  updateParent(change);
}

/** A child that's gone keeps its last outcome, or counts as cancelled. It's never created again. */
function outcomeOf(state: State, id: string, known: number | undefined): number {
  if (known !== undefined && isCompleted(known)) return known;

  const { items, tombstones } = state;
  const itemIndex = childIndexOf(state, id);
  if (itemIndex !== undefined) {
    const status = items.status.get(itemIndex);
    const isFinished = isFinishedStatus(status);
    return isFinished ? packOutcome(status, items.lastRow.get(itemIndex)) : packOutcome(Status.ACTIVE, 0);
  }
  if (known === undefined || isUnfinished(known)) return packOutcome(Status.CANCELLED, 0);

  // A tombstone doesn't say whether it's a child's, but one for the same row must be. It may have been dismissed.
  const tombstone = tombstones.get(id);
  return tombstone?.lastRow === unpackOutcome(known).row ? packOutcome(tombstone.status, tombstone.lastRow) : known;
}

/** Returns the run that's waiting for a job, if that's a child. */
export function parentRunOf({ items, runs }: State, itemIndex: number): Run | undefined {
  if (!items.children.has(itemIndex)) return undefined;
  return runs.following(splitChildId(items.ids.read(itemIndex)).prefix);
}

/**
 * Whether a job is a child whose parent may have made up for its failure, as with a refund, or was cancelled. For
 * `stateOf`, see `PlanContext`.
 */
export function isUnwantedChild(state: State, itemIndex: number, stateOf = (_id: string) => state): boolean {
  const parentId = state.items.children.parentIdOf(itemIndex);
  if (parentId === undefined) return false;

  const parentTimerId = lookupId(state.items.tenantOf(itemIndex), timerIdOfJob(parentId) ?? parentId) as string;
  const parentState = stateOf(parentTimerId);
  const { items, runs } = parentState;
  const { prefix } = splitChildId(state.items.ids.read(itemIndex));
  if (runs.following(prefix) !== undefined) return false;

  const parent = items.indexOf(parentTimerId);
  if (parent === undefined || items.status.get(parent) === Status.CANCELLED) return true;

  // A dead parent may itself be a child whose failure has been made up for.
  if (wouldReadOutcomes(items.reopenLedgers.get(parent), prefix)) return isUnwantedChild(parentState, parent, stateOf);
  return !runs.ofItem(parent).some((run) => wouldReadOutcomes(run.metadata?.ledger, prefix, run.id));
}

/** Whether a run with this ledger has yet to settle on a call's outcomes. Without `runId`, it's a future retry. */
function wouldReadOutcomes(ledger: EncodedValue | undefined, prefix: string, runId?: number): boolean {
  const { entries } = decodeLedger(ledger);
  const call = entries.find((entry) => childrenOf(entry)?.prefix === prefix);
  if (call === undefined || findEntry(entries, EntryKind.SEEN, call.name) !== undefined) return false;

  const { endedIn } = childrenOf(call) as Children;
  return endedIn !== runId;
}
