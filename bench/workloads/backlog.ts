import { setTimeout as sleep } from "node:timers/promises";
import type { Kron } from "kron-scheduler";
import { startWithBacklog } from "../start-with-backlog.ts";
import { type Context, medianMs, repeat, sampleCount, type Workload } from "../workload.ts";

export const workload: Workload = {
  name: "backlog",
  title: "Large backlogs",
  description: "Each sample is a median of 21 calls. The waiting jobs are in 10,000 groups.",
  columns: { counts: { title: "`queue.counts()`", unit: "ms" } },
  rows: { waiting: "100,000 waiting jobs", dead: "30,000 dead jobs from 300 timers" },
  async measure(row, context) {
    const kron = await (row === "dead"
      ? startWithDeadOccurrences(context)
      : startWithBacklog(context, 100_000 * context.scale, (n) => ({ group: `g${n % 10_000}` })));
    return repeat(sampleCount, async () => ({ counts: await medianMs(21, () => kron.queue("work").counts()) }));
  },
};

async function startWithDeadOccurrences(context: Context): Promise<Kron> {
  const kron = await startWithBacklog(context, 0, () => ({}));
  const work = kron.task("work", { retry: false }, () => Promise.reject(new Error("Failed")));
  const timerCount = Math.ceil(300 * context.scale);
  await Promise.all(
    Array.from({ length: timerCount }, (_, n) => work.schedule(`t${n}`, { every: "10ms", times: 100 })),
  );

  while ((await work.queue.counts()).dead < 100 * timerCount) await sleep(100);
  return kron;
}
