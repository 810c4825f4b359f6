/**
 * Finds the history rows of the jobs that died because of a dependency. The history can't be searched that way, and
 * scanning it for each retry would be quadratic. There may be millions, so this is a chained hash table in columns.
 */

import type { FinishedRun, HistorySource } from "../../core/model/runs/history.ts";
import { Status } from "../../core/model/runs/outcome.ts";
import { dependentFields } from "../../core/model/timers/dependent.ts";
import { floatColumn } from "../../core/state/column.ts";
import { stableHash } from "../../primitives/hash.ts";

const bucketCount = 2 ** 17;

/** Has one edge for each dependency of each such row. Edges are numbered from 1. */
export class FailedDependentIndex {
  readonly #firstEdgeByBucket = floatColumn();
  readonly #nextEdge = floatColumn();
  readonly #dependencyHash = floatColumn();
  readonly #dependentHash = floatColumn();
  readonly #row = floatColumn();
  #edgeCount = 0;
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
    const reached = new Set(ids.map(hashOf));
    for (const hash of reached) {
      for (let edge = this.#firstEdgeByBucket.get(hash % bucketCount); edge !== 0; edge = this.#nextEdge.get(edge)) {
        if (this.#dependencyHash.get(edge) !== hash) continue;
        reached.add(this.#dependentHash.get(edge));
        rows.add(this.#row.get(edge));
      }
    }
    return rows;
  }

  #add(row: FinishedRun): void {
    // Decoding `detail` is slow, and a job that has started didn't die of a dependency.
    if (row.attempts > 0 || !row.detail?.dependencies) return;
    const { phase, dependencies } = dependentFields(row.detail.dependencies);
    if (phase !== "failed") return;

    const dependentHash = hashOf(row.timerId);
    for (const [id, status] of dependencies) {
      if (status === Status.COMPLETED) continue;

      const hash = hashOf(id);
      const edge = ++this.#edgeCount;
      this.#dependencyHash.set(edge, hash);
      this.#dependentHash.set(edge, dependentHash);
      this.#row.set(edge, row.seq);
      this.#nextEdge.set(edge, this.#firstEdgeByBucket.get(hash % bucketCount));
      this.#firstEdgeByBucket.set(hash % bucketCount, edge);
    }
  }
}

/** A 52-bit hash. A collision only adds rows to a result. */
function hashOf(id: string): number {
  return (stableHash(id, 1) >>> 12) * 2 ** 32 + stableHash(id, 2);
}
