import { join } from "node:path";
import { Piscina } from "piscina";
import { concurrency, createPayload } from "../peers/peer.ts";
import { openBullMqRoute } from "../routes/bullmq-routes.ts";
import { openAppRoute } from "../routes/kron-routes.ts";
import { callEach, jobPath, measureRoute, poolSize, routeColumns } from "../routes/route.ts";
import { measureCost, type Sample, type Workload } from "../workload.ts";

const jobCount = 2_000;

export const workload: Workload = {
  name: "pools",
  title: "Handlers in threads and processes",
  description: `The same method, with ${jobCount.toLocaleString("en-US")} jobs, and the handler in a module that a pool of ${poolSize} runs. A multiple is of BullMQ's sandbox of the same
kind. Bare piscina has no queue and stores nothing, so it's the floor.`,
  columns: Object.fromEntries(Object.entries(routeColumns).filter(([id]) => !/enqueue|steady/i.test(id))),
  rows: {
    "bullmq-thread": "BullMQ, threads",
    "kron-thread": "Kron, threads",
    "bullmq-process": "BullMQ, processes",
    "kron-process": "Kron, processes",
    piscina: "Bare piscina",
  },
  baselines: { "kron-thread": "bullmq-thread", "kron-process": "bullmq-process" },
  async measure(row, context) {
    const count = jobCount * context.scale;
    if (row === "piscina") return measurePiscina(count);

    const isolate = row.endsWith("thread") ? "thread" : "process";
    const route = row.startsWith("kron")
      ? await openAppRoute({ dataDir: join(context.directory, "data") }, isolate)
      : await openBullMqRoute(context, isolate);
    return measureRoute(route, count);
  },
};

async function measurePiscina(count: number): Promise<Sample> {
  const pool = new Piscina({ filename: jobPath, minThreads: poolSize, maxThreads: poolSize });
  const payloads = Array.from({ length: count }, (_, number) => createPayload(number, 2));
  const runAll = () => callEach(count, concurrency, (number) => pool.run({ payload: payloads[number] }));

  await runAll();
  const { rate, cpuUs } = await measureCost(count, runAll);
  return { drain: rate, drainCpu: cpuUs };
}
