/**
 * Finds every child that a job has ever had. Its ledger won't do, because a restart forgets calls, so this goes by each
 * child's `parentId`. The history can't be searched that way, and scanning it for each removal would be quadratic, so
 * the first one that needs to builds an index.
 */

import { lookupId, splitScopedId, tenantOf, timerIdOfJob } from "../../core/model/ids.ts";
import { type FinishedRun, type HistorySource, mayHaveMadeCalls, newestRun } from "../../core/model/runs/history.ts";
import { jobIdOfRow } from "../../core/model/runs/timer-job-id.ts";
import type { State } from "../../core/state/state.ts";
import { asBuffer } from "../../core/values/built-ins.ts";
import { hashOfId, RowIndex } from "./row-index.ts";

/** Pruned rows stay in the index, so it starts over once it has doubled, and grown by this much. */
const maxStaleEdges = 100_000;
const parentIdKey = new TextEncoder().encode("parentId");

export class ChildFinder {
  readonly #state: State;
  readonly #history: () => HistorySource;
  #index = new RowIndex();
  #indexedThroughRow = 0;
  #maxEdges = Number.POSITIVE_INFINITY;
  #lastUpdate: Promise<unknown> = Promise.resolve();

  constructor(state: State, history: () => HistorySource) {
    this.#state = state;
    this.#history = history;
  }

  /**
   * Whether `childrenOf` is worth calling. It's false for a job that has never run, and for an evicted one whose only
   * `row` made no calls.
   */
  mayHaveChildren(id: string, row?: FinishedRun): boolean {
    const { items, tombstones, runs } = this.#state;
    // A timer's job that has been retried has a `keyRun`, so such a row is its only one.
    if (timerIdOfJob(id) !== undefined) return row?.madeNoCalls !== true;

    const itemIndex = items.indexOf(id);
    const evicted = tombstones.get(id);
    if (evicted !== undefined) {
      const isOnlyRow = itemIndex === undefined && evicted.rowCount === 1 && evicted.lastRow === row?.seq;
      return !(isOnlyRow && row.madeNoCalls === true);
    }
    // A dead child outlasts its pruned parent.
    if (itemIndex === undefined) return tombstones.reservationOf(id) !== undefined;
    if (!this.#state.isJob(itemIndex)) return false;

    const hasLedger = runs.ofItem(itemIndex).some(({ metadata }) => metadata?.ledger !== undefined);
    return hasLedger || items.lastFinishedAtMs.get(itemIndex) !== 0;
  }

  /** Returns the IDs of a job's children, whether or not they've been evicted. Rejects with a history read error. */
  async childrenOf(id: string): Promise<string[]> {
    const { items } = this.#state;
    const { tenant, name } = splitScopedId(id);
    const inMemory = items.children.childrenOf(name).filter((itemIndex) => items.tenantOf(itemIndex) === tenant);
    const ids = new Set(inMemory.map((itemIndex) => items.ids.read(itemIndex)));
    if (ids.size === 0 && !(await this.#mayHaveInvoked(id))) return [];

    const index = await this.#updateIndex();
    for (const edge of index.edgesOf(hashOfId(id))) {
      const row = await this.#readRow(index.rowOf(edge));
      if (row !== undefined && parentIdOf(row) === id && this.#isStillChild(row)) ids.add(row.timerId);
    }
    return [...ids];
  }

  /** Most jobs have one row, which shows that they made no call. That spares them the index. */
  async #mayHaveInvoked(id: string): Promise<boolean> {
    if (!this.mayHaveChildren(id)) return false;

    const timerId = timerIdOfJob(id);
    if (timerId !== undefined) return this.#mayTimerJobHaveInvoked(id, timerId);

    const { items, tombstones } = this.#state;
    const itemIndex = items.indexOf(id);
    const evicted = tombstones.get(id);
    const isOnlyRow =
      itemIndex === undefined
        ? evicted?.rowCount === 1
        : evicted === undefined && items.historyCount.get(itemIndex) === 1 && items.liveRuns.get(itemIndex) === 0;
    if (!isOnlyRow) return true;

    const row = await this.#readRow(evicted?.lastRow ?? items.lastRow.get(itemIndex as number));
    return row === undefined || mayRowHaveCalls(row);
  }

  /** Only knows about a job that's unfinished, or has just been cancelled. For the rest, callers have a row. */
  async #mayTimerJobHaveInvoked(id: string, timerId: string): Promise<boolean> {
    const state = this.#state;
    const itemIndex = state.items.indexOf(timerId);
    const run =
      itemIndex === undefined ? undefined : state.runs.ofItem(itemIndex).find((each) => state.jobIdOf(each) === id);
    if (run !== undefined) return mayHaveMadeCalls(run.metadata);

    const row = await newestRun(this.#history(), { timerId, includesExpired: true });
    return row === undefined || jobIdOfRow(row) !== id || mayRowHaveCalls(row);
  }

  /** A request may have reused its ID. */
  #isStillChild({ timerId, seq, detail }: FinishedRun): boolean {
    const { items, tombstones } = this.#state;
    const itemIndex = items.indexOf(timerId);
    if (itemIndex === undefined) return tombstones.get(timerId)?.lastRow === seq;
    return items.children.parentIdOf(itemIndex) === detail?.parentId;
  }

  #readRow(seq: number): Promise<FinishedRun | undefined> {
    return newestRun(this.#history(), { above: seq - 1, below: seq + 1, includesExpired: true });
  }

  #updateIndex(): Promise<RowIndex> {
    const updated = this.#lastUpdate.then(() => this.#indexNewRows());
    // The caller handles the error.
    this.#lastUpdate = updated.catch(() => undefined);
    return updated;
  }

  async #indexNewRows(): Promise<RowIndex> {
    if (this.#index.size > this.#maxEdges) {
      this.#index = new RowIndex();
      this.#indexedThroughRow = 0;
    }

    const history = this.#history();
    const range = { above: this.#indexedThroughRow, below: history.count + 1 };
    const mayContain = (bytes: Uint8Array): boolean => asBuffer(bytes).includes(parentIdKey);
    for await (const { rows } of history.read({ ...range, mayContain, includesExpired: true })) {
      for (const row of rows) {
        const parentId = parentIdOf(row);
        if (parentId !== undefined) this.#index.add(hashOfId(parentId), row.seq);
      }
    }

    if (range.above === 0) this.#maxEdges = 2 * this.#index.size + maxStaleEdges;
    this.#indexedThroughRow = range.below - 1;
    return this.#index;
  }
}

function mayRowHaveCalls(row: FinishedRun): boolean {
  return row.madeNoCalls !== true && mayHaveMadeCalls(row.detail);
}

/** Includes the tenant. */
function parentIdOf(row: FinishedRun): string | undefined {
  const name = row.detail?.parentId;
  return name === undefined ? undefined : lookupId(tenantOf(row.timerId), name);
}
