/**
 * How long a timer with no callback has left to get one before it's orphaned. All timers share one deadline after
 * startup, and an individual timer gets its own when its runner goes away. Times are monotonic.
 */

import { DueQueue } from "../../core/heaps/due-queue.ts";
import type { Clock } from "../../ports.ts";

export class OrphanDeadlines {
  readonly #clock: Clock;
  readonly #orphanAfterMs: number;
  #deadlines = new DueQueue();
  /** The shared deadline. Infinity until the engine is leader, and undefined once it has passed. */
  #sharedDeadlineMs: number | undefined = Number.POSITIVE_INFINITY;
  /** No deadline expires before this time. */
  #notBeforeMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, orphanAfterMs: number) {
    this.#clock = clock;
    this.#orphanAfterMs = orphanAfterMs;
  }

  has(itemIndex: number): boolean {
    return this.#sharedDeadlineMs !== undefined || this.#deadlines.has(itemIndex);
  }

  /** Starts the countdown for all timers. */
  startAll(): void {
    this.#deadlines = new DueQueue();
    this.#sharedDeadlineMs = this.#newDeadlineMs();
  }

  /** Starts or restarts the countdown for one timer. */
  start(itemIndex: number): void {
    this.#deadlines.set(itemIndex, this.#newDeadlineMs());
  }

  /** Call when the timer has a callback again. */
  cancel(itemIndex: number): void {
    this.#deadlines.remove(itemIndex);
  }

  /**
   * Suspends all deadlines while we wait for a process that will execute the timers. Afterward, each gets its full
   * duration again.
   */
  suspendOrphaning(isSuspended: boolean): void {
    if (isSuspended) this.#notBeforeMs = Number.POSITIVE_INFINITY;
    else if (this.isSuspended) this.#notBeforeMs = this.#newDeadlineMs();
  }

  /** See `suspendOrphaning`. */
  get isSuspended(): boolean {
    return this.#notBeforeMs === Number.POSITIVE_INFINITY;
  }

  /** Returns the next deadline, or Infinity if there's none. */
  nextDeadlineMs(): number {
    const firstMs = Math.min(this.#sharedDeadlineMs ?? Number.POSITIVE_INFINITY, this.#deadlines.peekDueMs());
    return Math.max(this.#notBeforeMs, firstMs);
  }

  /**
   * Removes and returns a deadline that has passed at `monotonicMs`: `"all"` or an item index. Returns undefined if
   * there's none.
   */
  takeExpired(monotonicMs: number): "all" | number | undefined {
    if (this.nextDeadlineMs() > monotonicMs) return undefined;
    if (this.#sharedDeadlineMs === undefined || this.#sharedDeadlineMs > monotonicMs) return this.#deadlines.pop();
    this.#sharedDeadlineMs = undefined;
    return "all";
  }

  #newDeadlineMs(): number {
    return this.#clock.monotonicMs() + this.#orphanAfterMs;
  }
}
