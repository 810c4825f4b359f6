/**
 * Finished occurrences that no checkpoint has written yet, newest first per timer. A checkpoint moves them to the
 * snapshot.
 *
 * All rows are in one table; the rows of a timer form a list, numbered from 1 (`TimerTable.historyCount`). A timer at
 * its limit overwrites its own oldest row, so a busy timer does not remove the history of others. Only when the table
 * is full, a new row replaces the next one in order.
 */

import { assert } from "../assert.ts";
import { lowestBit } from "../bit-set.ts";
import type { HistoryRow } from "../history.ts";
import { wordColumn } from "./column.ts";
import { emptyRow, HistoryRows } from "./history-rows.ts";

/** How much history the state keeps in memory. */
export interface HistoryLimits {
  /** Of one timer, unless its definition says otherwise. */
  readonly perTimerMax: number;
  readonly rowsMax: number;
}

/** The last 100 of each timer, 1,048,576 in all (64 MB when full, errors and results besides; a checkpoint comes at half of that). */
export const defaultHistoryLimits: HistoryLimits = { perTimerMax: 100, rowsMax: 1_048_576 };

/** Finished occurrences by timer slot. Row numbers start at 1; 0 ends a list. */
export class History {
  readonly #limits: HistoryLimits;
  readonly #oldest = wordColumn();
  readonly #newest = wordColumn();
  readonly #length = wordColumn();
  readonly #rows = new HistoryRows();
  readonly #free = new FreeRows();
  readonly #reused = emptyRow();
  #forgotten: number[] = [];
  #rowCount = 0;
  #hand = 0;

  constructor(limits: Partial<HistoryLimits> = {}) {
    this.#limits = { ...defaultHistoryLimits, ...limits };
    assert(this.#limits.perTimerMax >= 1 && this.#limits.rowsMax >= 1, "there is room for a row");
  }

  get limits(): HistoryLimits {
    return this.#limits;
  }

  get rowCount(): number {
    return this.#rowCount - this.#free.count;
  }

  lengthOf(slot: number): number {
    return this.#length.get(slot);
  }

  /** Adds the newest row of a timer, of which `perTimerMax` are kept. */
  add(slot: number, row: HistoryRow, perTimerMax: number = this.#limits.perTimerMax): void {
    const at = this.#takeRow(slot, perTimerMax);
    this.#rows.write(at, slot, row);
    this.#append(slot, at);
  }

  /** Calls `visit` with the rows of a timer but the `skipped` newest, newest first, until it returns false. */
  visit(slot: number, visit: (row: HistoryRow) => boolean, skipped = 0): void {
    let at = this.#newest.get(slot);
    for (let left = skipped; left > 0 && at !== 0; left--) at = this.#rows.olderThan(at);
    while (at !== 0 && visit(this.#rows.read(at))) at = this.#rows.olderThan(at);
  }

  /**
   * Calls `visit` with all rows, oldest first, and their positions. `row` is the same object each time; `visit` must not
   * change the history.
   */
  visitPositions(slot: number, visit: (row: HistoryRow, position: number) => void): void {
    const row = this.#reused;
    for (let at = this.#oldest.get(slot); at !== 0; at = this.#rows.newerThan(at)) {
      this.#rows.readInto(at, row);
      visit(row, at);
    }
    row.detail = undefined;
  }

  /** Drops the oldest rows after a checkpoint has written them: those at `positions[from, to)`, oldest first. */
  dropOldest(slot: number, positions: Uint32Array, from: number, to: number): void {
    if (from >= to) return;
    assert(this.#oldest.get(slot) === positions[from], "the oldest rows are dropped");
    const rest = this.#rows.newerThan(positions[to - 1] as number);
    for (let i = from; i < to; i++) this.#release(positions[i] as number);
    this.#cutBefore(slot, rest, to - from);
  }

  /**
   * Drops all rows of a forgotten timer. If it had more, `count` in all, the next checkpoint removes those in the
   * snapshot.
   */
  forget(slot: number, reference: number, count: number): void {
    if (count !== this.#length.get(slot)) this.#forgotten.push(reference);
    this.clear(slot);
  }

  /** References of forgotten timers whose rows may be in a snapshot; the list begins anew. */
  takeForgotten(): readonly number[] {
    const taken = this.#forgotten;
    this.#forgotten = [];
    return taken;
  }

  /** Gives back what `takeForgotten` returned, after a failed write. */
  returnForgotten(references: readonly number[]): void {
    for (const reference of references) this.#forgotten.push(reference);
  }

  clear(slot: number): void {
    const length = this.#length.get(slot);
    if (length === 0) return;
    let at = this.#oldest.get(slot);
    for (let left = length; left > 0; left--) {
      const newer = this.#rows.newerThan(at);
      this.#release(at);
      at = newer;
    }
    this.#cutBefore(slot, at, length);
  }

  /** Makes the list begin with the row at `oldest`, or empties it if that is 0. */
  #cutBefore(slot: number, oldest: number, dropped: number): void {
    this.#oldest.set(slot, oldest);
    if (oldest === 0) this.#newest.set(slot, 0);
    else this.#rows.setOlder(oldest, 0);
    this.#length.add(slot, -dropped);
  }

  #release(at: number): void {
    this.#rows.release(at);
    this.#free.add(at);
  }

  #takeRow(slot: number, perTimerMax: number): number {
    if (this.#length.get(slot) >= perTimerMax) return this.#unlinkOldest(slot);
    const free = this.#free.take();
    if (free !== -1) return free;
    if (this.#rowCount < this.#limits.rowsMax) {
      this.#rowCount += 1;
      return this.#rowCount;
    }
    if (this.#length.get(slot) > 0) return this.#unlinkOldest(slot);
    return this.#dropAtHand();
  }

  /** With no row free, every row belongs to a list, so wherever the hand stands there is one to shorten. */
  #dropAtHand(): number {
    this.#hand = (this.#hand % this.#rowCount) + 1;
    return this.#unlinkOldest(this.#rows.slotOf(this.#hand));
  }

  #unlinkOldest(slot: number): number {
    const at = this.#oldest.get(slot);
    this.#cutBefore(slot, this.#rows.newerThan(at), 1);
    this.#rows.release(at);
    return at;
  }

  #append(slot: number, at: number): void {
    const newest = this.#newest.get(slot);
    this.#rows.setOlder(at, newest);
    this.#rows.setNewer(at, 0);
    if (newest === 0) this.#oldest.set(slot, at);
    else this.#rows.setNewer(newest, at);
    this.#newest.set(slot, at);
    this.#length.add(slot, 1);
  }
}

/**
 * Free rows of a table, as bits; a bit of the second level means that a word of the first has any.
 *
 * Rows are given out in order, so that rows filled one after another are neighbours in memory, which a stack would not
 * do.
 */
export class FreeRows {
  #words = new Uint32Array(32);
  #summary = new Uint32Array(1);
  #count = 0;
  /** The word at which the search continues. */
  #hand = 0;

  get count(): number {
    return this.#count;
  }

  /** Makes a row free that is not. */
  add(row: number): void {
    const word = row >>> 5;
    if (word >= this.#words.length) this.#grow(word);
    this.#words[word] = (this.#words[word] as number) | (1 << (row & 31));
    this.#summary[word >>> 5] = (this.#summary[word >>> 5] as number) | (1 << (word & 31));
    this.#count += 1;
  }

  /** The next free row, which is free no longer; -1 for none. */
  take(): number {
    if (this.#count === 0) return -1;
    const row = this.#next(this.#hand);
    const word = row >>> 5;
    const left = (this.#words[word] as number) & ~(1 << (row & 31));
    this.#words[word] = left;
    if (left === 0) this.#summary[word >>> 5] = (this.#summary[word >>> 5] as number) & ~(1 << (word & 31));
    this.#count -= 1;
    this.#hand = row;
    return row;
  }

  /** The first free row from `from` on, or else the first of all. There must be one. */
  #next(from: number): number {
    const word = from >>> 5;
    const rest = (this.#words[word] as number) & (-1 << (from & 31));
    if (rest !== 0) return word * 32 + lowestBit(rest);
    const found = this.#nextWord(word + 1);
    return found * 32 + lowestBit(this.#words[found] as number);
  }

  /** The first word from `from` on that has a bit, or else the first of all. */
  #nextWord(from: number): number {
    const summary = this.#summary;
    let at = from >>> 5;
    let rest = at < summary.length ? (summary[at] as number) & (-1 << (from & 31)) : 0;
    while (rest === 0) {
      at = at + 1 < summary.length ? at + 1 : 0;
      rest = summary[at] as number;
    }
    return at * 32 + lowestBit(rest);
  }

  #grow(word: number): void {
    let length = this.#words.length * 2;
    while (length <= word) length *= 2;
    const words = new Uint32Array(length);
    words.set(this.#words);
    this.#words = words;
    const summary = new Uint32Array(length / 32);
    summary.set(this.#summary);
    this.#summary = summary;
  }
}
