import { load } from "./packages.ts";
import { inBatches, type Peer, type Settings } from "./peer.ts";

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
export async function openBullMq({ packages, redisPort, concurrency }: Settings): Promise<Peer> {
  const { Queue, Worker } = load<BullMq>(packages, "bullmq");
  const connection = { host: "127.0.0.1", port: redisPort, maxRetriesPerRequest: null };
  const name = `jobs-${process.pid}`;
  const queue = new Queue(name, { connection });
  const jobOptions = { removeOnComplete: true, removeOnFail: true };
  let worker: InstanceType<BullMq["Worker"]> | undefined;
  return {
    add: async (number) => void (await queue.add("job", { number }, jobOptions)),
    addDueAt: (dueMs, count) =>
      inBatches(count, 500, (size) => {
        const opts = { ...jobOptions, delay: dueMs - Date.now() };
        return queue.addBulk(Array.from({ length: size }, (_, number) => ({ name: "job", data: { number }, opts })));
      }),
    work: async (onStarted, onCompleted) => {
      worker = new Worker(name, async () => onStarted(), { connection, concurrency });
      worker.on("completed", onCompleted);
    },
    close: async () => {
      await worker?.close();
      await queue.close();
    },
  };
}
