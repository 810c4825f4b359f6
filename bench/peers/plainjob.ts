import { join } from "node:path";
import { quiet as logger } from "../../scripts/harness/quiet.ts";
import { concurrency, type OpenPeer, type Payload } from "./peer.ts";

/** The subset of plainjob's API that we use. */
interface Plainjob {
  better(database: object): object;
  defineQueue(options: object): {
    add(type: string, data: Payload): unknown;
    addMany(type: string, data: readonly Payload[], options: object): unknown;
  };
  defineWorker(
    type: string,
    handler: (job: { readonly data: string }) => Promise<void>,
    options: object,
  ): { start(): Promise<void> };
}

type Sqlite = new (path: string) => { pragma(statement: string): unknown };

/** `NORMAL` is plainjob's default. */
export function openPlainjob(synchronous: "NORMAL" | "FULL"): OpenPeer {
  return async ({ directory }, load) => {
    const { better, defineQueue, defineWorker } = load<Plainjob>("plainjob");
    const database = new (load<Sqlite>("better-sqlite3"))(join(directory, "jobs.db"));
    const queue = defineQueue({ connection: better(database), logger });
    database.pragma(`synchronous = ${synchronous}`);
    return {
      add: async (payload) => queue.add("job", payload),
      addMany: async (payloads, dueMs) => queue.addMany("job", payloads, { delay: dueMs && dueMs - Date.now() }),
      async work(handler) {
        // Each worker runs one job at a time.
        for (let count = 0; count < concurrency; count++)
          void defineWorker("job", ({ data }) => handler(JSON.parse(data)), { queue, logger }).start();
      },
    };
  };
}
