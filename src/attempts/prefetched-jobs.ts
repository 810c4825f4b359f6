/**
 * The jobs that an attached app or a worker was sent before it had a slot for them (see `engine/scheduling/prefetch.ts`).
 * They wait here, so that a freed slot is refilled without a round trip.
 *
 * A job that has waited `maxPrefetchWaitMs` never starts, since the engine may have recalled or reassigned it without
 * our hearing. We give it back, along with the jobs behind it.
 */

import type { CancelWait, Clock } from "../ports.ts";
import { ChurnMap } from "../primitives/churn-map.ts";

/** How long the oldest job may stay buffered before the whole buffer is released. */
export const maxPrefetchWaitMs = 100;

interface PrefetchedJobsDeps {
  /** Real time. */
  readonly clock: Clock;
  /** Called with a buffer's fencing tokens when its first job has waited too long. It must `take` them. */
  readonly onExpired: (tokens: readonly number[]) => void;
}

interface Buffered<Job> {
  readonly job: Job;
  readonly bufferedAtMs: number;
}

export class PrefetchedJobs<Job extends { readonly fencingToken: number }> {
  readonly #deps: PrefetchedJobsDeps;
  /** By the key that was passed to `add`. None is empty. */
  readonly #buffers = new Map<string | undefined, ChurnMap<number, Buffered<Job>>>();
  #size = 0;
  #cancelExpiry: CancelWait | undefined;

  constructor(deps: PrefetchedJobsDeps) {
    this.#deps = deps;
  }

  get size(): number {
    return this.#size;
  }

  get jobs(): Job[] {
    return [...this.#buffers.values()].flatMap((buffer) => Array.from(buffer.values(), ({ job }) => job));
  }

  /** Jobs with the same `key` start in order, and don't hold up any others. */
  add(job: Job, monotonicMs: number, key?: string): void {
    const buffer = this.#buffers.get(key) ?? new ChurnMap();
    if (buffer.size === 0) this.#buffers.set(key, buffer);
    if (buffer.get(job.fencingToken) === undefined) this.#size += 1;
    buffer.set(job.fencingToken, { job, bufferedAtMs: monotonicMs });

    this.#cancelExpiry ??= this.#deps.clock.wakeAfter(maxPrefetchWaitMs, () => this.#expire(), false);
  }

  /** Removes and returns a job, if it's still waiting. */
  take(token: number): Job | undefined {
    for (const [key, buffer] of this.#buffers) {
      const buffered = buffer.get(token);
      if (buffered === undefined) continue;

      this.#size -= 1;
      buffer.delete(token);
      if (buffer.size === 0) this.#buffers.delete(key);
      return buffered.job;
    }
    return undefined;
  }

  /** Removes and returns the oldest job that's first in its buffer, hasn't expired, and has a slot. */
  takeNext(hasSlot: (job: Job) => boolean): { readonly job: Job; readonly waitedMs: number } | undefined {
    if (this.#size === 0) return undefined;

    const monotonicMs = this.#deps.clock.monotonicMs();
    let oldest: Buffered<Job> | undefined;
    for (const buffer of this.#buffers.values()) {
      const first = buffer.firstValue();
      if (first === undefined || monotonicMs >= first.bufferedAtMs + maxPrefetchWaitMs || !hasSlot(first.job)) continue;
      if (oldest === undefined || first.job.fencingToken < oldest.job.fencingToken) oldest = first;
    }
    if (oldest === undefined) return undefined;

    this.take(oldest.job.fencingToken);
    return { job: oldest.job, waitedMs: monotonicMs - oldest.bufferedAtMs };
  }

  #expire(): void {
    const { clock, onExpired } = this.#deps;
    let waitMs = maxPrefetchWaitMs;
    for (const buffer of this.#buffers.values()) {
      const first = buffer.firstValue();
      if (first === undefined) continue;

      const remainingMs = first.bufferedAtMs + maxPrefetchWaitMs - clock.monotonicMs();
      if (remainingMs <= 0) onExpired([...buffer.keys()]);
      else waitMs = Math.min(waitMs, Math.ceil(remainingMs));
    }

    this.#cancelExpiry = this.#size === 0 ? undefined : clock.wakeAfter(waitMs, () => this.#expire(), false);
  }
}
