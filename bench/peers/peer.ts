/** The interface that each job queue implements, so that the same workload can run on all of them. */

import type { Context } from "../workload.ts";

/** Every queue runs this many jobs concurrently. It's Kron's default. */
export const concurrency = 64;

/** A job's payload: about 65 bytes of JSON, plus about 90 for each item. */
export interface Payload {
  readonly number: number;
  readonly to: string;
  readonly template: string;
  readonly items?: readonly object[];
}

export type Handler = (payload: Payload) => Promise<void>;

export interface Peer {
  /** Enqueues one job, and resolves once it's acknowledged. */
  add(payload: Payload): Promise<unknown>;
  /** Looks up a job by what `add` resolved to, and rejects if it's missing. */
  get?(added: unknown): Promise<void>;
  /** Enqueues a batch with the queue's bulk API. The jobs are due at `dueMs`, or immediately. */
  addMany(payloads: readonly Payload[], dueMs?: number): Promise<unknown>;
  /** Like `addMany`. A lower priority runs first. */
  addWithPriorities?(jobs: readonly { readonly payload: Payload; readonly priority: number }[]): Promise<unknown>;
  /** Updates the database's statistics after a fill, as autovacuum would have in production. */
  analyze?(): Promise<unknown>;
  /** Starts processing jobs. Until then, they wait. Resolves to a function that stops, until the next call. */
  work(handler: Handler): Promise<() => Promise<unknown>>;
  /** Like `work`, for a queue that can pass several jobs to one call. */
  workInBatches?(plan: BatchPlan, handler: (payloads: readonly Payload[]) => Promise<void>): Promise<unknown>;
}

interface BatchPlan {
  readonly size: number;
  readonly concurrentCalls: number;
}

/** Loads a package that was installed for this peer. `Module` describes the subset of its API that we use. */
export type Load = <Module>(name: string) => Module;

export type OpenPeer = (context: Context, load: Load) => Promise<Peer>;

const itemsPerKilobyte = 11;

/** With `kilobytes`, the payload resembles an order's webhook, with about that much JSON. */
export function createPayload(number: number, kilobytes = 0): Payload {
  const to = `user${number}@example.org`;
  if (kilobytes === 0) return { number, to, template: "welcome" };

  const items = Array.from({ length: kilobytes * itemsPerKilobyte }, (_, line) => ({
    sku: `SKU-${(number * 7_919 + line * 104_729).toString(36)}`,
    title: `Item ${line} of order ${number}`,
    quantity: 1 + (line % 4),
    price: 9.95 + line,
    taxable: line % 2 === 0,
  }));
  return { number, to, template: "receipt", items };
}

/** Enqueues `count` jobs in batches of up to 1,000 jobs or 1 MB. */
export async function fill(
  peer: Peer,
  count: number,
  { dueMs, kilobytes = 0 }: { readonly dueMs?: number; readonly kilobytes?: number } = {},
): Promise<void> {
  const batchSize = Math.floor(1_000 / Math.max(1, kilobytes));
  for (let first = 0; first < count; first += batchSize) {
    const length = Math.min(batchSize, count - first);
    const payloads = Array.from({ length }, (_, i) => createPayload(first + i, kilobytes));
    await peer.addMany(payloads, dueMs);
  }
}
