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
  ): { start(): Promise<void>; stop(): Promise<void> };
}

type Sqlite = new (path: string) => { pragma(statement: string): unknown };

export const openPlainjob: OpenPeer = async ({ directory }, load) => {
  const { better, defineQueue, defineWorker } = load<Plainjob>("plainjob");
  const database = new (load<Sqlite>("better-sqlite3"))(join(directory, "jobs.db"));
  const queue = defineQueue({ connection: better(database), logger });
  // This has to follow `defineQueue`, which sets it to NORMAL.
  database.pragma("synchronous = FULL");

  return {
    add: async (payload) => queue.add("job", payload),
    addMany: async (payloads, dueMs) => queue.addMany("job", payloads, { delay: dueMs && dueMs - Date.now() }),
    async work(handler) {
      // Each worker runs one job at a time.
      const workers = Array.from({ length: concurrency }, () =>
        defineWorker("job", ({ data }) => handler(JSON.parse(data)), { queue, logger }),
      );
      for (const worker of workers) void worker.start();
      return () => Promise.all(workers.map((worker) => worker.stop()));
    },
  };
};
