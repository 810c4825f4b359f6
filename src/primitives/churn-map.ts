/**
 * A map and a set for thousands of insertions and deletions per second.
 *
 * When a `Map`'s backing table fills up with deleted entries, V8 replaces it, and the old table keeps a pointer to the
 * new one. Once an old table has been promoted to the old generation, it keeps every entry alive until a full
 * collection. These classes switch to a fresh `Map` instead, which nothing else points to.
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

  /** Returns the oldest key's value in constant time, or undefined if the map is empty. */
  firstValue(): Value | undefined {
    const key = this.first();
    return key === undefined ? undefined : this.#map.get(key);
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
