/** Tracks the order in which a timer's occurrences finished, and checks the history against it. */

import type { SurveyedRow } from "./facts.ts";

/** Marks where there may be runs that we know nothing about: at a process exit, or before a full survey. */
const gap = Symbol("gap");

/** One timer's reported runs, in order. */
export class HistoryOrder {
  #items: (string | typeof gap)[] = [];

  /** Appends a finished run or missed occurrence. */
  add(key: string): void {
    this.#items.push(key);
  }

  /** Call when the process exits. */
  onProcessExit(): void {
    if (this.#items.at(-1) !== gap) this.#items.push(gap);
  }

  /**
   * Checks the history, which retains at least `maxRows` rows. Every reported run must appear in order, unless it's old
   * enough to be pruned. Unreported runs are allowed only where a process exited.
   */
  *check(rows: readonly SurveyedRow[], maxRows: number): Generator<string> {
    const keys = rows.map(rowKey);
    const problem = this.#compare(keys, maxRows);
    if (problem !== undefined) yield problem;

    // A later survey may reach further back.
    this.#items = keys.length < maxRows ? keys : [gap, ...keys];
  }

  #compare(keys: readonly string[], maxRows: number): string | undefined {
    let at = keys.length - 1;
    for (let i = this.#items.length - 1; i >= 0; i--) {
      const item = this.#items[i];
      if (item === gap) {
        const before = this.#items[i - 1];
        while (at >= 0 && keys[at] !== before) at -= 1;
      } else if (at < 0) {
        if (keys.length >= maxRows) return undefined;
        return `${String(item)} was reported but is missing from the history (rows: ${keys.length})`;
      } else if (keys[at] === item) {
        at -= 1;
      } else {
        return `${String(item)} was reported, but the history has ${keys[at]} in its place`;
      }
    }
    return at < 0 ? undefined : `${keys[at]} is in the history but was never reported`;
  }
}

/** Identifies a history row. */
export function rowKey({ runId, outcome, firstMs, dueMs }: SurveyedRow): string {
  return runId ?? missedKey(outcome, firstMs, dueMs);
}

/** Identifies a range of missed or skipped occurrences. */
export function missedKey(outcome: string, firstMs: number, dueMs: number): string {
  return `${outcome} ${firstMs} at ${dueMs}`;
}
