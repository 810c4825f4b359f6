/**
 * Tables and labeled lists. To fit a terminal, columns shrink and then the least important ones are dropped. Files and pipes get
 * everything.
 *
 * IDs are never truncated, because users copy them. A row with a long ID continues on the next line.
 */

import { displayWidth, fitted, wrapped } from "../../src/text/format.ts";
import type { Tone } from "../../src/text/palette.ts";
import type { Output } from "./output.ts";
import { printable } from "./printable.ts";

/** A column's heading, and how it adapts to a narrow terminal. */
export interface Column {
  readonly heading: string;
  /** How far the column may shrink before other columns are dropped. Columns without this shrink only as a last resort. */
  readonly widthMin?: number;
  /** Columns with the highest number are dropped first. Omit it, or use 0, for an essential column. */
  readonly priority?: number;
  readonly align?: "left" | "right";
  /** Whether the values are IDs, which are never truncated. */
  readonly isId?: boolean;
}

/** A cell's text, with an optional color. */
export type Cell = string | readonly [text: string, tone: Tone];

/** A table's columns and rows. */
export interface Table {
  readonly columns: readonly Column[];
  readonly rows: readonly (readonly Cell[])[];
}

/** Applies a tone's color to text. */
export type Paint = (tone: Tone, text: string) => string;

const gap = "  ";

/** Removes the columns that contain only `-`, starting at index `from`. */
export function withoutEmptyColumns({ columns, rows }: Table, from = 0): Table {
  const isKept = columns.map((_, at) => at < from || rows.some((row) => row[at] !== "-"));
  const kept = <Item>(items: readonly Item[]): Item[] => items.filter((_, at) => isKept[at]);
  return { columns: kept(columns), rows: rows.map(kept) };
}

/** Prints a table with its headings, fitted to the terminal. Throws `OutputClosed`. */
export function printTable(output: Output, table: Table, indent = ""): void {
  const { width } = output.options;
  const room = width === undefined ? undefined : Math.max(1, width - indent.length);
  const paint: Paint = (tone, text) => output.toned(tone, text);
  for (const line of tableLines(table, room, paint)) output.line(indent + line);
}

/** Yields a table's lines, at most `width` columns wide unless an ID is longer. If `width` is undefined, nothing is truncated. */
export function* tableLines(
  { columns, rows }: Table,
  width: number | undefined,
  paint: Paint = plain,
): Generator<string> {
  const headings = columns.map(({ heading }): Cell => [heading, "strong"]);
  const natural = columns.map(({ heading }) => displayWidth(heading));
  // Measuring each cell twice is faster than caching the results for a long table.
  for (const row of rows) {
    for (const at of columns.keys()) natural[at] = Math.max(natural[at] ?? 0, readCell(row[at]).width);
  }
  const widths = width === undefined ? natural : fittingWidths(columns, natural, width);
  const cuttable = columns.map((column) => ({ ...column, isId: false }));
  yield* linesOf(cuttable, widths, headings, paint);
  for (const row of rows) yield* linesOf(columns, widths, row, paint);
}

/** Returns each column's width, with 0 for dropped columns. */
function fittingWidths(columns: readonly Column[], natural: readonly number[], width: number): number[] {
  const least = (at: number): number => columns[at]?.widthMin ?? natural[at] ?? 0;
  const kept = new Set(columns.keys());
  const widths = (): number[] => natural.map((own, at) => (kept.has(at) ? own : 0));
  for (;;) {
    const shrunk = shrink(widths(), width, least);
    if (shrunk !== undefined) return shrunk;
    const next = leastImportant(columns, kept);
    if (next === undefined) break;
    kept.delete(next);
  }
  const short = (at: number): number =>
    columns[at]?.isId === true && columns[at].widthMin === undefined ? least(at) : 1;
  for (;;) {
    const shrunk = shrink(widths(), width, short);
    if (shrunk !== undefined) return shrunk;
    // There isn't room for even one character per column, so drop columns from the right.
    kept.delete(Math.max(...kept));
  }
}

/** Shrinks the widest columns until the table fits. Returns undefined if it can't. */
function shrink(widths: number[], width: number, least: (at: number) => number): number[] | undefined {
  const shown = widths.filter((own) => own > 0);
  let over = shown.reduce((sum, own) => sum + own, gap.length * (shown.length - 1)) - width;
  while (over > 0) {
    let widest = -1;
    for (const [at, own] of widths.entries()) {
      if (own > least(at) && (widest < 0 || own > (widths[widest] ?? 0))) widest = at;
    }
    if (widest < 0) return undefined;
    widths[widest] = (widths[widest] ?? 0) - 1;
    over -= 1;
  }
  return widths;
}

/** Ties go to the rightmost column. */
function leastImportant(columns: readonly Column[], kept: ReadonlySet<number>): number | undefined {
  let found: number | undefined;
  let highest = 1;
  for (const at of kept) {
    const priority = columns[at]?.priority ?? 0;
    if (priority < highest) continue;
    found = at;
    highest = priority;
  }
  return found;
}

/** Renders a row, starting a new line after any ID that overflows its column. */
function linesOf(columns: readonly Column[], widths: readonly number[], row: readonly Cell[], paint: Paint): string[] {
  const lines: string[] = [];
  let shown = "";
  // Defer padding until more text follows, to avoid trailing spaces.
  let spaces = "";
  let column = 0;
  for (const [at, width] of widths.entries()) {
    if (width === 0) continue;
    const { text, tone, width: own } = readCell(row[at]);
    column += width + gap.length;
    if (columns[at]?.isId === true && own > width) {
      lines.push(shown + spaces + paint(tone, text));
      [shown, spaces] = ["", " ".repeat(column)];
      continue;
    }
    const cut = own > width ? fitted(text, width) : text;
    const padding = " ".repeat(width - (own > width ? displayWidth(cut) : own));
    const isRight = columns[at]?.align === "right";
    if (isRight) spaces += padding;
    if (cut !== "") {
      shown += spaces + (tone === "plain" ? cut : paint(tone, cut));
      spaces = "";
    }
    spaces += isRight ? gap : padding + gap;
  }
  if (shown !== "" || lines.length === 0) lines.push(shown);
  return lines;
}

interface ReadCell {
  readonly text: string;
  readonly tone: Tone;
  readonly width: number;
}

function readCell(cell: Cell = ""): ReadCell {
  const text = printable(typeof cell === "string" ? cell : cell[0]);
  return { text, tone: typeof cell === "string" ? "plain" : cell[1], width: displayWidth(text) };
}

function plain(_tone: Tone, text: string): string {
  return text;
}

/** A label and its value. The value must already be sanitized. */
export type LabelledText = readonly [label: string, text: string];

/** Fits labels of up to ten characters. */
const labelWidth = 11;
/** With less room than this, we leave wrapping to the terminal. */
const textWidthMin = 16;

/** Prints labels and values, with the values aligned at `column`. Throws `OutputClosed`. */
export function printLabelled(output: Output, list: readonly LabelledText[], column = labelWidth): void {
  for (const [label, text] of list) printHanging(output, label.padEnd(column), text);
}

/** Prints `start` followed by `text`, wrapped with a hanging indent. Throws `OutputClosed`. */
export function printHanging(output: Output, start: string, text: string): void {
  const { width } = output.options;
  const indent = displayWidth(start);
  const lines = width === undefined || width - indent < textWidthMin ? [text] : wrapped(text, width - indent);
  for (const [at, line] of lines.entries()) output.line((at === 0 ? start : " ".repeat(indent)) + line);
}
