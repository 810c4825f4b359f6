/** Moves history from memory to the snapshot during a checkpoint, and drops rows beyond the retention limits. */

import { keptSinceMs, lastDroppedRow, type Retention } from "../core/state/retention.ts";
import type { State } from "../core/state/state.ts";
import type { SnapshotBatch, SnapshotStore } from "../ports.ts";
import type { TimeSlice } from "../system/time-slice.ts";
import { ByteReader, ByteWriter } from "./byte-codec.ts";
import { chunkBytesMax, chunkFinishedAtMs, chunkRowsMax, encodeChunkHead, encodeRow } from "./history-codec.ts";
import { allOf, chunkKeyOf, chunkKeysBytes, chunksOf, readChunkKey, readTimeKey, timeKeyOf } from "./keys.ts";

/** Chunks whose age one checkpoint checks. */
const sweptMax = 2_000;
/** Chunks that are read at a time. */
const droppedAtOnce = 256;

/** The approximate cost of dropping a chunk in a time slice, in bytes. */
const chunkWorkBytes = 4_096;

interface Chunk {
  readonly reference: number;
  readonly lastRow: number;
  readonly finishedAtMs: number;
  readonly bytes: number;
}

interface WrittenRows {
  readonly slot: number;
  readonly reference: number;
  readonly lastRow: number;
  /** The end of its rows in `positions`. */
  readonly positionsEnd: number;
}

/** Writes and drops chunks of history. */
export class HistoryWriter {
  readonly written: WrittenRows[] = [];
  /** Positions of the written rows in the table of history, timer by timer, the oldest first. */
  readonly positions: Uint32Array;
  #positionCount = 0;
  readonly #state: State;
  readonly #store: SnapshotStore;
  readonly #batch: SnapshotBatch;
  readonly #retention: Retention;
  readonly #nowMs: number;
  readonly #rows = new ByteWriter();
  readonly #chunk = new ByteWriter();
  /** Chunks that were dropped here. The store still shows them until the checkpoint is complete. */
  readonly #dropped = new Set<string>();
  #bytes: number;

  /** Create it when the state is frozen. `bytes` is the size of all chunks before. */
  constructor(
    state: State,
    store: SnapshotStore,
    batch: SnapshotBatch,
    retention: Retention,
    nowMs: number,
    bytes: number,
  ) {
    this.#state = state;
    this.#store = store;
    this.#batch = batch;
    this.#retention = retention;
    this.#nowMs = nowMs;
    this.#bytes = bytes;
    this.positions = new Uint32Array(state.history.rowCount);
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Writes a timer's rows from memory, and drops what its own retention does not keep. */
  write(slot: number): void {
    const { history, timers } = this.#state;
    if (history.lengthOf(slot) === 0) return;
    const reference = timers.reference(slot);
    const lastRow = timers.historyCount.get(slot);
    let number = lastRow - history.lengthOf(slot);
    let count = 0;
    let finishedAtMs = 0;
    const endChunk = (): void => {
      this.#put({ reference, lastRow: number, finishedAtMs, bytes: 0 }, count);
      count = 0;
    };
    history.visitPositions(slot, (row, position) => {
      // A chunk has the age of its last row. If the clock was set back, earlier rows start another chunk.
      if (count > 0 && row.finishedAtMs < finishedAtMs) endChunk();
      this.positions[this.#positionCount++] = position;
      encodeRow(this.#rows, row);
      number += 1;
      count += 1;
      finishedAtMs = row.finishedAtMs;
      if (number === lastRow || count >= chunkRowsMax || this.#rows.length >= chunkBytesMax) endChunk();
    });
    this.written.push({ slot, reference, lastRow, positionsEnd: this.#positionCount });
    this.#dropOfTimer(slot, reference);
  }

  /** Drops all chunks of forgotten timers. */
  async dropForgotten(references: readonly number[], slice: TimeSlice): Promise<void> {
    for (const reference of references) {
      for (const chunk of this.#chunksOf(reference)) this.#drop(chunk);
      if (slice.spend(chunkWorkBytes)) await slice.next();
    }
  }

  /**
   * Drops chunks that are too old, oldest first, unless their timer keeps its rows for longer. Checks a few thousand,
   * and returns the time key from which the next checkpoint continues.
   */
  async dropOld(from: Uint8Array | undefined, slice: TimeSlice): Promise<Uint8Array | undefined> {
    const { from: first, to } = allOf("time");
    let cursor = from ?? first;
    for (let swept = 0; swept < sweptMax; ) {
      const chunks = this.#byTime(cursor, to);
      for (const chunk of chunks) if (this.#isOld(chunk)) this.#drop(chunk);
      swept += chunks.length;
      const last = chunks.at(-1);
      if (last === undefined || last.finishedAtMs >= this.#nowMs - this.#retention.ageMs) return undefined;
      cursor = timeKeyOf(last.finishedAtMs, last.reference, last.lastRow + 1);
      if (slice.spend(chunkWorkBytes)) await slice.next();
    }
    return cursor;
  }

  /** Drops the oldest chunks of all timers until the rest fits into the size limit. */
  async dropBeyondBytes(slice: TimeSlice): Promise<void> {
    let { from, to } = allOf("time");
    while (this.#bytes > this.#retention.bytes) {
      const chunks = this.#byTime(from, to);
      const last = chunks.at(-1);
      if (last === undefined) return;
      for (const chunk of chunks) if (this.#bytes > this.#retention.bytes) this.#drop(chunk);
      from = timeKeyOf(last.finishedAtMs, last.reference, last.lastRow + 1);
      if (slice.spend(chunkWorkBytes)) await slice.next();
    }
  }

  #put(chunk: Chunk, count: number): void {
    const { reference, lastRow, finishedAtMs } = chunk;
    encodeChunkHead(this.#chunk, finishedAtMs, count);
    this.#chunk.raw(this.#rows.bytes());
    this.#rows.clear();
    const value = this.#chunk.bytes();
    const bytes = value.length + chunkKeysBytes;
    this.#batch.put(chunkKeyOf(reference, lastRow), value);
    this.#chunk.clear();
    this.#chunk.number(bytes);
    this.#batch.put(timeKeyOf(finishedAtMs, reference, lastRow), this.#chunk.bytes());
    this.#chunk.clear();
    this.#bytes += bytes;
  }

  #drop({ reference, lastRow, finishedAtMs, bytes }: Chunk): void {
    const name = `${reference}/${lastRow}`;
    if (this.#dropped.has(name)) return;
    this.#dropped.add(name);
    this.#batch.remove(chunkKeyOf(reference, lastRow));
    this.#batch.remove(timeKeyOf(finishedAtMs, reference, lastRow));
    this.#bytes -= bytes;
  }

  /** Drops what exceeds the timer's own count, age or bytes. */
  #dropOfTimer(slot: number, reference: number): void {
    const policy = this.#state.definitionOf(slot).history;
    const dropped = lastDroppedRow(this.#state, slot, this.#retention);
    if (dropped > 0) for (const chunk of this.#chunksOf(reference, dropped + 1)) this.#drop(chunk);
    if (policy?.ageMs === undefined && policy?.bytes === undefined) return;
    const sinceMs = keptSinceMs(this.#state, slot, this.#retention, this.#nowMs);
    let bytes = 0;
    for (const chunk of this.#chunksOf(reference).reverse()) {
      bytes += chunk.bytes;
      const isBeyond = policy.bytes !== undefined && bytes > policy.bytes;
      if (isBeyond || chunk.finishedAtMs < sinceMs) this.#drop(chunk);
    }
  }

  #isOld({ reference, finishedAtMs }: Chunk): boolean {
    const slot = this.#state.timers.resolve(reference);
    // Forgotten timers have no history.
    return slot === undefined || finishedAtMs < keptSinceMs(this.#state, slot, this.#retention, this.#nowMs);
  }

  /** The chunks of a timer that end before row `toRow`, the oldest first. */
  #chunksOf(reference: number, toRow?: number): Chunk[] {
    const chunks: Chunk[] = [];
    this.#store.visit(chunksOf(reference, 0, toRow), (key, value) => {
      const finishedAtMs = chunkFinishedAtMs(new ByteReader(value, "a chunk of history"));
      chunks.push({
        reference,
        lastRow: readChunkKey(key).lastRow,
        finishedAtMs,
        bytes: value.length + chunkKeysBytes,
      });
      return true;
    });
    return chunks;
  }

  #byTime(from: Uint8Array, to: Uint8Array): Chunk[] {
    const chunks: Chunk[] = [];
    this.#store.visit({ from, to }, (key, value) => {
      chunks.push({ ...readTimeKey(key), bytes: new ByteReader(value, "a time of history").number() });
      return chunks.length < droppedAtOnce;
    });
    return chunks;
  }
}
