/**
 * Keeps handlers from blocking the event loop together. Once they've been starting for `startBudgetMs`, the rest wait
 * here, in order, until the loop has had a turn.
 *
 * Unlike a prefetched job, an attempt that waits here has its slot and counts as running, so the limits are unaffected
 * and the wait needs no deadline. Its timeout hasn't started. If it has to stop, its owner releases it instead, which
 * doesn't use up an attempt.
 */

import type { CallLabel, Clock } from "../ports.ts";
import { ChurnMap } from "../primitives/churn-map.ts";

/** How long attempts may keep starting before they yield to the event loop. */
export const startBudgetMs = 1;
/**
 * Each attempt's records cost the same turn more time than an empty handler does, and the budget doesn't see that. So
 * this many attempts only get a quarter of it.
 */
export const manyStarts = 16;

interface StartQueueDeps<Start> {
  readonly clock: Clock;
  /** Calls the handler. `monotonicMs` is the current time, passed along to save a clock read. */
  readonly start: (start: Start, monotonicMs: number) => void;
  /** Called when the event loop has had its turn and attempts are waiting. It must call `startWaiting`. */
  readonly onTurn: () => void;
}

/** A batch's label, which its attempts share so that it can shrink while they wait. */
interface WaitingCall {
  readonly id: number;
  size: number;
}

interface Waiting<Start> {
  readonly key: number;
  readonly start: Start;
  readonly call: WaitingCall | undefined;
}

/** The attempts that have a slot, but whose handlers haven't been called yet. */
export class StartQueue<Start extends { call?: CallLabel | undefined }> {
  readonly #deps: StartQueueDeps<Start>;
  readonly #waiting = new ChurnMap<number, Waiting<Start>>();
  /** A slice spans calls, because async handlers can start one another without ever yielding. */
  #slice: { readonly startMs: number; count: number } | undefined;
  #lastAddedCall: WaitingCall | undefined;
  #lastStartedCall: WaitingCall | undefined;
  #isStarting = false;

  constructor(deps: StartQueueDeps<Start>) {
    this.#deps = deps;
  }

  get size(): number {
    return this.#waiting.size;
  }

  get keys(): number[] {
    return [...this.#waiting.keys()];
  }

  get(key: number): Start | undefined {
    return this.#waiting.get(key)?.start;
  }

  /** Starts an attempt, before returning if the budget allows. */
  add(key: number, start: Start): void {
    // A batch's attempts arrive one after another.
    if (start.call?.id !== this.#lastAddedCall?.id)
      this.#lastAddedCall = start.call && { id: start.call.id, size: start.call.size };
    start.call = this.#lastAddedCall;

    this.#waiting.set(key, { key, start, call: this.#lastAddedCall });
    // Otherwise, those ahead of it are already waiting for a turn.
    if (this.#waiting.size === 1) this.startWaiting();
  }

  /** Removes and returns an attempt, if it's still waiting. */
  take(key: number): Start | undefined {
    const waiting = this.#waiting.get(key);
    if (waiting === undefined) return undefined;

    this.#waiting.delete(key);
    // Otherwise, the rest of its batch would wait for it, and could time out meanwhile.
    if (waiting.call !== undefined) waiting.call.size -= 1;
    return waiting.start;
  }

  /** Starts attempts, oldest first, until the budget is spent. With `ignoresBudget`, none is left waiting. */
  startWaiting({ ignoresBudget } = { ignoresBudget: false }): void {
    // A synchronous handler finishes during the call that starts it, and its slot goes to another attempt.
    if (this.#isStarting) return;

    this.#isStarting = true;
    try {
      for (let next = this.#waiting.firstValue(); next !== undefined; next = this.#waiting.firstValue()) {
        const { key, start, call } = next;
        const monotonicMs = this.#deps.clock.monotonicMs();
        // A batch's jobs start together, because its handler only waits so long for stragglers.
        const isSameCall = call !== undefined && call === this.#lastStartedCall;
        if (this.#isSliceOver(monotonicMs) && !isSameCall && !ignoresBudget) return;

        this.#waiting.delete(key);
        this.#lastStartedCall = call;
        this.#deps.start(start, monotonicMs);
      }
    } finally {
      this.#isStarting = false;
    }
  }

  /** Counts an attempt toward the slice, and starts one if there's none. */
  #isSliceOver(monotonicMs: number): boolean {
    const slice = this.#slice;
    if (slice !== undefined)
      return monotonicMs > slice.startMs + (++slice.count > manyStarts ? startBudgetMs / 4 : startBudgetMs);

    this.#slice = { startMs: monotonicMs, count: 1 };
    const { clock } = this.#deps;
    if (clock.afterTurn === undefined) clock.wakeAfter(0, this.#endSlice);
    else clock.afterTurn(this.#endSlice);
    return false;
  }

  readonly #endSlice = (): void => {
    this.#slice = undefined;
    if (this.#waiting.size > 0) this.#deps.onTurn();
  };
}
