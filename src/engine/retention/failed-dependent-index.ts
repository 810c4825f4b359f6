/**
 * Finds the history rows of the jobs that died because of a dependency. The history can't be searched that way, and
 * scanning it for each retry would be quadratic.
 */

import { dependencyFields, dependentFields } from "../../core/model/items/dependent.ts";
import type { FinishedRun, HistorySource } from "../../core/model/runs/history.ts";
import { Status } from "../../core/model/runs/outcome.ts";
import { floatColumn } from "../../core/state/column.ts";
import { hashOfId, RowIndex } from "./row-index.ts";

/** Has one edge for each dependency of each such row. */
export class FailedDependentIndex {
  readonly #rows = new RowIndex();
  readonly #dependentHash = floatColumn();
  #indexedThroughRow = 0;

  /** Adds the rows that are new since the last call. Calls must not overlap. Rejects with a history read error. */
  async update(history: HistorySource): Promise<void> {
    const { count } = history;
    const range = { above: this.#indexedThroughRow, below: count + 1 };

    for await (const { rows } of history.read({ ...range, outcomes: ["DEAD"] })) {
      for (const row of rows) this.#add(row);
    }
    this.#indexedThroughRow = count;
  }

  /** Returns the rows of these jobs' direct and indirect dependents. Some of those may have run again since. */
  rowsBehind(ids: readonly string[]): Set<number> {
    const rows = new Set<number>();

    // The set grows as dependents are found.
    const reached = new Set(ids.map(hashOfId));
    for (const hash of reached) {
      for (const edge of this.#rows.edgesOf(hash)) {
        reached.add(this.#dependentHash.get(edge));
        rows.add(this.#rows.rowOf(edge));
      }
    }
    return rows;
  }

  #add(row: FinishedRun): void {
    // Decoding `detail` is slow, and a job that has started didn't die of a dependency.
    if (row.attempts > 0 || !row.detail?.dependencies) return;
    const { phase, dependencies } = dependentFields(row.detail.dependencies);
    if (phase !== "failed") return;

    const dependentHash = hashOfId(row.timerId);
    for (const { id, status } of dependencies.map(dependencyFields)) {
      if (status !== Status.COMPLETED) this.#dependentHash.set(this.#rows.add(hashOfId(id), row.seq), dependentHash);
    }
  }
}
