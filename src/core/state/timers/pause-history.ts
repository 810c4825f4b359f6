/** Who paused and resumed a recurring timer, and when. Its history rows only have occurrences. */

import type { PauseChange } from "../../model/timers/pause-change.ts";
import { decodeValue, encodeTrusted } from "../../values/encoded-value.ts";
import type { State } from "../state.ts";
import type { TimerTable } from "./timer-table.ts";

/** A timer keeps this many of its latest pauses and resumes. */
const maxPauseChanges = 20;

export function keepsPauseHistory(state: State, timerIndex: number): boolean {
  return state.format >= 8 && !state.isJob(timerIndex);
}

/** Returns a timer's latest pauses and resumes, oldest first. */
export function pauseHistoryOf({ pauseHistories }: TimerTable, timerIndex: number): readonly PauseChange[] {
  return (decodeValue(pauseHistories.get(timerIndex)) as PauseChange[] | undefined) ?? [];
}

export function setPauseHistory(timers: TimerTable, timerIndex: number, changes: readonly PauseChange[]): void {
  timers.pauseHistories.set(timerIndex, changes.length === 0 ? null : encodeTrusted(changes.slice(-maxPauseChanges)));
}
