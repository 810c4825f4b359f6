/**
 * A worker's half of prefetching (see `api/workers/prefetch-sessions.ts`).
 *
 * The server can't call a worker, so the worker keeps one request open, its **prefetch session**, and only holds
 * prefetched jobs for as long as that lasts. The server ends it to recall them. So does a lost connection or a failover,
 * after which a recall could go unheard.
 *
 * The jobs of a queue that runs one at a time come as a **series** (see `engine/scheduling/serial-prefetch.ts`).
 */

import { PrefetchedJobs } from "../../attempts/prefetched-jobs.ts";
import type { Claim } from "../../contract/work-api.ts";
import type { Clock, Random } from "../../ports.ts";
import { randomId } from "../../system/system.ts";

export interface PrefetcherDeps {
  /** Settles when the session with this ID ends. */
  readonly holdSession: (id: string, signal: AbortSignal) => Promise<void>;
  readonly release: (claim: Claim) => void;
  readonly clock: Clock;
  readonly random: Random;
}

/** How long to go without prefetching after a session has failed, as it does on a server that's too old to have them. */
const retrySessionMs = 10_000;

export class Prefetcher {
  readonly #deps: PrefetcherDeps;
  readonly #claims: PrefetchedJobs<Claim>;
  readonly #closing = new AbortController();
  /** The keys of the series that the next `series` poll is for, and of those that each one in flight is for. */
  #wantedSeries = new Set<string>();
  readonly #refills = new Set<ReadonlySet<string>>();
  /** The keys of the series whose current job is running. */
  readonly #runningSeries = new Set<string | undefined>();
  #sessionId: string | undefined;
  #retryAtMs = Number.NEGATIVE_INFINITY;

  constructor(deps: PrefetcherDeps) {
    this.#deps = deps;
    this.#claims = new PrefetchedJobs({ clock: deps.clock, onExpired: (tokens) => this.#release(tokens) });
  }

  /** Undefined unless a session is open. */
  get sessionId(): string | undefined {
    return this.#sessionId;
  }

  /** The number of jobs that are waiting for a slot. */
  get size(): number {
    return this.#claims.size;
  }

  /** The number of those that aren't in a series. */
  get unorderedCount(): number {
    return this.#claims.sizeOf(undefined);
  }

  get wantsSeries(): boolean {
    return this.#wantedSeries.size > 0;
  }

  /** The number of series that have no job running, but have one waiting or on its way. */
  get idleSeriesCount(): number {
    const keys = new Set([...this.#claims.keys, ...this.#wantedSeries]);
    for (const refill of this.#refills) for (const key of refill) keys.add(key);
    keys.delete(undefined);
    return keys.difference(this.#runningSeries).size;
  }

  /** Asks for more of a claim's queue, if a session is open. */
  wantSeriesOf(claim: Claim): void {
    if (this.#sessionId !== undefined) this.#wantedSeries.add(seriesKeyOf(claim));
  }

  /** Call when a `series` poll is sent. Returns the function to call once it has been answered. */
  startRefill(): () => void {
    const keys = this.#wantedSeries;
    this.#wantedSeries = new Set();
    this.#refills.add(keys);
    return () => this.#refills.delete(keys);
  }

  /** Opens a session if there's none. */
  open(): void {
    const { clock, random } = this.#deps;
    if (this.#sessionId !== undefined || this.#closing.signal.aborted || clock.monotonicMs() < this.#retryAtMs) return;

    this.#sessionId = randomId(random);
    void this.#hold(this.#sessionId);
  }

  /** Accepts a job that was prefetched for this session, or gives it back if that has ended. */
  add(claim: Claim, sessionId: string | undefined, sentAtMs: number): void {
    if (sessionId === undefined || sessionId !== this.#sessionId) this.#deps.release(claim);
    else if (claim.follows === undefined) this.#claims.add(claim, this.#deps.clock.monotonicMs());
    // Its wait counts from the poll, since any recall is later than that, and the server only waits so long for one.
    else this.#claims.add(claim, sentAtMs, seriesKeyOf(claim));
  }

  /** Removes and returns the next job to start. */
  takeNext(): Claim | undefined {
    const claim = this.#claims.takeNext(() => true)?.job;
    if (claim?.follows !== undefined) this.#runningSeries.add(seriesKeyOf(claim));
    return claim;
  }

  /** Call when any attempt has finished. */
  onFinished(claim: Claim): void {
    this.#claims.onFinished(claim.fencingToken);
    if (claim.follows !== undefined) this.#runningSeries.delete(seriesKeyOf(claim));
  }

  /** Gives back a task's jobs, or all of them. */
  release(task?: string): void {
    const claims = this.#claims.jobs.filter((claim) => task === undefined || claim.task === task);
    this.#release(claims.map(({ fencingToken }) => fencingToken));
  }

  /** Gives back every job, and stops prefetching for good. */
  close(): void {
    this.#closing.abort();
    this.#end();
  }

  #release(tokens: readonly number[]): void {
    for (const token of tokens) {
      const claim = this.#claims.take(token);
      if (claim !== undefined) this.#deps.release(claim);
    }
  }

  async #hold(id: string): Promise<void> {
    const { holdSession, clock } = this.#deps;
    try {
      await holdSession(id, this.#closing.signal);
    } catch {
      // Prefetching is optional, and the polls report an outage.
      this.#retryAtMs = clock.monotonicMs() + retrySessionMs;
    }
    this.#end();
  }

  #end(): void {
    this.#sessionId = undefined;
    this.#wantedSeries.clear();
    this.release();
  }
}

function seriesKeyOf({ queue, tenantId }: Claim): string {
  return tenantId ? `${queue}\0${tenantId}` : queue;
}
