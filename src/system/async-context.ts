/**
 * Runs user code outside any request's async context. Otherwise, a disk write or timeout would complete in the
 * `AsyncLocalStorage` context of the request that started it, which may belong to a different user, tenant, or
 * transaction.
 */

import { AsyncResource } from "node:async_hooks";
import { isBun } from "./process/bun.ts";

/** `AsyncLocalStorage.snapshot()` would be twice as slow. */
let rootContext = createRootContext();

/**
 * Single-use resources in that context. They're created in batches, because entering the context costs as much as the
 * call itself.
 */
const unused: AsyncResource[] = [];
const batchSize = 32;

if (isBun) void replaceRootContextOnBun();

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

/** A module is evaluated in its importer's context, which may be a request's, and there's no public way to leave every store. */
function createRootContext(): AsyncResource {
  const core = denoCore();
  const importerContext = core?.getAsyncContext();
  core?.setAsyncContext(undefined);
  const resource = new AsyncResource("Kron");
  core?.setAsyncContext(importerContext);

  // Node.js keeps the stores under these symbols, the second with `--no-async-context-frame`.
  for (const key of Object.getOwnPropertySymbols(resource)) {
    if (key.description === "context_frame") Reflect.set(resource, key, undefined);
    if (key.description === "kAsyncLocalStorageContext") Reflect.set(resource, key, Object.create(null));
  }
  return resource;
}

function denoCore(): { getAsyncContext(): unknown; setAsyncContext(context: unknown): void } | undefined {
  const deno = Reflect.get(globalThis, "Deno");
  const core = deno?.[deno.internal]?.core;
  return core?.setAsyncContext === undefined ? undefined : core;
}

/** Bun's stores are out of reach, but unlike `require`, its `import()` evaluates a module without them. */
async function replaceRootContextOnBun(): Promise<void> {
  // An import that begins during a `require` is evaluated along with it.
  await Promise.resolve();

  const source = `export default new (process.getBuiltinModule("node:async_hooks").AsyncResource)("Kron")`;
  // A bundler would rewrite an `import()` that it could see.
  const load = new Function("url", "return import(url)");
  rootContext = (await load(`data:text/javascript,${encodeURIComponent(source)}`)).default;
  unused.length = 0;
}
