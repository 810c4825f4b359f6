/**
 * Retrying a job repairs the jobs that died because of it, but `apply` only sees the ones in the state. The leader
 * therefore restores the others first. They're still dead at that point, so a crash in between changes nothing.
 */

import { canReopen } from "../../core/apply/runs/trigger-run.ts";
import { fieldsOf } from "../../core/model/record.ts";
import type { FinishedRun, HistorySource } from "../../core/model/runs/history.ts";
import { Status } from "../../core/model/runs/outcome.ts";
import type { State } from "../../core/state/state.ts";
import type { BackPressure, Growth } from "../commands/back-pressure.ts";
import { type EvictedItem, evictedItemOf } from "./evicted-items.ts";
import { FailedDependentIndex } from "./failed-dependent-index.ts";
import type { FinishedItems } from "./finished-items.ts";

interface EvictedDependentsDeps {
  readonly state: State;
  readonly finishedItems: FinishedItems;
  readonly backPressure: BackPressure;
}

/** Restores the evicted dependents of jobs that are about to be retried or triggered. */
export class EvictedDependents {
  readonly #deps: EvictedDependentsDeps;
  readonly #history: () => HistorySource;
  #index = new FailedDependentIndex();
  /** The index starts over whenever dead rows are pruned, so that it doesn't grow forever. */
  #prunedThroughRow = 0;
  #lastUpdate: Promise<unknown> = Promise.resolve();

  constructor(deps: EvictedDependentsDeps, history: () => HistorySource) {
    this.#deps = deps;
    this.#history = history;
  }

  /**
   * Call within `FinishedItems.withPinned`, which keeps the dependents in the state. Rejects with `KRON_BACKLOG_FULL` if
   * they wouldn't fit in the backlog, or like `FinishedItems.restore`.
   */
  async restore(ids: readonly string[]): Promise<void> {
    const { state, finishedItems, backPressure } = this.#deps;
    const failedIds = ids.filter((id) => this.#hasFailed(id));
    if (failedIds.length === 0) return;

    await finishedItems.evictionInFlight;
    if (state.tombstones.counts.dead === 0) return;

    const index = await this.#updateIndex();
    const reserved: Growth[] = [];
    try {
      for await (const rows of readDeadRows(this.#history(), index.rowsBehind(failedIds))) {
        const jobs = rows.flatMap((row) => this.#evictedJobOf(row) ?? []);
        reserved.push(backPressure.reserve(jobs.map(({ record }) => record)));
        await Promise.all(jobs.map((job) => this.#restoreJob(job)));
      }
    } finally {
      for (const growth of reserved) backPressure.release(growth);
    }
  }

  #hasFailed(id: string): boolean {
    const { state } = this.#deps;
    const itemIndex = state.items.indexOf(id);
    return itemIndex !== undefined && state.isJob(itemIndex) && canReopen(state, itemIndex);
  }

  #updateIndex(): Promise<FailedDependentIndex> {
    const updated = this.#lastUpdate.then(async () => {
      const history = this.#history();
      if (history.droppedThrough.dead !== this.#prunedThroughRow) this.#index = new FailedDependentIndex();
      this.#prunedThroughRow = history.droppedThrough.dead;

      await this.#index.update(history);
      return this.#index;
    });

    // The caller handles the error.
    this.#lastUpdate = updated.catch(() => undefined);
    return updated;
  }

  /** Returns undefined unless this is the last row of a job that's evicted and still dead. */
  #evictedJobOf(row: FinishedRun): EvictedItem | undefined {
    const tombstone = this.#deps.state.tombstones.get(row.timerId);
    const isCurrent = tombstone?.lastRow === row.seq && tombstone.status === Status.DEAD;
    return isCurrent ? evictedItemOf(tombstone, [row]) : undefined;
  }

  #restoreJob(job: EvictedItem): Promise<boolean> | undefined {
    const { id } = fieldsOf(job.record);
    return this.#deps.finishedItems.restore(id, job);
  }
}

/** Yields the rows with these sequence numbers, newest first, and skips the blocks between them. */
async function* readDeadRows(history: HistorySource, seqs: ReadonlySet<number>): AsyncGenerator<FinishedRun[], void> {
  const newestFirst = Float64Array.from(seqs).sort().reverse();
  const above = (newestFirst.at(-1) ?? 1) - 1;

  let scannedFrom = Number.POSITIVE_INFINITY;
  for (const seq of newestFirst) {
    if (seq >= scannedFrom) continue;

    for await (const { rows, below } of history.read({ outcomes: ["DEAD"], above, below: seq + 1 })) {
      yield rows.filter((row) => seqs.has(row.seq));
      scannedFrom = below;
      if (below <= seq) break;
    }
  }
}
