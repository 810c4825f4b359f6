/** This file is both the workload and the worker process that it starts. */

import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { startDatabaseProxy } from "../database-proxy.ts";
import { fill } from "../peers/peer.ts";
import { openPeer } from "../peers/peers.ts";
import type { Workload } from "../workload.ts";

const concurrency = 8;
const jobMs = 10;
const databaseDelayMs = 2;
const replicaCounts = { one: 1, two: 2, four: 4 };

export const workload: Workload = {
  name: "scaling",
  title: "Scaling out",
  description: `Replicas with ${concurrency} slots each share a backlog of ${jobMs} ms jobs with 2 KB payloads. A proxy adds ${databaseDelayMs} ms to each round trip to
PostgreSQL, which is all that they share. A replica whose slots never waited would run ${(concurrency * 1_000) / jobMs} jobs per second.`,
  columns: {
    one: { title: "1 replica", unit: "/s" },
    two: { title: "2 replicas", unit: "/s" },
    four: { title: "4 replicas", unit: "/s" },
  },
  rows: { "kron-postgres": "Kron on PostgreSQL", "graphile-worker": "Graphile Worker" },
  maxRounds: 3,
  budgetSeconds: 60,
  async measure(row, context) {
    const { url: postgresUrl } = await startDatabaseProxy(context.postgresUrl, databaseDelayMs);
    const backlog = 10_000 + 25_000 * context.scale;
    const workers: ChildProcess[] = [];
    while (workers.length < replicaCounts.four) {
      const jobCount = workers.length === 0 ? backlog : 0;
      const worker = fork(new URL(import.meta.url), [
        JSON.stringify([row, { ...context, postgresUrl, concurrency }, jobCount]),
      ]);
      await once(worker, "message");
      workers.push(worker);
    }

    const sample: Record<string, number> = {};
    for (const [column, count] of Object.entries(replicaCounts)) {
      const active = workers.slice(0, count);
      await countCalls(active);
      await sleep(3_000 * context.scale);

      const before = await countCalls(active);
      const startMs = performance.now();
      await sleep(2_000 * context.scale);
      sample[column] = (((await countCalls(active)) - before) * 1_000) / (performance.now() - startMs);
    }

    if ((await countCalls(workers)) >= backlog) throw new Error("The backlog ran out during the measurement");
    return sample;
  },
};

/** Sums the workers' handler calls. A worker only starts on the backlog when it's first asked. */
async function countCalls(workers: readonly ChildProcess[]): Promise<number> {
  for (const worker of workers) worker.send("count");
  const responses = await Promise.all(workers.map((worker) => once(worker, "message")));
  return responses.reduce((sum, [count]) => sum + count, 0);
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const [row, context, jobCount] = JSON.parse(process.argv[2] ?? "");
  const peer = await openPeer(row, context);
  await fill(peer, jobCount, { kilobytes: 2 });

  let callCount = 0;
  let working: Promise<unknown> | undefined;
  process.on("message", async () => {
    working ??= peer.work(async () => {
      callCount += 1;
      await sleep(jobMs);
    });
    await working;
    process.send?.(callCount);
  });
  process.send?.("started");
}
