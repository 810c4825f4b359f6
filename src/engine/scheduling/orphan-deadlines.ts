/**
 * How long a timer with no callback has left to get one before it's orphaned. All timers share one deadline after startup, and an
 * individual timer gets its own when its runner goes away. Times are monotonic.
 */

import { DueQueue } from "../../core/plan/due-queue.ts";
import type { Clock } from "../../ports.ts";

/** An engine's orphan deadlines. */
export class Graces {
  readonly #clock: Clock;
  readonly #graceMs: number;
  #ends = new DueQueue();
  /** The shared deadline. Infinity until the engine is leader, and undefined once it has passed. */
  #allEndMs: number | undefined = Number.POSITIVE_INFINITY;
  /** No deadline expires before this time. */
  #notBeforeMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, graceMs: number) {
    this.#clock = clock;
    this.#graceMs = graceMs;
  }

  has(slot: number): boolean {
    return this.#allEndMs !== undefined || this.#ends.has(slot);
  }

  /** Starts the countdown for all timers. */
  beginAll(): void {
    this.#ends = new DueQueue();
    this.#allEndMs = this.#newEndMs();
  }

  /** Starts or restarts the countdown for one timer. */
  begin(slot: number): void {
    this.#ends.set(slot, this.#newEndMs());
  }

  /** Call when the timer has a callback again. */
  end(slot: number): void {
    this.#ends.remove(slot);
  }

  /** Suspends all deadlines while we wait for a process that will execute the timers. Afterward, each gets its full duration again. */
  awaitProcess(isAwaited: boolean): void {
    if (isAwaited) this.#notBeforeMs = Number.POSITIVE_INFINITY;
    else if (this.#notBeforeMs === Number.POSITIVE_INFINITY) this.#notBeforeMs = this.#newEndMs();
  }

  /** Returns the next deadline, or Infinity if there's none. */
  nextEndMs(): number {
    const firstMs = Math.min(this.#allEndMs ?? Number.POSITIVE_INFINITY, this.#ends.peekDueMs());
    return Math.max(this.#notBeforeMs, firstMs);
  }

  /** Removes and returns a deadline that has passed at `monotonicMs`: `"all"` or a timer index. Returns undefined if there's none. */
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
