/**
 * Picks one page out of a sorted list without sorting or storing the list. Rows arrive in any order, and only those
 * nearest to the cursor are retained.
 *
 * Rows are ordered by a numeric key, then by ID. A cursor is `<key>,<id>`, so it stays valid after its row has moved or
 * disappeared.
 */

import { optionError } from "../../core/options/option-parser.ts";
import { describe } from "../../primitives/describe.ts";
import { PageCollector } from "../shared/page-collector.ts";

/** A row's position in the sort order. */
export interface Position {
  readonly key: number;
  readonly id: string;
}

export interface PageOptions {
  /** The page starts at this cursor: by default at the first row, and with `"end"` past the last. */
  readonly cursor: string | undefined;
  /** Start up to this many rows earlier. They count toward `limit`. */
  readonly before: number;
  readonly limit: number;
  readonly hasDescendingIds: boolean;
}

/** The rows of a page, and where it sits in the list. */
export interface TablePage {
  readonly positions: readonly Position[];
  /** How many rows precede the page. */
  readonly offset: number;
  readonly total: number;
  readonly next: string | undefined;
}

export class TablePager {
  readonly #options: PageOptions;
  readonly #cursor: Position;
  /** The rows on each side of the cursor, nearest first. */
  readonly #before: PageCollector<Position>;
  readonly #after: PageCollector<Position>;
  #precedingCount = 0;
  #total = 0;

  /** @throws `KRON_OPTION_INVALID` for a malformed cursor. */
  constructor(options: PageOptions) {
    this.#options = options;
    this.#cursor = parseCursor(options.cursor);
    this.#before = new PageCollector(Math.min(options.before, options.limit), (a, b) => this.#compare(b, a));
    // The extra row supplies the cursor of the next page.
    this.#after = new PageCollector(options.limit + 1, (a, b) => this.#compare(a, b));
  }

  /** Adds a row. Decoding an ID is slow, so `idOf` is called only if the key alone doesn't rule the row out. */
  add(key: number, itemIndex: number, idOf: (itemIndex: number) => string): void {
    const tied = key === this.#cursor.key ? { key, id: idOf(itemIndex) } : undefined;
    const isBefore = tied === undefined ? key < this.#cursor.key : this.#compare(tied, this.#cursor) < 0;
    this.#total += 1;
    if (isBefore) this.#precedingCount += 1;
    if (isBefore && this.#options.before === 0) return;

    const nearest = isBefore ? this.#before : this.#after;
    const farthestKey = nearest.cutoff?.key ?? key;
    if (isBefore ? key >= farthestKey : key <= farthestKey) nearest.add(tied ?? { key, id: idOf(itemIndex) });
  }

  finish(): TablePage {
    const { limit } = this.#options;
    const before = this.#before.page();
    const positions = [...before.toReversed(), ...this.#after.page()];
    const next = positions[limit];
    return {
      positions: positions.slice(0, limit),
      offset: this.#precedingCount - before.length,
      total: this.#total,
      next: next && formatCursor(next),
    };
  }

  #compare(a: Position, b: Position): number {
    if (a.key !== b.key || a.id === b.id) return a.key - b.key;
    return a.id < b.id === this.#options.hasDescendingIds ? 1 : -1;
  }
}

/** Returns the cursor that points at a row. */
export function formatCursor({ key, id }: Position): string {
  return `${key},${id}`;
}

function parseCursor(cursor: string | undefined): Position {
  if (cursor === undefined) return { key: Number.NEGATIVE_INFINITY, id: "" };
  if (cursor === "end") return { key: Number.POSITIVE_INFINITY, id: "" };
  const [, key, id = ""] = /^(-?\d+(?:\.\d+)?),(.*)$/s.exec(cursor) ?? [];
  if (key !== undefined) return { key: Number(key), id };
  throw optionError("cursor", `Expected a cursor from an earlier page, or "end", got ${describe(cursor)}`);
}
