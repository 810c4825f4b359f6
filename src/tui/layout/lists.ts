/** Renders the list views: timers and search results. */

import type { RunOutcome } from "../../core/model/runs/outcome.ts";
import { formatCount, formatElapsed, pluralize } from "../../text/format.ts";
import { toneOf } from "../../text/palette.ts";
import { displayWidth } from "../../text/width.ts";
import { type Model, stateLabel, timerRows } from "../model/model.ts";
import type { TimerInfo } from "../source.ts";
import {
  cell,
  clockTime,
  countdown,
  dayTime,
  listRow,
  type Row,
  row,
  rowText,
  type Span,
  shortDuration,
} from "./row.ts";

type TimerWidths = Readonly<Record<"id" | "state" | "schedule" | "next" | "last" | "took" | "outcomes", number>>;

const sortTitles: Readonly<Record<Model["timers"]["sort"], string>> = {
  id: "by ID",
  next: "by next run",
  last: "by last run",
  duration: "by duration",
  state: "by state",
};

/** Renders the Timers view. */
export function timersRows(model: Model, columns: number, height: number): Row[] {
  const { timers } = model;
  const { rows, top, cursor, isLoaded, total } = timers;
  const visible = Math.max(1, Math.min(timerRows(model), height - 2));
  const shown = rows.slice(top, top + visible);
  const stateWidth = Math.max(stateWidthOf(model), ...shown.map(({ condition }) => condition.length));
  const widths = timerWidths(columns, stateWidth, shown);

  const lines = shown.map((timer, at) => timerRow(model, timer, top + at, widths, top + at === cursor));
  if (!isLoaded) lines.splice(0, lines.length, row(["  …", "dim"]));
  else if (total === 0) lines.push(row([emptyMessage(model), "dim"]));
  return [titleRow(model, columns), timerHeadings(model, widths), ...lines];
}

function stateWidthOf(model: Model): number {
  return Math.max(9, stateLabel(model, "running").length);
}

function emptyMessage({ timers }: Model): string {
  const isFiltered = timers.filter !== "" || timers.condition !== undefined;
  return isFiltered ? "  No matching timers (press Esc to clear the filter)" : "  No timers yet";
}

function titleRow({ timers }: Model, columns: number): Row {
  const { filter, condition, sort, descending, offset, top, cursor, total, rows } = timers;
  const at = rows.length === 0 ? 0 : offset + cursor + 1;
  const left: Span[] = [[` ${formatCount(at)} of ${formatCount(total)}`, "strong"]];
  left.push([`  ${sortTitles[sort]} ${sortArrow(descending)}`, "dim"]);
  if (filter !== "") left.push(["  /", "dim"], [filter, "accent"]);
  if (condition !== undefined) left.push(["  only ", "dim"], [condition, toneOf(condition)]);

  const scrollPercent = total <= rows.length ? "" : `${Math.round(((offset + top) / Math.max(1, total)) * 100)}%`;
  const rest = columns - displayWidth(rowText(row(...left))) - 1;
  return row(...left, [cell(scrollPercent, Math.max(0, rest), "right"), "dim"]);
}

function sortArrow(descending: boolean): string {
  return descending ? "▼" : "▲";
}

/**
 * Computes column widths, dropping the least important columns on narrow terminals. Schedules get any space that IDs
 * don't need.
 */
function timerWidths(columns: number, stateWidth: number, shown: readonly TimerInfo[]): TimerWidths {
  const outcomeCount = columns >= 100 ? 20 : 10;
  const outcomes = columns >= 72 ? outcomeCount : 0;
  const last = columns >= 120 ? 26 : 0;
  const fixed = { state: stateWidth, next: columns >= 120 ? 22 : 12, last, took: columns >= 60 ? 7 : 0, outcomes };

  const used = Object.values(fixed).reduce((sum, width) => sum + (width === 0 ? 0 : width + 1), 2);
  const rest = Math.max(8, columns - used);

  const longest = (texts: readonly string[]): number => Math.max(8, ...texts.map(displayWidth));
  const spare = rest - 1 - longest(shown.map(({ id }) => id));
  const needed = longest(shown.map((timer) => timer.schedule));
  const schedule = rest < 24 ? 0 : Math.max(Math.floor(rest * 0.42), Math.min(spare, needed));
  return { ...fixed, schedule, id: rest - (schedule === 0 ? 0 : schedule + 1) };
}

/** The header row, with an arrow on the sort column. */
function timerHeadings({ timers: { sort, descending } }: Model, widths: TimerWidths): Row {
  const name = (text: string, by: Model["timers"]["sort"]): string =>
    by === sort ? `${text} ${sortArrow(descending)}` : text;
  const outcomesTitle = widths.outcomes < 15 ? "OUTCOMES" : "LAST OUTCOMES";
  const names = [
    cell(name("TIMER", "id"), widths.id),
    ...(widths.schedule > 0 ? [cell("SCHEDULE", widths.schedule)] : []),
    cell(name("STATE", "state"), widths.state),
    cell(name("NEXT", "next"), widths.next),
    ...(widths.last > 0 ? [cell(name("LAST", "last"), widths.last)] : []),
    ...(widths.took > 0 ? [cell(name("TOOK", "duration"), widths.took, "right")] : []),
    ...(widths.outcomes > 0 ? [cell(outcomesTitle, widths.outcomes, "right")] : []),
  ];
  return row([`  ${names.join(" ")}`, "dim"]);
}

function timerRow(model: Model, timer: TimerInfo, index: number, widths: TimerWidths, isSelected: boolean): Row {
  const spans: Span[] = [[cell(timer.id, widths.id), "plain"]];
  const add = (text: string, width: number, tone: Span[1], align: "left" | "right" = "left"): void => {
    if (width > 0) spans.push([` ${cell(text, width, align)}`, tone]);
  };

  add(timer.schedule, widths.schedule, "dim");
  add(stateLabel(model, timer.condition), widths.state, toneOf(timer.condition));
  add(formatNextRun(model, timer, widths.next), widths.next, timer.nextRetryAtMs === undefined ? "plain" : "warn");
  add(formatLastRun(model, timer), widths.last, toneOf(timer.lastOutcome ?? ""));
  add(
    timer.lastDurationMs === undefined ? "" : formatElapsed(timer.lastDurationMs),
    widths.took,
    widths.last > 0 ? "plain" : toneOf(timer.lastOutcome ?? ""),
    "right",
  );
  spans.push(...outcomeSpans(model.timers.outcomes.get(timer.id) ?? [], widths.outcomes));

  return listRow(index, isSelected, ...spans);
}

function formatNextRun(
  { zone, nowMs }: Model,
  { nextRunAtMs, nextRetryAtMs, state, condition }: TimerInfo,
  width: number,
): string {
  // A worse condition would otherwise hide the pause.
  if (state === "paused" && condition !== "paused") return "paused";

  const atMs = nextRetryAtMs ?? nextRunAtMs;
  if (atMs === undefined || state === "paused") return "-";
  const text = countdown(atMs, nowMs);
  return width > 15 ? `${clockTime(atMs, zone)} ${text}` : text;
}

function formatLastRun({ nowMs }: Model, { lastFinishedAtMs, lastOutcome }: TimerInfo): string {
  if (lastFinishedAtMs === undefined || lastOutcome === undefined) return "";
  return `${lastOutcome} ${shortDuration(nowMs - lastFinishedAtMs)} ago`;
}

const outcomeIcons: Readonly<Record<RunOutcome, string>> = {
  SUCCEEDED: "●",
  DEAD: "✗",
  CANCELLED: "◌",
  MISSED: "·",
  SKIPPED_OVERLAP: "○",
};

function outcomeSpans(outcomes: readonly RunOutcome[], width: number): Span[] {
  if (width === 0) return [];
  const shown = outcomes.slice(-width);
  const spans: Span[] = [[" ".repeat(1 + width - shown.length), "plain"]];
  for (const outcome of shown) spans.push([outcomeIcons[outcome], toneOf(outcome)]);
  return spans;
}

/** Renders the search results. */
export function searchRows(model: Model, columns: number, height: number): Row[] {
  const { search, zone } = model;
  const { words, results, cursor } = search;
  if (results === undefined) return [row([` ${words}`, "strong"]), row(["  …", "dim"])];
  const { items, isPartial, gap, error } = results;
  if (error !== undefined) return [row([` ${words}`, "strong"]), row([`  ${error}`, "bad"])];

  const visible = Math.max(1, height - 2);
  const top = Math.max(0, Math.min(cursor - Math.floor(visible / 2), items.length - visible));
  const idWidth = Math.max(10, Math.min(36, Math.floor(columns * 0.24)));
  const lines = items
    .slice(top, top + visible)
    .map(({ atMs, timerId, state, detail, payload }, at) =>
      listRow(
        top + at,
        top + at === cursor,
        [`${dayTime(atMs, zone)} `, "dim"],
        `${cell(timerId, idWidth)} `,
        [`${cell(stateLabel(model, state), stateWidthOf(model))} `, toneOf(state)],
        [detail === "" ? "" : `${detail}  `, toneOf(state) === "bad" ? "bad" : "plain"],
        [payload, "dim"],
      ),
    );
  const count = `${isPartial ? "first " : ""}${pluralize(items.length, "result")}${gap === undefined ? "" : `; some history is ${gap}`}`;
  const headings = `  ${cell("WHEN", 14)} ${cell("ID", idWidth)} ${cell("STATE", 9)} DETAIL, PAYLOAD`;
  return [row([` ${words || "everything"}`, "strong"], [`: ${count}`, "dim"]), row([headings, "dim"]), ...lines];
}
