/** A timer's most recent runs, for sparklines and typical durations. */

import type { LastRun } from "../../contract/results/dashboard-views.ts";
import { median } from "../../primitives/median.ts";
import { cached } from "../shared/aggregates.ts";
import type { QueryContext } from "../shared/query-context.ts";

const maxLastRuns = 20;
const maxCachedTimers = 2_000;

interface CachedRuns {
  /** The sequence number of the newest history row in `runs`. */
  readonly seq: number;
  readonly runs: readonly LastRun[];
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
export function peekLastRuns(
  context: QueryContext,
  timerId: string,
): { readonly runs: readonly LastRun[] | undefined; readonly isCurrent: boolean } {
  const { rowCount, lastRow } = historyOf(context, timerId);
  if (rowCount === 0) return { runs: [], isCurrent: true };
  const entry = cacheOf(context).get(timerId);
  return { runs: entry?.runs, isCurrent: entry?.seq === lastRow };
}

/** Returns the median duration of the runs that succeeded. */
export function typicalDurationMs(runs: readonly LastRun[]): number | undefined {
  return median(runs.flatMap(({ outcome, durationMs }) => (outcome === "SUCCEEDED" ? (durationMs ?? []) : [])));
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
