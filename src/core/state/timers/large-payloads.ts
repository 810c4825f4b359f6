/**
 * The payloads that don't fit in `PayloadTable`'s slab. They stay in memory up to a budget, so a queue that keeps up
 * never spills.
 */

import { wordColumn } from "../column.ts";
import type { Spill } from "./spill.ts";

/** The rough cost of a `Uint8Array`, its buffer, and its map entry. */
const residentOverheadBytes = 256;
/**
 * The rough cost of a spilled payload's location, its dirty mark, and its entries in the snapshot's old and new
 * indexes.
 */
const spilledOverheadBytes = 96;

/** Byte arrays by timer index. Reads throw like `Spill.read`. */
export class LargePayloads {
  /** Their total size. */
  bytes = 0;
  readonly #spill: Spill | undefined;
  readonly #resident = new Map<number, Uint8Array>();
  readonly #handles = wordColumn();
  #budgetedBytes = 0;
  #spilledCount = 0;

  constructor(spill: Spill | undefined) {
    this.#spill = spill;
  }

  /** The memory that they take, including any that couldn't be spilled. */
  get residentBytes(): number {
    const fileBytes = this.#spill?.isInMemory === true ? this.#spill.fileBytes : 0;
    return this.#budgetedBytes + spilledOverheadBytes * this.#spilledCount + fileBytes;
  }

  /** Returns 0 if the timer has none. */
  bytesOf(timerIndex: number): number {
    if (this.bytes === 0) return 0;

    const handle = this.#handles.get(timerIndex);
    return (handle === 0 ? this.#resident.get(timerIndex)?.length : this.#spill?.bytesOf(handle)) ?? 0;
  }

  get(timerIndex: number): Uint8Array | undefined {
    return this.bytes === 0 ? undefined : (this.#resident.get(timerIndex) ?? this.peek(timerIndex)?.slice());
  }

  /** Like `get`, but the result is only valid until the next read. */
  peek(timerIndex: number): Uint8Array | undefined {
    const handle = this.#handles.get(timerIndex);
    return handle === 0 ? this.#resident.get(timerIndex) : this.#spill?.read(handle);
  }

  /** Stores a copy of `payload`, which may be a view of something much larger. The timer must not already have one. */
  add(timerIndex: number, payload: Uint8Array): void {
    const spill = this.#spill;
    const budgetedBytes = this.#budgetedBytes + residentOverheadBytes + payload.length;
    const handle = spill !== undefined && budgetedBytes > spill.budgetBytes ? spill.write(payload) : undefined;

    this.bytes += payload.length;
    if (handle === undefined) {
      this.#resident.set(timerIndex, new Uint8Array(payload));
      this.#budgetedBytes = budgetedBytes;
    } else {
      this.#handles.set(timerIndex, handle);
      this.#spilledCount += 1;
    }
  }

  delete(timerIndex: number): void {
    const bytes = this.bytesOf(timerIndex);
    if (bytes === 0) return;

    this.bytes -= bytes;
    if (this.#resident.delete(timerIndex)) {
      this.#budgetedBytes -= residentOverheadBytes + bytes;
    } else {
      this.#spill?.free(this.#handles.get(timerIndex));
      this.#handles.set(timerIndex, 0);
      this.#spilledCount -= 1;
    }
  }
}
