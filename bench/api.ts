/**
 * Measures durable claims and reports by calling the server API directly, which gives an upper bound for HTTP throughput.
 *
 * Usage: `node --expose-gc dist/bench/api.js [seconds] [rounds]`
 */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Claim, Report } from "../src/api/contract/work-api.ts";
import { openServedApi, type ServedApi } from "./support/served-api.ts";
import { formatNumber, median, printTable, quantile } from "./support/stats.ts";

const seconds = Number(process.argv[2] ?? 3);
const rounds = Number(process.argv[3] ?? 3);
const timers = 20_000;
const idleWorkers = 1_000;
const never = new AbortController().signal;
const tasks = ["job"];

async function withApi<T>(use: (served: ServedApi) => Promise<T>): Promise<T> {
  const directory = mkdtempSync(join(tmpdir(), "kron-bench-"));
  const served = await openServedApi(join(directory, "data"));
  try {
    return await use(served);
  } finally {
    await served.close();
    rmSync(directory, { recursive: true });
  }
}

const reportOf = ({ runId, fencingToken }: Claim): Report => ({ runId, fencingToken, outcome: "succeeded" });

/** Measures throughput and CPU time per run. Each worker claims up to `max` runs, then reports them in one request. */
async function measureThroughput(workers: number, max: number): Promise<[runsPerSecond: number, cpuUs: number]> {
  return await withApi(async ({ api }) => {
    const scheduled = Array.from({ length: timers }, (_, i) => {
      return api.call("timer.schedule", { id: `timer-${i}`, options: { every: 10, task: "job" } });
    });
    await Promise.all(scheduled);
    let count = 0;
    let isOver = false;
    const work = async (workerId: string): Promise<void> => {
      while (!isOver) {
        const claims = await api.claim({ workerId, tasks, max, waitMs: 1_000, signal: never });
        await api.report(workerId, undefined, claims.map(reportOf));
        count += claims.length;
      }
    };
    const all = Array.from({ length: workers }, (_, i) => work(`worker-${i}`));
    await new Promise((resolve) => setTimeout(resolve, 500));
    const [countBefore, cpuBefore, startMs] = [count, process.cpuUsage(), performance.now()];
    await new Promise((resolve) => setTimeout(resolve, seconds * 1_000));
    const runs = count - countBefore;
    const { user, system } = process.cpuUsage(cpuBefore);
    const rate = (runs * 1_000) / (performance.now() - startMs);
    isOver = true;
    await Promise.all(all);
    return [rate, (user + system) / runs];
  });
}

/** Measures the delay from a run's due time until a polling worker gets it, and the cost of 1,000 idle workers polling for another task. */
async function measureLatency(): Promise<{ late: number[]; idleBytes: number; idleCpu: number }> {
  return await withApi(async ({ api }) => {
    global.gc?.();
    const before = process.memoryUsage().heapUsed;
    const idle = Array.from({ length: idleWorkers }, (_, i) => {
      return api.claim({ workerId: `idle-${i}`, tasks: ["other"], max: 1, waitMs: 60_000, signal: never });
    });
    await new Promise((resolve) => setTimeout(resolve, 1_000));
    global.gc?.();
    const idleBytes = (process.memoryUsage().heapUsed - before) / idleWorkers;
    const cpuBefore = process.cpuUsage();
    await new Promise((resolve) => setTimeout(resolve, 1_000));
    const { user, system } = process.cpuUsage(cpuBefore);
    await api.call("timer.schedule", { id: "t", options: { every: 20, task: "job", overlap: "skip" } });
    const late: number[] = [];
    for (const endMs = Date.now() + seconds * 1_000; Date.now() < endMs; ) {
      const claims = await api.claim({ workerId: "w", tasks, max: 1, waitMs: 1_000, signal: never });
      for (const { scheduledAtMs } of claims) late.push(Date.now() - scheduledAtMs);
      await api.report("w", undefined, claims.map(reportOf));
    }
    api.close();
    await Promise.all(idle);
    return { late, idleBytes, idleCpu: (user + system) / 1e6 };
  });
}

const rows: string[][] = [];
for (const [workers, max] of [
  [1, 1],
  [16, 1],
  [16, 16],
  [64, 64],
] as const) {
  const results: [number, number][] = [];
  for (let round = 0; round < rounds; round++) results.push(await measureThroughput(workers, max));
  const rate = median(results.map(([runsPerSecond]) => runsPerSecond));
  rows.push([
    formatNumber(workers),
    formatNumber(max),
    formatNumber(rate),
    `${formatNumber(median(results.map(([, cpuUs]) => cpuUs)), 1)} µs`,
  ]);
}
printTable("Runs claimed and reported through the API", ["workers", "runs/claim", "runs/s", "CPU/run"], rows);
const { late, idleBytes, idleCpu } = await measureLatency();
printTable(
  "Delivery latency to a polling worker",
  ["p50", "p99", "memory per idle worker", `CPU for ${formatNumber(idleWorkers)} idle workers`],
  [
    [
      `${quantile(late, 0.5)} ms`,
      `${quantile(late, 0.99)} ms`,
      `${formatNumber(idleBytes)} bytes`,
      `${formatNumber(100 * idleCpu, 1)}% of a core`,
    ],
  ],
);
