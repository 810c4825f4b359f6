/**
 * A map and a set for thousands of insertions and deletions per second.
 *
 * When a `Map`'s backing table fills up with deleted entries, V8 replaces it, and the old table keeps a pointer to the new one. Once an old
 * table has been promoted to the old generation, it keeps every entry alive until a full collection. These classes switch to a fresh `Map`
 * instead, which nothing else points to.
 */

/** An insertion-ordered map. Entries may be deleted during iteration, but not added. */
export class ChurnMap<Key, Value> {
  #map = new Map<Key, Value>();
  #deleted = 0;
  #first: Key | undefined;
  /** Reused across calls, because a new iterator would have to skip over every deleted entry. */
  #order: IterableIterator<Key> | undefined;

  get size(): number {
    return this.#map.size;
  }

  get(key: Key): Value | undefined {
    return this.#map.size === 0 ? undefined : this.#map.get(key);
  }

  has(key: Key): boolean {
    return this.#map.size > 0 && this.#map.has(key);
  }

  set(key: Key, value: Value): void {
    // V8 would rehash the table at this point anyway, so the copy costs nothing extra.
    if (this.#deleted > 0 && this.#deleted >= this.#map.size) {
      this.#map = this.#map.size === 0 ? new Map() : new Map(this.#map);
      this.#deleted = 0;
      this.#order = undefined;
    }
    this.#map.set(key, value);
  }

  /** Returns whether the key was present. */
  delete(key: Key): boolean {
    // Looking up an object assigns it a hash, which is slower than this check.
    if (this.#map.size === 0) return false;
    const wasPresent = this.#map.delete(key);
    if (wasPresent) this.#deleted += 1;
    if (key === this.#first) this.#first = undefined;
    return wasPresent;
  }

  clear(): void {
    this.#map = new Map();
    this.#deleted = 0;
    this.#first = undefined;
    this.#order = undefined;
  }

  /** Returns the oldest key in constant time, or undefined if the map is empty. */
  first(): Key | undefined {
    if (this.#first === undefined && this.#map.size > 0) {
      this.#order ??= this.#map.keys();
      this.#first = this.#order.next().value;
    }
    return this.#first;
  }

  keys(): IterableIterator<Key> {
    return this.#map.keys();
  }

  values(): IterableIterator<Value> {
    return this.#map.values();
  }

  [Symbol.iterator](): IterableIterator<[Key, Value]> {
    return this.#map[Symbol.iterator]();
  }
}

/** A `SortedIntMap` tolerates this many deleted entries regardless of its size, so that a small one isn't compacted on every change. */
const minGaps = 64;

/**
 * A `ChurnMap` for mostly ascending integer keys, such as run IDs. They're stored in a sorted array, and a lookup is usually adjacent to
 * the previous one. Only out-of-order keys go in a map, and they come last in iteration.
 */
export class SortedIntMap<Value extends object> {
  #keys: number[] = [];
  /** Undefined where an entry was deleted. */
  #values: (Value | undefined)[] = [];
  #count = 0;
  /** There are no live entries before this index. */
  #first = 0;
  /** The index of the last lookup. */
  #lastLookup = 0;
  readonly #outOfOrder = new ChurnMap<number, Value>();

  get size(): number {
    return this.#count + this.#outOfOrder.size;
  }

  get(key: number): Value | undefined {
    const at = this.#indexOf(key);
    return at < 0 ? this.#outOfOrder.get(key) : this.#values[at];
  }

  set(key: number, value: Value): void {
    if (this.#keys.length > 2 * this.#count + minGaps) this.#compact();
    const keys = this.#keys;
    const isLast = keys.length === 0 || key > (keys[keys.length - 1] as number);
    if (isLast && this.#outOfOrder.get(key) === undefined) {
      keys.push(key);
      this.#values.push(value);
      this.#count += 1;
      return;
    }
    const at = this.#indexOf(key);
    if (at < 0) this.#outOfOrder.set(key, value);
    else this.#values[at] = value;
  }

  delete(key: number): void {
    const at = this.#indexOf(key);
    if (at < 0) {
      this.#outOfOrder.delete(key);
      return;
    }
    this.#values[at] = undefined;
    this.#count -= 1;
    if (this.#count === 0 && this.#keys.length > minGaps) this.#compact();
  }

  /** Returns the first value in iteration order in constant time, or undefined if the map is empty. */
  first(): Value | undefined {
    if (this.#count === 0) return this.#outOfOrder.get(this.#outOfOrder.first() ?? 0);
    while (this.#values[this.#first] === undefined) this.#first += 1;
    return this.#values[this.#first];
  }

  *values(): Generator<Value, void> {
    for (const value of this.#values) if (value !== undefined) yield value;
    yield* this.#outOfOrder.values();
  }

  /** Returns a key's index in the arrays, or -1. */
  #indexOf(key: number): number {
    const keys = this.#keys;
    let last = keys.length - 1;
    if (this.#count === 0 || key > (keys[last] as number) || key < (keys[this.#first] as number)) return -1;
    let at = this.#lastLookup < last && keys[this.#lastLookup] !== key ? this.#lastLookup + 1 : this.#lastLookup;
    if (keys[at] !== key) {
      for (at = this.#first; at < last; ) {
        const middle = (at + last) >>> 1;
        if ((keys[middle] as number) < key) at = middle + 1;
        else last = middle;
      }
    }
    this.#lastLookup = at;
    return keys[at] === key && this.#values[at] !== undefined ? at : -1;
  }

  #compact(): void {
    const keys = this.#keys;
    const values = this.#values;
    this.#keys = [];
    this.#values = [];
    for (let at = this.#first; this.#keys.length < this.#count; at++) {
      if (values[at] === undefined) continue;
      this.#keys.push(keys[at] as number);
      this.#values.push(values[at]);
    }
    this.#first = 0;
    this.#lastLookup = 0;
  }
}

/** An insertion-ordered set. Items may be deleted during iteration, but not added. */
export class ChurnSet<Item> {
  readonly #map = new ChurnMap<Item, true>();

  get size(): number {
    return this.#map.size;
  }

  has(item: Item): boolean {
    return this.#map.has(item);
  }

  add(item: Item): void {
    this.#map.set(item, true);
  }

  /** Returns whether the item was present. */
  delete(item: Item): boolean {
    return this.#map.delete(item);
  }

  first(): Item | undefined {
    return this.#map.first();
  }

  [Symbol.iterator](): IterableIterator<Item> {
    return this.#map.keys();
  }
}
