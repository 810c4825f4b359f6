/**
 * Each item's group. Groups aren't part of the shared definition, because there can be 100,000 of them. A name is
 * stored once, and is dropped along with its last item, so an item pays four bytes for its group, and nothing if no
 * item has one.
 */

import { wordColumn } from "../column.ts";

/** Group names by item index. Only `apply` and snapshot loading modify this. */
export class GroupTable {
  /** Per item index: its group's number, or 0 for none. Numbers are local to this process, and never persisted. */
  readonly #numbers = wordColumn();
  /** These two are indexed by group number. */
  readonly #names: (string | undefined)[] = [undefined];
  readonly #itemCounts = wordColumn();
  readonly #byName = new Map<string, number>();
  readonly #freeNumbers: number[] = [];

  /** The number of distinct groups. */
  get size(): number {
    return this.#byName.size;
  }

  has(group: string): boolean {
    return this.#byName.has(group);
  }

  /** Returns an item's group, or undefined if it has none. Doesn't allocate. */
  get(itemIndex: number): string | undefined {
    return this.#names[this.#numbers.get(itemIndex)];
  }

  set(itemIndex: number, group: string | undefined): void {
    const previous = this.#numbers.get(itemIndex);
    if (this.#names[previous] === group) return;
    if (previous !== 0) this.#release(previous);
    this.#numbers.set(itemIndex, group === undefined ? 0 : this.#acquire(group));
  }

  #acquire(group: string): number {
    let number = this.#byName.get(group);
    if (number === undefined) {
      number = this.#freeNumbers.pop() ?? this.#names.length;
      this.#names[number] = group;
      this.#byName.set(group, number);
    }
    this.#itemCounts.add(number, 1);
    return number;
  }

  #release(number: number): void {
    this.#itemCounts.add(number, -1);
    if (this.#itemCounts.get(number) > 0) return;
    this.#byName.delete(this.#names[number] as string);
    this.#names[number] = undefined;
    this.#freeNumbers.push(number);
  }
}
