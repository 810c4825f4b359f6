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
  const { timers, runs } = state;
  for (const run of runs.values()) {
    const children = run.metadata?.children;
    if (children !== undefined) checkParent(state, run, children, problems);
    else if (hasMissedWakeUp(state, run)) problems.push(`run ${run.id} is waiting for children that have all finished`);
  }

  for (let timerIndex = 0; timers.children.size > 0 && timerIndex < timers.indexCount; timerIndex++) {
    if (timers.children.has(timerIndex)) checkChild(state, timerIndex, problems);
  }

  for (const timerIndex of timers.children.abandoned.keys()) {
    if (!timers.children.has(timerIndex) || isFinishedStatus(timers.status.get(timerIndex)))
      problems.push(`timer index ${timerIndex} is marked abandoned, but isn't an unfinished child`);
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
  const timerIndex = childIndexOf(state, id);
  if (timerIndex === undefined) return !isUnfinished(outcome);
  if (isCompleted(outcome)) return state.timers.lastRow.get(timerIndex) !== 0;

  const status = state.timers.status.get(timerIndex);
  if (!isFinishedStatus(status)) return isUnfinished(outcome);
  return outcome === packOutcome(status, state.timers.lastRow.get(timerIndex));
}

function checkChild(state: State, timerIndex: number, problems: string[]): void {
  const { timers } = state;
  if (timers.idOf(timerIndex) === undefined) {
    problems.push(`unused timer index ${timerIndex} has a leftover parent`);
    return;
  }

  // A child that has finished before may have been retried without its parent.
  const hasFinished = isFinishedStatus(timers.status.get(timerIndex)) || timers.lastRow.get(timerIndex) !== 0;
  if (hasFinished || timers.children.abandoned.has(timerIndex) || parentRunOf(state, timerIndex) !== undefined) return;
  problems.push(`job "${timers.idOf(timerIndex)}" is a child that no run is waiting for, but isn't marked abandoned`);
}
