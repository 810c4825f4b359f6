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
import type { State } from "../state/state.ts";
import { isReboot } from "../state/timers/definition-table.ts";
import type { RunView, TimerState } from "./views.ts";

export interface TimerStatus<Name = Exclude<TimerState, "orphaned">> {
  readonly state: Name;
  /**
   * When the next attempt is due, when the running one started, or when the last one finished. It's 0 for a `@reboot` timer
   * that's waiting for the next start.
   */
  readonly atMs: number;
}

/** The `delayedBy` of a timer that a worker's code once declared, and that starts no jobs without it. */
export const undeclaredDelay = "no running process declares this timer";

/** Returns a job's or timer's status at `nowMs`, according to the log. */
export function statusOf(state: State, timerIndex: number, nowMs: number): TimerStatus {
  const { timers } = state;
  if (timers.runningRuns.get(timerIndex) > 0) return runStatusOf(currentRunOf(state, timerIndex) as Run, nowMs);

  const status = timers.status.get(timerIndex);
  const nextAtMs = timers.nextAtMs.get(timerIndex);
  if (status === Status.PAUSED) return { state: "paused", atMs: nextAtMs || timers.createdAtMs.get(timerIndex) };
  if (state.dependencies.isBlocked(timerIndex) && state.earlierRunOf(timerIndex) === undefined)
    return { state: "blocked", atMs: nextAtMs || runStatusOf(currentRunOf(state, timerIndex) as Run, nowMs).atMs };

  if (timers.liveRuns.get(timerIndex) > 0) {
    // Waiting runs are in line behind any that's retrying, snoozed, or moved.
    const runs = state.runs.ofTimer(timerIndex);
    const delayed = runs.filter((run) => run.state === "retrying");
    const statuses = (delayed.length > 0 ? delayed : runs).map((run) => runStatusOf(run, nowMs));
    return statuses.reduce((first, other) => (other.atMs < first.atMs ? other : first));
  }

  if (isFinishedStatus(status)) return { state: finishedStateOf(status), atMs: finishedAtMsOf(state, timerIndex) };
  if (nextAtMs !== 0) return occurrenceStatusOf(state, timerIndex, nowMs);
  if (isReboot(state.definitionOf(timerIndex)) && state.runsLeftOf(timerIndex) > 0)
    return { state: "scheduled", atMs: 0 };

  // A schedule with no occurrences left, or a timer that has run its `times`.
  const wasMissed = outcomeOf(timers.lastOutcome.get(timerIndex)) === "MISSED";
  return { state: wasMissed ? "missed" : "completed", atMs: finishedAtMsOf(state, timerIndex) };
}

/** Returns the status of one unfinished run. Once its backoff has elapsed, it's `waiting`. */
export function runStatusOf(run: Run, nowMs: number): TimerStatus<RunView["state"]> {
  if (run.state === "waiting") return { state: "waiting", atMs: waitingSinceMs(run) };
  if (run.state !== "retrying") return { state: "running", atMs: run.startedAtMs };
  if (run.retryAtMs <= nowMs) return { state: "waiting", atMs: run.retryAtMs };
  return { state: isBackingOff(run) ? "retrying" : "scheduled", atMs: run.retryAtMs };
}

/** Returns the status of a timer's next occurrence, which isn't a run yet. */
export function occurrenceStatusOf(
  state: State,
  timerIndex: number,
  nowMs: number,
): TimerStatus<"paused" | "blocked" | "waiting" | "scheduled"> {
  const nextAtMs = state.timers.nextAtMs.get(timerIndex);
  const dueMs = nextAtMs + jitterOf(state, timerIndex, nextAtMs);
  if (state.timers.status.get(timerIndex) === Status.PAUSED) return { state: "paused", atMs: dueMs };
  if (state.dependencies.isBlocked(timerIndex)) return { state: "blocked", atMs: dueMs };
  return { state: dueMs <= nowMs ? "waiting" : "scheduled", atMs: dueMs };
}

/**
 * Whether a recurring timer's next occurrence becomes a job as soon as it's due. One that's behind another run may yet
 * be skipped.
 */
export function isOccurrenceOpen(state: State, timerIndex: number): boolean {
  const { nextAtMs, status, liveRuns } = state.timers;
  if (nextAtMs.get(timerIndex) === 0 || status.get(timerIndex) !== Status.ACTIVE) return false;
  if (state.isLeftOver?.(timerIndex)) return false;
  return liveRuns.get(timerIndex) === 0 || state.definitionOf(timerIndex).overlap === "allow";
}

/** Only the history knows when a job that never ran was cancelled or missed. */
function finishedAtMsOf({ timers }: State, timerIndex: number): number {
  return Math.max(timers.lastFinishedAtMs.get(timerIndex), timers.createdAtMs.get(timerIndex));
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

/** Returns a timer's running run, or else its oldest unfinished one. */
export function currentRunOf({ runs }: State, timerIndex: number): Run | undefined {
  const live = runs.ofTimer(timerIndex);
  return live.find(({ state }) => state === "running") ?? live[0];
}

/**
 * Returns a job's current run if it kept its own payload when a later request arrived. Views describe that run, since
 * it's the one that the handler gets.
 */
export function pinnedRunOf(state: State, timerIndex: number): Run | undefined {
  const run = currentRunOf(state, timerIndex);
  return run?.payload && state.isJob(timerIndex) ? run : undefined;
}

/** Whether a job has a request that's waiting for its current run to finish. */
export function hasFollowUp({ timers }: State, timerIndex: number): boolean {
  return timers.liveRuns.get(timerIndex) > 1 || timers.nextAtMs.get(timerIndex) !== 0;
}

/** Returns the error from a timer's latest failed attempt. */
export function lastErrorOf(state: State, timerIndex: number): LoggedError | undefined {
  return currentRunOf(state, timerIndex)?.failures?.latest().error ?? state.timers.lastErrors.get(timerIndex);
}
