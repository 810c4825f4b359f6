/**
 * Runs functions of users outside of any request. Otherwise a write to disk or a wait would end in the
 * `AsyncLocalStorage` context of the request that started it, which may belong to another user, tenant or transaction.
 */

import { AsyncResource } from "node:async_hooks";

/** Keeps the context in which Kron was loaded. `AsyncLocalStorage.snapshot()` does the same in twice the time. */
const loading = new AsyncResource("Kron");
/** Resources with that context, each for one call. They are made together, as entering the context takes as long as the call. */
const unused: AsyncResource[] = [];
const madeTogether = 32;

/**
 * Calls a function in the context in which Kron was loaded, which belongs to no request.
 *
 * The function may call `AsyncLocalStorage.enterWith`. Before Node.js 24 that changes the current resource, so each call gets one of its own.
 */
export function outsideRequests<Args extends unknown[], Result>(
  call: (...args: Args) => Result,
  ...args: Args
): Result {
  if (unused.length === 0) loading.runInAsyncScope(makeResources);
  return (unused.pop() as AsyncResource).runInAsyncScope(call, undefined, ...args);
}

function makeResources(): void {
  for (let count = 0; count < madeTogether; count++) unused.push(new AsyncResource("Kron"));
}
