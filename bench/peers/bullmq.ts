import { load } from "./packages.ts";
import { inBatches, type Peer, type Setting } from "./peer.ts";

interface Job {
  readonly name: string;
  readonly data: unknown;
  readonly opts?: object;
}

/** The subset of BullMQ's API that we use. */
interface BullMq {
  readonly Queue: new (
    name: string,
    options: object,
  ) => {
    add(name: string, data: unknown, options: object): Promise<unknown>;
    addBulk(jobs: readonly Job[]): Promise<unknown>;
    close(): Promise<void>;
  };
  readonly Worker: new (
    name: string,
    execute: () => Promise<void>,
    options: object,
  ) => { on(event: "completed", listener: () => void): void; close(): Promise<void> };
}

/** Opens BullMQ. `redisPort` selects the Redis server, and with it the fsync policy. */
export async function openBullMq({ packages, redisPort, concurrency }: Setting): Promise<Peer> {
  const { Queue, Worker } = load<BullMq>(packages, "bullmq");
  const connection = { host: "127.0.0.1", port: redisPort, maxRetriesPerRequest: null };
  const name = `jobs-${process.pid}`;
  const queue = new Queue(name, { connection });
  const kept = { removeOnComplete: true, removeOnFail: true };
  let worker: InstanceType<BullMq["Worker"]> | undefined;
  return {
    add: async (number) => void (await queue.add("job", { number }, kept)),
    addDueAt: (dueMs, count) =>
      inBatches(count, 500, (size) => {
        const opts = { ...kept, delay: dueMs - Date.now() };
        return queue.addBulk(Array.from({ length: size }, (_, number) => ({ name: "job", data: { number }, opts })));
      }),
    work: async (began, ended) => {
      worker = new Worker(name, async () => began(), { connection, concurrency });
      worker.on("completed", ended);
    },
    close: async () => {
      await worker?.close();
      await queue.close();
    },
  };
}
