/** Promises, and waits that end early. */

import type { CancelWait, Clock } from "../ports.ts";
import { readingMs } from "../primitives/event-loop-stall.ts";
import { systemClock } from "./system.ts";

/** Resolves after `ms`, or when `signal` is aborted. */
export function pause(clock: Clock, ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted === true) {
      resolve();
      return;
    }
    const over = (): void => {
      cancelWait();
      signal?.removeEventListener("abort", over);
      resolve();
    };
    const cancelWait = clock.wakeAfter(ms, over);
    signal?.addEventListener("abort", over);
  });
}

/** Whether `promise`, which must not reject, settles within `ms`. */
export function within(clock: Clock, promise: Promise<unknown>, ms: number): Promise<boolean> {
  return new Promise((resolve) => {
    const endMs = clock.monotonicMs() + ms;
    let cancelWait = clock.wakeAfter(ms, () => {
      cancelWait = clock.wakeAfter(readingMs(clock.monotonicMs() - endMs), () => resolve(false));
    });
    void promise.then(() => {
      cancelWait();
      resolve(true);
    });
  });
}

/** Whether `isDone`, which is called every 10 ms, returns true within `ms`. */
export async function until(clock: Clock, isDone: () => boolean, ms: number): Promise<boolean> {
  const endMs = clock.monotonicMs() + ms;
  while (!isDone()) {
    const lateMs = clock.monotonicMs() - endMs;
    if (lateMs > 0) {
      await pause(clock, readingMs(lateMs));
      return isDone();
    }
    await pause(clock, 10);
  }
  return true;
}

/** Waits for conditions on the state of its owner. The owner calls `check` when that state has changed. */
export class Conditions {
  readonly #waiting = new Map<() => void, () => boolean>();

  /** Resolves when `isMet` returns true: now, or in a `check`. */
  when(isMet: () => boolean): Promise<void> {
    return isMet() ? Promise.resolve() : new Promise((resolve) => this.#waiting.set(resolve, isMet));
  }

  check(): void {
    if (this.#waiting.size === 0) return;
    for (const [resolve, isMet] of this.#waiting) if (isMet() && this.#waiting.delete(resolve)) resolve();
  }
}

const checksPerSilence = 10;

/**
 * Tells when another thread or process has been silent for too long. It counts checks, not time: if the machine slept or this thread was
 * blocked, that is one check, and messages that arrived meanwhile are read before the next one. It keeps no process alive.
 */
export class Silence {
  #checkCount = 0;
  #cancelWait: CancelWait | undefined;

  /** `onSilent` is called once, after `ms` or a tenth more without `noteMessage`. */
  constructor(clock: Clock, ms: number, onSilent: () => void) {
    const check = (): void => {
      this.#checkCount += 1;
      if (this.#checkCount > checksPerSilence) onSilent();
      else this.#cancelWait = clock.wakeAfter(ms / checksPerSilence, check, false);
    };
    check();
  }

  noteMessage(): void {
    this.#checkCount = 0;
  }

  stop(): void {
    this.#cancelWait?.();
  }
}

/**
 * The clock for the deadlines of a shutdown. A virtual clock may never move again, so real time counts too: a wait ends when either
 * clock has moved far enough.
 */
export function withRealTime(clock: Clock): Clock {
  if (clock.onIdle === undefined) return clock;
  const real = systemClock();
  return {
    nowMs: () => clock.nowMs(),
    monotonicMs: () => clock.monotonicMs() + real.monotonicMs(),
    wakeAfter: (delayMs, wake, keepAlive) => {
      const cancel = (): void => {
        for (const cancelOne of cancels) cancelOne();
      };
      const over = (): void => {
        cancel();
        wake();
      };
      const cancels = [clock, real].map((one) => one.wakeAfter(delayMs, over, keepAlive));
      return cancel;
    },
  };
}

/** Whether a function of the user returned a promise, of any kind. */
export function isThenable(value: unknown): value is PromiseLike<unknown> {
  if (value === null || (typeof value !== "object" && typeof value !== "function")) return false;
  return typeof (value as { then?: unknown }).then === "function";
}
