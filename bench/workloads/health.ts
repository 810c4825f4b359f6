import { setTimeout as sleep } from "node:timers/promises";
import { startWithBacklog } from "../start-with-backlog.ts";
import type { Workload } from "../workload.ts";

/** Long enough for the backlog's checkpoint, garbage collection, and first round of checks to finish. */
const settleMs = 50_000;
/** One round of checks, at full scale. */
const measureMs = 120_000;

export const workload: Workload = {
  name: "health",
  title: "Continuous health checks",
  description: `A rate limit lets one job start every 10 seconds, which keeps the health checks at their shortest interval. The CPU time is the
whole process's, over one interval. The samples come from processes that run side by side.`,
  columns: { cpu: { title: "Share of one core", unit: "%" } },
  rows: { million: "1,000,000 waiting jobs" },
  isMostlyIdle: true,
  async measure(_, context) {
    const kron = await startWithBacklog(context, 1_000_000 * context.scale, () => ({}));
    kron.task("work", { rate: "1/10s" }, () => undefined);
    // Loading and compiling the checks is a one-time cost.
    await kron.health();
    await sleep(settleMs * context.scale);

    const before = process.cpuUsage();
    await sleep(measureMs * context.scale);
    const { user, system } = process.cpuUsage(before);
    return [{ cpu: (100 * (user + system)) / (1_000 * measureMs * context.scale) }];
  },
};
