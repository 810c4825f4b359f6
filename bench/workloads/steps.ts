import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../../scripts/harness/deadline.ts";
import { measureHeaps } from "../../scripts/harness/heap.ts";
import { dbosPackage } from "../peers/peers.ts";
import { openDbosWorkflows, openKronWorkflows, type Workflows } from "../peers/workflows.ts";
import { medianMs, repeat, type Sample, timeMs, type Workload } from "../workload.ts";

const stepsPerJob = 10;
const callerCount = 20;
/** Lets the last jobs get from their step to their wait. */
const settleMs = 500;
let stepCount = 0;

export const workload: Workload = {
  name: "steps",
  title: "Steps and waits",
  description: `Jobs of ${stepsPerJob} steps with 32-byte results: one at a time for the time per step, and then 200 of them, ${callerCount} at a time. Each step
includes its share of starting and finishing the job. Then 1,000 jobs take one step, and wait for a signal. CPU and heap cover all of the
app's threads, but not PostgreSQL. DBOS is \`${dbosPackage}\` on the same server, and starts its workflows directly, without a queue.`,
  columns: {
    step: { title: "One step", unit: "ms" },
    rate: { title: "Steps", unit: "/s" },
    cpu: { title: "CPU per 1,000 steps", unit: "ms" },
    heap: { title: "Heap per 1,000 waiting jobs", unit: "MB" },
    wake: { title: "Signal to result", unit: "ms" },
  },
  rows: { kron: "Kron", "kron-postgres": "Kron on PostgreSQL", dbos: "DBOS" },
  async measure(row, context) {
    const work = async () => `${++stepCount}`.padStart(32, "0");
    const workflows = await (row === "dbos" ? openDbosWorkflows(context, work) : openKronWorkflows(row, context, work));
    return {
      ...(await measureSteps(workflows, 200 * context.scale)),
      ...(await measureWaits(workflows, 1_000 * context.scale)),
    };
  },
};

async function measureSteps(workflows: Workflows, jobCount: number): Promise<Sample> {
  const runJob = () => workflows.runSteps(stepsPerJob);
  await repeatConcurrently(jobCount / 2, runJob);
  const jobMs = await medianMs(11, runJob);

  const before = process.cpuUsage();
  const elapsedMs = await timeMs(() => repeatConcurrently(jobCount, runJob));
  const { user, system } = process.cpuUsage(before);

  const count = jobCount * stepsPerJob;
  return { step: jobMs / stepsPerJob, rate: (count * 1_000) / elapsedMs, cpu: (user + system) / count };
}

async function measureWaits(workflows: Workflows, jobCount: number): Promise<Sample> {
  const firstStep = stepCount;
  let lastId = 0;
  const heapMbAfter = async (count: number): Promise<number> => {
    await repeatConcurrently(count, () => workflows.startWaiting(`job-${++lastId}`));
    await until(() => stepCount - firstStep >= lastId, "every job has taken its step");
    await sleep(settleMs);

    const { heapBytes, engineHeapBytes } = await measureHeaps();
    return (heapBytes + engineHeapBytes) / 2 ** 20;
  };

  // The first jobs also pay for compiling code.
  const beforeMb = await heapMbAfter(jobCount / 5);
  const heap = (((await heapMbAfter(jobCount)) - beforeMb) * 1_000) / jobCount;
  return { heap, wake: await medianMs(11, () => workflows.wake(`job-${lastId--}`)) };
}

function repeatConcurrently(count: number, action: () => Promise<unknown>): Promise<unknown> {
  return Promise.all(Array.from({ length: callerCount }, () => repeat(count / callerCount, action)));
}
