// Import these tasks from any page, route handler, or server action.

import { setTimeout as sleep } from "node:timers/promises";
import { kron, type RunContext } from "kron-scheduler";

const regions = ["Africa", "Asia", "Europe", "North America", "Oceania", "South America"];

export const buildReport = kron.task(
  "build-report",
  { concurrency: 2, timeout: "1m" },
  async ({ payload, progress, log, signal }: RunContext<{ title: string }>) => {
    log.info(`Building "${payload.title}"`);

    let orders = 0;
    for (const [index, region] of regions.entries()) {
      progress(index / regions.length, `Counting orders in ${region}`);
      orders += await countOrders(region, signal);
    }
    return { orders };
  },
);

/** Stands in for a slow query. */
async function countOrders(region: string, signal: AbortSignal): Promise<number> {
  await sleep(1_200, undefined, { signal });
  return region.length * 17;
}
