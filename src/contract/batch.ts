/**
 * Several calls can share one HTTP request. They stay independent: each is authorized, rate limited, executed, and
 * audited as if it had been sent alone, and has its own response.
 */

import type { HttpName } from "./routes.ts";
import { anything, array, integer, object, oneOf, optional } from "./schemas/schema.ts";

export const batchPath = "/v1/batch";

export const maxCallsPerBatch = 256;

/** The limit on a batch's body. It's below the defaults of proxies, and bounds how long one request can hold the server. */
export const maxBatchBodyBytes = 256 * 1024;

/**
 * The routes that a batch may call, by path. A batch waits for its slowest call, and holds every response in memory, so
 * these are quick and have small responses. A poll is neither, so a batch may only have one.
 */
export const batchedRoutes = {
  "/v1/jobs": "job.enqueue",
  "/v1/runs/complete": "run.complete",
  "/v1/workers/poll": "worker.poll",
} as const satisfies Readonly<Record<string, HttpName>>;

export type BatchedPath = keyof typeof batchedRoutes;

export const pollPath = "/v1/workers/poll" satisfies BatchedPath;

export const batchRequest = object({
  calls: array(
    object({
      path: oneOf(Object.keys(batchedRoutes) as BatchedPath[], "The route to POST to"),
      body: anything("That route's request body"),
    }),
    "Started in order. At most one may be a poll",
    maxCallsPerBatch,
  ),
});

export const batchResponse = object({
  responses: array(
    object({
      status: integer("The status that the call would have had alone"),
      retryAfter: optional(integer("Its `Retry-After` header, in seconds")),
      body: anything("Its response body"),
    }),
    "One for each call, in the same order",
  ),
});
