/** A worker's own view of its lease. If it can't renew that in time, the server may have given its runs to another worker. */

import type { CancelWait, Clock } from "../../ports.ts";

interface LeaseDeps {
  readonly clock: Clock;
  /** The duration that the worker asks for. */
  readonly leaseMs: number;
  readonly onExpired: () => void;
}

const renewalsPerLease = 3;

export class Lease {
  readonly #deps: LeaseDeps;
  #durationMs: number;
  /** The server renews it when a request arrives. We can't know when that was, so this is when the request was sent. */
  #renewedAtMs = Number.NEGATIVE_INFINITY;
  #cancelWatch: CancelWait | undefined;

  constructor(deps: LeaseDeps) {
    this.#deps = deps;
    this.#durationMs = deps.leaseMs;
  }

  get durationMs(): number {
    return this.#durationMs;
  }

  /** The longest time between renewals that still leaves room for one to fail. */
  get renewalIntervalMs(): number {
    return this.#durationMs / renewalsPerLease;
  }

  /** The time since it was renewed. */
  get ageMs(): number {
    return this.#deps.clock.monotonicMs() - this.#renewedAtMs;
  }

  /**
   * Call with a claim's lease, which is shorter if another process has registered under the same ID. The server keeps one
   * duration for each worker, so it also applies to the runs that are already active.
   */
  onGranted(grantedMs: number): void {
    const durationMs = Math.min(this.#deps.leaseMs, grantedMs);
    if (durationMs === this.#durationMs) return;

    this.#durationMs = durationMs;
    this.unwatch();
  }

  renew(sentAtMs: number): void {
    this.#renewedAtMs = Math.max(this.#renewedAtMs, sentAtMs);
  }

  /** Calls `onExpired` once the lease runs out, unless `unwatch` is called first. */
  watch(): void {
    this.#cancelWatch ??= this.#deps.clock.wakeAfter(Math.max(0, this.#durationMs - this.ageMs), () => {
      this.#cancelWatch = undefined;
      // Node's timers may fire a millisecond early.
      if (this.#durationMs - this.ageMs > 1) this.watch();
      else this.#deps.onExpired();
    });
  }

  unwatch(): void {
    this.#cancelWatch?.();
    this.#cancelWatch = undefined;
  }
}
