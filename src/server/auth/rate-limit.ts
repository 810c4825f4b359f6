/**
 * Token bucket rate limiting by key, such as a token name or an IP address. Each bucket is stored as one number, the
 * time at which it will be full again, and full buckets are evicted. When the table is at capacity, all new keys share
 * one overflow bucket, so a flood of new addresses can't push out the ones being limited.
 */

import type { Clock } from "../../ports.ts";
import { assert } from "../../primitives/assert.ts";

/** Whether a request is allowed, and if not, when to retry. */
export type RateLimitResult = { readonly ok: true } | { readonly ok: false; readonly retryAfterMs: number };

/** Limits the request rate per key. */
export interface RateLimiter {
  /** Consumes one token from the key's bucket, if one is available. */
  take(key: string): RateLimitResult;
}

export interface RateLimit {
  /** The refill rate. May be fractional. */
  readonly perSecond: number;
  /** The bucket's capacity. */
  readonly burst: number;
  /** The maximum number of keys to track. */
  readonly maxKeys: number;
}

// Can't collide with a real key, since those never contain NUL.
const overflowKey = "\0overflow";

/** Creates a limiter in which every bucket starts full. */
export function createRateLimiter({ perSecond, burst, maxKeys }: RateLimit, clock: Clock): RateLimiter {
  assert(perSecond > 0 && burst >= 1 && maxKeys >= 1, "the rate, burst, and key limit are positive");
  const costMs = 1_000 / perSecond;
  const depthMs = burst * costMs;
  // Insertion order doubles as LRU order.
  const fullAtMs = new Map<string, number>();

  const evictFull = (nowMs: number): void => {
    for (const [key, atMs] of fullAtMs) {
      if (atMs > nowMs) return;
      fullAtMs.delete(key);
    }
  };

  return {
    take(key) {
      const nowMs = clock.monotonicMs();
      evictFull(nowMs);

      const bucketKey = fullAtMs.size < maxKeys || fullAtMs.has(key) ? key : overflowKey;
      const fromMs = Math.max(nowMs, fullAtMs.get(bucketKey) ?? nowMs);
      const overMs = fromMs - nowMs + costMs - depthMs;
      if (overMs > 0) return { ok: false, retryAfterMs: Math.ceil(overMs) };

      fullAtMs.delete(bucketKey);
      fullAtMs.set(bucketKey, fromMs + costMs);
      return { ok: true };
    },
  };
}
