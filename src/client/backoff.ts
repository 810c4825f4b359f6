/** The wait before a failed request is sent again. It grows with each failure, and random jitter spreads the retries of workers. */

import { delayMs, type RetryPolicy } from "../core/retry.ts";
import type { Random } from "../ports.ts";

const policy: RetryPolicy = {
  maxAttempts: Number.MAX_SAFE_INTEGER,
  backoff: "exponential",
  baseMs: 200,
  maxDelayMs: 15_000,
  jitter: true,
};
/** The shortest wait, as the jitter can be close to 0. */
const waitMsMin = 20;

/** Counts failures in a row. */
export class Backoff {
  readonly #seed: number;
  #failures = 0;

  constructor(random: Random) {
    const bytes = random.bytes(4);
    this.#seed = new DataView(bytes.buffer, bytes.byteOffset, 4).getUint32(0);
  }

  /** Notes a failure. Returns the milliseconds to wait before the next try. */
  failed(): number {
    this.#failures += 1;
    return waitMsMin + delayMs(policy, this.#failures + 1, this.#seed);
  }

  succeeded(): void {
    this.#failures = 0;
  }
}
