import { floatColumn, wordColumn } from "../column.ts";

/**
 * The indexes of finished timers, in log order, each with the number of the record that finished it. The leader evicts
 * the oldest ones first.
 *
 * It's a doubly linked list stored in columns, because every finished job passes through it, and a `Map` is five times
 * slower.
 */
export class EvictableTimers {
  /** Each timer's record number, or 0 if it isn't in the list. */
  readonly #records = floatColumn();
  /** Each timer's neighbors, as their index plus 1, or 0 for none. */
  readonly #previous = wordColumn();
  readonly #next = wordColumn();
  /** These are also indexes plus 1. */
  #first = 0;
  #last = 0;
  #size = 0;
  readonly #payloadBytesOf: (timerIndex: number) => number;
  /** What each timer contributes to `payloadBytes`. */
  readonly #countedBytes = wordColumn();
  #payloadBytes = 0;
  readonly #errorBytesOf: (timerIndex: number) => number;
  readonly #countedErrorBytes = wordColumn();
  #errorBytes = 0;
  readonly #ledgerBytesOf: (timerIndex: number) => number;
  readonly #countedLedgerBytes = new Map<number, number>();
  #ledgerBytes = 0;
  readonly #mustRetain: (timerIndex: number) => boolean;
  readonly #retained = new Set<number>();

  constructor(
    payloadBytesOf: (timerIndex: number) => number,
    errorBytesOf: (timerIndex: number) => number,
    mustRetain: (timerIndex: number) => boolean,
    ledgerBytesOf: (timerIndex: number) => number,
  ) {
    this.#ledgerBytesOf = ledgerBytesOf;
    this.#mustRetain = mustRetain;
    this.#errorBytesOf = errorBytesOf;
    this.#payloadBytesOf = payloadBytesOf;
  }

  /** Whether a timer has finished, and nothing keeps it from being evicted. See `State.mustRetain`. */
  isDisposable(timerIndex: number): boolean {
    return this.has(timerIndex) && !this.#retained.has(timerIndex);
  }

  get disposableCount(): number {
    return this.#size - this.#retained.size;
  }

  /** The total size of the disposable timers' payloads. */
  get payloadBytes(): number {
    return this.#payloadBytes;
  }

  /** The total size of their last errors. */
  get errorBytes(): number {
    return this.#errorBytes;
  }

  /** The finished timers' share of `reopenLedgerBytes`. The rest is pending jobs' early signals. */
  get ledgerBytes(): number {
    return this.#ledgerBytes;
  }

  /** Call after changing a timer's definition, payload, declared time, or last error. */
  recount(timerIndex: number): void {
    if (this.has(timerIndex) && this.#mustRetain(timerIndex)) this.#retained.add(timerIndex);
    else this.#retained.delete(timerIndex);

    const isDisposable = this.isDisposable(timerIndex);
    const bytes = isDisposable ? this.#payloadBytesOf(timerIndex) : 0;
    this.#payloadBytes += bytes - this.#countedBytes.get(timerIndex);
    this.#countedBytes.set(timerIndex, bytes);

    const errorBytes = isDisposable ? this.#errorBytesOf(timerIndex) : 0;
    this.#errorBytes += errorBytes - this.#countedErrorBytes.get(timerIndex);
    this.#countedErrorBytes.set(timerIndex, errorBytes);

    const ledgerBytes = this.has(timerIndex) ? this.#ledgerBytesOf(timerIndex) : 0;
    this.#ledgerBytes += ledgerBytes - (this.#countedLedgerBytes.get(timerIndex) ?? 0);
    if (ledgerBytes === 0) this.#countedLedgerBytes.delete(timerIndex);
    else this.#countedLedgerBytes.set(timerIndex, ledgerBytes);
  }

  get size(): number {
    return this.#size;
  }

  has(timerIndex: number): boolean {
    return this.#records.get(timerIndex) !== 0;
  }

  /** Returns the number of the record that finished a timer, or undefined if it isn't evictable. */
  get(timerIndex: number): number | undefined {
    return this.#records.get(timerIndex) || undefined;
  }

  /** Appends a timer, or moves it to the end. */
  add(timerIndex: number, record: number): void {
    this.delete(timerIndex);
    this.#records.set(timerIndex, record);
    this.#previous.set(timerIndex, this.#last);
    if (this.#last === 0) this.#first = timerIndex + 1;
    else this.#next.set(this.#last - 1, timerIndex + 1);
    this.#last = timerIndex + 1;
    this.#size += 1;
    this.recount(timerIndex);
  }

  /**
   * Gives a timer an earlier record number. The list stays sorted, because that's the order it has when loaded from a
   * snapshot.
   */
  backdate(timerIndex: number, record: number): void {
    if (!this.has(timerIndex)) return;
    this.delete(timerIndex);

    let before = this.#last;
    let after = 0;
    while (before !== 0 && this.#records.get(before - 1) > record) {
      after = before;
      before = this.#previous.get(before - 1);
    }

    this.#records.set(timerIndex, record);
    this.#previous.set(timerIndex, before);
    this.#next.set(timerIndex, after);
    if (before === 0) this.#first = timerIndex + 1;
    else this.#next.set(before - 1, timerIndex + 1);
    if (after === 0) this.#last = timerIndex + 1;
    else this.#previous.set(after - 1, timerIndex + 1);

    this.#size += 1;
    this.recount(timerIndex);
  }

  delete(timerIndex: number): void {
    if (!this.has(timerIndex)) return;

    const before = this.#previous.get(timerIndex);
    const after = this.#next.get(timerIndex);
    if (before === 0) this.#first = after;
    else this.#next.set(before - 1, after);
    if (after === 0) this.#last = before;
    else this.#previous.set(after - 1, before);

    this.#records.set(timerIndex, 0);
    this.#next.set(timerIndex, 0);
    this.#size -= 1;
    this.recount(timerIndex);
  }

  /** The index of the most recently finished timer, or undefined if there's none. */
  get newest(): number | undefined {
    return this.#last === 0 ? undefined : this.#last - 1;
  }

  /** Returns the index of the timer that finished before this one, or undefined for the oldest. */
  before(timerIndex: number): number | undefined {
    const before = this.#previous.get(timerIndex);
    return before === 0 ? undefined : before - 1;
  }

  /** Iterates over the indexes, oldest first. The list must not change during iteration. */
  *keys(): Generator<number, void> {
    for (let next = this.#first; next !== 0; next = this.#next.get(next - 1)) yield next - 1;
  }
}
