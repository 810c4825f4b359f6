/**
 * Rows of the screen, and the short forms of figures and times in them. A row is pieces of text with a tone each. The screen decides how a
 * tone looks.
 */

import { formatInstant } from "../../core/time/instant.ts";
import type { Zone } from "../../core/time/zone.ts";
import { unsafeOnTerminal } from "../../primitives/describe.ts";
import { displayWidth, durationText, fitted, groupedNumber } from "../../text/format.ts";
import type { RowLook, Tone } from "../../text/palette.ts";
import type { Hit } from "../model/model.ts";

/** A piece of text. */
export type Span = readonly [text: string, tone: Tone];

/** A row. `bar`: the whole row is highlighted; `selected`: it is the selected one of several. */
export interface Row {
  readonly spans: readonly Span[];
  readonly look?: RowLook;
  /** The meaning of a click between two columns, without the second. */
  readonly hits?: readonly (readonly [from: number, to: number, hit: Hit])[];
}

/** A row of these pieces. */
export function row(...spans: readonly (Span | string)[]): Row {
  return { spans: spans.map((span): Span => (typeof span === "string" ? [span, "plain"] : span)) };
}

/** Text that fills exactly `width` columns. If it is longer, it ends in an ellipsis. */
export function cell(text: string, width: number, align: "left" | "right" = "left"): string {
  if (width <= 0) return "";
  const clean = text.replace(unsafeOnTerminal, "·");
  const short = fitted(clean, width);
  const padding = " ".repeat(Math.max(0, width - displayWidth(short)));
  return align === "right" ? padding + short : short + padding;
}

/** The row, cut or filled to exactly `width` columns. `isCovered`: the rest is behind an overlay. */
export function filled(line: Row, width: number, isCovered = false): Row {
  const spans: Span[] = [];
  let left = width;
  for (const [text, tone] of line.spans) {
    if (left === 0) break;
    const clean = text.replace(unsafeOnTerminal, "·");
    const part = displayWidth(clean) <= left ? clean : isCovered ? covered(clean, left) : cell(clean, left);
    if (part !== "") spans.push([part, tone]);
    left -= displayWidth(part);
  }
  if (left > 0) spans.push([" ".repeat(left), "plain"]);
  return { ...line, spans };
}

/** The start of a string that is too long, without an ellipsis. */
function covered(text: string, width: number): string {
  const short = fitted(text, width + 1).slice(0, -1);
  return short + " ".repeat(Math.max(0, width - displayWidth(short)));
}

/** The text of a row. */
export function textOf({ spans }: Row): string {
  return spans.map(([text]) => text).join("");
}

/** A heading for a part of a view, with a line to the right edge. */
export function heading(title: string, width: number, more = ""): Row {
  const rest = width - displayWidth(title) - displayWidth(more) - (more === "" ? 4 : 6);
  const line = "─".repeat(Math.max(0, rest));
  return row(["─ ", "dim"], [title, "title"], [` ${line}`, "dim"], more === "" ? "" : [` ${more} `, "dim"], [
    "─",
    "dim",
  ]);
}

/** Two lists of rows side by side; the left one is `width` columns wide. */
export function beside(left: readonly Row[], width: number, right: readonly Row[]): Row[] {
  const count = Math.max(left.length, right.length);
  return Array.from({ length: count }, (_, at) => {
    const one = filled(left[at] ?? row(), width);
    return { spans: [...one.spans, ["  ", "plain"], ...(right[at]?.spans ?? [])] };
  });
}

/** A row of a list that a click selects. `index` is its position in the list. */
export function listRow(index: number, isSelected: boolean, ...spans: readonly (Span | string)[]): Row {
  const line = row([isSelected ? "› " : "  ", "accent"], ...spans);
  const hits = [[0, Number.POSITIVE_INFINITY, { kind: "row", index }]] as const;
  return { ...line, hits, ...(isSelected && { look: "selected" }) };
}

/** The wall-clock time in a zone: `12:03:04`. */
export function clockTime(ms: number, zone: Zone): string {
  return local(ms, zone).slice(11, 19);
}

/** `11-24 12:03:04`. */
export function dayTime(ms: number, zone: Zone): string {
  return local(ms, zone).slice(5, 19).replace("T", " ");
}

function local(ms: number, zone: Zone): string {
  const whole = Math.round(ms);
  return formatInstant(whole + zone.offsetMs(whole));
}

/** The two largest units of a duration: `2d 4h`, `3m 02s`, `45s`. */
export function span(ms: number): string {
  return durationText(ms, true);
}

/** The largest unit of a duration: `2d`, `3m`. */
export function gist(ms: number): string {
  return span(ms).split(" ")[0] ?? "";
}

/** The time until an instant: `in 3m 02s`, `now`, `4s late`. */
export function countdown(ms: number, nowMs: number): string {
  const left = ms - nowMs;
  if (left >= 1_000) return `in ${span(left)}`;
  return left > -2_000 ? "now" : `${span(-left)} late`;
}

/** A rate in few digits: `0`, `0.4`, `12.3`, `9,876`. */
export function rate(perSecond: number): string {
  return perSecond === 0 || perSecond >= 100 ? groupedNumber(perSecond) : perSecond.toFixed(1);
}

const bars = "▁▂▃▄▅▆▇█";

/** The lines of a chart of the last `width` values, from the top. Zero is a space, and any other value has a bar. */
export function chartLines(values: readonly number[], width: number, rows: number, max: number): string[] {
  const step = max / rows;
  return Array.from({ length: rows }, (_, at) => {
    // Each line shows the part of a value above the lines below it.
    const parts = values.slice(-width).map((value) => Math.min(step, value - ((rows - 1 - at) / rows) * max));
    const shown = parts.map((part) => (part > 0 ? bars[Math.floor((part / step) * (bars.length - 0.01))] : " "));
    return shown.join("").padStart(width);
  });
}

/** A bar of `width` columns, filled to `fraction`. */
export function bar(fraction: number, width: number): string {
  const done = Math.round(Math.max(0, Math.min(1, fraction)) * width);
  return "█".repeat(done) + "░".repeat(width - done);
}

/** The means of groups of `size` values. The last group is complete; the first may have fewer. */
export function gathered(values: readonly number[], size: number): number[] {
  const means: number[] = [];
  for (let end = values.length; end > 0; end -= size) {
    const part = values.slice(Math.max(0, end - size), end);
    means.unshift(part.reduce((sum, value) => sum + value, 0) / part.length);
  }
  return means;
}
