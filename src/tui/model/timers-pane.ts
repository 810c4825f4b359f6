/** Windowing and cursor movement for the timer list. */

import { timerConditions } from "../../core/views/timer-condition.ts";
import type { TimerCondition } from "../../core/views/views.ts";
import type { TimerListRow, TimerSort, TimersQuery, TimersWindow } from "../source.ts";
import { type Model, type TimersPane, timerRows } from "./model.ts";

/** The sort orders that `s` cycles through. */
export const timerSorts: readonly TimerSort[] = ["id", "next", "last", "duration", "state"];
/** The filters that `f` cycles through. Undefined means all timers. */
export const filterConditions: readonly (TimerCondition | undefined)[] = [undefined, ...timerConditions];
/** The most rows the scheduler returns per request. */
const maxWindowRows = 500;

/** Returns the query for the window to load: about three screens of rows, centered on the visible one. */
export function timersQuery(model: Model): TimersQuery {
  const { sort, descending, filter, condition, anchor } = model.timers;
  const visible = timerRows(model);
  const limit = windowRows(visible);
  const aboveAnchor = anchor === "end" ? limit : rowsAbove(visible);
  const before = anchor === undefined ? 0 : aboveAnchor;
  return { sort, descending, match: filter, condition, cursor: anchor, before, limit };
}

/** How many rows to load above the visible ones. */
function rowsAbove(visible: number): number {
  return Math.max(0, (windowRows(visible) - visible) >> 1);
}

function windowRows(visible: number): number {
  return Math.min(maxWindowRows, 3 * visible);
}

/** Whether two queries are identical. */
export function isSameQuery(a: TimersQuery, b: TimersQuery): boolean {
  return JSON.stringify(a) === JSON.stringify(b);
}

export function visibleTimers(model: Model): readonly TimerListRow[] {
  const { rows, top } = model.timers;
  return rows.slice(top, top + timerRows(model));
}

/** Replaces the loaded window, keeping the selected timer on the same screen line if possible. */
export function withWindow(model: Model, { rows, offset, total }: Omit<TimersWindow, "scanMs">): TimersPane {
  const pane = model.timers;
  const line = pane.cursor - pane.top;
  const found = rows.findIndex(({ id }) => id === pane.selectedId);
  const isAtStart = pane.anchor === undefined && pane.offset + pane.top === 0;
  const previousIndex = pane.offset + pane.cursor - offset;
  const fallbackIndex = pane.anchor === "end" ? rows.length - 1 : previousIndex;
  const cursor = clamp(found >= 0 ? found : fallbackIndex, 0, rows.length - 1);

  const visible = timerRows(model);
  const top = isAtStart && cursor < visible ? 0 : clamp(cursor - line, 0, rows.length - visible);
  return clampCursor({ ...pane, rows, offset, total, cursor, top, isLoaded: true }, visible);
}

/** Moves the cursor by `by` rows, and re-anchors the window if that gets close to its edge. */
export function moveCursor(model: Model, by: number): TimersPane {
  const pane = model.timers;
  const visible = timerRows(model);
  const cursor = clamp(pane.cursor + by, 0, pane.rows.length - 1);
  const top = clamp(pane.top, cursor - visible + 1, cursor);
  return recenter(clampCursor({ ...pane, cursor, top }, visible), visible);
}

/** Jumps to the start or end of the list. */
export function jumpTo(model: Model, to: "start" | "end"): TimersPane {
  const pane = model.timers;
  const isLoadedThere = to === "start" ? pane.offset === 0 : pane.offset + pane.rows.length >= pane.total;
  const cursor = to === "start" ? 0 : pane.rows.length - 1;
  const visible = timerRows(model);
  const anchor = to === "start" ? undefined : "end";
  const anchored = { ...pane, anchor };

  if (!isLoadedThere) {
    const offset = to === "start" ? 0 : pane.offset;
    return { ...anchored, offset, selectedId: undefined, cursor, top: Math.max(0, cursor - visible + 1) };
  }
  return clampCursor({ ...anchored, cursor, top: Math.max(0, cursor - visible + 1) }, visible);
}

/** Applies a new sort or filter, and resets to the top of the list. */
export function resetList(pane: TimersPane, change: Partial<TimersPane>): TimersPane {
  return {
    ...pane,
    ...change,
    anchor: undefined,
    top: 0,
    cursor: 0,
    offset: 0,
    selectedId: undefined,
    isLoaded: false,
  };
}

/** Clamps the cursor to a loaded row, and scrolls that row into view. */
function clampCursor(pane: TimersPane, visible: number): TimersPane {
  const cursor = clamp(pane.cursor, 0, pane.rows.length - 1);
  const lowest = Math.max(0, pane.rows.length - visible);
  const top = clamp(clamp(pane.top, cursor - visible + 1, cursor), 0, lowest);
  return { ...pane, cursor, top, selectedId: pane.rows[cursor]?.id };
}

/** Re-anchors the window on the visible rows when they're near its edge and there's more to load. */
function recenter(pane: TimersPane, visible: number): TimersPane {
  const { top, rows, offset, total } = pane;
  const hasMoreAbove = offset > 0 && top < visible / 2;
  const hasMoreBelow = offset + rows.length < total && rows.length - top - visible < visible / 2;
  const anchor = rows[top]?.cursor;
  if ((!hasMoreAbove && !hasMoreBelow) || anchor === undefined) return pane;
  // Don't anchor at the top of the list, so that rows inserted there show up.
  return { ...pane, anchor: offset + top <= rowsAbove(visible) ? undefined : anchor };
}

function clamp(value: number, min: number, max: number): number {
  return Math.max(min, Math.min(value, Math.max(min, max)));
}
