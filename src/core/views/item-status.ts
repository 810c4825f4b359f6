/** Decides which state a job or timer is in. Every view, count, filter, and health check starts from `statusOf`. */

import type { LoggedError } from "../model/runs/logged-error.ts";
import {
  type FinishedState,
  finishedStateOf,
  finishedStates,
  isFinishedStatus,
  outcomeOf,
  Status,
} from "../model/runs/outcome.ts";
import { isBackingOff, type Run } from "../model/runs/run.ts";
import { jitterOf } from "../plan/recurrence.ts";
import { isReboot } from "../state/items/definition-table.ts";
import type { State } from "../state/state.ts";
import type { JobHold, RunView, TimerState } from "./views.ts";

export interface ItemStatus<Name = Exclude<TimerState, "orphaned">> {
  readonly state: Name;
  /**
   * When the next attempt is due, when the running one started, or when the last one finished. It's 0 for a `@reboot` timer
   * that's waiting for the next start.
   */
  readonly atMs: number;
}

/** Returns a job's or timer's status at `nowMs`, according to the log. */
export function statusOf(state: State, itemIndex: number, nowMs: number): ItemStatus {
  const { items } = state;
  if (items.runningRuns.get(itemIndex) > 0) return runStatusOf(currentRunOf(state, itemIndex) as Run, nowMs);

  const status = items.status.get(itemIndex);
  const nextAtMs = items.nextAtMs.get(itemIndex);
  if (status === Status.PAUSED) return { state: "paused", atMs: nextAtMs || items.createdAtMs.get(itemIndex) };
  if (state.dependencies.isBlocked(itemIndex) && state.earlierRunOf(itemIndex) === undefined)
    return { state: "blocked", atMs: nextAtMs || runStatusOf(currentRunOf(state, itemIndex) as Run, nowMs).atMs };

  if (items.liveRuns.get(itemIndex) > 0) {
    // Waiting runs are in line behind any that's retrying, snoozed, or moved.
    const runs = state.runs.ofItem(itemIndex);
    const delayed = runs.filter((run) => run.state === "retrying");
    const statuses = (delayed.length > 0 ? delayed : runs).map((run) => runStatusOf(run, nowMs));
    return statuses.reduce((first, other) => (other.atMs < first.atMs ? other : first));
  }

  if (isFinishedStatus(status)) return { state: finishedStateOf(status), atMs: finishedAtMsOf(state, itemIndex) };
  if (nextAtMs !== 0) return occurrenceStatusOf(state, itemIndex, nowMs);
  if (isReboot(state.definitionOf(itemIndex)) && state.runsLeftOf(itemIndex) > 0)
    return { state: "scheduled", atMs: 0 };

  // A schedule with no occurrences left, or a timer that has run its `times`.
  const wasMissed = outcomeOf(items.lastOutcome.get(itemIndex)) === "MISSED";
  return { state: wasMissed ? "missed" : "completed", atMs: finishedAtMsOf(state, itemIndex) };
}

/** Returns the status of one unfinished run. Once its backoff has elapsed, it's `waiting`. */
export function runStatusOf(run: Run, nowMs: number): ItemStatus<RunView["state"]> {
  if (run.state === "waiting") return { state: "waiting", atMs: waitingSinceMs(run) };
  if (run.state !== "retrying") return { state: "running", atMs: run.startedAtMs };
  if (run.retryAtMs <= nowMs) return { state: "waiting", atMs: run.retryAtMs };
  return { state: isBackingOff(run) ? "retrying" : "scheduled", atMs: run.retryAtMs };
}

/**
 * Returns the hold that a job is waiting out, given its state and its run. A job that has been woken or paused keeps its
 * hold, but isn't held.
 */
export function holdOf(state: TimerState, run: Run | undefined): JobHold | undefined {
  return state === "scheduled" ? run?.metadata?.hold : undefined;
}

/** Returns the status of an item's next occurrence, which isn't a run yet. */
export function occurrenceStatusOf(
  state: State,
  itemIndex: number,
  nowMs: number,
): ItemStatus<"paused" | "blocked" | "waiting" | "scheduled"> {
  const dueMs = occurrenceDueMsOf(state, itemIndex);
  if (state.items.status.get(itemIndex) === Status.PAUSED) return { state: "paused", atMs: dueMs };
  if (state.dependencies.isBlocked(itemIndex)) return { state: "blocked", atMs: dueMs };
  return { state: dueMs <= nowMs ? "waiting" : "scheduled", atMs: dueMs };
}

/** Returns when an item's next occurrence is due, including its jitter. */
export function occurrenceDueMsOf(state: State, itemIndex: number): number {
  const nextAtMs = state.items.nextAtMs.get(itemIndex);
  return nextAtMs + jitterOf(state, itemIndex, nextAtMs);
}

/**
 * Whether a recurring timer's next occurrence becomes a job as soon as it's due. One that's behind another run may yet
 * be skipped.
 */
export function isOccurrenceOpen(state: State, itemIndex: number): boolean {
  const { nextAtMs, status, liveRuns } = state.items;
  if (nextAtMs.get(itemIndex) === 0 || status.get(itemIndex) !== Status.ACTIVE) return false;
  if (state.isLeftOver?.(itemIndex)) return false;
  return liveRuns.get(itemIndex) === 0 || state.definitionOf(itemIndex).overlap === "allow";
}

/** Only the history knows when a job that never ran was cancelled or missed. */
function finishedAtMsOf({ items }: State, itemIndex: number): number {
  return Math.max(items.lastFinishedAtMs.get(itemIndex), items.createdAtMs.get(itemIndex));
}

/** Whether jobs and timers in this state have finished. */
export function isFinishedState(state: TimerState): state is FinishedState {
  return (finishedStates as readonly TimerState[]).includes(state);
}

/**
 * Returns when a run's first attempt came due. A reopened run keeps its original scheduled time, but has only waited
 * since the retry.
 */
export function waitingSinceMs({
  isManual,
  scheduledAtMs,
  dueAtMs,
}: Pick<Run, "isManual" | "scheduledAtMs" | "dueAtMs">): number {
  return isManual ? dueAtMs : Math.min(scheduledAtMs, dueAtMs);
}

/** Returns an item's running run, or else its oldest unfinished one. */
export function currentRunOf({ runs }: State, itemIndex: number): Run | undefined {
  const live = runs.ofItem(itemIndex);
  return live.find(({ state }) => state === "running") ?? live[0];
}

/**
 * Returns a job's current run if it kept its own payload when a later request arrived. Views describe that run, since
 * it's the one that the handler gets.
 */
export function pinnedRunOf(state: State, itemIndex: number): Run | undefined {
  const run = currentRunOf(state, itemIndex);
  return run?.payload && state.isJob(itemIndex) ? run : undefined;
}

/** Whether a job has a request that's waiting for its current run to finish. */
export function hasFollowUp({ items }: State, itemIndex: number): boolean {
  return items.liveRuns.get(itemIndex) > 1 || items.nextAtMs.get(itemIndex) !== 0;
}

/** Returns the error from an item's latest failed attempt. A job's error belongs to its current or last run. */
export function lastErrorOf(state: State, itemIndex: number): LoggedError | undefined {
  const { status, lastErrors } = state.items;
  const error = currentRunOf(state, itemIndex)?.failures?.latest().error;
  const isPendingJob = state.isJob(itemIndex) && !isFinishedStatus(status.get(itemIndex));
  return isPendingJob ? error : (error ?? lastErrors.get(itemIndex));
}
