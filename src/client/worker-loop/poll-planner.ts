/**
 * Decides when a worker polls, and for what. There are four kinds of poll:
 *
 * - A `long` one waits for a job to become due, so an idle worker costs one open request.
 * - A `brief` one goes out with reports, and may also bring prefetched jobs. It can't be cancelled, so it hardly waits.
 * - A `prefetch` one is like that, but only asks for prefetched jobs, and doesn't wait. It sets no slots aside, so the
 *   worker keeps running the jobs that it has while the server writes the next ones.
 * - A `series` one is like a `prefetch` one, for the queues that run one job at a time. They only need a slot each, so it
 *   goes out beside the others.
 *
 * Only a long poll is ever cancelled. A response that's on its way is then lost, so those never bring prefetched jobs.
 */

export interface PlannedPoll {
  readonly kind: "long" | "brief" | "prefetch" | "series";
  /** How many slots it sets aside. */
  readonly max: number;
}

export interface WorkerLoad {
  /** The slots that have no running attempt. */
  readonly idleCount: number;
  /** The prefetched jobs that are waiting for any free slot, which those in a series aren't. */
  readonly prefetchedCount: number;
  /** Whether reports are about to be sent. */
  readonly isReporting: boolean;
  readonly hasPrefetchSession: boolean;
}

/** With two, the server always has the next one queued. */
const maxPollsInFlight = 2;
const maxRunsPerPoll = 1_000;

export class PollPlanner {
  readonly #inFlight = new Set<PlannedPoll>();

  /** The number of slots that polls have set aside. */
  get requestedCount(): number {
    let sum = 0;
    for (const { max } of this.#inFlight) sum += max;
    return sum;
  }

  has(kind: PlannedPoll["kind"]): boolean {
    for (const poll of this.#inFlight) if (poll.kind === kind) return true;
    return false;
  }

  /** Returns the poll to send now, if any. It's in flight until `finish`. */
  start(load: WorkerLoad): PlannedPoll | undefined {
    const poll = this.#inFlight.size - this.#seriesCount < maxPollsInFlight ? this.#plan(load) : undefined;
    if (poll !== undefined) this.#inFlight.add(poll);
    return poll;
  }

  /** Like `start`, for a `series` poll. */
  startSeries(): PlannedPoll | undefined {
    if (this.#seriesCount === maxPollsInFlight) return undefined;

    const poll = { kind: "series", max: 0 } as const;
    this.#inFlight.add(poll);
    return poll;
  }

  finish(poll: PlannedPoll): void {
    this.#inFlight.delete(poll);
  }

  get #seriesCount(): number {
    let count = 0;
    for (const { kind } of this.#inFlight) if (kind === "series") count += 1;
    return count;
  }

  #plan({ idleCount, prefetchedCount, isReporting, hasPrefetchSession }: WorkerLoad): PlannedPoll | undefined {
    // If the next job needs a free slot, these bring nothing, so the worker soon runs out and sets some aside.
    if (prefetchedCount > 0 || this.has("prefetch"))
      return isReporting && hasPrefetchSession ? { kind: "prefetch", max: 0 } : undefined;

    const { requestedCount } = this;
    const max = Math.min(maxRunsPerPoll, idleCount - requestedCount);
    // A second poll must request more runs than the first. Otherwise every finished run would trigger a request.
    if (max <= requestedCount) return undefined;
    return { kind: isReporting && !this.has("brief") ? "brief" : "long", max };
  }
}
