/**
 * Layout primitives, and compact formatting for numbers and times. A row is a list of text spans, each with a semantic
 * tone that the screen maps to a color.
 */

import { repeatedTimeSuffix } from "../../contract/text/history-text.ts";
import type { Times } from "../../contract/text/job-text.ts";
import { formatInstant } from "../../core/time/instant.ts";
import type { Zone } from "../../core/time/zone.ts";
import { unsafeOnTerminal } from "../../primitives/describe.ts";
import { formatCount, formatShortDuration } from "../../text/format.ts";
import type { RowStyle, Tone } from "../../text/palette.ts";
import { clipToWidth, displayWidth, truncateToWidth, wrapText } from "../../text/width.ts";
import type { ClickTarget, Model } from "../model/model.ts";

/** A run of text with a single tone. */
export type Span = readonly [text: string, tone: Tone];

/**
 * One line of the screen. `style` highlights the whole row, as a header (`bar`) or as the current selection
 * (`selected`).
 */
export interface Row {
  readonly spans: readonly Span[];
  readonly style?: RowStyle;
  /** Click targets, as half-open column ranges. */
  readonly hits?: readonly (readonly [from: number, to: number, hit: ClickTarget])[];
}

/** Builds a row. Bare strings get the plain tone. */
export function row(...spans: readonly (Span | string)[]): Row {
  return { spans: spans.map((span): Span => (typeof span === "string" ? [span, "plain"] : span)) };
}

/** Pads or truncates `text` to exactly `width` columns. Truncated text ends in an ellipsis. */
export function cell(text: string, width: number, align: "left" | "right" = "left"): string {
  if (width <= 0) return "";
  const clean = sanitize(text);
  const short = truncateToWidth(clean, width);
  const padding = " ".repeat(Math.max(0, width - displayWidth(short)));
  return align === "right" ? padding + short : short + padding;
}

/**
 * Pads or truncates a row to exactly `width` columns. Pass `isCovered` to omit the ellipsis when an overlay hides the
 * rest.
 */
export function fitRow(line: Row, width: number, { isCovered = false } = {}): Row {
  const spans: Span[] = [];
  const shorten = isCovered ? clip : cell;
  let remaining = width;

  for (const [text, tone] of line.spans) {
    if (remaining === 0) break;
    const clean = sanitize(text);
    const part = displayWidth(clean) <= remaining ? clean : shorten(clean, remaining);
    if (part !== "") spans.push([part, tone]);
    remaining -= displayWidth(part);
  }

  if (remaining > 0) spans.push([" ".repeat(remaining), "plain"]);
  return { ...line, spans };
}

/**
 * Replaces control characters. Also strips bidi isolates, which text shared with the web dashboard includes for
 * browsers.
 */
function sanitize(text: string): string {
  return text.replace(/[\u2068\u2069]/g, "").replace(unsafeOnTerminal, "·");
}

/** Wraps a paragraph into indented rows. */
export function wrapRows(text: string, columns: number, tone: Tone): Row[] {
  return wrapText(sanitize(text), columns - 2, { breaksWords: true }).map((line) => row([`  ${line}`, tone]));
}

/** Truncates without an ellipsis. */
function clip(text: string, width: number): string {
  const short = clipToWidth(text, width);
  return short + " ".repeat(Math.max(0, width - displayWidth(short)));
}

export function rowText({ spans }: Row): string {
  return spans.map(([text]) => text).join("");
}

/** A section heading with a rule that extends to the right edge. The optional `caption` is right-aligned. */
export function heading(title: string, width: number, caption: Span | string = ""): Row {
  const [text, tone]: Span = typeof caption === "string" ? [caption, "dim"] : caption;
  const rest = width - displayWidth(title) - displayWidth(text) - (text === "" ? 4 : 6);
  const line = "─".repeat(Math.max(0, rest));
  return row(["─ ", "dim"], [title, "title"], [` ${line}`, "dim"], text === "" ? "" : [` ${text} `, tone], [
    "─",
    "dim",
  ]);
}

export interface TabLabel {
  readonly text: string;
  /** The tone when inactive. */
  readonly tone: Tone;
  readonly isActive: boolean;
  readonly hit?: ClickTarget;
}

/**
 * A row of clickable tabs. If they don't fit, the padding shrinks, and then the row scrolls to keep the active tab in
 * view.
 */
export function tabsRow(tabs: readonly TabLabel[], columns: number): Row {
  const isTight = tabs.reduce((sum, { text }) => sum + displayWidth(text) + 2, 0) > columns;
  const labels = tabs.map(({ text, isActive }) => {
    if (isTight) return isActive ? ` [${text}]` : ` ${text}`;
    return isActive ? `[${text}]` : ` ${text} `;
  });

  const active = tabs.findIndex(({ isActive }) => isActive);
  let first = 0;
  while (first < active && displayWidth(labels.slice(first, active + 1).join("")) > columns) first += 1;

  const spans: Span[] = [];
  const hits: (readonly [number, number, ClickTarget])[] = [];
  let left = 0;
  for (const [at, { tone, isActive, hit }] of tabs.entries()) {
    const label = at < first ? "" : (labels[at] ?? "");
    if (hit !== undefined) hits.push([left, left + displayWidth(label), hit]);
    spans.push([label, isActive ? "title" : tone]);
    left += displayWidth(label);
  }
  return { spans, hits };
}

/** Places two blocks side by side. The left one is `width` columns wide. */
export function sideBySide(left: readonly Row[], width: number, right: readonly Row[]): Row[] {
  const count = Math.max(left.length, right.length);
  return Array.from({ length: count }, (_, at) => {
    const leftRow = fitRow(left[at] ?? row(), width);
    return { spans: [...leftRow.spans, ["  ", "plain"], ...(right[at]?.spans ?? [])] };
  });
}

/** A clickable list row. `index` is its position in the list. */
export function listRow(index: number, isSelected: boolean, ...spans: readonly (Span | string)[]): Row {
  const line = row([isSelected ? "› " : "  ", "accent"], ...spans);
  const hits = [[0, Number.POSITIVE_INFINITY, { kind: "row", index }]] as const;
  return { ...line, hits, ...(isSelected && { style: "selected" }) };
}

/** Formats a time of day: `12:03:04`. */
export function clockTime(ms: number, zone: Zone): string {
  return local(ms, zone).slice(11, 19);
}

/** Formats a date and time: `11-24 12:03:04`. */
export function dayTime(ms: number, zone: Zone): string {
  return local(ms, zone).slice(5, 19).replace("T", " ") + repeatedTimeSuffix(zone, ms);
}

/** Returns the time formatters for text shared with the web dashboard. They omit the date if it's today. */
export function timesOf({ nowMs, zone }: Pick<Model, "nowMs" | "zone">): Times {
  const format = (ms: number, today: string, separator: string, prefix = ""): string => {
    const [date = "", time = ""] = local(ms, zone).slice(0, 16).split("T");
    return local(nowMs, zone).startsWith(date) ? `${today}${time}` : `${prefix}${date.slice(5)}${separator}${time}`;
  };
  return { nowMs, when: (ms) => format(ms, "", " "), at: (ms) => format(ms, "at ", " at ", "on ") };
}

function local(ms: number, zone: Zone): string {
  const roundedMs = Math.round(ms);
  return formatInstant(roundedMs + zone.offsetMs(roundedMs));
}

/** Formats a duration using its two largest units: `2d 04h`, `3m 02s`, `45s`. */
export function shortDuration(ms: number): string {
  return formatShortDuration(ms, { isFixedWidth: true });
}

/** Formats the time until an instant: `in 3m 02s`, `now`, `4s late`. */
export function countdown(ms: number, nowMs: number): string {
  const remainingMs = ms - nowMs;
  if (remainingMs >= 1_000) return `in ${shortDuration(remainingMs)}`;
  return remainingMs > -2_000 ? "now" : `${shortDuration(-remainingMs)} late`;
}

/** Formats a rate compactly: `0`, `0.4`, `12.3`, `9,876`. */
export function formatRate(rate: number): string {
  return rate === 0 || rate >= 100 ? formatCount(rate) : rate.toFixed(1);
}

const bars = "▁▂▃▄▅▆▇█";

/** Renders the last `width` values as a bar chart, top line first. Zero is blank, and any positive value is visible. */
export function chartLines(values: readonly number[], width: number, rows: number, max: number): string[] {
  const step = max / rows;
  return Array.from({ length: rows }, (_, at) => {
    // Each line shows the part of the value that the lines below it don't cover.
    const parts = values.slice(-width).map((value) => Math.min(step, value - ((rows - 1 - at) / rows) * max));
    const shown = parts.map((part) => (part > 0 ? bars[Math.floor((part / step) * (bars.length - 0.01))] : " "));
    return shown.join("").padStart(width);
  });
}
