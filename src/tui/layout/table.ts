/** A table whose columns are sized to fit their content and the terminal. */

import { displayWidth } from "../../text/width.ts";
import { abbreviate } from "./abbreviate.ts";
import { cell, listRow, type Row, row, type Span } from "./row.ts";

export interface Column<Item> {
  readonly title: string;
  readonly value: (item: Item) => Span;
  readonly align?: "right";
  /** Keeps the width stable as the values change. */
  readonly minWidth?: number;
  /** Lets the column be truncated, down to this width, if space runs out. */
  readonly shrinksTo?: number;
  /** The column is hidden in terminals narrower than this. */
  readonly minColumns?: number;
  /** Whether to hide the column if it's empty in every row. */
  readonly isOptional?: boolean;
  /** Whether to hide the column if shrinking the others isn't enough. The rightmost goes first. */
  readonly isExpendable?: boolean;
  /** Whether it only gets the room that the other columns leave, and is hidden if that's less than `shrinksTo`. */
  readonly isFiller?: boolean;
  /** Whether to shorten its values so that they can still be told apart, instead of cutting off their ends. */
  readonly isName?: boolean;
}

/** Which rows of a `table` to show. */
export interface Viewport {
  readonly columns: number;
  /** How many items fit. The list scrolls to keep the cursor in view. */
  readonly maxRows: number;
  /** The index of the selected item. It may be out of range. */
  readonly cursor: number;
  /** Added to each item's index for its click target. */
  readonly firstIndex?: number;
}

const gap = 2;

/** Renders the headings, followed by the visible items. */
export function table<Item>(all: readonly Column<Item>[], items: readonly Item[], viewport: Viewport): Row[] {
  const { columns, maxRows, cursor, firstIndex = 0 } = viewport;
  const top = Math.max(0, Math.min(cursor - Math.floor(maxRows / 2), items.length - maxRows));
  const sized = all.flatMap((column) => {
    const values = items.map(column.value);
    const longest = values.reduce((most, [text]) => Math.max(most, displayWidth(text)), 0);
    if (columns < (column.minColumns ?? 0) || (column.isOptional && longest === 0)) return [];
    return { ...column, values, width: Math.max(longest, column.title.length, column.minWidth ?? 0) };
  });

  const overflow = (): number => sized.reduce((sum, { width }) => sum + width + gap, 2 - gap) - columns;
  for (const column of sized.filter(({ isFiller }) => isFiller)) {
    const room = column.width - Math.max(0, overflow());
    if (room < Math.min(column.width, column.shrinksTo ?? column.width)) sized.splice(sized.indexOf(column), 1);
    else column.width = room;
  }

  const narrowest = (): number =>
    sized.reduce((sum, { width, shrinksTo = width }) => sum + Math.min(width, shrinksTo) + gap, 2 - gap);
  for (const column of sized.toReversed()) {
    if (column.isExpendable && narrowest() > columns) sized.splice(sized.indexOf(column), 1);
  }

  for (let excess = overflow(); excess > 0; excess--) {
    const [widest] = sized
      .filter(({ width, shrinksTo = width }) => width > shrinksTo)
      .sort((a, b) => b.width - a.width);
    if (widest === undefined) break;
    widest.width -= 1;
  }

  const cells = (spanOf: (column: (typeof sized)[number]) => Span): Span[] =>
    sized.map((column, at) => {
      const [text, tone] = spanOf(column);
      return [" ".repeat(at === 0 ? 0 : gap) + cell(text, column.width, column.align), tone];
    });

  const lines = items.slice(top, top + maxRows).map((_, at) => {
    const index = top + at;
    const spans = cells(({ values, width, isName }) => {
      const [text, tone] = values[index] as Span;
      if (!isName) return [text, tone];
      const names = values.map(([name]) => name);
      return [abbreviate(text, names, width), tone];
    });
    return listRow(firstIndex + index, index === cursor, ...spans);
  });

  return [row("  ", ...cells(({ title }) => [title, "dim"])), ...lines];
}
