/**
 * Rate limits by key (a token, an address), as token buckets. Each bucket is one number: the time at which it is full again. Full buckets
 * are forgotten. When the table is full, all new keys share one bucket, so a flood of new addresses cannot push out the ones that are
 * limited.
 */

import type { Clock } from "../../ports.ts";
import { assert } from "../../primitives/assert.ts";

/** Whether a request is allowed, or when to try again. */
export type Taken = { readonly ok: true } | { readonly ok: false; readonly retryAfterMs: number };

/** Limits the requests of each key. */
export interface RateLimiter {
  /** Takes one from the bucket of `key`, or nothing if it holds less. */
  take(key: string): Taken;
}

/** The size of a limiter and its buckets. */
export interface RateLimit {
  /** Refill of each bucket; may be a fraction. */
  readonly perSecond: number;
  /** Size of a bucket. */
  readonly burst: number;
  /** Size of the table. */
  readonly keysMax: number;
}

// Other keys contain no NUL.
const strangers = "\0strangers";

/** Makes a limiter with an empty table. */
export function makeRateLimiter({ perSecond, burst, keysMax }: RateLimit, clock: Clock): RateLimiter {
  assert(perSecond > 0 && burst >= 1 && keysMax >= 1, "a rate limit allows something to someone");
  const costMs = 1_000 / perSecond;
  const depthMs = burst * costMs;
  // Ordered by last use, the oldest first.
  const fullAtMs = new Map<string, number>();

  const forgetFull = (nowMs: number): void => {
    for (const [key, atMs] of fullAtMs) {
      if (atMs > nowMs) return;
      fullAtMs.delete(key);
    }
  };

  return {
    take(key) {
      const nowMs = clock.monotonicMs();
      forgetFull(nowMs);
      const known = fullAtMs.size < keysMax || fullAtMs.has(key) ? key : strangers;
      const fromMs = Math.max(nowMs, fullAtMs.get(known) ?? nowMs);
      const overMs = fromMs - nowMs + costMs - depthMs;
      if (overMs > 0) return { ok: false, retryAfterMs: Math.ceil(overMs) };
      fullAtMs.delete(known);
      fullAtMs.set(known, fromMs + costMs);
      return { ok: true };
    },
  };
}
