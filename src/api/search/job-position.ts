/** The order of jobs in a list. A page's cursor is the position of its last job. */

import type { State } from "../../core/state/state.ts";
import { currentRunOf, type ItemStatus, isFinishedState } from "../../core/views/item-status.ts";
import type { Engine } from "../../engine/engine.ts";
import type { LiveTimerJob } from "../shared/timer-jobs.ts";

/** A job's place in its list. The fields are compared in this order, and lower sorts first. */
export interface Position {
  /** A waiting job's priority, or a finished one's last row, negated. */
  readonly tier: number;
  /** See `placeMsOf`. */
  readonly placeMs: number;
  /** See `rankOf`. */
  readonly rank: number;
  readonly itemIndex: number;
}

/** Returns the position of a job that's in memory. Waiting jobs are in the order in which their group starts them. */
export function positionOf(
  { state: engineState, scheduler }: Engine,
  itemIndex: number,
  { state, atMs }: ItemStatus,
  timerJob?: LiveTimerJob,
): Position {
  if (isFinishedState(state)) return finishedPosition(engineState.items.lastRow.get(itemIndex));
  const rank = rankOf(engineState, itemIndex, timerJob);
  const priority = state === "waiting" ? scheduler.router.priorityOf(itemIndex) : 0;
  return { tier: priority, placeMs: placeMsOf(engineState, itemIndex, { state, atMs }, timerJob), rank, itemIndex };
}

/** Returns the time that an unfinished job is sorted by. A reopened run gets its original place in line. */
export function placeMsOf(
  engineState: State,
  itemIndex: number,
  { state, atMs }: ItemStatus,
  timerJob?: LiveTimerJob,
): number {
  if (state !== "waiting") return atMs;

  const hasRun = timerJob === undefined && engineState.items.liveRuns.get(itemIndex) > 0;
  const run = hasRun ? currentRunOf(engineState, itemIndex) : timerJob?.run;
  return run?.isManual && run.state !== "retrying" ? run.scheduledAtMs : atMs;
}

/** Returns an unfinished job's position in a list of several states, which it keeps for as long as it's unfinished. */
export function mixedPosition(rank: number, itemIndex: number): Position {
  return { tier: Number.MIN_SAFE_INTEGER, placeMs: 0, rank: -rank, itemIndex };
}

/** Returns the number of the record that requested a job. An occurrence that hasn't started has none yet. */
export function rankOf({ items }: State, itemIndex: number, timerJob: LiveTimerJob | undefined): number {
  return timerJob === undefined ? items.rank.get(itemIndex) : (timerJob.run?.id ?? Number.MAX_SAFE_INTEGER);
}

/**
 * Returns the position of the finished job whose last history row is `seq`. It doesn't change when the job is evicted.
 */
export function finishedPosition(seq: number): Position {
  return { tier: -seq, placeMs: 0, rank: 0, itemIndex: 0 };
}

/** Orders positions, as for `Array.sort`. */
export function comparePositions(a: Position, b: Position): number {
  return a.tier - b.tier || a.placeMs - b.placeMs || a.rank - b.rank || a.itemIndex - b.itemIndex;
}
