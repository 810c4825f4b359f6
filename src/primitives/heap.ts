/** A priority queue of objects that can move or remove any of them in logarithmic time. */

/** An object that's in at most one `Heap`. */
export interface HeapItem {
  /** Its index in the heap, or -1 if it isn't in one. Only the heap modifies this. */
  position: number;
}

/** A binary min-heap of objects. */
export class Heap<Item extends HeapItem> {
  #items: Item[] = [];
  readonly #isBefore: (a: Item, b: Item) => boolean;

  constructor(isBefore: (a: Item, b: Item) => boolean) {
    this.#isBefore = isBefore;
  }

  get size(): number {
    return this.#items.length;
  }

  get first(): Item | undefined {
    return this.#items[0];
  }

  /** Inserts an item, or repositions it after its key has changed. Only one item's key may change at a time. */
  set(item: Item): void {
    if (item.position !== -1) this.#sift(item, item.position);
    // `push` reserves room for 16 more items, and there may be 100,000 heaps that never hold a second one.
    else if (this.#items.length === 0) this.#items = [Object.assign(item, { position: 0 })];
    else this.#sift(item, this.#items.push(item) - 1);
  }

  /** Removes an item if it's in the heap. */
  delete(item: Item): void {
    if (item.position === -1) return;
    const last = this.#items.pop() as Item;
    if (last !== item) this.#sift(last, item.position);
    item.position = -1;
  }

  #sift(item: Item, from: number): void {
    const items = this.#items;
    let at = from;
    while (at > 0 && this.#isBefore(item, items[(at - 1) >> 1] as Item)) at = this.#move((at - 1) >> 1, at);
    for (let child = 2 * at + 1; child < items.length; child = 2 * at + 1) {
      if (child + 1 < items.length && this.#isBefore(items[child + 1] as Item, items[child] as Item)) child += 1;
      if (!this.#isBefore(items[child] as Item, item)) break;
      at = this.#move(child, at);
    }

    items[at] = item;
    item.position = at;
  }

  /** Returns `from`, which is now vacant. */
  #move(from: number, to: number): number {
    const item = this.#items[from] as Item;
    this.#items[to] = item;
    item.position = to;
    return from;
  }
}
