import { setTimeout as sleep } from "node:timers/promises";
import { Kron } from "kron-scheduler";
import { startReplica } from "../replica.ts";
import { median } from "../stats.ts";
import { timeMs, type Workload } from "../workload.ts";

const probeIntervalMs = 20;

export const workload: Workload = {
  name: "deploy",
  title: "Rolling deploy",
  description: `Two replicas on PostgreSQL are replaced one at a time, leader first, while another process keeps enqueuing. The waiting jobs
have 2 KB payloads. Each replica gets up to a minute to shut down, which the leader spends serving while its successor loads the backlog.`,
  columns: {
    median: { title: "Median enqueue", unit: "ms" },
    slowest: { title: "Slowest enqueue", unit: "ms" },
    failed: { title: "Failed enqueues", unit: "" },
    shutdown: { title: "Leader's shutdown", unit: "ms" },
  },
  rows: { 1000: "1,000 jobs waiting", 300000: "300,000 jobs waiting" },
  maxRounds: 3,
  budgetSeconds: 120,
  timeoutSeconds: 300,
  async measure(row, { postgresUrl, scale }) {
    const options = { store: postgresUrl, logger: false } as const;
    const leader = await startReplica(options);
    await leader.call("fillWithPayloads", Number(row) * scale);

    const replicas = [leader, await startReplica(options)];
    const web = new Kron(options);
    await web.start();

    const deployed = new AbortController();
    const probing = probe(web, deployed.signal);
    const shutdownsMs: number[] = [];
    for (const old of replicas) {
      await startReplica(options);
      shutdownsMs.push(await timeMs(() => old.call("shutdown")));
      await old.kill();
    }
    deployed.abort();

    return { ...(await probing), shutdown: Math.max(...shutdownsMs) };
  },
};

async function probe(kron: Kron, signal: AbortSignal) {
  const durationsMs: number[] = [];
  let failed = 0;
  for (; !signal.aborted; await sleep(probeIntervalMs))
    durationsMs.push(await timeMs(() => kron.enqueue("work").catch(() => failed++)));
  return { median: median(durationsMs), slowest: Math.max(...durationsMs), failed };
}
