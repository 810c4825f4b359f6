/**
 * Measures dispatch with a backlog: draining with and without priorities and groups, jobs that wait for I/O in a limited queue, one job
 * behind a full group, and `counts()` and memory with many waiting jobs.
 *
 * Usage: `node --expose-gc dist/bench/queues.js [jobs] [waiting jobs] [rounds]`
 */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Kron, type QueueOptions } from "../src/index.ts";
import { formatNumber, median, printTable } from "./support/stats.ts";

const jobCount = Number(process.argv[2] ?? 100_000);
const waitingCount = Number(process.argv[3] ?? 1_000_000);
const rounds = Number(process.argv[4] ?? 3);
const batchSize = 1_000;
const slots = 64;

type OptionsOf = (n: number) => { readonly priority?: number; readonly group?: string };

/** Starts a Kron with `count` waiting jobs of the task `work`, which it has no handler for. */
async function withBacklog<Result>(
  count: number,
  optionsOf: OptionsOf,
  use: (kron: Kron) => Promise<Result>,
): Promise<Result> {
  const dataDir = mkdtempSync(join(tmpdir(), "kron-bench-"));
  const kron = new Kron({ dataDir });
  await kron.start();
  for (let from = 0; from < count; from += batchSize) {
    const length = Math.min(batchSize, count - from);
    await kron.enqueue(Array.from({ length }, (_, n) => ({ task: "work", ...optionsOf(from + n) })));
  }
  try {
    return await use(kron);
  } finally {
    await kron.shutdown({ drain: 0 });
    rmSync(dataDir, { recursive: true });
  }
}

/** Returns the jobs per second. */
function drain(
  count: number,
  optionsOf: OptionsOf,
  limits: QueueOptions,
  handler?: () => Promise<void>,
): Promise<number> {
  return withBacklog(count, optionsOf, async (kron) => {
    const startMs = performance.now();
    await new Promise<void>((resolve) => {
      let remaining = count;
      kron.queue("queue", limits);
      kron.task("work", { queue: "queue" }, async () => {
        if (handler !== undefined) await handler();
        if (--remaining === 0) resolve();
      });
    });
    return (count * 1_000) / (performance.now() - startMs);
  });
}

async function bareTimersPerSecond(count: number): Promise<number> {
  const startMs = performance.now();
  let remaining = count;
  const loop = async (): Promise<void> => {
    while (remaining-- > 0) await sleep(10);
  };
  await Promise.all(Array.from({ length: slots }, loop));
  return (count * 1_000) / (performance.now() - startMs);
}

/** Returns the milliseconds from enqueuing a job for group B to its result, with `count` jobs waiting for a full group A. */
function latencyBehind(count: number): Promise<number> {
  return withBacklog(
    count,
    () => ({ group: "A" }),
    async (kron) => {
      kron.queue("queue", { groupConcurrency: 1 });
      kron.task("work", { queue: "queue" }, ({ group, signal }) =>
        group === "A" ? sleep(3_600_000, undefined, { signal }) : undefined,
      );
      return medianOf(100, () => timeMs(async () => (await kron.enqueue("work", null, { group: "B" })).finished()));
    },
  );
}

async function timeMs(call: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await call();
  return performance.now() - startMs;
}

async function medianOf(count: number, measure: () => Promise<number>): Promise<number> {
  const results: number[] = [];
  for (let round = 0; round < count; round++) results.push(await measure());
  return median(results);
}

// Memory comes first, before the other workloads have grown the heap.
const [megabytes, countsMs] = await withBacklog(
  waitingCount,
  (n) => ({ group: `g${n % (waitingCount / 10)}` }),
  async (kron) => {
    globalThis.gc?.();
    return [
      process.memoryUsage().rss / 2 ** 20,
      await medianOf(21, () => timeMs(() => kron.queue("work").counts())),
    ] as const;
  },
);
const plain: OptionsOf = () => ({});
const mixed: OptionsOf = (n) => ({ priority: Math.floor(n / 1_000) % 10, group: `g${n % 1_000}` });
const busyCount = Math.ceil(jobCount / 10);
const plainRate = await medianOf(rounds, () => drain(jobCount, plain, {}));
const mixedRate = await medianOf(rounds, () => drain(jobCount, mixed, { groupConcurrency: 2 }));
const busyRate = await medianOf(rounds, () => drain(busyCount, plain, { concurrency: slots }, () => sleep(10)));
const bareRate = await medianOf(rounds, () => bareTimersPerSecond(busyCount));
const [behindMs, emptyMs] = [await latencyBehind(jobCount), await latencyBehind(0)];
const percent = (part: number, whole: number): string => `${formatNumber((100 * part) / whole)}%`;

printTable(
  "Queues",
  ["workload", "result", "compared with"],
  [
    ["draining empty jobs", `${formatNumber(plainRate)}/s`, ""],
    [
      "with 10 priorities and 1,000 limited groups",
      `${formatNumber(mixedRate)}/s`,
      `${percent(mixedRate, plainRate)} of the above`,
    ],
    ["10 ms jobs in a limited queue", `${formatNumber(busyRate)}/s`, `${percent(busyRate, bareRate)} of bare timers`],
    [
      `one job behind ${formatNumber(jobCount)} for a full group`,
      `${formatNumber(behindMs, 2)} ms`,
      `${formatNumber(emptyMs, 2)} ms if empty`,
    ],
    [`counts() with ${formatNumber(waitingCount)} waiting`, `${formatNumber(countsMs, 2)} ms`, ""],
    [`memory with those in ${formatNumber(waitingCount / 10)} groups`, `${formatNumber(megabytes)} MB`, ""],
  ],
);
