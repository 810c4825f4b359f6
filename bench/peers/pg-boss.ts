import { setTimeout as wait } from "node:timers/promises";
import { load } from "./packages.ts";
import { inBatches, type Peer, type Settings } from "./peer.ts";

/** The subset of pg-boss's API that we use. */
type PgBoss = new (
  options: object,
) => {
  start(): Promise<unknown>;
  stop(options: object): Promise<void>;
  createQueue(name: string): Promise<void>;
  send(name: string, data: object): Promise<unknown>;
  insert(jobs: readonly object[]): Promise<unknown>;
  fetch(name: string, options: object): Promise<readonly { readonly id: string }[]>;
  complete(name: string, ids: readonly string[]): Promise<unknown>;
};

const fetchers = 4;
const pauseMs = 50;

/** Opens pg-boss. It's only fast in bulk, so four loops each fetch and complete batches of 500 jobs or more. */
export async function openPgBoss({ packages, postgresUrl, concurrency }: Settings): Promise<Peer> {
  const Boss = load<PgBoss>(packages, "pg-boss");
  const boss = new Boss({ connectionString: postgresUrl, max: 10 });
  await boss.start();
  const name = `jobs-${process.pid}`;
  const batchSize = Math.max(500, Math.ceil(concurrency / fetchers));
  let isClosed = false;
  await boss.createQueue(name);
  return {
    add: async (number) => void (await boss.send(name, { number })),
    addDueAt: (dueMs, count) =>
      inBatches(count, 500, (size) => {
        const startAfter = new Date(dueMs);
        return boss.insert(Array.from({ length: size }, (_, number) => ({ name, data: { number }, startAfter })));
      }),
    work: async (onStarted, onCompleted) => {
      const fetchAndComplete = async (): Promise<void> => {
        while (!isClosed) {
          const jobs = await boss.fetch(name, { batchSize });
          for (const _ of jobs) onStarted();
          if (jobs.length === 0) await wait(pauseMs);
          else
            await boss.complete(
              name,
              jobs.map(({ id }) => id),
            );
          for (const _ of jobs) onCompleted();
        }
      };
      await Promise.all(Array.from({ length: fetchers }, fetchAndComplete));
    },
    close: async () => {
      isClosed = true;
      await boss.stop({ graceful: false });
    },
  };
}
