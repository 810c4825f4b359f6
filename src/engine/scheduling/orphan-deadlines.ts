/**
 * Graces: the time in which a timer without a callback may still get one. All timers have one after the start, and a single timer has one
 * when its runner is gone. Timers are named by slot. Times are on the monotonic clock.
 */

import { DueQueue } from "../../core/plan/due-queue.ts";
import type { Clock } from "../../ports.ts";

/** The graces of an engine. */
export class Graces {
  readonly #clock: Clock;
  readonly #graceMs: number;
  #ends = new DueQueue();
  /** When the grace of all timers ends: Infinity until the engine leads, undefined once it has ended. */
  #allEndMs: number | undefined = Number.POSITIVE_INFINITY;
  /** No grace ends before this time. */
  #notBeforeMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, graceMs: number) {
    this.#clock = clock;
    this.#graceMs = graceMs;
  }

  has(slot: number): boolean {
    return this.#allEndMs !== undefined || this.#ends.has(slot);
  }

  /** Begins the grace of all timers. */
  beginAll(): void {
    this.#ends = new DueQueue();
    this.#allEndMs = this.#newEndMs();
  }

  /** Begins or renews the grace of one timer. */
  begin(slot: number): void {
    this.#ends.set(slot, this.#newEndMs());
  }

  /** The timer has a callback again. */
  end(slot: number): void {
    this.#ends.remove(slot);
  }

  /** While a process that will execute the timers is awaited, no grace ends. Afterwards each lasts for its whole length again. */
  awaitProcess(isAwaited: boolean): void {
    if (isAwaited) this.#notBeforeMs = Number.POSITIVE_INFINITY;
    else if (this.#notBeforeMs === Number.POSITIVE_INFINITY) this.#notBeforeMs = this.#newEndMs();
  }

  /** When the next grace ends; Infinity if there is none. */
  nextEndMs(): number {
    const firstMs = Math.min(this.#allEndMs ?? Number.POSITIVE_INFINITY, this.#ends.peekDueMs());
    return Math.max(this.#notBeforeMs, firstMs);
  }

  /** Removes and returns a grace that has ended at `monotonicMs`: that of all timers, or of one. Undefined if there is none. */
  takeEnded(monotonicMs: number): "all" | number | undefined {
    if (this.nextEndMs() > monotonicMs) return undefined;
    if (this.#allEndMs === undefined || this.#allEndMs > monotonicMs) return this.#ends.pop();
    this.#allEndMs = undefined;
    return "all";
  }

  #newEndMs(): number {
    return this.#clock.monotonicMs() + this.#graceMs;
  }
}
