import { setTimeout as sleep } from "node:timers/promises";
import { type Replica, startReplica } from "../replica.ts";
import type { Workload } from "../workload.ts";

export const workload: Workload = {
  name: "replicas",
  title: "Replicas",
  description: `Processes share a backlog on PostgreSQL, each with a concurrency of 64. Replicas add slots for jobs that wait on I/O. They
don't speed up empty jobs, because one leader records every start and result. Here they also compete with each other and the database for cores.`,
  columns: {
    empty: { title: "Empty jobs", unit: "/s" },
    io: { title: "10 ms jobs", unit: "/s" },
  },
  rows: { 1: "1 replica", 2: "2 replicas", 4: "4 replicas" },
  maxRounds: 3,
  budgetSeconds: 60,
  async measure(row, { postgresUrl, scale }) {
    const start = (): Promise<Replica> => startReplica({ store: postgresUrl });
    const leader = await start();
    const replicas = [leader, ...(await Promise.all(Array.from({ length: Number(row) - 1 }, start)))];
    const callCount = async (): Promise<number> =>
      (await Promise.all(replicas.map((replica) => replica.call("callCount")))).reduce((sum, count) => sum + count);
    /** Resolves to the rate of handler calls over the next `maxJobs`, or fewer if that takes longer than `maxMs`. */
    const perSecond = async (maxJobs: number, maxMs: number): Promise<number> => {
      const before = await callCount();
      const startMs = performance.now();
      for (;;) {
        await sleep(25);
        const count = (await callCount()) - before;
        const durationMs = performance.now() - startMs;
        if (count >= maxJobs * scale || durationMs > maxMs) return (count * 1_000) / durationMs;
      }
    };
    const backlog = 30_000 + 60_000 * scale;
    await leader.call("fill", backlog);
    for (const replica of replicas) await replica.call("setJobMs", 10);
    await Promise.all(replicas.map((replica) => replica.call("work")));
    await perSecond(10_000, 1_000);
    const io = await perSecond(15_000, 1_000);
    await Promise.all(replicas.map((replica) => replica.call("setJobMs", 0)));
    await perSecond(10_000, 400);
    const empty = await perSecond(25_000, 1_000);
    if ((await callCount()) >= backlog) throw new Error("The backlog ran out during the measurement");
    return { io, empty };
  },
};
