/** Occurrences that are due and have no outcome yet: those that never became a run, and runs that have not ended. */

import type { RecurrenceOf } from "../checks/verify-timers.ts";
import { Status } from "../model/outcome.ts";
import type { Run } from "../model/run.ts";
import type { State } from "../state/state.ts";
import { passedUntil } from "./misfire.ts";
import { isFixedDelay, jitterOf } from "./recurrence.ts";

/** Due occurrences of one timer that have not become runs. */
export interface DueOccurrences {
  readonly slot: number;
  readonly timerId: string;
  /** The scheduled times of the first and the last, and how many there are. */
  readonly firstAtMs: number;
  readonly lastAtMs: number;
  readonly count: number;
  readonly isPaused: boolean;
  /** Whether a run of the timer is under way, for which they wait. */
  readonly hasLiveRun: boolean;
}

/** Pending occurrences and runs: the first `limit` of each kind, and the total numbers. */
export interface Pending {
  readonly due: readonly DueOccurrences[];
  readonly runs: readonly Run[];
  readonly dueTimerCount: number;
  readonly runCount: number;
}

/** Finds what has no outcome at `nowMs`. A schedule that this machine cannot compute counts as one occurrence. */
export function findPending(state: State, nowMs: number, recurrenceOf: RecurrenceOf, limit: number): Pending {
  const due: DueOccurrences[] = [];
  let dueTimerCount = 0;
  for (let slot = 0; slot < state.timers.slotCount; slot++) {
    const timerId = state.timers.idOf(slot);
    if (timerId === undefined || !isDue(state, slot, nowMs)) continue;
    dueTimerCount += 1;
    if (due.length < limit) due.push(describeDue(state, slot, timerId, nowMs, recurrenceOf));
  }
  const runs: Run[] = [];
  for (const run of state.runs.values()) {
    if (runs.length === limit) break;
    runs.push(run);
  }
  return { due, runs, dueTimerCount, runCount: state.runs.size };
}

function isDue(state: State, slot: number, nowMs: number): boolean {
  const nextMs = state.timers.nextAtMs.get(slot);
  return nextMs !== 0 && nextMs + jitterOf(state, slot, nextMs) <= nowMs;
}

function describeDue(
  state: State,
  slot: number,
  timerId: string,
  nowMs: number,
  recurrenceOf: RecurrenceOf,
): DueOccurrences {
  const { timers } = state;
  const definition = state.definitionOf(slot);
  const firstAtMs = timers.nextAtMs.get(slot);
  const untilMs = nowMs - jitterOf(state, slot, firstAtMs);
  const isPaused = timers.status.get(slot) === Status.PAUSED;
  const hasLiveRun = timers.liveRuns.get(slot) > 0;
  const one = { firstAtMs, lastAtMs: firstAtMs, count: 1 };
  const passed = isFixedDelay(definition) ? one : (passedOrOne() ?? one);
  return { slot, timerId, ...passed, isPaused, hasLiveRun };

  function passedOrOne() {
    try {
      return passedUntil(recurrenceOf(timerId, definition, timers.anchorMs.get(slot)), firstAtMs, untilMs);
    } catch {
      // The number of occurrences is unknown, as this machine does not know the zone.
      return undefined;
    }
  }
}
