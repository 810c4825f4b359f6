import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../../scripts/harness/deadline.ts";
import { measureHeaps } from "../../scripts/harness/heap.ts";
import { dbosPackage } from "../peers/peers.ts";
import { openDbosWorkflows, openKronWorkflows, stepNames, type Workflows } from "../peers/workflows.ts";
import { callEach } from "../routes/route.ts";
import { medianMs, repeat, type Sample, timeMs, type Workload } from "../workload.ts";

const stepsPerJob = stepNames.length;
const callerCount = 20;
/** Lets the last jobs get from their step to their wait. */
const settleMs = 500;
const short = "Short jobs";
const growth = "Long jobs";
let stepCount = 0;

export const workload: Workload = {
  name: "steps",
  title: "Steps and waits",
  description: `Jobs of ${stepsPerJob} steps with 32-byte results: one at a time for the time per step, and then 200 of them, ${callerCount} at a time. Each step
includes its share of starting and finishing the job. Then 1,000 jobs take one step, and wait for a signal. CPU and heap cover all of the
app's threads, but not PostgreSQL. DBOS is \`${dbosPackage}\` on the same server, and starts its workflows directly, without a queue.

The second table has the CPU time of one long job, after a warm-up, and its multiple of a job a tenth as long, which is 10 if cost is linear.
A round is a step and a sleep of 0 ms. Kron ends an attempt for each sleep and each round, and replays a job's steps whenever it wakes: the
last column is that cost, for a job with 5,000. DBOS keeps a sleeping workflow in memory instead, and only replays it after a restart.`,
  columns: {
    step: { title: "One step", unit: "ms", table: short },
    rate: { title: "Steps", unit: "/s", table: short },
    cpu: { title: "CPU per 1,000 steps", unit: "ms", table: short },
    namedCpu: { title: "The same, with different names", unit: "ms", table: short },
    heap: { title: "Heap per 1,000 waiting jobs", unit: "MB", table: short },
    wake: { title: "Signal to result", unit: "ms", table: short },
    longSteps: { title: "10,000 steps", unit: "ms", table: growth },
    stepGrowth: { title: "Multiple of 1,000 steps", unit: "", table: growth },
    manyRounds: { title: "3,000 rounds", unit: "ms", table: growth },
    roundGrowth: { title: "Multiple of 300 rounds", unit: "", table: growth },
    replay: { title: "A wake, per 1,000 stored steps", unit: "ms", table: growth },
  },
  rows: { kron: "Kron", "kron-postgres": "Kron on PostgreSQL", dbos: "DBOS" },
  async measure(row, context) {
    const work = async () => `${++stepCount}`.padStart(32, "0");
    const workflows = await (row === "dbos" ? openDbosWorkflows(context, work) : openKronWorkflows(row, context, work));
    return {
      ...(await measureSteps(workflows, 200 * context.scale)),
      ...(await measureWaits(workflows, 1_000 * context.scale)),
      ...(await measureGrowth(workflows, 1_000 * context.scale)),
    };
  },
};

async function measureSteps(workflows: Workflows, jobCount: number): Promise<Sample> {
  const runJob = () => workflows.runSteps(stepsPerJob);
  await callEach(jobCount / 2, callerCount, runJob);
  const jobMs = await medianMs(11, runJob);

  let elapsedMs = 0;
  const cpuMs = await cpuMsOf(async () => {
    elapsedMs = await timeMs(() => callEach(jobCount, callerCount, runJob));
  });

  await callEach(jobCount / 2, callerCount, workflows.runNamedSteps);
  const namedCpuMs = await cpuMsOf(() => callEach(jobCount, callerCount, workflows.runNamedSteps));

  const count = jobCount * stepsPerJob;
  return {
    step: jobMs / stepsPerJob,
    rate: (count * 1_000) / elapsedMs,
    cpu: (cpuMs * 1_000) / count,
    namedCpu: (namedCpuMs * 1_000) / count,
  };
}

async function measureWaits(workflows: Workflows, jobCount: number): Promise<Sample> {
  const firstStep = stepCount;
  let lastId = 0;
  const heapMbAfter = async (count: number): Promise<number> => {
    await callEach(count, callerCount, () => workflows.startWaiting(`job-${++lastId}`));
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

async function measureGrowth(workflows: Workflows, count: number): Promise<Sample> {
  const compare = async (run: (count: number) => Promise<unknown>, longCount: number) => {
    await run(count);
    const shortMs = await cpuMsOf(() => run(longCount / 10));
    const longMs = await cpuMsOf(() => run(longCount));
    return { longMs, multiple: longMs / shortMs };
  };
  const steps = await compare(workflows.runSteps, 10 * count);
  const rounds = await compare(workflows.runRounds, 3 * count);

  return {
    ...{ longSteps: steps.longMs, stepGrowth: steps.multiple, manyRounds: rounds.longMs, roundGrowth: rounds.multiple },
    ...(await measureReplay(workflows, 5 * count)),
  };
}

async function measureReplay(workflows: Workflows, storedCount: number): Promise<Sample> {
  const wake = await workflows.startLong?.(storedCount);
  if (wake === undefined) return {};

  const wakeCount = 30;
  await repeat(wakeCount, wake);
  return { replay: ((await cpuMsOf(() => repeat(wakeCount, wake))) * 1_000) / wakeCount / storedCount };
}

async function cpuMsOf(action: () => Promise<unknown>): Promise<number> {
  const before = process.cpuUsage();
  await action();
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1_000;
}
