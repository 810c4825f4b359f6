/** The part of `checkState` that compares parents with their children. See `apply-children.ts` for how both change. */

import { parentRunOf } from "../apply/steps/apply-children.ts";
import { childIndexOf } from "../apply/steps/end-children.ts";
import { findChildren, isCompleted, isUnfinished, type LiveChildren, packOutcome } from "../model/runs/children.ts";
import { EntryKind } from "../model/runs/ledger.ts";
import { isFinishedStatus } from "../model/runs/outcome.ts";
import type { Run } from "../model/runs/run.ts";
import type { State } from "../state/state.ts";
import { maxDurationMs } from "../time/duration.ts";

export function checkChildren(state: State, problems: string[]): void {
  const { items, runs } = state;
  for (const run of runs.values()) {
    const children = run.metadata?.children;
    if (children !== undefined) checkParent(state, run, children, problems);
    else if (hasMissedWakeUp(state, run)) problems.push(`run ${run.id} is waiting for children that have all finished`);
  }

  for (let itemIndex = 0; items.children.size > 0 && itemIndex < items.indexCount; itemIndex++) {
    if (items.children.has(itemIndex)) checkChild(state, itemIndex, problems);
  }

  for (const itemIndex of items.children.abandoned.keys()) {
    if (!items.children.has(itemIndex) || isFinishedStatus(items.status.get(itemIndex)))
      problems.push(`timer index ${itemIndex} is marked abandoned, but isn't an unfinished child`);
  }
}

/**
 * A call snoozes for as long as it can, and the last child to finish brings that forward. Any other due time comes from
 * a move, or from a clock that was set.
 */
function hasMissedWakeUp(state: State, { metadata, startedAtMs, retryAtMs }: Run): boolean {
  const snoozedAtMs = retryAtMs - maxDurationMs;
  return metadata?.waitKey?.kind === EntryKind.CHILDREN && snoozedAtMs >= startedAtMs && snoozedAtMs <= state.atMs;
}

function checkParent(state: State, run: Run, children: LiveChildren, problems: string[]): void {
  const { name, prefix, outcomes, unfinishedCount } = children;
  if (state.runs.following(prefix) !== run) problems.push(`run ${run.id} can't be found by its children`);
  if (findChildren(run.metadata?.ledger, name)?.prefix !== prefix)
    problems.push(`run ${run.id} is following children that aren't in its ledger`);

  const count = outcomes.filter(isUnfinished).length;
  if (count === 0) problems.push(`run ${run.id} is waiting for children that have all finished`);
  if (count !== unfinishedCount)
    problems.push(`run ${run.id} has an unfinished child count of ${unfinishedCount}, but should have ${count}`);

  for (const [index, outcome] of outcomes.entries()) {
    if (!isCurrentOutcome(state, prefix + index, outcome))
      problems.push(`run ${run.id} has the wrong outcome for its child "${prefix + index}"`);
  }
}

/** A success is final, and only a finished child may be gone. */
function isCurrentOutcome(state: State, id: string, outcome: number): boolean {
  const itemIndex = childIndexOf(state, id);
  if (itemIndex === undefined) return !isUnfinished(outcome);
  if (isCompleted(outcome)) return state.items.lastRow.get(itemIndex) !== 0;

  const status = state.items.status.get(itemIndex);
  if (!isFinishedStatus(status)) return isUnfinished(outcome);
  return outcome === packOutcome(status, state.items.lastRow.get(itemIndex));
}

function checkChild(state: State, itemIndex: number, problems: string[]): void {
  const { items } = state;
  if (items.idOf(itemIndex) === undefined) {
    problems.push(`unused timer index ${itemIndex} has a leftover parent`);
    return;
  }

  // A child that has finished before may have been retried without its parent.
  const hasFinished = isFinishedStatus(items.status.get(itemIndex)) || items.lastRow.get(itemIndex) !== 0;
  if (hasFinished || items.children.abandoned.has(itemIndex) || parentRunOf(state, itemIndex) !== undefined) return;
  problems.push(`job "${items.idOf(itemIndex)}" is a child that no run is waiting for, but isn't marked abandoned`);
}
