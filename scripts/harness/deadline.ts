/**
 * Test deadlines that catch hangs without failing on a slow machine. At least every 20 seconds, a deadline times a
 * fixed workload and scales the elapsed time to match: if the workload takes five times as long as usual, only a fifth
 * of the time counts. Tests that wait in real time should use `until`.
 */

import { pbkdf2 } from "node:crypto";
import { promisify } from "node:util";

/** How long the calibration workload takes on an idle 2.6 GHz CPU. */
const workMs = 40;
const workRounds = 50_000;
/** At 5 seconds, calibration used a tenth of the CPU time of a busy test run. */
const maxSliceMs = 20_000;
/** Polling backs off, since each poll may send a request or spawn a process. */
const minPauseMs = 5;
const maxPauseMs = 100;

/** Calls `onExpired` once after `timeoutMs`, or later if the machine is slow or busy. */
export class Deadline {
  readonly #onExpired: () => void;
  #remainingMs: number;
  #slowness = 1;
  #timer: NodeJS.Timeout | undefined;
  #isUnrefed = false;

  constructor(timeoutMs: number, onExpired: () => void) {
    this.#remainingMs = timeoutMs;
    this.#onExpired = onExpired;
    this.#wait();
  }

  clear(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  /** Lets the process exit before the deadline. */
  unref(): this {
    this.#isUnrefed = true;
    this.#timer?.unref();
    return this;
  }

  #wait(): void {
    const sliceMs = Math.min(this.#remainingMs * this.#slowness, maxSliceMs);
    const timer = setTimeout(async () => {
      this.#slowness = await measureSlowness();
      this.#remainingMs -= sliceMs / this.#slowness;
      if (this.#timer !== timer) return;
      if (this.#remainingMs < 1) this.#onExpired();
      else this.#wait();
    }, sliceMs);
    this.#timer = timer;
    if (this.#isUnrefed) timer.unref();
  }
}

/** Returns how many times slower than the baseline this machine currently is. At least 1. */
async function measureSlowness(): Promise<number> {
  const startMs = performance.now();
  // Runs on the thread pool, so it doesn't block the test.
  await promisify(pbkdf2)("known", "work", workRounds, 64, "sha512");
  return Math.max(1, (performance.now() - startMs) / workMs);
}

/**
 * Polls `poll` until it returns something other than `undefined` or `false`, and resolves to that value. On timeout,
 * rejects with `description` in the message.
 */
export async function until<Result>(
  poll: () => Result | Promise<Result>,
  description: string | (() => string),
  timeoutMs = 60_000,
): Promise<Exclude<Result, undefined | false>> {
  let isExpired = false;
  const deadline = new Deadline(timeoutMs, () => {
    isExpired = true;
  });
  try {
    for (let pauseMs = minPauseMs; ; pauseMs = Math.min(pauseMs * 1.5, maxPauseMs)) {
      const result = await poll();
      if (result !== undefined && result !== false) return result as Exclude<Result, undefined | false>;
      if (isExpired)
        throw new Error(
          `Timed out after ${timeoutMs / 1_000} s waiting for: ${typeof description === "string" ? description : description()}`,
        );
      await new Promise((resolve) => setTimeout(resolve, pauseMs));
    }
  } finally {
    deadline.clear();
  }
}
