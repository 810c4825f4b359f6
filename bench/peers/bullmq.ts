import { concurrency, type OpenPeer, type Payload, type Peer } from "./peer.ts";

/** The subset of BullMQ's API that we use. */
interface BullMq {
  readonly Queue: new (
    name: string,
    options: object,
  ) => {
    waitUntilReady(): Promise<unknown>;
    add(name: string, data: Payload): Promise<unknown>;
    addBulk(jobs: readonly object[]): Promise<unknown>;
  };
  readonly Worker: new (
    name: string,
    handler: (job: { readonly data: Payload }) => Promise<void>,
    options: object,
  ) => { close(): Promise<void> };
}

export const openBullMq: OpenPeer = ({ redisPort }, load) =>
  openWithBullMqApi(load("bullmq"), { connection: { host: "127.0.0.1", port: redisPort, maxRetriesPerRequest: null } });

/** Opens any library that has BullMQ's API. `options` go to both its queue and its worker. */
export async function openWithBullMqApi({ Queue, Worker }: BullMq, options: object): Promise<Peer> {
  const queue = new Queue("jobs", options);
  await queue.waitUntilReady();
  return {
    add: (payload) => queue.add("job", payload),
    addMany(payloads, dueMs) {
      const opts = dueMs === undefined ? {} : { delay: dueMs - Date.now() };
      return queue.addBulk(payloads.map((data) => ({ name: "job", data, opts })));
    },
    addWithPriorities: (jobs) =>
      queue.addBulk(jobs.map(({ payload, priority }) => ({ name: "job", data: payload, opts: { priority } }))),
    async work(handler) {
      const worker = new Worker("jobs", ({ data }) => handler(data), { ...options, concurrency });
      return () => worker.close();
    },
  };
}
