import { AsyncResource } from "node:async_hooks";
import { AdmissionQueue } from "../primitives/admission-queue.ts";
import { isOutOfRoomForCalls, maxWaitingChanges } from "../system/process/heap-limit.ts";

/**
 * Creates the queue that orders a `Kron`'s or a `Client`'s changes. Each is made in its own caller's async context, which
 * may decide its token, its database connection, or the attempt that it belongs to.
 */
export function createCallerQueue(): AdmissionQueue {
  return new AdmissionQueue({ maxWaiting: maxWaitingChanges, isOutOfRoom: isOutOfRoomForCalls, bindContext });
}

/** Like `AsyncResource.bind`, without the cost of copying the function's `length`. */
function bindContext<Result>(call: () => Result): () => Result {
  const resource = new AsyncResource("KronCall");
  return () => resource.runInAsyncScope(call);
}
