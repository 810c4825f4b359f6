/** The whole history of a timer, newest first: the rows in memory, then those in the snapshot. */

import type { HistoryRow } from "../core/history.ts";
import { keptSinceMs, lastDroppedRow, type Retention } from "../core/state/retention.ts";
import type { State } from "../core/state/state.ts";
import type { Clock, SnapshotStore } from "../ports.ts";
import { ByteReader } from "./byte-codec.ts";
import { chunkRowsMax, decodeChunk } from "./history-codec.ts";
import { chunksOf, readChunkKey } from "./keys.ts";

/** Reads history. */
export class HistoryReader {
  readonly #state: State;
  readonly #store: SnapshotStore | undefined;
  readonly #retention: Retention;
  readonly #clock: Pick<Clock, "nowMs">;

  /** Without a `store`, all rows are in memory. */
  constructor(state: State, store: SnapshotStore | undefined, retention: Retention, clock: Pick<Clock, "nowMs">) {
    this.#state = state;
    this.#store = store;
    this.#retention = retention;
    this.#clock = clock;
  }

  /**
   * Calls `visit` with the kept rows of the timer in `slot` whose number is less than `below`, newest first, until it
   * returns false. Throws `KRON_SNAPSHOT_CORRUPT`.
   */
  visit(
    slot: number,
    visit: (row: HistoryRow, number: number) => boolean,
    below: number = Number.POSITIVE_INFINITY,
  ): void {
    const { timers, history } = this.#state;
    const dropped = Math.max(0, lastDroppedRow(this.#state, slot, this.#retention));
    const sinceMs = keptSinceMs(this.#state, slot, this.#retention, this.#clock.nowMs());
    const count = timers.historyCount.get(slot);
    let number = Math.min(count, below - 1);
    let wantsMore = true;
    const take = (row: HistoryRow): boolean => {
      const at = number;
      number -= 1;
      // Earlier rows may be younger, if the clock was set back for a while.
      wantsMore = (row.finishedAtMs < sinceMs || visit(row, at)) && number > dropped;
      return wantsMore;
    };
    if (number > dropped) history.visit(slot, take, count - number);
    if (!wantsMore || number <= dropped || this.#store === undefined) return;
    // The chunk that holds row `below - 1` may end with a later one.
    const toRow = Number.isFinite(below) ? [below + chunkRowsMax] : [];
    const { from, to } = chunksOf(timers.reference(slot), dropped + 1, ...toRow);
    this.#store.visit({ from, to, reverse: true }, (key, value) => {
      const lastRow = readChunkKey(key).lastRow;
      const rows = decodeChunk(new ByteReader(value, "a chunk of history"));
      for (let i = rows.length - 1; i >= 0 && wantsMore; i--) {
        const rowNumber = lastRow - (rows.length - 1 - i);
        // Rows in memory were visited before.
        if (rowNumber <= number) {
          number = rowNumber;
          take(rows[i] as HistoryRow);
        }
      }
      return wantsMore;
    });
  }

  /** The row with this number; undefined if it is no longer kept. Throws `KRON_SNAPSHOT_CORRUPT`. */
  row(slot: number, number: number): HistoryRow | undefined {
    const { timers, history } = this.#state;
    let found: HistoryRow | undefined;
    const firstInMemory = timers.historyCount.get(slot) - history.lengthOf(slot) + 1;
    if (number >= firstInMemory) {
      let at = timers.historyCount.get(slot);
      history.visit(slot, (row) => {
        if (at === number) found = row;
        at -= 1;
        return found === undefined;
      });
      return found;
    }
    this.#store?.visit(chunksOf(timers.reference(slot), number), (key, value) => {
      const rows = decodeChunk(new ByteReader(value, "a chunk of history"));
      found = rows[rows.length - 1 - (readChunkKey(key).lastRow - number)];
      return false;
    });
    return found;
  }
}
