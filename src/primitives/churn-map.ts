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
    return this.#map.size > 0 && this.#map.has(key);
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

/** Deleted members that a `NumberMap` keeps in any case, so that a small one is not copied with each change. */
const gapsMin = 64;

/**
 * A `BusyMap` for numbers that mostly rise, such as the ids of runs. They are kept in a sorted array, and the one that is asked for is
 * usually next to the one before. Only keys that come out of order go into a map; they are the last of an iteration.
 */
export class NumberMap<Value extends object> {
  #keys: number[] = [];
  /** Undefined where a member was deleted. */
  #values: (Value | undefined)[] = [];
  #count = 0;
  /** No member is before this place. */
  #first = 0;
  /** The place that was found last. */
  #found = 0;
  readonly #others = new BusyMap<number, Value>();

  get size(): number {
    return this.#count + this.#others.size;
  }

  get(key: number): Value | undefined {
    const at = this.#placeOf(key);
    return at < 0 ? this.#others.get(key) : this.#values[at];
  }

  set(key: number, value: Value): void {
    if (this.#keys.length > 2 * this.#count + gapsMin) this.#closeGaps();
    const keys = this.#keys;
    const isLast = keys.length === 0 || key > (keys[keys.length - 1] as number);
    if (isLast && this.#others.get(key) === undefined) {
      keys.push(key);
      this.#values.push(value);
      this.#count += 1;
      return;
    }
    const at = this.#placeOf(key);
    if (at < 0) this.#others.set(key, value);
    else this.#values[at] = value;
  }

  delete(key: number): void {
    const at = this.#placeOf(key);
    if (at < 0) {
      this.#others.delete(key);
      return;
    }
    this.#values[at] = undefined;
    this.#count -= 1;
    if (this.#count === 0 && this.#keys.length > gapsMin) this.#closeGaps();
  }

  /** The first member of an iteration, in constant time; undefined when the map is empty. */
  first(): Value | undefined {
    if (this.#count === 0) return this.#others.get(this.#others.first() ?? 0);
    while (this.#values[this.#first] === undefined) this.#first += 1;
    return this.#values[this.#first];
  }

  *values(): Generator<Value, void> {
    for (const value of this.#values) if (value !== undefined) yield value;
    yield* this.#others.values();
  }

  /** The place of a member in the arrays; -1 if it is not there. */
  #placeOf(key: number): number {
    const keys = this.#keys;
    let last = keys.length - 1;
    if (this.#count === 0 || key > (keys[last] as number) || key < (keys[this.#first] as number)) return -1;
    let at = this.#found < last && keys[this.#found] !== key ? this.#found + 1 : this.#found;
    if (keys[at] !== key) {
      for (at = this.#first; at < last; ) {
        const middle = (at + last) >>> 1;
        if ((keys[middle] as number) < key) at = middle + 1;
        else last = middle;
      }
    }
    this.#found = at;
    return keys[at] === key && this.#values[at] !== undefined ? at : -1;
  }

  #closeGaps(): void {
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
    this.#found = 0;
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
