import type { HistoryFilter, HistorySource } from "../../src/core/model/runs/history.ts";

export interface HistoryReads extends Disposable {
  readonly filters: HistoryFilter[];
  rowCount: number;
}

/** Records what a history, or every one if it's `History.prototype`, reads until the result is disposed of. */
export function spyOnReads(history: Pick<HistorySource, "read">): HistoryReads {
  const { read } = history;
  const reads: HistoryReads = { filters: [], rowCount: 0, [Symbol.dispose]: () => Object.assign(history, { read }) };

  history.read = async function* (filter) {
    reads.filters.push(filter);
    for await (const batch of read.call(this, filter)) {
      reads.rowCount += batch.rows.length;
      yield batch;
    }
  };
  return reads;
}
