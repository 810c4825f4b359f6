/** The list of timers. */

import { displayWidth } from "../../core/display-width.ts";
import { groupedNumber, tookText } from "../../core/figures.ts";
import { toneOf } from "../../core/palette.ts";
import { type Model, timerRows } from "../model/model.ts";
import { outcomesMax } from "../model/update.ts";
import type { TimerFacts } from "../source.ts";
import { cell, clockTime, countdown, listRow, outcomeSign, type Row, row, type Span, span, textOf } from "./row.ts";

interface Widths {
  readonly id: number;
  readonly state: number;
  readonly schedule: number;
  readonly next: number;
  readonly last: number;
  readonly took: number;
  readonly outcomes: number;
}

const sortTitles: Readonly<Record<Model["timers"]["sort"], string>> = {
  id: "by id",
  next: "by next run",
  last: "by last end",
  duration: "by duration",
  state: "by state",
};

/** The view. */
export function timersRows(model: Model, columns: number, height: number): Row[] {
  const { timers } = model;
  const { rows, top, cursor, isLoaded, total } = timers;
  const visible = Math.max(1, Math.min(timerRows(model), height - 2));
  const shown = rows.slice(top, top + visible);
  const widths = widthsFor(columns, shown);
  const lines = shown.map((timer, at) => timerRow(model, timer, top + at, widths, top + at === cursor));
  if (!isLoaded) lines.splice(0, lines.length, row(["  …", "dim"]));
  else if (total === 0) lines.push(row([emptyText(model), "dim"]));
  return [titleRow(model, columns), headings(model, widths), ...lines];
}

function emptyText({ timers }: Model): string {
  const isNarrowed = timers.filter !== "" || timers.state !== undefined;
  return isNarrowed ? "  No timer matches; Esc shows all" : "  There is no timer yet";
}

function titleRow({ timers, stats }: Model, columns: number): Row {
  const { filter, state, sort, descending, position, top, cursor, total, rows } = timers;
  const all = stats?.status.timers ?? total;
  const at = rows.length === 0 ? 0 : position + cursor + 1;
  const left: Span[] = [[` ${groupedNumber(at)} of ${groupedNumber(total)}`, "strong"]];
  if (total !== all) left.push([` (${groupedNumber(all)} in all)`, "dim"]);
  left.push([`  ${sortTitles[sort]} ${arrowOf(descending)}`, "dim"]);
  if (filter !== "") left.push(["  /", "dim"], [filter, "accent"]);
  if (state !== undefined) left.push(["  only ", "dim"], [state, toneOf(state)]);
  const share = total <= rows.length ? "" : `${Math.round(((position + top) / Math.max(1, total)) * 100)} %`;
  const rest = columns - displayWidth(textOf(row(...left))) - 1;
  return row(...left, [cell(share, Math.max(0, rest), "right"), "dim"]);
}

function arrowOf(descending: boolean): string {
  return descending ? "▼" : "▲";
}

/** Columns that do not fit are left out, the least important first. Schedules get the space that ids do not need. */
function widthsFor(columns: number, shown: readonly TimerFacts[]): Widths {
  const outcomes = columns >= 100 ? outcomesMax : columns >= 72 ? 10 : 0;
  const last = columns >= 120 ? 26 : 0;
  const fixed = { state: 9, next: columns >= 120 ? 22 : 12, last, took: columns >= 60 ? 7 : 0, outcomes };
  const used = Object.values(fixed).reduce((sum, width) => sum + (width === 0 ? 0 : width + 1), 2);
  const rest = Math.max(8, columns - used);
  const longest = (texts: readonly string[]): number => Math.max(8, ...texts.map(displayWidth));
  const spare = rest - 1 - longest(shown.map(({ id }) => id));
  const needed = longest(shown.map((timer) => timer.schedule));
  const schedule = rest < 24 ? 0 : Math.max(Math.floor(rest * 0.42), Math.min(spare, needed));
  return { ...fixed, schedule, id: rest - (schedule === 0 ? 0 : schedule + 1) };
}

/** The column by which the list is sorted has an arrow. */
function headings({ timers: { sort, descending } }: Model, widths: Widths): Row {
  const name = (text: string, by: Model["timers"]["sort"]): string =>
    by === sort ? `${text} ${arrowOf(descending)}` : text;
  const names = [
    cell(name("TIMER", "id"), widths.id),
    ...(widths.schedule > 0 ? [cell("SCHEDULE", widths.schedule)] : []),
    cell(name("STATE", "state"), widths.state),
    cell(name("NEXT", "next"), widths.next),
    ...(widths.last > 0 ? [cell(name("LAST", "last"), widths.last)] : []),
    ...(widths.took > 0 ? [cell(name("TOOK", "duration"), widths.took, "right")] : []),
    ...(widths.outcomes > 0
      ? [cell(widths.outcomes < 15 ? "OUTCOMES" : "LAST OUTCOMES", widths.outcomes, "right")]
      : []),
  ];
  return row([`  ${names.join(" ")}`, "dim"]);
}

function timerRow(model: Model, timer: TimerFacts, index: number, widths: Widths, isSelected: boolean): Row {
  const spans: Span[] = [[cell(timer.id, widths.id), "plain"]];
  const add = (text: string, width: number, tone: Span[1], align: "left" | "right" = "left"): void => {
    if (width > 0) spans.push([` ${cell(text, width, align)}`, tone]);
  };
  add(timer.schedule, widths.schedule, "dim");
  add(timer.state, widths.state, toneOf(timer.state));
  add(nextText(model, timer, widths.next), widths.next, timer.nextRetryAtMs === undefined ? "plain" : "warn");
  add(lastText(model, timer), widths.last, toneOf(timer.lastOutcome ?? ""));
  add(
    timer.lastDurationMs === undefined ? "" : tookText(timer.lastDurationMs),
    widths.took,
    widths.last > 0 ? "plain" : toneOf(timer.lastOutcome ?? ""),
    "right",
  );
  spans.push(...outcomeSpans(model.timers.outcomes.get(timer.id) ?? "", widths.outcomes));
  return listRow(index, isSelected, ...spans);
}

function nextText({ zone, nowMs }: Model, { nextRunAtMs, nextRetryAtMs, state }: TimerFacts, width: number): string {
  const atMs = nextRetryAtMs ?? nextRunAtMs;
  if (atMs === undefined || state === "paused") return "-";
  const text = countdown(atMs, nowMs);
  return width > 15 ? `${clockTime(atMs, zone)} ${text}` : text;
}

function lastText({ nowMs }: Model, { lastFinishedAtMs, lastOutcome }: TimerFacts): string {
  if (lastFinishedAtMs === undefined || lastOutcome === undefined) return "";
  return `${lastOutcome} ${span(nowMs - lastFinishedAtMs)} ago`;
}

function outcomeSpans(letters: string, width: number): Span[] {
  if (width === 0) return [];
  const shown = letters.slice(-width);
  const spans: Span[] = [[" ".repeat(1 + width - shown.length), "plain"]];
  for (const letter of shown) spans.push([outcomeSign(letter), toneOf(letter)]);
  return spans;
}
