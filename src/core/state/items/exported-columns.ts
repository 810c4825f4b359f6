import { Column } from "../column.ts";
import type { ItemTable } from "./item-table.ts";

/** An import gets these from an item's options, or counts them itself. */
const derivedColumns: ReadonlySet<string> = new Set<keyof ItemTable>([
  ...(["definition", "revision", "status", "anchorMs", "nextAtMs"] as const),
  ...(["liveRuns", "runningRuns", "waitingRuns", "historyCount", "lastRow"] as const),
]);

/** Returns the columns that an export copies as they are. It goes by their names, so a new one needs no change here. */
export function exportedColumnsOf(items: ItemTable): [name: string, column: Column][] {
  return Object.entries(items).filter(([name, field]) => field instanceof Column && !derivedColumns.has(name));
}
