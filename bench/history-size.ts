/**
 * Measures the cost of a large history: disk space, startup time, memory, and search latency.
 *
 * The history comes from real jobs for 20 tasks, spread over 29 days of virtual time. Each job has a payload of about 200 bytes and is
 * tagged with one of 50,000 customers, and 1% of them fail. A fresh process takes the measurements.
 *
 * Usage: `node dist/bench/history-size.js [runs …]`. The defaults are 1,000,000 and 10,000,000, which needs 2 GB of temporary space.
 */

import { execFileSync } from "node:child_process";
import { mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { monitorEventLoopDelay } from "node:perf_hooks";
import { fileURLToPath } from "node:url";
import { Kron, type SearchQuery } from "../src/index.ts";
import { VirtualClock } from "../src/testing.ts";
import { formatNumber, median, printTable, quantile } from "./support/stats.ts";

const dayMs = 86_400_000;
const spanMs = 29 * dayMs;
const batchSize = 1_000;
const customers = 50_000;
const queryCount = 200;
const words = "order invoice refund welcome reminder shipped delayed account password receipt".split(" ");
const noop = (): void => undefined;
const options = { history: { size: 2 ** 34 }, logger: { debug: noop, info: noop, warn: noop, error: noop } };

/** The child process's output. */
interface Measurement {
  readonly startMs: number;
  readonly memoryBytes: number;
  /** Latencies in milliseconds, by query name. */
  readonly searches: Readonly<Record<string, number[]>>;
  readonly longestPauseMs: number;
}

function randomBelow(below: number): number {
  return Math.floor(Math.random() * below);
}

function jobOf(number: number) {
  const customer = randomBelow(customers);
  const text = Array.from({ length: 12 }, () => words[randomBelow(words.length)]).join(" ");
  const payload = {
    customer,
    to: `user${customer}@example.org`,
    order: randomBelow(1e9),
    text,
    fails: randomBelow(100) === 0,
  };
  return { id: `job-${number}`, task: `task-${randomBelow(20)}`, tags: [`customer:${customer}`], payload };
}

async function fill(dataDir: string, runs: number): Promise<void> {
  const clock = new VirtualClock(Date.now() - spanMs);
  const kron = new Kron({ ...options, dataDir, clock, durability: "everysec", concurrency: batchSize });
  for (let task = 0; task < 20; task++) {
    kron.task<{ fails: boolean }>(`task-${task}`, { retry: false }, ({ payload }) => {
      if (payload.fails) throw new Error("The mail server rejected the address");
    });
  }
  await kron.start();
  for (let done = 0; done < runs; done += batchSize) {
    await kron.enqueue(Array.from({ length: Math.min(batchSize, runs - done) }, (_, at) => jobOf(done + at)));
    await clock.advance(Math.floor((spanMs * Math.min(batchSize, runs - done)) / runs));
  }
  await kron.shutdown();
}

async function measure(dataDir: string, runs: number): Promise<Measurement> {
  const startedMs = performance.now();
  const kron = new Kron({ ...options, dataDir });
  await kron.start();
  const startMs = performance.now() - startedMs;
  const queries: Readonly<Record<string, () => SearchQuery>> = {
    "failures in the last day": () => ({ outcome: "DEAD", since: "24h" }),
    "by tag": () => ({ tags: [`customer:${randomBelow(customers)}`] }),
    "by ID": () => ({ id: `job-${randomBelow(runs)}` }),
  };
  const pauses = monitorEventLoopDelay({ resolution: 1 });
  pauses.enable();
  const searches: Record<string, number[]> = {};
  for (const [name, query] of Object.entries(queries)) {
    const latenciesMs: number[] = [];
    let found = 0;
    while (latenciesMs.length < queryCount) {
      const queryStartMs = performance.now();
      found += (await kron.search({ ...query(), limit: 100 })).items.length;
      latenciesMs.push(performance.now() - queryStartMs);
      await new Promise((resolve) => setTimeout(resolve, 1));
    }
    if (found === 0) throw new Error(`No results for the query "${name}"`);
    searches[name] = latenciesMs;
  }
  pauses.disable();
  // Buffers are only freed some time after a collection.
  for (let left = 3; left > 0; left--) await new Promise((resolve) => setTimeout(resolve, 50, globalThis.gc?.()));
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  await kron.shutdown();
  return { startMs, memoryBytes: heapUsed + arrayBuffers, searches, longestPauseMs: pauses.max / 1e6 };
}

function bytesIn(directory: string): number {
  const sizes = readdirSync(directory, { recursive: true }).map((name) => statSync(join(directory, String(name))).size);
  return sizes.reduce((sum, size) => sum + size, 0);
}

async function report(counts: readonly number[]): Promise<void> {
  const costs: string[][] = [];
  const searches: string[][] = [];
  for (const runs of counts) {
    const directory = mkdtempSync(join(tmpdir(), "kron-bench-"));
    try {
      const dataDir = join(directory, "data");
      await fill(dataDir, runs);
      const [historyBytes, allBytes] = [bytesIn(join(dataDir, "history")), bytesIn(dataDir)];
      const args = ["--expose-gc", fileURLToPath(import.meta.url), "measure", dataDir, String(runs)];
      const measured = JSON.parse(execFileSync(process.execPath, args, { encoding: "utf8" })) as Measurement;
      const { startMs, memoryBytes, longestPauseMs } = measured;
      const values = [runs, historyBytes / 1e6, historyBytes / runs, allBytes / 1e6, startMs, memoryBytes / 1e6];
      costs.push([...values, longestPauseMs].map((value) => formatNumber(value)));
      for (const [name, latenciesMs] of Object.entries(measured.searches)) {
        searches.push([
          formatNumber(runs),
          name,
          ...[latenciesMs[0] ?? 0, median(latenciesMs), quantile(latenciesMs, 0.99)].map((ms) => formatNumber(ms, 1)),
        ]);
      }
    } finally {
      rmSync(directory, { recursive: true });
    }
  }
  const columns = ["runs", "history MB", "bytes/run", "directory MB", "start ms", "memory MB", "longest stall ms"];
  printTable("Large history (memory and stalls are measured in the process that searches)", columns, costs);
  printTable("Search latency, up to 100 results", ["runs", "query", "first ms", "p50 ms", "p99 ms"], searches);
}

const [first, dataDir = "", runs] = process.argv.slice(2);
if (first === "measure") console.log(JSON.stringify(await measure(dataDir, Number(runs))));
else await report(first === undefined ? [1_000_000, 10_000_000] : process.argv.slice(2).map(Number));
