/**
 * Deduplicates workers' claims and reports, whose responses depend on which leases are still valid. Only recent requests
 * are retained.
 *
 * They don't use client sessions, where a busy worker would push callers' own request IDs out within seconds.
 */

import { ChurnMap } from "../../primitives/churn-map.ts";

export interface AppliedRequest {
  readonly atMs: number;
  /** Pairs of a run ID and its fencing token at the time, or 0 if it had none. */
  readonly runs: readonly number[];
}

/** Retention limits for applied requests. */
export interface RequestLimits {
  readonly maxRequests: number;
  /** The combined length of all `runs` lists. */
  readonly maxNumbers: number;
  readonly retentionMs: number;
}

/** The latest 16,384 requests from the past ten minutes, covering at most 131,072 runs. */
const defaultRequestLimits: RequestLimits = { maxRequests: 16_384, maxNumbers: 262_144, retentionMs: 600_000 };

/** Applied requests by ID. Only `apply` modifies this. */
export class RequestTable {
  readonly #limits: RequestLimits;
  /** In log order. */
  readonly #byId = new ChurnMap<string, AppliedRequest>();
  #numberCount = 0;

  constructor(limits: RequestLimits = defaultRequestLimits) {
    this.#limits = limits;
  }

  get size(): number {
    return this.#byId.size;
  }

  get(id: string): AppliedRequest | undefined {
    return this.#byId.get(id);
  }

  /** Iterates over the IDs and requests, oldest first. */
  entries(): IterableIterator<[string, AppliedRequest]> {
    return this.#byId[Symbol.iterator]();
  }

  /** Adds or replaces a request, and evicts the oldest ones beyond the limits. */
  add(id: string, request: AppliedRequest): void {
    this.#numberCount -= this.#byId.get(id)?.runs.length ?? 0;
    this.#byId.delete(id);
    this.#byId.set(id, request);
    this.#numberCount += request.runs.length;

    const { maxRequests, maxNumbers, retentionMs } = this.#limits;
    for (let oldest = this.#byId.first(); oldest !== undefined; oldest = this.#byId.first()) {
      const { atMs, runs } = this.#byId.get(oldest) as AppliedRequest;
      const isWithin = this.#byId.size <= maxRequests && this.#numberCount <= maxNumbers;
      // Setting the clock back never expires a request.
      if (isWithin && atMs >= request.atMs - retentionMs) return;
      this.#byId.delete(oldest);
      this.#numberCount -= runs.length;
    }
  }
}
