import { DueQueue } from "./due-queue.ts";

/** Objects by due time. The number from `add` removes one again. */
export class TimedSet<T> {
  readonly #queue = new DueQueue();
  readonly #items: (T | undefined)[] = [];
  readonly #free: number[] = [];

  get size(): number {
    return this.#queue.size;
  }

  /** The earliest due time; Infinity when it is empty. */
  peekDueMs(): number {
    return this.#queue.peekDueMs();
  }

  /** The earliest item, or undefined when it is empty. */
  peek(): T | undefined {
    return this.#items[this.#queue.peek()];
  }

  /** Holds `item` until `dueMs`; returns the handle for `remove`. `rank`: its order among those due at the same time. */
  add(item: T, dueMs: number, rank = 0): number {
    const handle = this.#free.pop() ?? this.#items.length;
    this.#items[handle] = item;
    this.#queue.set(handle, dueMs, rank);
    return handle;
  }

  /** Removes an item, if it is still there. */
  remove(handle: number): void {
    if (!this.#queue.remove(handle)) return;
    this.#items[handle] = undefined;
    this.#free.push(handle);
  }

  /** Takes the earliest item out if it is due at `nowMs`. */
  takeDue(nowMs: number): T | undefined {
    if (this.#queue.size === 0 || this.#queue.peekDueMs() > nowMs) return undefined;
    const handle = this.#queue.pop();
    const item = this.#items[handle];
    this.#items[handle] = undefined;
    this.#free.push(handle);
    return item;
  }
}
