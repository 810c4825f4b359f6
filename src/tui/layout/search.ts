/** What a search has found. */

import { groupedNumber } from "../../core/figures.ts";
import { toneOf } from "../../core/palette.ts";
import type { Model } from "../model/model.ts";
import { cell, dayTime, listRow, type Row, row } from "./row.ts";

/** The view. */
export function searchRows({ search, zone }: Model, columns: number, height: number): Row[] {
  const { words, found, cursor } = search;
  if (found === undefined) return [row([` ${words}`, "strong"]), row(["  …", "dim"])];
  const { items, isPart, trouble } = found;
  if (trouble !== undefined) return [row([` ${words}`, "strong"]), row([`  ${trouble}`, "bad"])];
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
        [`${cell(state, 9)} `, toneOf(state)],
        [detail === "" ? "" : `${detail}  `, state === "DEAD" ? "bad" : "plain"],
        [payload, "dim"],
      ),
    );
  const count = `${isPart ? "the first " : ""}${groupedNumber(items.length)} found`;
  const headings = `  ${cell("WHEN", 14)} ${cell("TIMER", idWidth)} ${cell("STATE", 9)} DETAIL, PAYLOAD`;
  return [row([` ${words || "everything"}`, "strong"], [`: ${count}`, "dim"]), row([headings, "dim"]), ...lines];
}
