/** BullMQ, with its handler inline or in its sandboxed threads or processes. */

import type { EventEmitter } from "node:events";
import { concurrency } from "../peers/peer.ts";
import { loaderOf } from "../peers/peers.ts";
import type { Context } from "../workload.ts";
import runJob, { type Order } from "./job.ts";
import { jobPath, type Lane, poolSize, type Route } from "./route.ts";

/** The subset of BullMQ's API that we use. */
interface BullMq {
  readonly Queue: new (
    name: string,
    options: object,
  ) => {
    add(name: string, data: Order): Promise<{ waitUntilFinished(events: unknown): Promise<unknown> }>;
    pause(): Promise<void>;
    resume(): Promise<void>;
  };
  readonly QueueEvents: new (name: string, options: object) => { waitUntilReady(): Promise<unknown> };
  readonly Worker: new (name: string, handler: typeof runJob | string, options: object) => EventEmitter;
}

export async function openBullMqRoute({ redisPort }: Context, isolate?: "thread" | "process"): Promise<Route> {
  const { Queue, QueueEvents, Worker }: BullMq = loaderOf("bullmq")("bullmq");
  const connection = { host: "127.0.0.1", port: redisPort, maxRetriesPerRequest: null };

  const openLane = async (name: string, slotCount: number): Promise<Lane> => {
    const queue = new Queue(name, { connection });
    await queue.pause();
    // A thread rejects this process's `--expose-gc`.
    const threads = isolate === "thread" && { useWorkerThreads: true, workerThreadsOptions: { execArgv: [] } };
    const worker = new Worker(name, isolate ? jobPath : runJob, { connection, concurrency: slotCount, ...threads });

    return {
      enqueue: (order) => queue.add("job", order),
      async drain(count, fill) {
        let leftCount = count;
        const drained = new Promise((resolve, reject) => {
          worker.on("completed", () => --leftCount === 0 && resolve(undefined));
          worker.on("failed", (_, error) => reject(error));
        });
        await queue.resume();
        await Promise.all([drained, fill?.()]);
        worker.removeAllListeners("completed").removeAllListeners("failed");
        await queue.pause();
      },
      async open() {
        const events = new QueueEvents(name, { connection });
        await events.waitUntilReady();
        await queue.resume();
        return async (order) => (await queue.add("job", order)).waitUntilFinished(events);
      },
    };
  };

  return { wide: await openLane("wide", isolate ? poolSize : concurrency), serial: await openLane("serial", 1) };
}
