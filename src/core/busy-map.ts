/**
 * A map and a set for thousands of changes a second.
 *
 * V8 replaces the table of a `Map` when deleted members have filled it, and the old table keeps a pointer to the new
 * one. Once an old table is in the old generation, it keeps all members alive until a full collection. These classes
 * make a new `Map` instead, to which nothing points.
 */

/** A map in the order of insertion. During an iteration, members may be deleted but not added. */
export class BusyMap<Key, Value> {
  #map = new Map<Key, Value>();
  #deleted = 0;
  #first: Key | undefined;
  /** Kept between calls: a map keeps the cells of deleted keys, and a new iterator would pass all of them. */
  #order: IterableIterator<Key> | undefined;

  get size(): number {
    return this.#map.size;
  }

  get(key: Key): Value | undefined {
    return this.#map.size === 0 ? undefined : this.#map.get(key);
  }

  has(key: Key): boolean {
    return this.#map.has(key);
  }

  set(key: Key, value: Value): void {
    // V8 would copy the table at this point too, so this costs no more.
    if (this.#deleted > 0 && this.#deleted >= this.#map.size) {
      this.#map = this.#map.size === 0 ? new Map() : new Map(this.#map);
      this.#deleted = 0;
      this.#order = undefined;
    }
    this.#map.set(key, value);
  }

  /** Returns whether it was there. */
  delete(key: Key): boolean {
    // An object gets a hash when it is looked up, which takes longer than this.
    if (this.#map.size === 0) return false;
    const wasThere = this.#map.delete(key);
    if (wasThere) this.#deleted += 1;
    if (key === this.#first) this.#first = undefined;
    return wasThere;
  }

  clear(): void {
    this.#map = new Map();
    this.#deleted = 0;
    this.#first = undefined;
    this.#order = undefined;
  }

  /** The oldest key, in constant time; undefined when the map is empty. */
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

/** Whole numbers up to this need no object in V8. */
const smallMax = 2 ** 30;

/**
 * A `BusyMap` for whole numbers that are near each other, such as the ids of runs. In a database these have 51 bits, and a `Map` takes
 * several times as long for large keys. So each key is stored as its distance from a recent key.
 */
export class NumberMap<Value> {
  #map = new BusyMap<number, Value>();
  #base = 0;

  get size(): number {
    return this.#map.size;
  }

  get(key: number): Value | undefined {
    return this.#map.get(key - this.#base);
  }

  set(key: number, value: Value): void {
    if (key - this.#base >= smallMax) {
      const before = this.#map;
      this.#map = new BusyMap();
      for (const [distance, member] of before) this.#map.set(distance + this.#base - key, member);
      this.#base = key;
    }
    this.#map.set(key - this.#base, value);
  }

  delete(key: number): void {
    this.#map.delete(key - this.#base);
  }

  values(): IterableIterator<Value> {
    return this.#map.values();
  }
}

/** A set in the order of insertion. During an iteration, members may be deleted but not added. */
export class BusySet<Item> {
  readonly #map = new BusyMap<Item, true>();

  get size(): number {
    return this.#map.size;
  }

  has(item: Item): boolean {
    return this.#map.has(item);
  }

  add(item: Item): void {
    this.#map.set(item, true);
  }

  /** Returns whether it was there. */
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
