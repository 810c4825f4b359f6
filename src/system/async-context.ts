/**
 * Runs user code outside any request's async context. Otherwise, a disk write or timeout would complete in the
 * `AsyncLocalStorage` context of the request that started it, which may belong to a different user, tenant, or
 * transaction.
 */

import { AsyncResource } from "node:async_hooks";

/** Captures the context that Kron was loaded in. `AsyncLocalStorage.snapshot()` does the same but is twice as slow. */
const rootContext = new AsyncResource("Kron");
/**
 * Single-use resources in that context. They're created in batches, because entering the context costs as much as the
 * call itself.
 */
const unused: AsyncResource[] = [];
const batchSize = 32;

/**
 * Calls a function in the context that Kron was loaded in, which belongs to no request.
 *
 * The function may call `AsyncLocalStorage.enterWith`. Before Node.js 24, that mutates the current resource, so each
 * call gets a fresh one.
 */
export function runInRootContext<Args extends unknown[], Result>(
  call: (...args: Args) => Result,
  ...args: Args
): Result {
  if (unused.length === 0) rootContext.runInAsyncScope(createResources);
  return (unused.pop() as AsyncResource).runInAsyncScope(call, undefined, ...args);
}

function createResources(): void {
  for (let count = 0; count < batchSize; count++) unused.push(new AsyncResource("Kron"));
}
