/**
 * Tables, and lists with labels. On a terminal, columns shrink, then the least important are left out; elsewhere everything is printed.
 *
 * Ids are never cut, as users copy them: after a long id the row continues on the next line.
 */

import { displayWidth, fitted, wrapped } from "../../src/text/format.ts";
import type { Tone } from "../../src/text/palette.ts";
import type { Output } from "./output.ts";
import { printable } from "./printable.ts";

/** A column: its heading, and its treatment if there is too little space. */
export interface Column {
  readonly heading: string;
  /** The width to which it may shrink before other columns are left out. Columns without one shrink only after that. */
  readonly widthMin?: number;
  /** Columns with the highest are left out first. Without one, or with 0, a column stays. */
  readonly priority?: number;
  readonly align?: "left" | "right";
  /** Whether it has arguments for other commands, and is never cut. */
  readonly isId?: boolean;
}

/** Any text, with an optional tone. */
export type Cell = string | readonly [text: string, tone: Tone];

/** The content of a table. */
export interface Table {
  readonly columns: readonly Column[];
  readonly rows: readonly (readonly Cell[])[];
}

/** Writes text in a tone. */
export type Paint = (tone: Tone, text: string) => string;

const gap = "  ";

/** The table without the columns from `from` on that have only `-`. */
export function withoutEmptyColumns({ columns, rows }: Table, from = 0): Table {
  const isKept = columns.map((_, at) => at < from || rows.some((row) => row[at] !== "-"));
  const kept = <Item>(items: readonly Item[]): Item[] => items.filter((_, at) => isKept[at]);
  return { columns: kept(columns), rows: rows.map(kept) };
}

/** Prints the table in the width of the terminal, with the headings first. Throws `OutputClosed`. */
export function printTable(output: Output, table: Table, indent = ""): void {
  const { width } = output.options;
  const room = width === undefined ? undefined : Math.max(1, width - indent.length);
  const paint: Paint = (tone, text) => output.toned(tone, text);
  for (const line of tableLines(table, room, paint)) output.line(indent + line);
}

/** The lines of a table, at most `width` columns wide except for longer ids. Nothing is cut if that is undefined. */
export function* tableLines(
  { columns, rows }: Table,
  width: number | undefined,
  paint: Paint = plain,
): Generator<string> {
  const headings = columns.map(({ heading }): Cell => [heading, "strong"]);
  const natural = columns.map(({ heading }) => displayWidth(heading));
  // Cells are read twice, as keeping them takes longer in a long table.
  for (const row of rows) {
    for (const at of columns.keys()) natural[at] = Math.max(natural[at] ?? 0, readCell(row[at]).width);
  }
  const widths = width === undefined ? natural : fittingWidths(columns, natural, width);
  const cuttable = columns.map((column) => ({ ...column, isId: false }));
  yield* linesOf(cuttable, widths, headings, paint);
  for (const row of rows) yield* linesOf(columns, widths, row, paint);
}

/** The width of each column; 0 for those that are left out. */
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
    // There is not even space for one character of each. The first columns are the most important.
    kept.delete(Math.max(...kept));
  }
}

/** Narrows the widest columns until all fit; undefined if they cannot shrink enough. */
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

/** Of several with the same priority, the last. */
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

/** A row: one line, and a further one after each id that is longer than its column. */
function linesOf(columns: readonly Column[], widths: readonly number[], row: readonly Cell[], paint: Paint): string[] {
  const lines: string[] = [];
  let shown = "";
  // Spaces are kept back until text follows.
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

/** A label and its text, which must be printable. */
export type LabelledText = readonly [label: string, text: string];

/** The column of texts after labels of up to ten letters. */
const labelWidth = 11;
/** With less space beside the labels, the terminal breaks the lines. */
const textWidthMin = 16;

/** Prints the list, its texts in column `column`. Throws `OutputClosed`. */
export function printLabelled(output: Output, list: readonly LabelledText[], column = labelWidth): void {
  for (const [label, text] of list) printHanging(output, label.padEnd(column), text);
}

/** Prints `start` and then `text`, whose further lines are aligned with its beginning. Throws `OutputClosed`. */
export function printHanging(output: Output, start: string, text: string): void {
  const { width } = output.options;
  const indent = displayWidth(start);
  const lines = width === undefined || width - indent < textWidthMin ? [text] : wrapped(text, width - indent);
  for (const [at, line] of lines.entries()) output.line((at === 0 ? start : " ".repeat(indent)) + line);
}
