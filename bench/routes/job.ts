/** The job that every route runs. It has its own module, so that a pool can load it. */

import type { Payload } from "../peers/peer.ts";

export interface Order extends Payload {
  /** How long the handler keeps its thread busy. */
  readonly computeMs?: number;
}

/** Kron passes a `payload`, and BullMQ a job with `data`. Returns the order's number. */
export default async function runJob(job: { readonly payload: Order } | { readonly data: Order }): Promise<number> {
  const { number, computeMs = 0 } = "payload" in job ? job.payload : job.data;
  if (computeMs > 0) for (const endMs = performance.now() + computeMs; performance.now() < endMs;);
  return number;
}
