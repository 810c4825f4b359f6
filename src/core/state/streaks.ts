/**
 * What each task and timer has tried since it last succeeded. A run only knows its own attempts, so this is what dates
 * an outage, and what reveals one whose runs keep being replaced. `apply` never bases a decision on streaks, so the
 * state digest leaves them out.
 */

import { chargedInterruptionsOf, type Run } from "../model/runs/run.ts";
import { queueKey } from "../policy/queue.ts";
import type { State, StreakKey } from "./state.ts";

/** Beyond this many streaks, the least recently extended one is dropped. */
const maxStreaks = 10_000;

/**
 * Call when an attempt ends in a snooze, a failure, or a crash that the run survives, but before the run has counted a
 * snooze.
 */
export function extendStreak(state: State, atMs: number, run: Run, setback: "snooze" | "failure" | "crash"): void {
  const { streaks } = state;
  const crashCount = chargedInterruptionsOf(run);
  // A single crash interrupts healthy runs too.
  if (setback === "crash" && crashCount < 2) return;
  if (state.definitionOf(run.timerIndex).notification !== undefined) return;

  const isFirstAttempt = run.attempt - run.interruptions <= 1 && run.metadata?.snoozeCount === undefined;
  const isNewRun = isFirstAttempt && crashCount <= 2;
  const key = streakKeyOf(state, run.timerIndex);
  const before = streaks.get(key);

  streaks.delete(key);
  streaks.set(key, {
    sinceMs: Math.min(atMs, before?.sinceMs ?? atMs),
    lastAtMs: atMs,
    failureCount: (before?.failureCount ?? 0) + Number(setback !== "snooze"),
    snoozeCount: (before?.snoozeCount ?? 0) + Number(setback === "snooze"),
    runCount: (before?.runCount ?? 0) + Number(isNewRun),
    lastRunStartedAtMs: isNewRun ? run.startedAtMs : (before?.lastRunStartedAtMs ?? 0),
    lastTimer: run.timer,
  });
  if (streaks.size > maxStreaks) streaks.delete(streaks.first() as StreakKey);
}

/** Call when a run succeeds. */
export function endStreak(state: State, run: Run): void {
  if (state.streaks.size > 0) state.streaks.delete(streakKeyOf(state, run.timerIndex));
}

/**
 * Call when a run's cursor changes. Snoozing between pages is healthy, but failures still count, since every job may
 * fail at a later step.
 */
export function endSnoozeStreak(state: State, run: Run): void {
  if (state.streaks.get(streakKeyOf(state, run.timerIndex))?.failureCount === 0) endStreak(state, run);
}

function streakKeyOf(state: State, timerIndex: number): StreakKey {
  const { target, notification } = state.definitionOf(timerIndex);
  return target.kind === "task" && notification === undefined && state.isJob(timerIndex)
    ? queueKey(state.timers.tenantOf(timerIndex), target.task)
    : state.timers.reference(timerIndex);
}
