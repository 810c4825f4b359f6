/** The overlap policy: how a live run of a timer affects the timer's next occurrence and other runs. */

import type { TimerDefinition } from "../core/definition.ts";
import { isFixedDelay } from "../core/recurrence.ts";
import type { Run } from "../core/run.ts";
import type { State } from "../core/state/state.ts";
import { isOneShot } from "../core/timer-kind.ts";

/**
 * Whether a live run delays the timer's next occurrence, due at `dueMs`. An occurrence that was due before the run
 * began does not overlap with it.
 */
export function isDelayedByRun(state: State, slot: number, definition: TimerDefinition, dueMs: number): boolean {
  const { timers } = state;
  if (timers.liveRuns.get(slot) === 0) return false;
  if (definition.overlap === "delay") return true;
  if (definition.overlap !== "allow") return dueMs < timers.lastDueAtMs.get(slot);
  return !hasOwnRoom(state, slot, definition);
}

/** Due times from `dueMs` up to this time overlap with another run and are skipped; -1 if none does. */
export function coveredUntilMs(
  state: State,
  slot: number,
  definition: TimerDefinition,
  dueMs: number,
  nowMs: number,
): number {
  const { timers } = state;
  const isLive = timers.liveRuns.get(slot) > 0;
  switch (definition.overlap) {
    case "delay":
      // A one-shot that was scheduled again during its run is due once, after that run.
      return isFixedDelay(definition) || isOneShot(definition) ? -1 : busyUntilMs(state, slot, dueMs, nowMs);
    case "skip":
      return isLive ? nowMs : busyUntilMs(state, slot, dueMs, nowMs);
    case "queue":
      return isLive && timers.waitingRuns.get(slot) > 0 ? nowMs : -1;
    default:
      return -1;
  }
}

/** Occurrences that became due during a run overlap with it, even if the run has ended since. */
function busyUntilMs(state: State, slot: number, dueMs: number, nowMs: number): number {
  const { timers } = state;
  return dueMs < timers.lastDueAtMs.get(slot) ? -1 : Math.min(nowMs, timers.busyUntilMs.get(slot));
}

/** Whether other runs of the timer allow a waiting or retrying run to begin. `startingCount`: how many of them are about to begin. */
export function mayBegin(state: State, run: Run, startingCount: number): boolean {
  const { timers } = state;
  const { slot } = run;
  const definition = state.definitionOf(slot);
  if (definition.overlap === "allow") return hasOwnRoom(state, slot, definition, startingCount);
  if (startingCount > 0) return false;
  if (run.state === "retrying") return timers.runningRuns.get(slot) === 0;
  return timers.liveRuns.get(slot) === timers.waitingRuns.get(slot);
}

/** Whether the timer's own `concurrency`, under `allow`, permits one more attempt. */
export function hasOwnRoom(state: State, slot: number, definition: TimerDefinition, startingCount = 0): boolean {
  return definition.concurrency === 0 || state.timers.runningRuns.get(slot) + startingCount < definition.concurrency;
}
