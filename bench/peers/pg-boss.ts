import { setTimeout as sleep } from "node:timers/promises";
import { concurrency, type Handler, type OpenPeer, type Payload } from "./peer.ts";

/** The subset of pg-boss's API that we use. */
type PgBoss = new (
  url: string,
) => {
  start(): Promise<unknown>;
  getDb(): { executeSql(text: string): Promise<unknown> };
  createQueue(name: string): Promise<void>;
  send(name: string, data: Payload): Promise<unknown>;
  insert(jobs: readonly object[]): Promise<unknown>;
  fetch(name: string, options: object): Promise<{ readonly id: string; readonly data: Payload }[]>;
  complete(name: string, ids: readonly string[]): Promise<unknown>;
};

const name = "jobs";
const loopCount = 4;
const pollMs = 500;

/** By default, a pg-boss worker takes one job every two seconds, so we fetch and complete batches ourselves. */
export const openPgBoss: OpenPeer = async ({ postgresUrl }, load) => {
  const boss = new (load<PgBoss>("pg-boss"))(postgresUrl);
  await boss.start();
  await boss.createQueue(name);
  const loop = async (handler: Handler): Promise<never> => {
    for (;;) {
      const jobs = await boss.fetch(name, { batchSize: 500 });
      const remaining = jobs.values();
      const slot = async (): Promise<void> => {
        for (const { data } of remaining) await handler(data);
      };
      await Promise.all(Array.from({ length: concurrency / loopCount }, slot));
      const ids = jobs.map(({ id }) => id);
      await (ids.length === 0 ? sleep(pollMs) : boss.complete(name, ids));
    }
  };
  return {
    add: (payload) => boss.send(name, payload),
    addMany(payloads, dueMs) {
      const startAfter = dueMs === undefined ? undefined : new Date(dueMs);
      return boss.insert(payloads.map((data) => ({ name, data, startAfter })));
    },
    async work(handler) {
      // In production, autovacuum would have collected these statistics.
      await boss.getDb().executeSql("analyze pgboss.job");
      for (let count = 0; count < loopCount; count++) void loop(handler);
    },
  };
};
