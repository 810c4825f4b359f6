/** Who paused and resumed a timer, and when. Its history rows only have occurrences. */

import type { PauseChange } from "../../model/items/pause-change.ts";
import { Status } from "../../model/runs/outcome.ts";
import { decodeValue, encodeTrusted } from "../../values/encoded-value.ts";
import type { State } from "../state.ts";
import { hasExternalTarget } from "./definition-table.ts";
import type { ItemTable } from "./item-table.ts";

/** An item keeps this many of its latest pauses and resumes. */
const maxPauseChanges = 20;

const pauseHistorySinceFormat = 8;
const oneTimePausesSinceFormat = 9;

/** The `by` of the pauses that a copy of the data begins with. */
export const pausedByCopy = "kron:copy";

export function keepsPauseHistory(state: State, itemIndex: number): boolean {
  if (!state.isJob(itemIndex)) return state.format >= pauseHistorySinceFormat;
  return state.format >= oneTimePausesSinceFormat && hasExternalTarget(state.definitionOf(itemIndex));
}

/** Whether the timer is still paused because this copy of the data inherited it. */
export function isPausedByCopy({ items }: State, itemIndex: number): boolean {
  if (items.status.get(itemIndex) !== Status.PAUSED) return false;

  const latest = pauseHistoryOf(items, itemIndex).at(-1);
  return latest?.action === "paused" && latest.by === pausedByCopy;
}

/** Returns when a recurring timer was last resumed, or 0. */
export function resumedAtMsOf(state: State, itemIndex: number): number {
  if (state.isJob(itemIndex)) return 0;
  return pauseHistoryOf(state.items, itemIndex).findLast(({ action }) => action === "resumed")?.atMs ?? 0;
}

/** Returns an item's latest pauses and resumes, oldest first. */
export function pauseHistoryOf({ pauseHistories }: ItemTable, itemIndex: number): readonly PauseChange[] {
  return (decodeValue(pauseHistories.get(itemIndex)) as PauseChange[] | undefined) ?? [];
}

export function setPauseHistory(items: ItemTable, itemIndex: number, changes: readonly PauseChange[]): void {
  items.pauseHistories.set(itemIndex, changes.length === 0 ? null : encodeTrusted(changes.slice(-maxPauseChanges)));
}
