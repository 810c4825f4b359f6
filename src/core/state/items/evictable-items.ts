import { floatColumn, wordColumn } from "../column.ts";

/**
 * The indexes of finished items, in log order, each with the number of the record that finished it. The leader evicts
 * the oldest ones first.
 *
 * It's a doubly linked list stored in columns, because every finished job passes through it, and a `Map` is five times
 * slower.
 */
export class EvictableItems {
  /** Each item's record number, or 0 if it isn't in the list. */
  readonly #records = floatColumn();
  /** Each item's neighbors, as their index plus 1, or 0 for none. */
  readonly #previous = wordColumn();
  readonly #next = wordColumn();
  /** These are also indexes plus 1. */
  #first = 0;
  #last = 0;
  #size = 0;
  readonly #payloadBytesOf: (itemIndex: number) => number;
  /** What each item contributes to `payloadBytes`. */
  readonly #countedBytes = wordColumn();
  #payloadBytes = 0;
  readonly #errorBytesOf: (itemIndex: number) => number;
  readonly #countedErrorBytes = wordColumn();
  #errorBytes = 0;
  readonly #ledgerBytesOf: (itemIndex: number) => number;
  readonly #countedLedgerBytes = new Map<number, number>();
  #ledgerBytes = 0;
  readonly #mustRetain: (itemIndex: number) => boolean;
  readonly #retained = new Set<number>();

  constructor(
    payloadBytesOf: (itemIndex: number) => number,
    errorBytesOf: (itemIndex: number) => number,
    mustRetain: (itemIndex: number) => boolean,
    ledgerBytesOf: (itemIndex: number) => number,
  ) {
    this.#ledgerBytesOf = ledgerBytesOf;
    this.#mustRetain = mustRetain;
    this.#errorBytesOf = errorBytesOf;
    this.#payloadBytesOf = payloadBytesOf;
  }

  /** Whether an item has finished, and nothing keeps it from being evicted. See `State.mustRetain`. */
  isDisposable(itemIndex: number): boolean {
    return this.has(itemIndex) && !this.#retained.has(itemIndex);
  }

  get disposableCount(): number {
    return this.#size - this.#retained.size;
  }

  /** The total size of the disposable items' payloads. */
  get payloadBytes(): number {
    return this.#payloadBytes;
  }

  /** The total size of their last errors. */
  get errorBytes(): number {
    return this.#errorBytes;
  }

  /** The finished items' share of `reopenLedgerBytes`. The rest is pending jobs' early signals. */
  get ledgerBytes(): number {
    return this.#ledgerBytes;
  }

  /** Call after changing an item's definition, payload, declared time, or last error. */
  recount(itemIndex: number): void {
    if (this.has(itemIndex) && this.#mustRetain(itemIndex)) this.#retained.add(itemIndex);
    else this.#retained.delete(itemIndex);

    const isDisposable = this.isDisposable(itemIndex);
    const bytes = isDisposable ? this.#payloadBytesOf(itemIndex) : 0;
    this.#payloadBytes += bytes - this.#countedBytes.get(itemIndex);
    this.#countedBytes.set(itemIndex, bytes);

    const errorBytes = isDisposable ? this.#errorBytesOf(itemIndex) : 0;
    this.#errorBytes += errorBytes - this.#countedErrorBytes.get(itemIndex);
    this.#countedErrorBytes.set(itemIndex, errorBytes);

    const ledgerBytes = this.has(itemIndex) ? this.#ledgerBytesOf(itemIndex) : 0;
    this.#ledgerBytes += ledgerBytes - (this.#countedLedgerBytes.get(itemIndex) ?? 0);
    if (ledgerBytes === 0) this.#countedLedgerBytes.delete(itemIndex);
    else this.#countedLedgerBytes.set(itemIndex, ledgerBytes);
  }

  get size(): number {
    return this.#size;
  }

  has(itemIndex: number): boolean {
    return this.#records.get(itemIndex) !== 0;
  }

  /** Returns the number of the record that finished an item, or undefined if it isn't evictable. */
  get(itemIndex: number): number | undefined {
    return this.#records.get(itemIndex) || undefined;
  }

  /** Appends an item, or moves it to the end. */
  add(itemIndex: number, record: number): void {
    this.delete(itemIndex);
    this.#records.set(itemIndex, record);
    this.#previous.set(itemIndex, this.#last);
    if (this.#last === 0) this.#first = itemIndex + 1;
    else this.#next.set(this.#last - 1, itemIndex + 1);
    this.#last = itemIndex + 1;
    this.#size += 1;
    this.recount(itemIndex);
  }

  /**
   * Gives an item an earlier record number. The list stays sorted, because that's the order it has when loaded from a
   * snapshot.
   */
  backdate(itemIndex: number, record: number): void {
    if (!this.has(itemIndex)) return;
    this.delete(itemIndex);

    let before = this.#last;
    let after = 0;
    while (before !== 0 && this.#records.get(before - 1) > record) {
      after = before;
      before = this.#previous.get(before - 1);
    }

    this.#records.set(itemIndex, record);
    this.#previous.set(itemIndex, before);
    this.#next.set(itemIndex, after);
    if (before === 0) this.#first = itemIndex + 1;
    else this.#next.set(before - 1, itemIndex + 1);
    if (after === 0) this.#last = itemIndex + 1;
    else this.#previous.set(after - 1, itemIndex + 1);

    this.#size += 1;
    this.recount(itemIndex);
  }

  delete(itemIndex: number): void {
    if (!this.has(itemIndex)) return;

    const before = this.#previous.get(itemIndex);
    const after = this.#next.get(itemIndex);
    if (before === 0) this.#first = after;
    else this.#next.set(before - 1, after);
    if (after === 0) this.#last = before;
    else this.#previous.set(after - 1, before);

    this.#records.set(itemIndex, 0);
    this.#next.set(itemIndex, 0);
    this.#size -= 1;
    this.recount(itemIndex);
  }

  /** The index of the most recently finished item, or undefined if there's none. */
  get newest(): number | undefined {
    return this.#last === 0 ? undefined : this.#last - 1;
  }

  /** Returns the index of the item that finished before this one, or undefined for the oldest. */
  before(itemIndex: number): number | undefined {
    const before = this.#previous.get(itemIndex);
    return before === 0 ? undefined : before - 1;
  }

  /** Iterates over the indexes, oldest first. The list must not change during iteration. */
  *keys(): Generator<number, void> {
    for (let next = this.#first; next !== 0; next = this.#next.get(next - 1)) yield next - 1;
  }
}
