/** Reads history synchronously, for states whose rows are all in memory. */

import type { FinishedRun, HistoryFilter } from "../../src/core/model/runs/history.ts";
import type { State } from "../../src/core/state/state.ts";
import { type BlockRows, createRowFinder, decodeBlockRows } from "../../src/history/block.ts";
import { RecentBlocks } from "../../src/history/recent-blocks.ts";
import { blockFilterOf, seriesNames } from "../../src/history/summary.ts";

/** Returns the matching rows, newest first. Call `RecentBlocks.of(state)` before any rows are added. */
export function recentRows(state: State, filter: HistoryFilter = {}): FinishedRun[] {
  const recent = RecentBlocks.of(state);
  const finder = createRowFinder(filter, blockFilterOf(filter), { nowMs: 0, ageMs: 0 });
  const find = (rows: BlockRows | undefined): FinishedRun[] =>
    rows === undefined ? [] : finder(rows, Number.POSITIVE_INFINITY);
  const closed = recent.waiting.flatMap((block) => find(decodeBlockRows(block)));
  const open = seriesNames.flatMap((series) => find(recent.openBlockOf(series)?.rows));
  return [...closed, ...open].sort((a, b) => b.seq - a.seq);
}
