import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Kron, type QueueOptions } from "kron-scheduler";
import { type Context, timeMs, type Workload } from "../workload.ts";

type JobOptions = (n: number) => {
  readonly id?: string;
  readonly payload?: unknown;
  readonly priority?: number;
  readonly group?: string;
  readonly dependsOn?: readonly string[];
};

const slots = 64;
const plain: JobOptions = () => ({});
const mixed: JobOptions = (n) => ({ priority: Math.floor(n / 1_000) % 10, group: `g${n % 1_000}` });
const paced: JobOptions = (n) => ({ group: `g${n % 10_000}` });

export const workload: Workload = {
  name: "queues",
  title: "Priorities, groups, and limits",
  description: `Throughput when draining a whole backlog from a cold start, with a concurrency of 64: 100,000 empty jobs, or 10,000 that await a timer.`,
  columns: { rate: { title: "Jobs", unit: "/s" } },
  rows: {
    plain: "Empty jobs",
    mixed: "Empty jobs with 10 priorities and 1,000 limited groups",
    paced: "Empty jobs in 10,000 groups with a `groupRate`",
    limited: "10 ms jobs in a queue with its own `concurrency`",
    bare: "10 ms timers without Kron",
  },
  maxRounds: 3,
  budgetSeconds: 55,
  async measure(row, context) {
    const count = (row === "limited" || row === "bare" ? 10_000 : 100_000) * context.scale;
    if (row === "bare") return { rate: (count * 1_000) / (await timeMs(() => awaitTimers(count))) };
    const kron = await startWithBacklog(context, count, { mixed, paced }[row] ?? plain);
    const limits: QueueOptions =
      { mixed: { groupConcurrency: 2 }, paced: { groupRate: "10/1s" }, limited: { concurrency: slots } }[row] ?? {};
    let remaining = count;
    const drain = () =>
      new Promise<void>((resolve) => {
        kron.queue("queue", limits);
        kron.task("work", { queue: "queue" }, async () => {
          if (row === "limited") await sleep(10);
          if (--remaining === 0) resolve();
        });
      });
    return { rate: (count * 1_000) / (await timeMs(drain)) };
  },
};

/** Starts Kron with `count` waiting `work` jobs and no handler for them. */
export async function startWithBacklog({ directory }: Context, count: number, optionsOf: JobOptions): Promise<Kron> {
  const kron = new Kron({ dataDir: join(directory, "data") });
  await kron.start();
  for (let first = 0; first < count; first += 1_000) {
    const length = Math.min(1_000, count - first);
    await kron.enqueueMany(Array.from({ length }, (_, i) => ({ task: "work", ...optionsOf(first + i) })));
  }
  return kron;
}

function awaitTimers(count: number): Promise<unknown> {
  let remaining = count;
  const slot = async (): Promise<void> => {
    while (remaining-- > 0) await sleep(10);
  };
  return Promise.all(Array.from({ length: slots }, slot));
}
