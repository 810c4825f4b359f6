/** Who paused and resumed a recurring timer, and when. Its history rows only have occurrences. */

import type { PauseChange } from "../../model/items/pause-change.ts";
import { decodeValue, encodeTrusted } from "../../values/encoded-value.ts";
import type { State } from "../state.ts";
import type { ItemTable } from "./item-table.ts";

/** An item keeps this many of its latest pauses and resumes. */
const maxPauseChanges = 20;

export function keepsPauseHistory(state: State, itemIndex: number): boolean {
  return state.format >= 8 && !state.isJob(itemIndex);
}

/** Returns an item's latest pauses and resumes, oldest first. */
export function pauseHistoryOf({ pauseHistories }: ItemTable, itemIndex: number): readonly PauseChange[] {
  return (decodeValue(pauseHistories.get(itemIndex)) as PauseChange[] | undefined) ?? [];
}

export function setPauseHistory(items: ItemTable, itemIndex: number, changes: readonly PauseChange[]): void {
  items.pauseHistories.set(itemIndex, changes.length === 0 ? null : encodeTrusted(changes.slice(-maxPauseChanges)));
}
