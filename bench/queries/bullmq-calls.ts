/** Times BullMQ's nearest calls, with a queue for each task. */

import { execFileSync } from "node:child_process";
import { loaderOf } from "../peers/peers.ts";
import type { Context } from "../workload.ts";
import { deepOffsetOf, expectAtLeast, type Samples } from "./calls.ts";
import { handle, inBatches, itemOf, jobOf, type Payload, type Size, tasks } from "./data-set.ts";

/** The subset of BullMQ's API that we use. */
interface Queue {
  addBulk(jobs: readonly object[]): Promise<unknown>;
  upsertJobScheduler(id: string, repeat: object, template: object): Promise<unknown>;
  getJobs(states: readonly string[], start: number, end: number): Promise<readonly unknown[]>;
  getJobCountByTypes(...states: readonly string[]): Promise<number>;
  getJobCounts(): Promise<unknown>;
  retryJobs(): Promise<unknown>;
  drain(): Promise<unknown>;
  clean(graceMs: number, limit: number, state: string): Promise<readonly string[]>;
}

interface BullMq {
  readonly Queue: new (name: string, options: object) => Queue;
  readonly Worker: new (
    name: string,
    handler: (job: { readonly data: Payload }) => Promise<unknown>,
    options: object,
  ) => { close(): Promise<void> };
}

export async function timeBullMqCalls(samples: Samples, size: Size, { redisPort }: Context): Promise<void> {
  const bullMq: BullMq = loaderOf("bullmq")("bullmq");
  const connection = { host: "127.0.0.1", port: redisPort, maxRetriesPerRequest: null };
  const queues = tasks.map((task) => new bullMq.Queue(task, { connection }));
  const queueAt = (number: number) => queues[number] as Queue;

  const setSync = (value: string) =>
    execFileSync("redis-cli", ["-p", `${redisPort}`, "config", "set", "appendfsync", value]);
  setSync("no");
  await fill(bullMq, connection, queues, size).finally(() => setSync("always"));

  const list = async (offset: number) =>
    expectAtLeast((await queueAt(0).getJobs(["waiting"], offset, offset + 49)).length, 50);
  const countCompleted = () => Promise.all(queues.map((queue) => queue.getJobCountByTypes("completed")));

  await samples.once("firstPage", () => list(0));
  await samples.warmUpAndRepeat("page", () => list(0));
  await samples.warmUpAndRepeat("deepPage", () => list(deepOffsetOf(size.waitingCount / tasks.length)));
  await samples.once("firstCount", countCompleted);
  await samples.warmUpAndRepeat("countByState", countCompleted);
  await samples.warmUpAndRepeat("countByTask", (round) => queueAt(round).getJobCounts());

  await samples.once("retry", () => Promise.all(queues.map((queue) => queue.retryJobs())));
  await samples.repeat("clear", (round) => queueAt(round).drain());
  await samples.repeat("remove", async (round) =>
    expectAtLeast((await queueAt(round).clean(0, 0, "completed")).length, 0.09 * size.finishedCount),
  );
}

async function fill({ Worker }: BullMq, connection: object, queues: readonly Queue[], size: Size): Promise<void> {
  const add = (prefix: string) => (numbers: readonly number[]) => {
    const jobs = numbers.map((number) => jobOf(prefix, number, size));
    const jobsOf = (task: string) =>
      jobs
        .filter((job) => job.task === task)
        .map(({ id, payload }) => ({ name: task, data: payload, opts: { jobId: id } }));
    return Promise.all(queues.map((queue, at) => queue.addBulk(jobsOf(tasks[at] as string))));
  };
  await inBatches(size.finishedCount, add("done"));

  const workers: InstanceType<BullMq["Worker"]>[] = [];
  await new Promise<void>((resolve) => {
    let startedCount = 0;
    const work = async ({ data }: { readonly data: Payload }) => {
      if (++startedCount === size.finishedCount) resolve();
      return handle(data);
    };
    for (const task of tasks) workers.push(new Worker(task, work, { connection, concurrency: 32 }));
  });
  await Promise.all(workers.map((worker) => worker.close()));

  await inBatches(size.waitingCount, add("waiting"));
  const upsert = (number: number) => {
    const { cron, timezone, payload } = itemOf(number);
    const queue = queues[number % queues.length] as Queue;
    return queue.upsertJobScheduler(`digest-${number}`, { pattern: cron, tz: timezone }, { data: payload });
  };
  await inBatches(size.timerCount, (numbers) => Promise.all(numbers.map(upsert)));
}
