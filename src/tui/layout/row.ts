/** Rows of the screen: pieces of text with a tone each. The screen decides how a tone looks. */

import { unsafeOnTerminal } from "../../core/describe.ts";
import { displayWidth, fitted } from "../../core/display-width.ts";
import type { Tone } from "../../core/palette.ts";
import type { Hit } from "../model/model.ts";

/** A piece of text. */
export type Span = readonly [text: string, tone: Tone];

/** A row. `bar`: the whole row is highlighted; `selected`: it is the selected one of several. */
export interface Row {
  readonly spans: readonly Span[];
  readonly look?: "bar" | "selected";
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
