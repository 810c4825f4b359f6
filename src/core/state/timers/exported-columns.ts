import { Column } from "../column.ts";
import type { TimerTable } from "./timer-table.ts";

/** An import gets these from a timer's options, or counts them itself. */
const derivedColumns: ReadonlySet<string> = new Set<keyof TimerTable>([
  ...(["definition", "revision", "status", "anchorMs", "nextAtMs"] as const),
  ...(["liveRuns", "runningRuns", "waitingRuns", "historyCount", "lastRow"] as const),
]);

/** Returns the columns that an export copies as they are. It goes by their names, so a new one needs no change here. */
export function exportedColumnsOf(timers: TimerTable): [name: string, column: Column][] {
  return Object.entries(timers).filter(([name, field]) => field instanceof Column && !derivedColumns.has(name));
}
