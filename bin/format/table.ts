/**
 * Tables and labeled lists. To fit a terminal, columns shrink and then the least important ones are dropped. Files and
 * pipes get everything.
 *
 * IDs are never truncated, because users copy them. A row with a long ID continues on the next line.
 */

import type { Tone } from "../../src/text/palette.ts";
import { displayWidth, truncateToWidth, wrapText } from "../../src/text/width.ts";
import type { Output } from "./output.ts";
import { printable } from "./printable.ts";

/** A column's heading, and how it adapts to a narrow terminal. */
export interface Column {
  readonly heading: string;
  /**
   * How far the column may shrink before other columns are dropped. Columns without this shrink only as a last resort.
   */
  readonly minWidth?: number;
  /** Columns with the highest number are dropped first. Omit it, or use 0, for an essential column. */
  readonly priority?: number;
  readonly align?: "left" | "right";
  /** Whether the values are IDs, which are never truncated. */
  readonly isId?: boolean;
}

/** A cell's text, with an optional color. */
export type Cell = string | readonly [text: string, tone: Tone];

export interface Table {
  readonly columns: readonly Column[];
  readonly rows: readonly (readonly Cell[])[];
}

/** Applies a tone's color to text. */
export type Colorize = (tone: Tone, text: string) => string;

const gap = "  ";

/** Removes the columns that contain only `-`, starting at index `from`. */
export function withoutEmptyColumns({ columns, rows }: Table, from = 0): Table {
  const isKept = columns.map((_, at) => at < from || rows.some((row) => row[at] !== "-"));
  const filterColumns = <Item>(items: readonly Item[]): Item[] => items.filter((_, at) => isKept[at]);
  return { columns: filterColumns(columns), rows: rows.map(filterColumns) };
}

/** Prints a table with its headings, fitted to the terminal. Throws `OutputClosed`. */
export function printTable(output: Output, table: Table, indent = ""): void {
  const { width } = output.options;
  const available = width === undefined ? undefined : Math.max(1, width - indent.length);
  const colorize: Colorize = (tone, text) => output.colored(tone, text);
  for (const line of tableLines(table, available, colorize)) output.line(indent + line);
}

/**
 * Yields a table's lines, at most `width` columns wide unless an ID is longer. If `width` is undefined, nothing is
 * truncated.
 */
export function* tableLines(
  { columns, rows }: Table,
  width: number | undefined,
  colorize: Colorize = plain,
): Generator<string> {
  const headings = columns.map(({ heading }): Cell => [heading, "strong"]);
  const natural = columns.map(({ heading }) => displayWidth(heading));
  // Measuring each cell twice is faster than caching the results for a long table.
  for (const row of rows) {
    for (const at of columns.keys()) natural[at] = Math.max(natural[at] ?? 0, measureCell(row[at]).width);
  }

  const widths = width === undefined ? natural : fitColumns(columns, natural, width);
  const headingColumns = columns.map((column) => ({ ...column, isId: false }));
  yield* renderRow(headingColumns, widths, headings, colorize);
  for (const row of rows) yield* renderRow(columns, widths, row, colorize);
}

/** Returns each column's width, with 0 for dropped columns. */
function fitColumns(columns: readonly Column[], natural: readonly number[], width: number): number[] {
  const minWidthOf = (at: number): number => columns[at]?.minWidth ?? natural[at] ?? 0;
  const keptColumns = new Set(columns.keys());
  const widths = (): number[] => natural.map((actualWidth, at) => (keptColumns.has(at) ? actualWidth : 0));

  for (;;) {
    const shrunk = shrink(widths(), width, minWidthOf);
    if (shrunk !== undefined) return shrunk;
    const next = leastImportant(columns, keptColumns);
    if (next === undefined) break;
    keptColumns.delete(next);
  }

  const lastResortWidthOf = (at: number): number =>
    columns[at]?.isId === true && columns[at].minWidth === undefined ? minWidthOf(at) : 1;
  for (;;) {
    const shrunk = shrink(widths(), width, lastResortWidthOf);
    if (shrunk !== undefined) return shrunk;
    // There isn't room for even one character per column, so drop columns from the right.
    keptColumns.delete(Math.max(...keptColumns));
  }
}

/** Shrinks the widest columns until the table fits. Returns undefined if it can't. */
function shrink(widths: number[], width: number, minWidthOf: (at: number) => number): number[] | undefined {
  const visible = widths.filter((actualWidth) => actualWidth > 0);
  let excess = visible.reduce((sum, actualWidth) => sum + actualWidth, gap.length * (visible.length - 1)) - width;

  while (excess > 0) {
    let widest = -1;
    for (const [at, actualWidth] of widths.entries()) {
      if (actualWidth > minWidthOf(at) && (widest < 0 || actualWidth > (widths[widest] ?? 0))) widest = at;
    }
    if (widest < 0) return undefined;

    widths[widest] = (widths[widest] ?? 0) - 1;
    excess -= 1;
  }
  return widths;
}

/** Ties go to the rightmost column. */
function leastImportant(columns: readonly Column[], keptColumns: ReadonlySet<number>): number | undefined {
  let result: number | undefined;
  let highest = 1;
  for (const at of keptColumns) {
    const priority = columns[at]?.priority ?? 0;
    if (priority < highest) continue;
    result = at;
    highest = priority;
  }
  return result;
}

/** Renders a row, starting a new line after any ID that overflows its column. */
function renderRow(
  columns: readonly Column[],
  widths: readonly number[],
  row: readonly Cell[],
  colorize: Colorize,
): string[] {
  const lines: string[] = [];
  let line = "";
  // Defer padding until more text follows, to avoid trailing spaces.
  let spaces = "";
  let column = 0;

  for (const [at, width] of widths.entries()) {
    if (width === 0) continue;
    const { text, tone, width: actualWidth } = measureCell(row[at]);
    column += width + gap.length;

    if (columns[at]?.isId === true && actualWidth > width) {
      lines.push(line + spaces + colorize(tone, text));
      line = "";
      spaces = " ".repeat(column);
      continue;
    }

    const truncated = actualWidth > width ? truncateToWidth(text, width) : text;
    const padding = " ".repeat(width - (actualWidth > width ? displayWidth(truncated) : actualWidth));
    const isRight = columns[at]?.align === "right";
    if (isRight) spaces += padding;
    if (truncated !== "") {
      line += spaces + (tone === "plain" ? truncated : colorize(tone, truncated));
      spaces = "";
    }
    spaces += isRight ? gap : padding + gap;
  }

  if (line !== "" || lines.length === 0) lines.push(line);
  return lines;
}

interface MeasuredCell {
  readonly text: string;
  readonly tone: Tone;
  readonly width: number;
}

function measureCell(cell: Cell = ""): MeasuredCell {
  const [raw, tone] = typeof cell === "string" ? ([cell, "plain"] as const) : cell;
  const text = printable(raw);
  return { text, tone, width: displayWidth(text) };
}

function plain(_tone: Tone, text: string): string {
  return text;
}

/** A label and its value. The value must already be sanitized. */
export type LabeledValue = readonly [label: string, text: string];

/** Fits labels of up to ten characters. */
const labelWidth = 11;
/** With less room than this, we leave wrapping to the terminal. */
const minTextWidth = 16;

/** Prints labels and values, with the values aligned at `column`. Throws `OutputClosed`. */
export function printLabeled(output: Output, list: readonly LabeledValue[], column = labelWidth): void {
  for (const [label, text] of list) printHanging(output, label.padEnd(column), text);
}

/** Prints `start` followed by `text`, wrapped with a hanging indent. Throws `OutputClosed`. */
export function printHanging(output: Output, start: string, text: string): void {
  const { width } = output.options;
  const indent = displayWidth(start);
  const lines = width === undefined || width - indent < minTextWidth ? [text] : wrapText(text, width - indent);
  for (const [at, line] of lines.entries()) output.line((at === 0 ? start : " ".repeat(indent)) + line);
}
