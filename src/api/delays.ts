/** A histogram of how late runs began. */

import type { Lateness } from "./results.ts";

/** Up to this value each millisecond has a bucket; above it, each doubling has four. */
const exactMs = 16;
const bucketCount = exactMs + 4 * 28;

/** The delays of some runs. */
export class Delays {
  readonly #counts = new Uint32Array(bucketCount);

  add(ms: number): void {
    const at = bucketOf(ms);
    this.#counts[at] = (this.#counts[at] ?? 0) + 1;
  }

  /** The percentiles of all `parts` together. */
  static lateness(parts: readonly Delays[]): Lateness {
    const sums = new Float64Array(bucketCount);
    let count = 0;
    for (const part of parts) {
      for (let at = 0; at < bucketCount; at++) {
        const here = part.#counts[at] ?? 0;
        sums[at] = (sums[at] ?? 0) + here;
        count += here;
      }
    }
    return { count, p50Ms: percentile(sums, count, 0.5), p99Ms: percentile(sums, count, 0.99) };
  }
}

/** The bucket of a delay. An early run counts as punctual. */
function bucketOf(ms: number): number {
  if (!(ms >= 1)) return 0;
  if (ms < exactMs) return Math.floor(ms);
  return Math.min(bucketCount - 1, exactMs + Math.floor(4 * Math.log2(ms / exactMs)));
}

/** The longest delay of a bucket, in whole milliseconds. */
function bucketEndMs(at: number): number {
  return at < exactMs ? at : Math.ceil(exactMs * 2 ** ((at - exactMs + 1) / 4)) - 1;
}

function percentile(sums: Float64Array, count: number, share: number): number | null {
  if (count === 0) return null;
  let left = Math.ceil(count * share);
  for (let at = 0; at < bucketCount; at++) {
    left -= sums[at] ?? 0;
    if (left <= 0) return bucketEndMs(at);
  }
  return bucketEndMs(bucketCount - 1);
}
