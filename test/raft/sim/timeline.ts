/** The simulation's event queue: a binary heap ordered by time, with ties broken by insertion order. */
export class Timeline {
  #at: number[] = [];
  #orders: number[] = [];
  #actions: (() => void)[] = [];
  #scheduledCount = 0;
  nowMs = 0;

  get length(): number {
    return this.#actions.length;
  }

  /** Schedules `action` to run in `delayMs`. */
  after(delayMs: number, action: () => void): void {
    const at = this.nowMs + delayMs;
    const order = this.#scheduledCount++;
    let position = this.#actions.length;
    while (position > 0) {
      const parent = (position - 1) >> 1;
      if (!isBefore(at, order, this.#at[parent] ?? 0, this.#orders[parent] ?? 0)) break;
      this.#move(parent, position);
      position = parent;
    }
    this.#put(position, at, order, action);
  }

  /** Advances the clock to the next event and runs it. Returns false if the queue is empty. */
  next(): boolean {
    const action = this.#actions[0];
    if (action === undefined) return false;
    this.nowMs = this.#at[0] ?? 0;
    const at = this.#at.pop() ?? 0;
    const order = this.#orders.pop() ?? 0;
    const last = this.#actions.pop();
    if (last !== undefined && this.#actions.length > 0) this.#siftDown(at, order, last);
    action();
    return true;
  }

  #siftDown(at: number, order: number, action: () => void): void {
    const { length } = this.#actions;
    let position = 0;
    for (let child = 1; child < length; child = 2 * position + 1) {
      if (child + 1 < length && this.#isBefore(child + 1, child)) child += 1;
      if (isBefore(at, order, this.#at[child] ?? 0, this.#orders[child] ?? 0)) break;
      this.#move(child, position);
      position = child;
    }
    this.#put(position, at, order, action);
  }

  #isBefore(a: number, b: number): boolean {
    return isBefore(this.#at[a] ?? 0, this.#orders[a] ?? 0, this.#at[b] ?? 0, this.#orders[b] ?? 0);
  }

  #move(from: number, to: number): void {
    this.#put(to, this.#at[from] ?? 0, this.#orders[from] ?? 0, this.#actions[from] as () => void);
  }

  #put(position: number, at: number, order: number, action: () => void): void {
    this.#at[position] = at;
    this.#orders[position] = order;
    this.#actions[position] = action;
  }
}

function isBefore(at: number, order: number, otherAt: number, otherOrder: number): boolean {
  return at < otherAt || (at === otherAt && order < otherOrder);
}
