/**
 * The jobs that an attached app or a worker was sent before it had a slot for them (see `engine/scheduling/prefetch.ts`).
 * They wait here, so that a freed slot is refilled without a round trip.
 *
 * A job that has waited `maxPrefetchWaitMs` never starts, since the engine may have recalled or reassigned it without
 * our hearing. We give it back, along with the jobs behind it.
 *
 * A job in a series also waits for the attempt that it `follows` (see `engine/scheduling/serial-prefetch.ts`).
 */

import type { CancelWait, Clock } from "../ports.ts";
import { ChurnMap } from "../primitives/churn-map.ts";

/** How long the oldest job may stay buffered before the whole buffer is released. */
export const maxPrefetchWaitMs = 100;

/** A job that follows an attempt which finished before this many others is given back. */
const maxFinishedCount = 2_048;

interface PrefetchedJob {
  readonly fencingToken: number;
  /** The fencing token of the attempt that has to finish here first, or 0 for the first job in a series. */
  readonly follows?: number | undefined;
}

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

export class PrefetchedJobs<Job extends PrefetchedJob> {
  readonly #deps: PrefetchedJobsDeps;
  /** By the key that was passed to `add`. None is empty. */
  readonly #buffers = new Map<string | undefined, ChurnMap<number, Buffered<Job>>>();
  /** When the latest attempts finished, by fencing token. */
  readonly #finishedAtMs = new ChurnMap<number, number>();
  #size = 0;
  #lastToken = 0;
  #cancelExpiry: CancelWait | undefined;

  constructor(deps: PrefetchedJobsDeps) {
    this.#deps = deps;
  }

  get size(): number {
    return this.#size;
  }

  /** The keys that have jobs. */
  get keys(): Iterable<string | undefined> {
    return this.#buffers.keys();
  }

  sizeOf(key: string | undefined): number {
    return this.#buffers.get(key)?.size ?? 0;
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

    // One response can overtake another.
    if (job.follows !== undefined && job.fencingToken < this.#lastToken) moveAhead(buffer, job.fencingToken);
    this.#lastToken = Math.max(this.#lastToken, job.fencingToken);

    this.#cancelExpiry ??= this.#deps.clock.wakeAfter(maxPrefetchWaitMs, () => this.#expire(), false);
  }

  /** Call when an attempt that another job may follow has finished. */
  onFinished(token: number): void {
    if (this.#finishedAtMs.size === maxFinishedCount) this.#finishedAtMs.delete(this.#finishedAtMs.first() ?? 0);
    this.#finishedAtMs.set(token, this.#deps.clock.monotonicMs());
  }

  /** Returns the monotonic time at which `onFinished` was called for an attempt, if that was recently. */
  finishedAtMsOf(token: number): number | undefined {
    return this.#finishedAtMs.get(token);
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

  /** Removes and returns the oldest job that's first in its buffer, hasn't expired, and can start. */
  takeNext(
    canStart: (job: Job, monotonicMs: number) => boolean,
  ): { readonly job: Job; readonly waitedMs: number } | undefined {
    if (this.#size === 0) return undefined;

    const monotonicMs = this.#deps.clock.monotonicMs();
    let oldest: Buffered<Job> | undefined;
    for (const buffer of this.#buffers.values()) {
      const first = buffer.firstValue();
      if (first === undefined || monotonicMs >= first.bufferedAtMs + maxPrefetchWaitMs) continue;

      const { follows } = first.job;
      if ((follows && !this.#finishedAtMs.has(follows)) || !canStart(first.job, monotonicMs)) continue;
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

/** Moves the jobs that started after this one in the log behind it. */
function moveAhead<Value>(buffer: ChurnMap<number, Value>, token: number): void {
  for (const [later, value] of [...buffer].filter(([each]) => each > token)) {
    buffer.delete(later);
    buffer.set(later, value);
  }
}
