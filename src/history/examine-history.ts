/** Reads all blocks of an archive, for `kron doctor` and for copies. */

import type { Archive } from "./archive.ts";
import { type Block, checkBlock, rowFinder, rowsOf } from "./block.ts";
import { type DropNote, readDropNote } from "./dropping.ts";
import { blockFilterOf, type Series, seriesNames } from "./summary.ts";

/** A block that cannot be read. */
export interface DamagedBlock {
  readonly series: Series;
  readonly firstN: number;
}

/** The blocks that begin with one of the first `count` rows; those of a series newest first. Rejects as the archive does. */
export async function* blocksOf(archive: Archive, count: number): AsyncGenerator<Block | DamagedBlock, void> {
  for (const series of seriesNames) {
    for await (const { firstN, bytes } of archive.find(series, blockFilterOf({ below: count + 1 }))) {
      if (bytes !== undefined) yield checkBlock(bytes) ?? { series, firstN };
    }
  }
}

/** The rows of a series that can be read. */
export interface KeptRows {
  readonly series: Series;
  rows: number;
  bytes: number;
  /** When the earliest of them has finished. */
  sinceMs: number;
}

/** The account of the first `count` rows. */
export interface ExaminedHistory extends DropNote {
  readonly count: number;
  readonly kept: readonly KeptRows[];
  readonly damaged: readonly DamagedBlock[];
  /** Rows that are neither kept nor dropped, those of damaged blocks included. */
  readonly missingRows: number;
}

/** Checks each block, and counts its rows. Rejects as the archive does. */
export async function examineHistory(archive: Archive, count: number): Promise<ExaminedHistory> {
  const kept: KeptRows[] = [];
  const damaged: DamagedBlock[] = [];
  const find = rowFinder({}, blockFilterOf({}), { nowMs: 0, ageMs: 0 });
  let below = 0;
  for await (const block of blocksOf(archive, count)) {
    if (!("header" in block)) {
      damaged.push(block);
      continue;
    }
    const { series, rows, bytes, minMs, firstN, lastN } = block.header;
    if (kept.at(-1)?.series !== series) {
      kept.push({ series, rows: 0, bytes: 0, sinceMs: minMs });
      below = count + 1;
    }
    const sum = kept.at(-1) as KeptRows;
    sum.rows += lastN < below ? rows : find(rowsOf(block), below).length;
    sum.bytes += bytes;
    sum.sinceMs = Math.min(sum.sinceMs, minMs);
    below = Math.min(below, firstN);
  }
  // Read last, as a runtime may drop segments meanwhile.
  const note = await readDropNote(archive);
  const known = [...kept, ...note.dropped].reduce((sum, { rows }) => sum + rows, 0);
  return { count, kept, ...note, damaged, missingRows: Math.max(0, count - known) };
}
