/**
 * Measures a worker's throughput against a server in another process.
 *
 * The server has 20,000 timers that are always due, and syncs every claim and report before responding. The baseline, "echo", handles the
 * same HTTP requests without writing anything. Rounds are interleaved, and results are medians.
 *
 * Usage: `node dist/bench/worker.js [seconds] [rounds]`
 */

import { type ChildProcess, spawn } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { Client, Worker } from "../src/client.ts";
import { parseKronOptions } from "../src/config/kron-options.ts";
import { Kron } from "../src/index.ts";
import { parseNodeFlags } from "../src/runtime/modes/node-options.ts";
import { ServerNode } from "../src/runtime/modes/server-node.ts";
import { formatNumber, median, printTable, quantile } from "./support/stats.ts";

const token = "token-of-the-bench";
const timers = 20_000;
const waitingWorkers = 1_000;
const silentLogger = { debug: () => undefined, info: () => undefined, warn: () => undefined, error: console.error };

/** Starts a server on `directory` and returns its address. */
async function serve(directory: string): Promise<string> {
  const node = await ServerNode.start({
    dataDir: directory,
    runtime: parseKronOptions({ logger: silentLogger }),
    drainMs: 0,
    node: parseNodeFlags({ http: "127.0.0.1:0", clusterToken: token }, {}),
    events: new EventEmitter(),
    wantsRoutineRuns: false,
    onStopRequested: () => undefined,
  });
  return node.url.slice("http://".length);
}

/** Starts a stub server that hands out unlimited runs and accepts every report, using the real request and response bodies. */
async function echo(): Promise<string> {
  let number = 0;
  const nextRun = (): object => {
    number += 1;
    return {
      timer_id: "timer-1234",
      tenant_id: null,
      run_id: `run_${String(number).padStart(10, "0")}`,
      task: "work",
      payload: null,
      attempt: 1,
      max_attempts: 3,
      fencing_token: number,
      is_manual: false,
      missed_count: 0,
      idempotency_key: "timer-1234:2026-01-01T00:00:00.000Z",
      lease_ms: 30_000,
      timeout_ms: 0,
      scheduled_at: "2026-01-01T00:00:00.000Z",
      due_at: "2026-01-01T00:00:00.000Z",
    };
  };
  const server = createServer((request, response) => {
    const chunks: Buffer[] = [];
    request.on("data", (chunk: Buffer) => chunks.push(chunk));
    request.on("end", () => {
      const { max = 0, runs = [] } = JSON.parse(Buffer.concat(chunks).toString()) as { max?: number; runs?: unknown[] };
      response.setHeader("content-type", "application/json");
      response.end(
        JSON.stringify({ runs: max > 0 ? Array.from({ length: max }, nextRun) : runs.map(() => ({ ok: true })) }),
      );
    });
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

interface Child {
  readonly process: ChildProcess;
  readonly address: string;
}

async function child(role: "serve" | "echo", directory: string): Promise<Child> {
  const started = spawn(process.execPath, [fileURLToPath(import.meta.url), role, directory], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  const [line] = (await once(started.stdout as NonNullable<typeof started.stdout>, "data")) as [Buffer];
  return { process: started, address: line.toString().trim() };
}

/** Returns one worker's throughput in runs per second. */
async function rate(url: string, concurrency: number, durationMs: number): Promise<number> {
  const worker = new Worker(url, { token, concurrency, logger: silentLogger });
  let count = 0;
  worker.task("work", () => {
    count += 1;
  });
  const running = worker.run();
  // Warm up first. On a busy machine, the first runs take a while to arrive.
  while (count < 10 * concurrency) await wait(50);
  const [countBefore, startMs] = [count, performance.now()];
  await wait(durationMs);
  const result = ((count - countBefore) * 1_000) / (performance.now() - startMs);
  await worker.shutdown();
  await running;
  return result;
}

/** Returns the delay, in milliseconds, from each run's due time until an idle worker starts it. */
async function latenciesMs(address: string, count: number): Promise<number[]> {
  const worker = new Worker(address, { token, logger: silentLogger });
  const latencies: number[] = [];
  const all = new Promise<void>((resolve) => {
    worker.task("wait", ({ scheduledAtMs }) => {
      latencies.push(performance.timeOrigin + performance.now() - scheduledAtMs);
      if (latencies.length === count) resolve();
    });
  });
  const running = worker.run();
  const client = new Client(address, { token });
  for (let index = 0; index < count; index += 1) await client.schedule(`wait-${index}`, { after: 500, task: "wait" });
  await all;
  client.close();
  await worker.shutdown();
  await running;
  return latencies;
}

function residentBytes({ process: { pid } }: Child): number {
  return Number(/VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1]) * 1_024;
}

async function waiting(server: Child): Promise<{ readonly kibEach: number; readonly cpuShare: number }> {
  const before = residentBytes(server);
  const workers = Array.from({ length: waitingWorkers }, () => {
    const worker = new Worker(server.address, { token, logger: silentLogger });
    return { worker, running: worker.task("never", () => undefined).run() };
  });
  const client = new Client(server.address, { token });
  while ((await client.workers()).filter(({ isWaiting }) => isWaiting).length < waitingWorkers) await wait(50);
  client.close();
  const kibEach = (residentBytes(server) - before) / waitingWorkers / 1_024;
  const cpuBefore = cpuMs(server);
  await wait(3_000);
  const cpuShare = (cpuMs(server) - cpuBefore) / 3_000;
  await Promise.all(workers.map(({ worker }) => worker.shutdown()));
  await Promise.all(workers.map(({ running }) => running));
  return { kibEach, cpuShare };
}

function cpuMs({ process: { pid } }: Child): number {
  const fields = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1]?.split(" ") ?? [];
  return (Number(fields[11]) + Number(fields[12])) * 10;
}

async function fill(directory: string): Promise<void> {
  const kron = new Kron({ dataDir: directory, ipc: false, logger: silentLogger });
  await kron.start();
  await Promise.all(Array.from({ length: timers }, (_, i) => kron.schedule(`timer-${i}`, { every: 10, task: "work" })));
  await kron.shutdown();
}

function wait(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

async function measure(directory: string, durationMs: number, rounds: number): Promise<void> {
  await fill(directory);
  const [server, echoServer] = await Promise.all([child("serve", directory), child("echo", directory)]);
  try {
    const rows = [];
    for (const concurrency of [1_000, 64, 16]) {
      const rates = { server: [] as number[], echo: [] as number[] };
      for (let round = 0; round < rounds; round += 1) {
        rates.echo.push(await rate(echoServer.address, concurrency, durationMs));
        rates.server.push(await rate(server.address, concurrency, durationMs));
      }
      const [measured, baseline] = [median(rates.server), median(rates.echo)];
      rows.push([
        formatNumber(concurrency),
        formatNumber(measured),
        formatNumber(baseline),
        `${formatNumber((100 * measured) / baseline)}%`,
      ]);
    }
    printTable("Worker throughput, durable runs", ["concurrency", "runs/s", "echo", "vs. echo"], rows);
  } finally {
    for (const { process: started } of [server, echoServer]) started.kill("SIGKILL");
  }
}

async function measureWaiting(directory: string): Promise<void> {
  const server = await child("serve", directory);
  try {
    const values = await latenciesMs(server.address, 300);
    const latencies = [0.5, 0.99].map((share) => formatNumber(quantile(values, share), 1));
    const { kibEach, cpuShare } = await waiting(server);
    printTable("Start latency with an idle worker, ms", ["p50", "p99"], [latencies]);
    const costs = [formatNumber(kibEach), `${formatNumber(100 * cpuShare, 1)}%`];
    printTable(
      `${formatNumber(waitingWorkers)} idle workers`,
      ["server memory per worker, KiB", "server CPU"],
      [costs],
    );
  } finally {
    server.process.kill("SIGKILL");
  }
}

const [first, second] = process.argv.slice(2);
if ((first === "serve" || first === "echo") && second !== undefined) {
  console.log(await (first === "serve" ? serve(second) : echo()));
} else {
  const directory = mkdtempSync(join(tmpdir(), "kron-bench-"));
  try {
    await measure(join(directory, "busy"), Number(first ?? 2) * 1_000, Number(second ?? 3));
    await measureWaiting(join(directory, "idle"));
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
