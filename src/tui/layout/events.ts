/** The view of events, with a line for each. */

import type { Tone } from "../../core/palette.ts";
import type { Zone } from "../../core/time/zone.ts";
import type { Model } from "../model/model.ts";
import type { EventFacts } from "../source.ts";
import { cell, type Row, row } from "./row.ts";
import { clockTime, number } from "./words.ts";

/** The view. The newest event is at the bottom. */
export function eventsRows(model: Model, columns: number, height: number): Row[] {
  const { items, isPaused, unseen, back } = model.events;
  const visible = Math.max(1, height - 1);
  const end = Math.max(Math.min(visible, items.length), items.length - back);
  const lines = items.slice(Math.max(0, end - visible), end).map((item) => eventRow(item, model.zone, columns));
  if (items.length === 0) lines.push(row([isPaused ? "  No events before the pause" : "  No events yet…", "dim"]));
  const more = unseen > 0 ? `, ${number(unseen)} more meanwhile` : "";
  const title = isPaused ? row([" Paused", "warn"], [`${more}; Space continues`, "dim"]) : row([" Live", "good"]);
  return [title, ...lines];
}

/** With fewer columns, there is no place for the run. */
const columnsWithRun = 110;

/** One event as a line. It names the run if there is space, unless the view is about that run. */
export function eventRow(
  { type, atMs, timerId, runId, text }: EventFacts,
  zone: Zone,
  columns: number,
  isRunShown = columns >= columnsWithRun,
): Row {
  if (type === "DROPPED") return row([`  … ${text}`, "dim"]);
  const idWidth = Math.max(10, Math.min(30, Math.floor(columns * 0.22)));
  return row(
    [` ${cell(atMs === undefined ? "" : clockTime(atMs, zone), 8)} `, "dim"],
    [cell(type, 20), eventTone(type)],
    ` ${cell(timerId ?? "", idWidth)} `,
    isRunShown ? `${cell(runId ?? "", 14)} ` : "",
    [text, "dim"],
  );
}

function eventTone(type: string): Tone {
  if (/FAILED|DEAD|LOST|TIMED_OUT|ERROR/.test(type)) return "bad";
  if (/RETRYING|MISSED|SKIPPED|WARNING|CLOCK/.test(type)) return "warn";
  if (type === "RUN_SUCCEEDED") return "good";
  return type.startsWith("TIMER") ? "accent" : "info";
}
