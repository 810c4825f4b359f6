/**
 * The jobs that are in lanes. A million may be waiting, so each is a row in a set of columns, identified by a positive
 * integer.
 */

import { PairingHeaps } from "../../core/heaps/pairing-heaps.ts";
import type { Run } from "../../core/model/runs/run.ts";
import { floatColumn, wordColumn } from "../../core/state/column.ts";
import { ChurnMap } from "../../primitives/churn-map.ts";

/** A unit of due work: a run's next attempt or, if `run` is undefined, an item's occurrence. */
export interface Job {
  readonly itemIndex: number;
  readonly run: Run | undefined;
}

/**
 * Added to a run's ID to get its rank. Runs go before occurrences with the same due time, since they were taken from
 * the lane earlier.
 */
export const runRankOffset = -(2 ** 53);

/** Stores jobs along with their sort keys, and the heaps that order them. */
export class JobTable<Lane> {
  readonly dueMs = floatColumn();
  /** Breaks ties between equal due times. */
  readonly rank = floatColumn();
  readonly byPriority = new PairingHeaps((a, b) => this.isBefore(a, b));
  readonly #priority = wordColumn();
  readonly #itemIndex = wordColumn();
  /** Undefined for a free row. Row 0 is never used. */
  readonly #lanes: (Lane | undefined)[] = [undefined];
  readonly #freeRows: number[] = [];
  readonly #rowByItem = wordColumn();
  readonly #rowByRunId = new ChurnMap<number, number>();
  readonly #runByRow = new ChurnMap<number, Run>();

  /** The number of rows that have been allocated, including free ones. */
  get capacity(): number {
    return this.#lanes.length - 1;
  }

  get size(): number {
    return this.capacity - this.#freeRows.length;
  }

  /** How many of the jobs are runs. */
  get runCount(): number {
    return this.#runByRow.size;
  }

  /** Returns a job's row, or 0 if it has none. */
  rowOf(itemIndex: number, run: Run | undefined): number {
    return run === undefined ? this.#rowByItem.get(itemIndex) : (this.#rowByRunId.get(run.id) ?? 0);
  }

  jobAt(row: number): Job {
    return { itemIndex: this.#itemIndex.get(row), run: this.#runByRow.get(row) };
  }

  laneAt(row: number): Lane | undefined {
    return this.#lanes[row];
  }

  priorityAt(row: number): number {
    // The column is unsigned.
    return this.#priority.get(row) | 0;
  }

  /** Orders rows by priority, then due time, then rank. */
  isBefore(a: number, b: number): boolean {
    const order =
      this.priorityAt(a) - this.priorityAt(b) ||
      this.dueMs.get(a) - this.dueMs.get(b) ||
      this.rank.get(a) - this.rank.get(b);
    return order < 0;
  }

  /** Allocates a row. The caller sets `dueMs` and `rank`, then links it into its lane's heap. */
  insert(itemIndex: number, run: Run | undefined, lane: Lane, priority: number): number {
    const row = this.#freeRows.pop() ?? this.#lanes.length;
    this.#lanes[row] = lane;
    this.#itemIndex.set(row, itemIndex);
    this.#priority.set(row, priority);

    if (run === undefined) this.#rowByItem.set(itemIndex, row);
    else {
      this.#rowByRunId.set(run.id, row);
      this.#runByRow.set(row, run);
    }
    return row;
  }

  /** Frees a row that's no longer in any heap. */
  delete(row: number): void {
    const run = this.#runByRow.get(row);
    if (run === undefined) this.#rowByItem.set(this.#itemIndex.get(row), 0);
    else {
      this.#rowByRunId.delete(run.id);
      this.#runByRow.delete(row);
    }

    this.#lanes[row] = undefined;
    this.#freeRows.push(row);
  }
}
