import { floatColumn, wordColumn } from "./column.ts";

/**
 * Slots of timers that have ended, each with the number of the record that ended it, in the order of the log. So every node forgets the
 * same timer first.
 *
 * A chain through columns, as each job that ends is added here: a map takes five times as long.
 */
export class RetiredTimers {
  /** The number of the record by slot; 0 if the slot is not in the chain. */
  readonly #records = floatColumn();
  /** The neighbours of a slot, each as its slot plus 1; 0 for none. */
  readonly #before = wordColumn();
  readonly #after = wordColumn();
  /** Also slots plus 1. */
  #first = 0;
  #last = 0;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  has(slot: number): boolean {
    return this.#records.get(slot) !== 0;
  }

  /** The number of the record that ended the timer in a slot; undefined if the slot is not here. */
  get(slot: number): number | undefined {
    return this.#records.get(slot) || undefined;
  }

  /** Adds a slot behind all others. */
  add(slot: number, record: number): void {
    this.delete(slot);
    this.#records.set(slot, record);
    this.#before.set(slot, this.#last);
    if (this.#last === 0) this.#first = slot + 1;
    else this.#after.set(this.#last - 1, slot + 1);
    this.#last = slot + 1;
    this.#size += 1;
  }

  delete(slot: number): void {
    if (!this.has(slot)) return;
    const before = this.#before.get(slot);
    const after = this.#after.get(slot);
    if (before === 0) this.#first = after;
    else this.#after.set(before - 1, after);
    if (after === 0) this.#last = before;
    else this.#before.set(after - 1, before);
    this.#records.set(slot, 0);
    this.#after.set(slot, 0);
    this.#size -= 1;
  }

  /** All slots, the one that ended first at the beginning. Nothing may change meanwhile. */
  *keys(): Generator<number, void> {
    for (let next = this.#first; next !== 0; next = this.#after.get(next - 1)) yield next - 1;
  }
}
