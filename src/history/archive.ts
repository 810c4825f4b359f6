/** Where blocks are kept for long: files in a directory (`segment-files.ts`), or rows of a database. */

import { type Block, checkBlock, rowFinder, rowsOf } from "./block.ts";
import { type DropNote, goneRowsOf, isDropped, readDropNote } from "./pruning.ts";
import { type BlockFilter, blockFilterOf, type Series, type Summary, seriesNames } from "./summary.ts";

/** Rows that a search has passed. `bytes` is their block if they may match; it is not checked yet. */
export interface Passed {
  readonly firstN: number;
  readonly minMs: number;
  readonly bytes?: Buffer;
}

/**
 * The blocks of one log. Within a series each block ends with a later row than the one before. It may begin with rows of the one before, if
 * two processes have closed blocks at different rows. All methods throw or reject with errors of the disk or the database.
 */
export interface Archive {
  /** The blocks of a series that may match, newest first. Each step is short. */
  find(series: Series, filter: BlockFilter): AsyncIterable<Passed>;
  /** Adds a block, unless its series has its last row already. One call at a time. */
  append(block: Block): Promise<void>;
  /** Resolves when all blocks that were added survive a power failure. */
  sync(): Promise<void>;
  /** The groups of blocks that can be dropped; those of a series oldest first. */
  segments(): Promise<readonly Summary[]>;
  /** Removes one of `segments`. Does nothing if the segment has grown since. */
  drop(segment: Summary): void | Promise<void>;
  /** The text that says what was dropped; undefined if nothing was. */
  readDropped(): string | undefined | Promise<string | undefined>;
  writeDropped(text: string): void | Promise<void>;
  close(): void;
}

// Reads all blocks of an archive, for `kron doctor` and for copies.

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
  const counted = await readDropNote(archive);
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
    sum.rows +=
      lastN < below && !isDropped(counted, series, firstN, lastN)
        ? rows
        : find(rowsOf(block), below).filter(({ n }) => !isDropped(counted, series, n)).length;
    sum.bytes += bytes;
    sum.sinceMs = Math.min(sum.sinceMs, minMs);
    below = Math.min(below, firstN);
  }
  // Read again, in case a runtime has dropped segments in the meantime.
  const note = await readDropNote(archive);
  const known = kept.reduce((sum, { rows }) => sum + rows, goneRowsOf(note));
  return { count, kept, ...note, damaged, missingRows: Math.max(0, count - known) };
}
