/**
 * Growing typed arrays: a column has one number per slot, in chunks.
 *
 * A chunk is made with its first value other than 0, so unused columns cost nothing, and growing copies nothing. Only
 * the first chunk grows by doubling, for small tables.
 */

import { assert } from "../../primitives/assert.ts";

type Cells = Float64Array | Uint32Array | Uint8Array;
type CellsConstructor = new (length: number) => Cells;

const chunkShift = 14;
const chunkLength = 2 ** chunkShift;
const chunkMask = chunkLength - 1;
const firstLength = 64;

/** A column of numbers indexed by slot, a whole number from 0 to 2^32 - 1; a slot never set reads as 0. */
export class Column {
  readonly #make: CellsConstructor;
  /** Without cells where no chunk has been made. */
  readonly #empty: Cells;
  readonly #chunks: Cells[] = [];

  constructor(make: CellsConstructor) {
    this.#make = make;
    this.#empty = new make(0);
  }

  get(slot: number): number {
    return this.#chunks[slot >>> chunkShift]?.[slot & chunkMask] ?? 0;
  }

  set(slot: number, value: number): void {
    const chunk = this.#chunks[slot >>> chunkShift];
    const cell = slot & chunkMask;
    if (chunk !== undefined && cell < chunk.length) chunk[cell] = value;
    else if (value !== 0) this.#extend(slot >>> chunkShift, cell)[cell] = value;
  }

  add(slot: number, delta: number): void {
    this.set(slot, this.get(slot) + delta);
  }

  /** Sets these slots to 0. */
  clear(slots: readonly number[]): void {
    if (this.#chunks.length === 0) return;
    for (let i = 0; i < slots.length; i++) this.set(slots[i] as number, 0);
  }

  /** Sets neighbouring cells from `slot` on to `values` from `from` to before `to`. They have to be in one chunk. */
  setAll(slot: number, values: Float64Array, from: number, to: number): void {
    const at = slot >>> chunkShift;
    const first = slot & chunkMask;
    const last = first + to - from - 1;
    assert(last < chunkLength, "the cells are in one chunk");
    const old = this.#chunks[at] ?? this.#empty;
    const chunk = last < old.length ? old : this.#extend(at, last);
    for (let i = from; i < to; i++) chunk[first + i - from] = values[i] as number;
  }

  /** Makes the chunk `at`, or makes the first one longer, so that it has the cell. */
  #extend(at: number, cell: number): Cells {
    while (this.#chunks.length <= at) this.#chunks.push(this.#empty);
    const old = this.#chunks[at] as Cells;
    const doubled = Math.max(firstLength, old.length * 2);
    const isFirst = at === 0 && cell < chunkLength / 2;
    const chunk = new this.#make(isFirst ? lengthFor(cell, doubled) : chunkLength);
    chunk.set(old);
    this.#chunks[at] = chunk;
    return chunk;
  }
}

/** `length` doubled until it has the cell. */
function lengthFor(cell: number, length: number): number {
  let enough = length;
  while (enough <= cell) enough *= 2;
  return enough;
}

/** A column of 64-bit floats: times and counters beyond 32 bits. */
export function floatColumn(): Column {
  return new Column(Float64Array);
}

/** A column of unsigned 32-bit integers. */
export function wordColumn(): Column {
  return new Column(Uint32Array);
}

/** A column of unsigned bytes. */
export function byteColumn(): Column {
  return new Column(Uint8Array);
}
