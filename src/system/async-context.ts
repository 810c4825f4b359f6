/**
 * Runs user code outside any request's async context. Otherwise, a disk write or timeout would complete in the
 * `AsyncLocalStorage` context of the request that started it, which may belong to a different user, tenant, or
 * transaction.
 */

import { AsyncResource } from "node:async_hooks";

/** `AsyncLocalStorage.snapshot()` would be twice as slow. */
const rootContext = new AsyncResource("Kron");
// A module is evaluated in its importer's context, which may be a request's, and Node.js has no public way to leave every
// store. It keeps them under these symbols, the second with `--no-async-context-frame`.
for (const key of Object.getOwnPropertySymbols(rootContext)) {
  if (key.description === "context_frame") Reflect.set(rootContext, key, undefined);
  if (key.description === "kAsyncLocalStorageContext") Reflect.set(rootContext, key, Object.create(null));
}

/**
 * Single-use resources in that context. They're created in batches, because entering the context costs as much as the
 * call itself.
 */
const unused: AsyncResource[] = [];
const batchSize = 32;

/**
 * Calls a function in a context that has no `AsyncLocalStorage` stores.
 *
 * The function may call `AsyncLocalStorage.enterWith`. With `--no-async-context-frame`, that mutates the current
 * resource, so each call gets a fresh one.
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
