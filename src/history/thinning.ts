/**
 * A few inputs (see `retry-inputs.ts`) mustn't keep a whole segment, so when its turn comes, it's **thinned**: each block
 * is rewritten with only those rows. They keep their numbers and their series, so readers find them as before.
 */

import type { Archive, ThinnedBlock } from "./archive.ts";
import { type Block, deflateBlock, OpenBlock, verifyBlock } from "./block.ts";
import { blockFilterOf, type Summary } from "./summary.ts";

/**
 * Returns what's left of a segment's blocks, oldest first, and which of `rows` they have. `above` is the last row of the previous segment, or 0. Returns
 * undefined after an I/O error, which may be temporary. Otherwise, propagates the archive's errors.
 */
export async function thinBlocks(
  archive: Archive,
  { series, firstSeq, lastSeq }: Summary,
  above: number,
  rows: readonly number[],
): Promise<{ readonly blocks: ThinnedBlock[]; readonly rows: number[] } | undefined> {
  const sources: Block[] = [];
  const filter = blockFilterOf({ above: Math.max(above, firstSeq - 1), below: lastSeq + 1 });
  for await (const scanned of archive.find(series, filter)) {
    const block = scanned.bytes && verifyBlock(scanned.bytes);
    if (scanned.bytes?.length === 0) return undefined;
    if (block !== undefined && block.header.lastSeq <= lastSeq) sources.push(block);
    // Only an entry without a block marks the end of a file.
    if (scanned.bytes === undefined && scanned.firstSeq <= firstSeq) break;
  }

  // Blocks can overlap, so each row leaves this set with the first one that has it.
  const remaining = new Set(rows.filter((seq) => seq > above));
  const builder = new OpenBlock(series);
  const thinned: ThinnedBlock[] = [];
  for (const source of sources.reverse()) {
    const block = builder.thin(source, (seq) => remaining.delete(seq));
    if (block !== undefined) thinned.push({ block: await deflateBlock(block), formerLastSeq: source.header.lastSeq });
  }
  return { blocks: thinned, rows: rows.filter((seq) => seq > above && !remaining.has(seq)) };
}
