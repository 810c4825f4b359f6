import type { Clock } from "../ports.ts";
import { KronError } from "../primitives/errors.ts";
import { resolvesWithin } from "../system/waiting.ts";

/** Well within the time that the browser waits for a pulse. */
const timeoutMs = 2_500;

/**
 * Returns a function that rejects with `KRON_STORE_FAILED` unless the database responds. Callers share a ping until it
 * settles, so that they don't pile up behind a database that hangs.
 */
export function createStoreCheck(clock: Clock, ping: () => Promise<boolean>): () => Promise<void> {
  let pending: Promise<boolean> | undefined;

  const start = async (): Promise<boolean> => {
    const response = ping().finally(() => {
      pending = undefined;
    });
    return (await resolvesWithin(clock, response, timeoutMs)) && response;
  };

  return async () => {
    pending ??= start();
    if (!(await pending)) throw new KronError("KRON_STORE_FAILED", "Can't reach the database");
  };
}
