/**
 * Each timer's group. Groups aren't part of the shared definition, because there can be 100,000 of them. A name is
 * stored once, and is dropped along with its last timer, so a timer pays four bytes for its group, and nothing if no
 * timer has one.
 */

import { wordColumn } from "../column.ts";

/** Group names by timer index. Only `apply` and snapshot loading modify this. */
export class GroupTable {
  /** Per timer index: its group's number, or 0 for none. Numbers are local to this process, and never persisted. */
  readonly #numbers = wordColumn();
  /** These two are indexed by group number. */
  readonly #names: (string | undefined)[] = [undefined];
  readonly #timerCounts = wordColumn();
  readonly #byName = new Map<string, number>();
  readonly #freeNumbers: number[] = [];

  /** The number of distinct groups. */
  get size(): number {
    return this.#byName.size;
  }

  has(group: string): boolean {
    return this.#byName.has(group);
  }

  /** Returns a timer's group, or undefined if it has none. Doesn't allocate. */
  get(timerIndex: number): string | undefined {
    return this.#names[this.#numbers.get(timerIndex)];
  }

  set(timerIndex: number, group: string | undefined): void {
    const previous = this.#numbers.get(timerIndex);
    if (this.#names[previous] === group) return;
    if (previous !== 0) this.#release(previous);
    this.#numbers.set(timerIndex, group === undefined ? 0 : this.#acquire(group));
  }

  #acquire(group: string): number {
    let number = this.#byName.get(group);
    if (number === undefined) {
      number = this.#freeNumbers.pop() ?? this.#names.length;
      this.#names[number] = group;
      this.#byName.set(group, number);
    }
    this.#timerCounts.add(number, 1);
    return number;
  }

  #release(number: number): void {
    this.#timerCounts.add(number, -1);
    if (this.#timerCounts.get(number) > 0) return;
    this.#byName.delete(this.#names[number] as string);
    this.#names[number] = undefined;
    this.#freeNumbers.push(number);
  }
}
