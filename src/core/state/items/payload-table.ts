/**
 * Encoded values by item index. A million jobs may be waiting, so small values share a slab, which leaves nothing for
 * the garbage collector to visit. Larger ones go to `LargePayloads`, which can keep them in files.
 *
 *     slab entry   index:24, value
 */

import { viewOf } from "../../../primitives/bytes.ts";
import type { EncodedValue } from "../../values/encoded-value.ts";
import { wordColumn } from "../column.ts";
import { IdSlab } from "./id-slab.ts";
import { LargePayloads } from "./large-payloads.ts";
import type { PayloadFiles } from "./payload-files.ts";

/** A larger value is stored on its own, both here and in snapshots. */
export const maxSmallBytes = 512;

const indexBytes = 3;
const entry = new Uint8Array(indexBytes + maxSmallBytes);
const entryView = viewOf(entry);

/** Stores one encoded value per item. */
export class PayloadTable {
  readonly large: LargePayloads;
  readonly #positions = wordColumn();
  readonly #slab = new IdSlab();
  #smallBytes = 0;

  constructor(files?: PayloadFiles) {
    this.large = new LargePayloads(files);
  }

  /** The sum of `bytesOf` for every value. */
  get totalBytes(): number {
    return this.#smallBytes + this.large.bytes;
  }

  /** The part of `totalBytes` that can go to files. */
  get largeBytes(): number {
    return this.large.bytes;
  }

  /** The approximate memory that the values take. */
  get residentBytes(): number {
    return this.#smallBytes + this.large.residentBytes;
  }

  has(itemIndex: number): boolean {
    return this.#positions.get(itemIndex) !== 0 || this.hasLarge(itemIndex);
  }

  /** Whether the item has a value that's larger than `maxSmallBytes`. */
  hasLarge(itemIndex: number): boolean {
    return this.large.bytesOf(itemIndex) > 0;
  }

  /**
   * Returns the value, or undefined if there's none. It stays valid after a change, but may be a view that keeps 64 KiB
   * alive.
   */
  get(itemIndex: number): EncodedValue | undefined {
    const position = this.#positions.get(itemIndex);
    if (position === 0) return this.large.get(itemIndex) as EncodedValue | undefined;

    const { buffer } = this.#slab.bytesAt(position);
    const from = this.#slab.offsetAt(position) + indexBytes;
    return new Uint8Array(buffer, from, this.#slab.lengthAt(position) - indexBytes) as EncodedValue;
  }

  /** Like `get`, but saves a copy: the result is only valid until the next read. */
  peek(itemIndex: number): EncodedValue | undefined {
    return this.hasLarge(itemIndex) ? (this.large.peek(itemIndex) as EncodedValue) : this.get(itemIndex);
  }

  /** Returns a value's size without reading it, or 0 if there's none. */
  bytesOf(itemIndex: number): number {
    const position = this.#positions.get(itemIndex);
    if (position !== 0) return this.#slab.lengthAt(position) - indexBytes;
    return this.large.bytesOf(itemIndex);
  }

  /** Stores a copy of `value`, or deletes the current one if it's null or empty. */
  set(itemIndex: number, value: EncodedValue | null): void {
    this.delete(itemIndex);
    if (value === null || value.length === 0) return;

    if (value.length > maxSmallBytes) {
      this.large.add(itemIndex, value);
      return;
    }

    for (let i = 0; i < indexBytes; i++) entry[i] = itemIndex >>> (8 * i);
    entry.set(value, indexBytes);
    this.#smallBytes += value.length;
    this.#positions.set(itemIndex, this.#slab.put(entryView, 0, indexBytes + value.length));
  }

  delete(itemIndex: number): void {
    this.large.delete(itemIndex);
    const position = this.#positions.get(itemIndex);
    if (position === 0) return;

    this.#smallBytes -= this.bytesOf(itemIndex);
    this.#positions.set(itemIndex, 0);
    this.#slab.drop(position);
    this.#compact();
  }

  #compact(): void {
    for (let block = this.#slab.takeSparse(); block >= 0; block = this.#slab.takeSparse()) {
      this.#slab.visit(block, (position) => this.#move(position));
      this.#slab.release(block);
    }
  }

  /** Reinserts an entry if it's still live. */
  #move(position: number): void {
    const bytes = this.#slab.bytesAt(position);
    const from = this.#slab.offsetAt(position);
    let itemIndex = 0;
    for (let i = 0; i < indexBytes; i++) itemIndex |= bytes.getUint8(from + i) << (8 * i);
    if (this.#positions.get(itemIndex) !== position) return;
    this.#positions.set(itemIndex, this.#slab.put(bytes, from, from + this.#slab.lengthAt(position)));
  }
}
