import { monitorEventLoopDelay } from "node:perf_hooks";
import { setTimeout as sleep } from "node:timers/promises";
import { timeMs, type Workload } from "../workload.ts";
import { startWithBacklog } from "./queues.ts";

export const workload: Workload = {
  name: "dependencies",
  title: "Wide and deep dependencies",
  description: `The time from enqueuing the last job, and defining the handler, until that job has finished. Each shape has two sizes, to show how the time grows.`,
  columns: { time: { title: "Time", unit: "ms" }, stall: { title: "Longest event loop stall", unit: "ms" } },
  rows: {
    "wide-2500": "One job with 2,500 dependencies",
    "wide-10000": "One job with 10,000 dependencies",
    "chain-2500": "A failure at the head of a chain of 2,500",
    "chain-10000": "A failure at the head of a chain of 10,000",
  },
  maxRounds: 3,
  budgetSeconds: 25,
  async measure(row, context) {
    const [shape, size] = row.split("-");
    const isChain = shape === "chain";
    const ids = Array.from({ length: Number(size) * context.scale }, (_, n) => `job-${n}`);
    const kron = await startWithBacklog(context, ids.length, (n) => ({
      id: `job-${n}`,
      ...(isChain && n > 0 && { dependsOn: [`job-${n - 1}`] }),
    }));

    // The monitor only sees a stall that falls between two of its ticks.
    const delays = monitorEventLoopDelay({ resolution: 1 });
    delays.enable();
    await sleep(5);

    const time = await timeMs(async () => {
      const last = await kron.enqueue("work", null, { dependsOn: isChain ? ids.slice(-1) : ids });
      kron.task("work", { maxAttempts: 1 }, async () => {
        if (isChain) throw new Error("The head of the chain fails on purpose");
      });
      await last.finished();
    });
    await sleep(5);
    return { time, stall: delays.max / 1e6 };
  },
};
