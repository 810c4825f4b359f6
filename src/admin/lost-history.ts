/** Tells the history that's missing from the history that someone has already given up on. */

import { inspectHistory, type ScannedBlock } from "../history/archive.ts";
import type { History } from "../history/history.ts";
import type { PruneRecord } from "../history/pruning.ts";
import { type Series, seriesNames } from "../history/summary.ts";
import type { SnapshotBackend } from "../ports.ts";
import { blockKeyOf, pruneRecordKey } from "../snapshot/codec/keys.ts";

/** Whether any row is neither readable, pruned, nor written off. Pass whether a scan has come across a damaged block. */
export async function hasUnacceptedLoss(history: History, hasDamagedBlock: boolean): Promise<boolean> {
  await history.verify();
  const { archive, recent, missingRows } = history;
  if (missingRows > 0 || !hasDamagedBlock || archive === undefined) return missingRows > 0;

  return (await inspectHistory(archive, recent.baseCount)).missingRows > 0;
}

/**
 * Returns a backup's prune record, with the rows that it lacks written off, and how many those are. Only `--accept-loss`
 * writes such a backup, so its copies shouldn't ask again.
 */
export async function writeOffMissingRows(
  store: SnapshotBackend,
  count: number,
): Promise<{ readonly pruneRecord: PruneRecord; readonly missingRows: number }> {
  const archive = {
    async *find(series: Series): AsyncGenerator<ScannedBlock> {
      const number = seriesNames.indexOf(series);
      const keys: Uint8Array[] = [];
      store.visit(
        { from: blockKeyOf(number, 0), to: blockKeyOf(number + 1, 0) },
        (key) => keys.push(Uint8Array.from(key)) > 0,
      );
      for (const key of keys.reverse()) yield { firstSeq: 0, bytes: Buffer.from(store.get(key) ?? []) };
    },
    readPruneRecordJson: () => new TextDecoder().decode(store.get(pruneRecordKey)) || undefined,
  };

  const { dropped, ranges, lostRows, missingRows } = await inspectHistory(archive, count);
  return { pruneRecord: { dropped, ranges, lostRows: lostRows + missingRows }, missingRows };
}
