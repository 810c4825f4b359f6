/** A timer's most recent runs, for sparklines and typical durations. */

import type { LastRun } from "../../contract/results/dashboard-views.ts";
import { maxLastRuns } from "../../contract/text/history-text.ts";
import { systemClock } from "../../system/system.ts";
import { TimeSlice } from "../../system/time-slice.ts";
import { cached, type Deadline } from "../shared/aggregates.ts";
import type { QueryContext } from "../shared/query-context.ts";
import type { Scope } from "./groups.ts";

const maxCachedTimers = 2_000;
/** Even past its deadline, a request reads the last runs of this many uncached timers, so that polling makes progress. */
const minHistoryReads = 10;

interface CachedRuns {
  /** The sequence number of the newest history row in `runs`. */
  readonly seq: number;
  readonly runs: readonly LastRun[];
}

/** Past the deadline, this falls back on cached runs, so that rows already on screen don't hold up the others. */
export async function readLastRuns(context: QueryContext, scope: Scope, ids: readonly string[], deadline: Deadline) {
  const timeSlice = new TimeSlice(systemClock());
  const runs = new Map<string, readonly LastRun[] | undefined>();
  let isComplete = true;
  let lateReads = 0;

  for (const id of ids) {
    const cached = peekLastRuns(context, scope.idOf(id));
    const canRead = !deadline.isExpired || (cached.runs === undefined && lateReads++ < minHistoryReads);
    runs.set(id, canRead ? await lastRunsOf(context, scope.idOf(id)) : cached.runs);
    isComplete &&= canRead || cached.isCurrent;
    if (timeSlice.isOver) await timeSlice.next();
  }

  return { runs, isComplete };
}

/** Returns a timer's last 20 runs, oldest first. They're cached, so the next call reads only new history rows. */
export async function lastRunsOf(context: QueryContext, timerId: string): Promise<readonly LastRun[]> {
  const { rowCount, lastRow } = historyOf(context, timerId);
  if (rowCount === 0) return [];

  const cache = cacheOf(context);
  const previous = cache.get(timerId) ?? { seq: 0, runs: [] };
  if (previous.seq === lastRow) return previous.runs;

  const wanted = Math.min(maxLastRuns, rowCount);
  const newer: LastRun[] = [];
  for await (const { rows } of context.history.read({ timerId, above: previous.seq, below: lastRow + 1 })) {
    for (const row of rows.slice(0, maxLastRuns)) {
      const { outcome, startedAtMs, durationUs } = row;
      const reason = outcome === "MISSED" ? row.detail?.reason : undefined;
      newer.unshift({ outcome, reason, durationMs: startedAtMs === 0 ? undefined : durationUs / 1_000 });
    }
    if (newer.length >= wanted) break;
  }

  const runs = [...previous.runs, ...newer].slice(-wanted);
  if (cache.size >= maxCachedTimers) cache.clear();
  cache.set(timerId, { seq: lastRow, runs });
  return runs;
}

/** Returns what's known without reading the history. `runs` is undefined if the timer has runs, but none are cached. */
function peekLastRuns(
  context: QueryContext,
  timerId: string,
): { readonly runs: readonly LastRun[] | undefined; readonly isCurrent: boolean } {
  const { rowCount, lastRow } = historyOf(context, timerId);
  if (rowCount === 0) return { runs: [], isCurrent: true };
  const entry = cacheOf(context).get(timerId);
  return { runs: entry?.runs, isCurrent: entry?.seq === lastRow };
}

function historyOf({ engine }: QueryContext, timerId: string): { readonly rowCount: number; readonly lastRow: number } {
  const { items, tombstones } = engine.state;
  const itemIndex = items.indexOf(timerId);
  if (itemIndex === undefined) return tombstones.get(timerId) ?? { rowCount: 0, lastRow: 0 };
  return { rowCount: items.historyCount.get(itemIndex), lastRow: items.lastRow.get(itemIndex) };
}

function cacheOf({ engine }: QueryContext): Map<string, CachedRuns> {
  return cached(engine, null, ["last runs"], () => new Map());
}
