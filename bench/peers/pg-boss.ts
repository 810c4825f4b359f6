import { concurrency, type OpenPeer, type Payload } from "./peer.ts";

/** The subset of pg-boss's API that we use. */
interface PgBossModule {
  readonly PgBoss: new (
    options: object,
  ) => {
    start(): Promise<unknown>;
    getDb(): { executeSql(text: string): Promise<unknown> };
    createQueue(name: string, options: object): Promise<void>;
    send(name: string, data: Payload): Promise<unknown>;
    insert(name: string, jobs: readonly object[]): Promise<unknown>;
    offWork(name: string): Promise<void>;
    work(
      name: string,
      options: object,
      handler: (jobs: readonly { readonly data: Payload }[]) => Promise<void>,
    ): Promise<unknown>;
  };
}

const name = "jobs";
/** By default, a pg-boss worker takes one job every two seconds. */
const workOptions = {
  localConcurrency: 4,
  batchSize: 500,
  burstWhenBatchFull: true,
  pollingIntervalSeconds: 0.5,
  notifyPollingIntervalSeconds: 0.5,
};

export const openPgBoss: OpenPeer = async ({ postgresUrl, isTunedForLatency = false, role }, load) => {
  const { PgBoss } = load<PgBossModule>("pg-boss");
  // Transactions that send a NOTIFY commit one at a time, so it would cost throughput.
  const options = role === undefined ? { useListenNotify: isTunedForLatency } : { supervise: false, schedule: false };
  const boss = new PgBoss({ connectionString: postgresUrl, ...options });
  await boss.start();
  if (role === undefined) await boss.createQueue(name, { notify: isTunedForLatency });

  return {
    add: (payload) => boss.send(name, payload),
    addMany(payloads, dueMs) {
      const startAfter = dueMs === undefined ? undefined : new Date(dueMs);
      const jobs = payloads.map((data) => ({ data, startAfter }));
      return boss.insert(name, jobs);
    },
    analyze: () => boss.getDb().executeSql("vacuum analyze pgboss.job"),
    async work(handler) {
      await boss.work(name, workOptions, async (jobs) => {
        const remaining = jobs.values();
        const slot = async (): Promise<void> => {
          for (const { data } of remaining) await handler(data);
        };
        await Promise.all(Array.from({ length: concurrency / workOptions.localConcurrency }, slot));
      });
      return () => boss.offWork(name);
    },
    async workInBatches({ size, concurrentCalls }, handler) {
      const options = { ...workOptions, batchSize: size, localConcurrency: concurrentCalls };
      await boss.work(name, options, (jobs) => handler(jobs.map(({ data }) => data)));
    },
  };
};
