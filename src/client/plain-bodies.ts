/**
 * A server that accepts batches also knows a few fields that save work. A call that's sent alone may reach one that
 * doesn't, so it goes without them.
 */

import type { BatchedPath } from "../contract/batch.ts";
import { decodePayloadText } from "../core/model/payload.ts";
import type { RawOptions } from "../primitives/guards.ts";

/** Converts a call's JSON body from the form that it has in a batch to the one that every server accepts. */
export const toPlainBody: Readonly<Record<BatchedPath, (body: RawOptions) => RawOptions>> = {
  "/v1/jobs": (body) => ({
    ...body,
    jobs: (body.jobs as readonly RawOptions[]).map(({ encoded_payload: text, ...job }) =>
      typeof text === "string" ? { ...job, payload: decodePayloadText(text) } : job,
    ),
  }),
  "/v1/runs/complete": (body) => ({
    ...body,
    runs: (body.runs as readonly RawOptions[]).map(({ duration_us: _, ...report }) => report),
  }),
  // A poll that only wanted to prefetch may still have to recover a lost response. The worker gives back any surplus.
  "/v1/workers/poll": ({ encode_payloads: _, prefetch: __, ...poll }) => ({ ...poll, max: poll.max || 1 }),
};
