/**
 * Growable typed arrays. A column stores one number per index, in chunks.
 *
 * A chunk is allocated on its first nonzero write, so unused columns cost nothing and growth never copies. The
 * exception is the first chunk, which grows by doubling to keep small tables small.
 */

import { assert } from "../../primitives/assert.ts";

type Cells = Float64Array | Uint32Array | Uint8Array;
type CellsConstructor = new (length: number) => Cells;

const chunkShift = 14;
const chunkLength = 2 ** chunkShift;
const chunkMask = chunkLength - 1;
const firstLength = 64;

/** A column of numbers with indexes from 0 to 2^32 - 1. Unset cells read as 0. */
export class Column {
  readonly #arrayType: CellsConstructor;
  /** The placeholder for chunks that haven't been allocated. */
  readonly #empty: Cells;
  readonly #chunks: Cells[] = [];

  constructor(arrayType: CellsConstructor) {
    this.#arrayType = arrayType;
    this.#empty = new arrayType(0);
  }

  get(index: number): number {
    // Reading out of bounds would work too, but V8 would then compile every caller to handle undefined and to box each
    // float.
    const at = index >>> chunkShift;
    if (at >= this.#chunks.length) return 0;
    const chunk = this.#chunks[at] as Cells;
    const cell = index & chunkMask;
    return cell < chunk.length ? (chunk[cell] as number) : 0;
  }

  set(index: number, value: number): void {
    const chunk = this.#chunks[index >>> chunkShift];
    const cell = index & chunkMask;
    if (chunk !== undefined && cell < chunk.length) chunk[cell] = value;
    else if (value !== 0) this.#extend(index >>> chunkShift, cell)[cell] = value;
  }

  add(index: number, delta: number): void {
    this.set(index, this.get(index) + delta);
  }

  /** Sets these cells to 0. */
  clear(indexes: readonly number[]): void {
    if (this.#chunks.length === 0) return;
    for (let i = 0; i < indexes.length; i++) this.set(indexes[i] as number, 0);
  }

  /** Copies `values[from..to)` into consecutive cells. They must all be in one chunk. */
  setAll(index: number, values: Float64Array, from: number, to: number): void {
    const at = index >>> chunkShift;
    const first = index & chunkMask;
    const last = first + to - from - 1;
    assert(last < chunkLength, "the cells are in one chunk");

    const old = this.#chunks[at] ?? this.#empty;
    const chunk = last < old.length ? old : this.#extend(at, last);
    for (let i = from; i < to; i++) chunk[first + i - from] = values[i] as number;
  }

  /** Allocates chunk `at`, or grows the first chunk, so that it includes `cell`. */
  #extend(at: number, cell: number): Cells {
    while (this.#chunks.length <= at) this.#chunks.push(this.#empty);
    const old = this.#chunks[at] as Cells;
    const doubled = Math.max(firstLength, old.length * 2);
    const isFirst = at === 0 && cell < chunkLength / 2;
    const chunk = new this.#arrayType(isFirst ? lengthFor(cell, doubled) : chunkLength);

    chunk.set(old);
    this.#chunks[at] = chunk;
    return chunk;
  }
}

/** Doubles `length` until it includes `cell`. */
function lengthFor(cell: number, length: number): number {
  let grown = length;
  while (grown <= cell) grown *= 2;
  return grown;
}

/** Creates a column of 64-bit floats, for times and for counters that exceed 32 bits. */
export function floatColumn(): Column {
  return new Column(Float64Array);
}

/** Creates a column of unsigned 32-bit integers. */
export function wordColumn(): Column {
  return new Column(Uint32Array);
}

/** Creates a column of unsigned bytes. */
export function byteColumn(): Column {
  return new Column(Uint8Array);
}
