/**
 * The lease of a worker, as the worker must see it.
 *
 * The server renews the lease with each request. The worker cannot know when the request arrived, so it counts from the time at which the
 * last answered request was sent. Heartbeats renew the lease while runs are active. If it still ends, because the server cannot be reached
 * or this process was frozen, other workers may have the runs.
 */

import type { HeartbeatAnswer } from "../api/work-api.ts";
import type { CancelWait, Clock } from "../ports.ts";

/** What `Heartbeats` needs. */
export interface HeartbeatParts {
  readonly clock: Clock;
  readonly leaseMs: number;
  /** Whether runs are active. */
  readonly isNeeded: () => boolean;
  /** Sends a heartbeat. */
  readonly beat: () => Promise<HeartbeatAnswer>;
  readonly onAnswer: (answer: HeartbeatAnswer) => void;
  /** Called with the error of each failed heartbeat, which is then repeated. */
  readonly onFailure: (error: unknown) => void;
  /** Called when the lease has ended. */
  readonly onLost: () => void;
}

/** Longest time between heartbeats: their answers also report cancelled runs. */
const beatMsMax = 5_000;
const beatsPerLease = 3;
/** A failed heartbeat is repeated after this fraction of the interval. */
const triesPerBeat = 5;

/** Renews a lease while runs are active. */
export class Heartbeats {
  readonly #parts: HeartbeatParts;
  readonly #beatMs: number;
  #signAtMs = Number.NEGATIVE_INFINITY;
  #isBeating = false;
  #isStopped = false;
  #beatDueMs = Number.POSITIVE_INFINITY;
  #cancelBeat: CancelWait = () => undefined;
  #cancelEnd: CancelWait | undefined;

  constructor(parts: HeartbeatParts) {
    this.#parts = parts;
    this.#beatMs = Math.min(beatMsMax, parts.leaseMs / beatsPerLease);
  }

  /** Notes that the server answered a request that was sent at `sentAtMs` of monotonic time. */
  renewed(sentAtMs: number): void {
    this.#signAtMs = Math.max(this.#signAtMs, sentAtMs);
  }

  /** Whether a lease granted by a request that was sent at `sentAtMs` may have ended already. */
  isStale(sentAtMs: number): boolean {
    return this.#parts.clock.monotonicMs() - sentAtMs >= this.#parts.leaseMs;
  }

  /** Renews the lease from now on, until no run is active. */
  keep(): void {
    if (this.#isStopped) return;
    this.hurry(Math.max(0, this.#signAtMs + this.#beatMs - this.#parts.clock.monotonicMs()));
    if (this.#cancelEnd === undefined) this.#watch();
  }

  /** Sends the next heartbeat within `withinMs`, as it has news. */
  hurry(withinMs: number): void {
    const dueMs = this.#parts.clock.monotonicMs() + withinMs;
    if (this.#isStopped || this.#isBeating || dueMs >= this.#beatDueMs) return;
    this.#cancelBeat();
    this.#beatDueMs = dueMs;
    this.#cancelBeat = this.#parts.clock.wakeAfter(withinMs, () => void this.#beat());
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelBeat();
    this.#cancelEnd?.();
  }

  async #beat(): Promise<void> {
    const { clock, isNeeded, beat, onAnswer, onFailure } = this.#parts;
    this.#beatDueMs = Number.POSITIVE_INFINITY;
    if (!isNeeded()) return;
    const sentAtMs = clock.monotonicMs();
    let nextMs = this.#beatMs;
    this.#isBeating = true;
    try {
      const answer = await beat();
      this.renewed(sentAtMs);
      onAnswer(answer);
    } catch (error) {
      nextMs /= triesPerBeat;
      onFailure(error);
    }
    this.#isBeating = false;
    if (isNeeded()) this.hurry(nextMs);
  }

  /** Checks the lease at its end. By then it has been renewed, unless the server did not answer. */
  #watch(): void {
    const { clock, leaseMs, isNeeded, onLost } = this.#parts;
    const leftMs = (): number => this.#signAtMs + leaseMs - clock.monotonicMs();
    this.#cancelEnd = clock.wakeAfter(Math.max(0, leftMs()), () => {
      this.#cancelEnd = undefined;
      if (!isNeeded()) return;
      // Node's timers may fire a millisecond early.
      if (leftMs() > 1) this.#watch();
      else onLost();
    });
  }
}
