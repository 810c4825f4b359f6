/** A store has no lock to stop a second worker, so reloaded code that calls `new Kron()` leaves the old one running. */

import type { StoreSettings } from "../../config/store-options.ts";
import type { Logger } from "../../ports.ts";

/** Global, because a reload may evaluate this package again. */
const workersKey = Symbol.for("kron.storeWorkers");

/** Warns if this process already has a worker for `store`. Call the returned function when this one stops. */
export function trackStoreWorker(store: StoreSettings, logger: Logger): () => void {
  const shared = globalThis as { [workersKey]?: Set<{ readonly address: string }> };
  shared[workersKey] ??= new Set();
  const workers = shared[workersKey];

  const worker = { address: addressOf(store) };
  if ([...workers].some(({ address }) => address === worker.address)) {
    logger.warn(
      { schema: store.schema },
      "This process already has a worker for this store. If your code was reloaded, that one still runs the old code. " +
        "Use the shared kron and kron.configure() instead of new Kron()",
    );
  }

  workers.add(worker);
  return () => void workers.delete(worker);
}

/** Reloaded code also creates a new pool, so a pool is identified by its options. */
function addressOf({ connection, schema }: StoreSettings): string {
  const options =
    typeof connection === "string" ? { connectionString: connection } : Reflect.get(connection, "options");
  const { connectionString, host, port, database } = Object(options);
  return JSON.stringify([schema, connectionString ?? [host, port, database]]);
}
