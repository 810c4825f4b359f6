import { setTimeout as sleep } from "node:timers/promises";
import { type Context, medianMs, rssMb, type Sample, timeMs, type Workload } from "../workload.ts";
import { startWithBacklog } from "./queues.ts";

export const workload: Workload = {
  name: "backlog",
  title: "Large backlogs",
  description: `**Round trip** is the time from enqueuing a job to getting its result, while every waiting job belongs to another group that's at
its limit. Each sample for round trip and \`counts()\` is itself a median of many calls. Memory is the RSS of the process that
enqueued the jobs, after a garbage collection.`,
  columns: {
    roundTrip: { title: "Round trip", unit: "ms" },
    counts: { title: "`counts()`", unit: "ms" },
    clear: { title: "`clear()`", unit: "ms" },
    memory: { title: "Memory", unit: "MB" },
  },
  rows: {
    none: "No waiting jobs",
    group: "100,000 jobs in one group",
    million: "1,000,000 jobs in 100,000 groups",
    dead: "30,000 dead jobs from 300 timers",
  },
  maxRounds: 3,
  budgetSeconds: 40,
  measure(row, context) {
    if (row === "million") return measureMillion(context);
    if (row === "dead") return measureDeadOccurrences(context);
    return measureFullGroup(context, row === "none" ? 0 : 100_000 * context.scale);
  },
};

async function measureMillion(context: Context): Promise<Sample> {
  const count = 1_000_000 * context.scale;
  const kron = await startWithBacklog(context, count, (n) => ({ group: `g${n % (count / 10)}` }));
  globalThis.gc?.();
  return { memory: rssMb(), counts: await medianMs(21, () => kron.queue("work").counts()) };
}

async function measureDeadOccurrences(context: Context): Promise<Sample> {
  const kron = await startWithBacklog(context, 0, () => ({}));
  const work = kron.task("work", { retry: false }, () => Promise.reject(new Error("Failed")));
  const timerCount = Math.ceil(300 * context.scale);
  await Promise.all(
    Array.from({ length: timerCount }, (_, n) => work.schedule(`t${n}`, { every: "10ms", times: 100 })),
  );

  while ((await work.queue.counts()).dead < 100 * timerCount) await sleep(100);
  return { counts: await medianMs(21, () => work.queue.counts()) };
}

async function measureFullGroup(context: Context, count: number): Promise<Sample> {
  const kron = await startWithBacklog(context, count, () => ({ group: "full" }));
  const queue = kron.queue("queue", { groupConcurrency: 1 });
  kron.task("work", { queue: "queue" }, ({ group }) => (group === "full" ? sleep(3_600_000) : undefined));
  const roundTrip = await medianMs(201, async () => (await kron.enqueue("work", null, { group: "other" })).finished());
  const counts = await medianMs(21, () => queue.counts());
  return { roundTrip, counts, ...(count > 0 && { clear: await timeMs(() => queue.clear()) }) };
}
