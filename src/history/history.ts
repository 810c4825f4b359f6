/**
 * Reads history: the rows in memory, then those of the archive. The four series are merged by `n`. A series is read only when it may have
 * the next row, so a question about a run that has just ended touches no file.
 */

import type { FinishedRun, HistoryFilter, HistoryPart, HistorySource, Retention } from "../core/history.ts";
import { outcomeCode } from "../core/outcome.ts";
import type { State } from "../core/state/state.ts";
import type { Clock } from "../ports.ts";
import { systemClock } from "../system/system.ts";
import { TimeSlice } from "../system/time-slice.ts";
import type { Archive } from "./archive.ts";
import { type BlockRows, checkBlock, rowFinder, rowsOf, termsOf } from "./block.ts";
import { RecentBlocks } from "./recent-blocks.ts";
import { type BlockFilter, blockFilterOf, mayMatch, type Series, seriesNames } from "./summary.ts";

/** The parts that `History` needs. */
export interface HistoryParts {
  /** Its new rows are kept from now on, or since an earlier `RecentBlocks.of`. */
  readonly state: State;
  /** Without one, all rows stay in memory. */
  readonly archive?: Archive | undefined;
  readonly retention: Retention;
  readonly clock: Pick<Clock, "nowMs">;
  /** Called when a search first leaves out a damaged block. */
  readonly onDamaged?: (series: Series, firstN: number) => void;
}

/** The result of one step in a series. */
interface Step {
  /** Oldest first. */
  readonly rows: FinishedRun[];
  /** The series has no further rows from this `n` on. */
  readonly below: number;
  readonly reachedMs?: number | undefined;
}

/** How far a search has come in one series. */
interface Position {
  readonly steps: AsyncGenerator<Step, void>;
  below: number;
  /** Rows that wait for newer ones of other series, oldest first. */
  rows: FinishedRun[];
}

const deadBit = 1 << outcomeCode("DEAD");

/** The history of one state. */
export class History implements HistorySource {
  readonly recent: RecentBlocks;
  readonly archive: Archive | undefined;
  readonly retention: Retention;
  droppedThrough = { jobs: 0, dead: 0 };
  isDamaged = false;
  readonly #parts: HistoryParts;

  constructor(parts: HistoryParts) {
    this.#parts = parts;
    this.recent = RecentBlocks.of(parts.state);
    this.archive = parts.archive;
    this.retention = parts.retention;
  }

  get count(): number {
    return this.#parts.state.historyCount;
  }

  read(filter: HistoryFilter): AsyncIterable<HistoryPart> {
    return this.#read(filter, blockFilterOf({ ...filter, below: Math.min(filter.below ?? Infinity, this.count + 1) }));
  }

  async *#read(filter: HistoryFilter, blocks: BlockFilter): AsyncGenerator<HistoryPart, void> {
    const find = rowFinder(filter, blocks, { nowMs: this.#parts.clock.nowMs(), ageMs: this.retention.ageMs });
    const positions = seriesNames
      .filter((series) => (blocks.outcomes & (series === "dead" ? deadBit : ~deadBit)) !== 0)
      .map((series): Position => ({ steps: this.#steps(series, blocks, find), below: blocks.below, rows: [] }));
    const slices = new TimeSlice(systemClock());
    let reachedMs: number | undefined;
    for (let below = blocks.below; positions.length > 0 && below > blocks.above + 1; ) {
      const position = positions.reduce((one, other) => (other.below > one.below ? other : one));
      const { value: step } = await position.steps.next();
      position.rows = step?.rows ?? [];
      position.below = Math.max(blocks.above + 1, step?.below ?? 0);
      below = Math.max(...positions.map((one) => one.below));
      if (position.below === below) reachedMs = step?.reachedMs ?? reachedMs;
      yield { rows: takeFrom(positions, below), below, reachedMs };
      if (slices.isOver) await slices.next();
    }
  }

  async *#steps(
    series: Series,
    filter: BlockFilter,
    find: (rows: BlockRows, below: number) => FinishedRun[],
  ): AsyncGenerator<Step, void> {
    const { recent, archive } = this;
    // Both are taken at one instant. Blocks that are closed later have no other rows, and are in the archive before they leave the list.
    const { waiting } = recent;
    const open = recent.openOf(series);
    let below = Math.min(filter.below, recent.closedCountOf(series) + 1);
    yield { rows: open === undefined ? [] : find(open.rows, filter.below), below };
    const pass = (firstN: number, reachedMs: number, rows: BlockRows | undefined): Step => {
      const found = rows === undefined ? [] : find(rows, below);
      below = Math.min(below, firstN);
      return { rows: found, below, reachedMs };
    };
    for (const block of waiting.toReversed()) {
      const { header } = block;
      if (header.series !== series || header.firstN >= below) continue;
      const terms = filter.terms.length > 0 ? termsOf(block.bytes, header) : undefined;
      const isWanted = mayMatch(header, filter) && filter.terms.every((term) => terms?.includes(term));
      yield pass(header.firstN, header.minMs, isWanted ? rowsOf(block) : undefined);
    }
    for await (const { firstN, minMs, bytes } of archive?.find(series, { ...filter, below }) ?? []) {
      const block = bytes && checkBlock(bytes);
      if (bytes !== undefined && block === undefined) this.#noteDamage(series, firstN);
      yield pass(firstN, minMs, block && rowsOf(block));
    }
  }

  #noteDamage(series: Series, firstN: number): void {
    if (!this.isDamaged) this.#parts.onDamaged?.(series, firstN);
    this.isDamaged = true;
  }
}

/** Removes the rows from `n` on, and returns them newest first. */
function takeFrom(positions: readonly Position[], n: number): FinishedRun[] {
  const taken: FinishedRun[] = [];
  let isMixed = false;
  for (const { rows } of positions) {
    const kept = rows.findLastIndex((row) => row.n < n) + 1;
    isMixed ||= taken.length > 0 && kept < rows.length;
    while (rows.length > kept) taken.push(rows.pop() as FinishedRun);
  }
  return isMixed ? taken.sort((one, other) => other.n - one.n) : taken;
}
