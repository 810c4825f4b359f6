/**
 * Serves reads of single rows. Each needs a whole block, and `Promise.all` asks for thousands at once, usually of jobs
 * that finished together. So loads take turns, and the latest blocks stay decoded for the reads behind them.
 *
 * Searches bypass it, so they can't evict those blocks.
 */

import { BurstLimiter } from "../system/time-slice.ts";
import { type Block, type BlockRows, decodeBlockRows, hasRow } from "./block.ts";
import type { Series, Summary } from "./summary.ts";

/** Room for about six full blocks. */
export const maxCachedBytes = 4 << 20;
/** How many loads may be in progress, and how many may start in one event loop iteration. */
export const maxLoads = 4;

interface CachedBlock {
  readonly header: Summary;
  readonly rows: BlockRows;
  readonly bytes: number;
}

/** The recently read blocks of one state's history. A closed block never changes, but it may be pruned. */
export class BlockCache {
  readonly #isPruned: (series: Series, seq: number) => boolean;
  /** Oldest first. */
  readonly #blocks: CachedBlock[] = [];
  #bytes = 0;
  /** The last reads in line, oldest first. These never reject. */
  readonly #turns: Promise<void>[] = [];
  /** Files are read synchronously, so taking turns isn't enough to free the event loop. */
  readonly #loads = new BurstLimiter(maxLoads);

  constructor(isPruned: (series: Series, seq: number) => boolean) {
    this.#isPruned = isPruned;
  }

  /** Resolves to the block that has row `seq`, if any. Only iterates `candidates` on a miss, and rejects if they do. */
  async read(seq: number, candidates: AsyncIterable<Block>): Promise<BlockRows | undefined> {
    const cached = this.#get(seq);
    if (cached !== undefined) return cached;

    const earlier = this.#turns.length < maxLoads ? undefined : this.#turns.shift();
    const load = () => this.#load(seq, candidates);
    const result = Promise.resolve(earlier).then(() => this.#get(seq) ?? this.#loads.run(load));

    const ignore = (): void => undefined;
    this.#turns.push(result.then(ignore, ignore));
    return result;
  }

  #get(seq: number): BlockRows | undefined {
    const block = this.#blocks.findLast(({ rows }) => hasRow(rows, seq));
    return block === undefined || this.#isPruned(block.header.series, seq) ? undefined : block.rows;
  }

  async #load(seq: number, candidates: AsyncIterable<Block>): Promise<BlockRows | undefined> {
    for await (const block of candidates) {
      // A concurrent load may have fetched the same block.
      const cached = this.#get(seq);
      if (cached !== undefined) return cached;

      const decoded = decodeBlockRows(block);
      if (!hasRow(decoded, seq)) continue;

      const rows = { ...decoded, numbers: decoded.numbers.slice() };
      this.#add({ header: block.header, rows, bytes: block.header.bytes + decoded.decodedBytes });
      return rows;
    }
    return undefined;
  }

  #add(block: CachedBlock): void {
    this.#blocks.push(block);
    this.#bytes += block.bytes;
    while (this.#bytes > maxCachedBytes) this.#bytes -= (this.#blocks.shift() as CachedBlock).bytes;
  }
}
