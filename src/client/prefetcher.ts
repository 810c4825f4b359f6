/**
 * A worker's half of prefetching (see `api/workers/prefetch-sessions.ts`).
 *
 * The server can't call a worker, so the worker keeps one request open, its **prefetch session**, and only holds
 * prefetched jobs for as long as that lasts. The server ends it to recall them. So does a lost connection or a failover,
 * after which a recall could go unheard.
 */

import { PrefetchedJobs } from "../attempts/prefetched-jobs.ts";
import type { Claim } from "../contract/work-api.ts";
import type { Clock, Random } from "../ports.ts";
import { randomId } from "../system/system.ts";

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
  #sessionId: string | undefined;
  #retryAtMs = Number.NEGATIVE_INFINITY;

  constructor(deps: PrefetcherDeps) {
    this.#deps = deps;
    this.#claims = new PrefetchedJobs({ clock: deps.clock, onExpired: () => this.release() });
  }

  /** Undefined unless a session is open. */
  get sessionId(): string | undefined {
    return this.#sessionId;
  }

  /** The number of jobs that are waiting for a slot. */
  get size(): number {
    return this.#claims.size;
  }

  /** Opens a session if there's none. */
  open(): void {
    const { clock, random } = this.#deps;
    if (this.#sessionId !== undefined || this.#closing.signal.aborted || clock.monotonicMs() < this.#retryAtMs) return;

    this.#sessionId = randomId(random);
    void this.#hold(this.#sessionId);
  }

  /** Accepts a job that was prefetched for this session, or gives it back if that has ended. */
  add(claim: Claim, sessionId: string | undefined): void {
    if (sessionId === undefined || sessionId !== this.#sessionId) this.#deps.release(claim);
    else this.#claims.add(claim, this.#deps.clock.monotonicMs());
  }

  /** Removes and returns the next job to start. */
  takeNext(): Claim | undefined {
    return this.#claims.takeNext(() => true)?.job;
  }

  /** Gives back a task's jobs, or all of them. */
  release(task?: string): void {
    for (const claim of this.#claims.jobs) {
      if (task !== undefined && claim.task !== task) continue;
      this.#claims.take(claim.fencingToken);
      this.#deps.release(claim);
    }
  }

  /** Gives back every job, and stops prefetching for good. */
  close(): void {
    this.#closing.abort();
    this.#end();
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
    this.release();
  }
}
