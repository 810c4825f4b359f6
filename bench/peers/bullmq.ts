import { concurrency, type OpenPeer, type Payload, type Peer } from "./peer.ts";

/** The subset of BullMQ's API that we use. bunqueue's is the same. */
export interface BullMq {
  readonly Queue: new (
    name: string,
    options: object,
  ) => {
    add(name: string, data: Payload): Promise<unknown>;
    addBulk(jobs: readonly object[]): Promise<unknown>;
  };
  readonly Worker: new (
    name: string,
    handler: (job: { readonly data: Payload }) => Promise<void>,
    options: object,
  ) => object;
}

export function openBullMq(appendfsync: "always" | "everysec"): OpenPeer {
  return async ({ redisPorts }, load) => {
    const connection = { host: "127.0.0.1", port: redisPorts[appendfsync], maxRetriesPerRequest: null };
    return adapt(load<BullMq>("bullmq"), { connection });
  };
}

/** Adapts a library with BullMQ's API. `options` go to both its queue and its worker. */
export function adapt({ Queue, Worker }: BullMq, options: object): Peer {
  const queue = new Queue("jobs", options);
  return {
    add: (payload) => queue.add("job", payload),
    addMany(payloads, dueMs) {
      const opts = dueMs === undefined ? {} : { delay: dueMs - Date.now() };
      return queue.addBulk(payloads.map((data) => ({ name: "job", data, opts })));
    },
    work: async (handler) => new Worker("jobs", ({ data }) => handler(data), { ...options, concurrency }),
  };
}
