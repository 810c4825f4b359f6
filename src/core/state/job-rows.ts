import type { JobRows } from "../model/runs/history.ts";
import type { State } from "./state.ts";

/** A job that was enqueued again after its eviction has both an item and a tombstone. */
export function jobRowsOf({ items, tombstones }: State, id: string): JobRows {
  const evicted = tombstones.get(id) ?? { rowCount: 0, lastRow: 0 };
  const itemIndex = items.indexOf(id);
  if (itemIndex === undefined) return evicted;

  return {
    rowCount: evicted.rowCount + items.historyCount.get(itemIndex),
    lastRow: Math.max(evicted.lastRow, items.lastRow.get(itemIndex)),
  };
}

/** Call before a job or timer is removed or forgotten. See `Staleness.lateRemovals`. */
export function noteLateRemoval(state: State, id: string): void {
  state.staleness.lateRemovals?.getOrInsert(id, jobRowsOf(state, id));
}
