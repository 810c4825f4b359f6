import { monitorEventLoopDelay } from "node:perf_hooks";
import { medianMs, type Workload } from "../workload.ts";
import { startWithBacklog } from "./queues.ts";

export const workload: Workload = {
  name: "jobs",
  title: "Reading jobs",
  description: `Every job is waiting in one queue, and the list and count filter by that queue and state. **Stall** is the longest that the event
loop was blocked during those calls, which is how long they can hold up a run.`,
  columns: {
    get: { title: "`jobs.get()`", unit: "ms" },
    list: { title: "First page of `jobs.list()`", unit: "ms" },
    count: { title: "`jobs.count()`", unit: "ms" },
    stall: { title: "Stall", unit: "ms" },
  },
  rows: { million: "1,000,000 jobs" },
  maxRounds: 3,
  budgetSeconds: 60,
  async measure(_, context) {
    const jobCount = 1_000_000 * context.scale;
    const { jobs } = await startWithBacklog(context, jobCount, (n) => ({ id: `job:${n}` }));
    const get = await medianMs(201, () => jobs.get(`job:${Math.floor(Math.random() * jobCount)}`));

    const filter = { queue: "work", state: "waiting" } as const;
    const delays = monitorEventLoopDelay({ resolution: 1 });
    delays.enable();
    const list = await medianMs(7, () => jobs.list(filter));
    const count = await medianMs(7, () => jobs.count(filter));
    delays.disable();

    return { get, list, count, stall: delays.max / 1e6 };
  },
};
