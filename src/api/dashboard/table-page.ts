/**
 * Picks one page out of a sorted list without sorting or storing the list. Rows arrive in any order, and only those nearest to the cursor
 * are retained.
 *
 * Rows are ordered by a numeric key, then by ID. A cursor is `<key>,<id>`, so it stays valid after its row has moved or disappeared.
 */

import { optionError } from "../../core/options/option-parser.ts";
import { describe } from "../../primitives/describe.ts";

/** A row's position in the sort order. */
export interface Position {
  readonly key: number;
  readonly id: string;
}

/** Which page to pick. */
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

/** Collects a page. */
export class PageCollector {
  readonly #options: PageOptions;
  readonly #cursor: Position;
  /** The rows on each side of the cursor, nearest first. */
  readonly #before: Position[] = [];
  readonly #after: Position[] = [];
  #precedingCount = 0;
  #total = 0;

  /** @throws `KRON_OPTION_INVALID` for a malformed cursor. */
  constructor(options: PageOptions) {
    this.#options = options;
    this.#cursor = parseCursor(options.cursor);
  }

  /** Adds a row. Decoding an ID is slow, so `idOf` is called only if the key alone doesn't rule the row out. */
  add(key: number, timerIndex: number, idOf: (timerIndex: number) => string): void {
    const { before, limit } = this.#options;
    const tied = key === this.#cursor.key ? { key, id: idOf(timerIndex) } : undefined;
    const isBefore = tied === undefined ? key < this.#cursor.key : this.#compare(tied, this.#cursor) < 0;
    this.#total += 1;
    if (isBefore) this.#precedingCount += 1;
    const nearest = isBefore ? this.#before : this.#after;
    const direction = isBefore ? -1 : 1;
    // The extra row supplies the cursor of the next page.
    const capacity = isBefore ? Math.min(before, limit) : limit + 1;
    const farthest = nearest[capacity - 1];
    if (capacity === 0 || (farthest !== undefined && direction * (key - farthest.key) > 0)) return;
    const position = tied ?? { key, id: idOf(timerIndex) };
    if (farthest !== undefined && direction * this.#compare(position, farthest) > 0) return;
    let low = 0;
    for (let high = nearest.length; low < high; ) {
      const middle = (low + high) >>> 1;
      if (direction * this.#compare(nearest[middle] as Position, position) < 0) low = middle + 1;
      else high = middle;
    }
    nearest.splice(low, 0, position);
    if (nearest.length > capacity) nearest.pop();
  }

  finish(): TablePage {
    const { limit } = this.#options;
    const positions = [...this.#before.toReversed(), ...this.#after];
    const next = positions[limit];
    return {
      positions: positions.slice(0, limit),
      offset: this.#precedingCount - this.#before.length,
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
