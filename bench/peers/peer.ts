/** The interface that each job queue implements, so that the same workload can run on all of them. */

import type { Context } from "../workload.ts";

/** Every queue runs this many jobs concurrently. It's Kron's default. */
export const concurrency = 64;

/** A job's payload: about 65 bytes of JSON. */
export interface Payload {
  readonly number: number;
  readonly to: string;
  readonly template: string;
}

export type Handler = (payload: Payload) => Promise<void>;

export interface Peer {
  /** Enqueues one job, and resolves once it's acknowledged. */
  add(payload: Payload): Promise<unknown>;
  /** Enqueues a batch with the queue's bulk API. The jobs are due at `dueMs`, or immediately. */
  addMany(payloads: readonly Payload[], dueMs?: number): Promise<unknown>;
  /** Starts processing jobs. Until then, they wait. */
  work(handler: Handler): Promise<unknown>;
}

/** Loads a package that was installed for this peer. `Module` describes the subset of its API that we use. */
export type Load = <Module>(name: string) => Module;

export type OpenPeer = (context: Context, load: Load) => Promise<Peer>;

export function createPayload(number: number): Payload {
  return { number, to: `user${number}@example.org`, template: "welcome" };
}

/** Enqueues `count` jobs in batches of 1,000. */
export async function fill(peer: Peer, count: number, dueMs?: number): Promise<void> {
  for (let first = 0; first < count; first += 1_000) {
    const payloads = Array.from({ length: Math.min(1_000, count - first) }, (_, i) => createPayload(first + i));
    await peer.addMany(payloads, dueMs);
  }
}
