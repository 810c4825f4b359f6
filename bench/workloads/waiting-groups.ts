import { setTimeout as sleep } from "node:timers/promises";
import type { Workload } from "../workload.ts";
import { startWithBacklog } from "./queues.ts";

export const workload: Workload = {
  name: "waiting-groups",
  title: "Groups that are waiting for their rate",
  description: `CPU use over ten seconds, after 10,000 groups have each run one job under a \`groupRate\` of one per hour.`,
  columns: { cpu: { title: "CPU", unit: "%" } },
  rows: { waiting: "Every group has another job waiting", empty: "No jobs are waiting" },
  maxRounds: 1,
  budgetSeconds: 50,
  async measure(row, context) {
    const groupCount = 10_000 * context.scale;
    const jobCount = groupCount * (row === "waiting" ? 2 : 1);
    const kron = await startWithBacklog(context, jobCount, (n) => ({ group: `g${n % groupCount}` }));

    let remaining = groupCount;
    kron.queue("work", { groupRate: "1/1h" });
    await new Promise<void>((resolve) => {
      kron.task("work", () => {
        if (--remaining === 0) resolve();
      });
    });

    // The first period is for the checkpoint and garbage collection that follow those jobs.
    const periodMs = 10_000 * context.scale;
    await sleep(periodMs);
    const before = process.cpuUsage();
    await sleep(periodMs);
    const { user, system } = process.cpuUsage(before);
    return { cpu: (100 * (user + system)) / (1_000 * periodMs) };
  },
};
