/** The rows that are only in memory: an open block for each series, and the closed blocks that wait to be written. */

import type { HistoryRow, HistorySink } from "../core/model/history.ts";
import { isOneShot } from "../core/plan/recurrence.ts";
import type { State } from "../core/state/state.ts";
import { type Block, deflatedNow, madeBlock, OpenBlock } from "./block.ts";
import { type Series, seriesNames } from "./summary.ts";

/** A timer is busy if its due times are closer to each other than this. */
const busyMs = 30 * 60_000;
/** Above this, new blocks are compressed at once. A replay makes them faster than another thread would compress them. */
const plainBytesMax = 8 << 20;

/** Takes the new rows of one state. */
export class RecentBlocks implements HistorySink {
  readonly state: State;
  /** Rows up to this `n` were added before. They are in the archive. */
  readonly baseCount: number;
  /** Called when a block begins to wait, during `apply`. Must not throw. */
  onClosed: () => void = () => undefined;
  /** The earliest finish time of any row added so far. */
  oldestMs = Number.POSITIVE_INFINITY;
  readonly #open: { [Name in Series]?: OpenBlock } = {};
  /** The `n` of the last row in a closed block. */
  readonly #closedCounts: { [Name in Series]?: number } = {};
  #waiting: readonly Block[] = [];
  #waitingBytes = 0;

  private constructor(state: State) {
    this.state = state;
    this.baseCount = state.historyCount;
  }

  /** The sink of `state`. The first call makes it, so call it before entries are applied whose rows are wanted. */
  static of(state: State): RecentBlocks {
    const recent = state.historySink instanceof RecentBlocks ? state.historySink : new RecentBlocks(state);
    state.historySink = recent;
    return recent;
  }

  /** Oldest first. The list is replaced when it changes. */
  get waiting(): readonly Block[] {
    return this.#waiting;
  }

  get waitingBytes(): number {
    return this.#waitingBytes;
  }

  openOf(series: Series): OpenBlock | undefined {
    return this.#open[series];
  }

  /** No row in a closed block of the series has a greater `n`. */
  closedCountOf(series: Series): number {
    return this.#closedCounts[series] ?? this.baseCount;
  }

  add(slot: number, row: HistoryRow, ownPayload: unknown): void {
    const series = seriesOf(this.state, slot, row);
    const open = this.#open[series] ?? this.#begin(series);
    open.add(this.state, slot, row, ownPayload);
    this.oldestMs = Math.min(this.oldestMs, row.finishedAtMs);
    if (open.isFull) this.#close(series);
  }

  /** Closes the open blocks, so that no block has rows from before and after this call. */
  closeAll(): void {
    for (const series of seriesNames) this.#close(series);
  }

  /** Removes waiting blocks, as they are written or no longer wanted. */
  remove(isGone: (block: Block) => boolean): void {
    this.#waiting = this.#waiting.filter((block) => !isGone(block));
    this.#waitingBytes = this.#waiting.reduce((sum, { bytes }) => sum + bytes.length, 0);
  }

  #begin(series: Series): OpenBlock {
    const open = new OpenBlock(series);
    this.#open[series] = open;
    return open;
  }

  #close(series: Series): void {
    const bytes = this.#open[series]?.close();
    if (bytes === undefined) return;
    const block = this.#waitingBytes > plainBytesMax ? deflatedNow(madeBlock(bytes)) : madeBlock(bytes);
    this.#closedCounts[series] = block.header.lastN;
    this.#waiting = [...this.#waiting, block];
    this.#waitingBytes += block.bytes.length;
    this.onClosed();
  }
}

/** It follows from the state alone, so a row has the same series on each node and after each replay. */
function seriesOf(state: State, slot: number, row: HistoryRow): Series {
  if (row.outcome === "DEAD") return "dead";
  const definition = state.definitionOf(slot);
  if (isOneShot(definition)) return "jobs";
  if (row.isManual) return "timers";
  const { schedule } = definition;
  const nextAtMs = state.timers.nextAtMs.get(slot) || Number.POSITIVE_INFINITY;
  const gapMs = schedule.kind === "every" ? schedule.everyMs : nextAtMs - row.lastScheduledAtMs;
  return gapMs < busyMs ? "busy" : "timers";
}
