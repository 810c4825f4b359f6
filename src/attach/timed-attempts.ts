/**
 * The attempts with a timeout whose handlers this thread has called, and that haven't finished. It's in shared memory, so
 * that a heartbeat thread can report them while the event loop is blocked. The leader otherwise couldn't tell an attempt
 * that's stuck from one that's waiting for its turn, or whose result is waiting to be sent.
 */

/** Further attempts aren't listed. If the event loop stays blocked, those that are listed still time out. */
const maxListed = 4_096;

export class TimedAttempts {
  /** Fencing tokens, and 0 for a free place. Every `Kron` on this thread shares it, as they do the event loop. */
  static readonly table = new Float64Array(new SharedArrayBuffer(maxListed * Float64Array.BYTES_PER_ELEMENT));
  static readonly #freePlaces: number[] = [];
  static #usedCount = 0;
  readonly #places = new Map<number, number>();

  add(token: number): void {
    const place = TimedAttempts.#freePlaces.pop() ?? TimedAttempts.#usedCount;
    if (place === maxListed) return;

    TimedAttempts.#usedCount = Math.max(TimedAttempts.#usedCount, place + 1);
    TimedAttempts.table[place] = token;
    this.#places.set(token, place);
  }

  delete(token: number): void {
    const place = this.#places.get(token);
    if (place === undefined) return;

    this.#places.delete(token);
    TimedAttempts.table[place] = 0;
    TimedAttempts.#freePlaces.push(place);
  }
}

/** Lists the tokens in another thread's `TimedAttempts.table`. */
export function timedTokensOf(table: Float64Array): number[] {
  return [...table].filter((token) => token !== 0);
}
