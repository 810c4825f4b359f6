/**
 * Compares the HTTP server with a bare Fastify handler. Each runs in its own process, and their rounds are interleaved.
 *
 * The bare handler only parses the JSON body and responds with JSON. The server also authenticates, validates, and syncs both the journal
 * and the audit log.
 *
 * Usage: `node dist/bench/http.js [seconds]`
 */

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { fastify } from "fastify";
import { RawConnection } from "./support/raw-http.ts";
import { formatNumber, median, printTable, quantile } from "./support/stats.ts";

const callers = 32;
const batch = 16;
const rounds = 3;
const waitingWorkers = 1_000;
const token = "0123456789abcdef0123456789abcdef";
const durationMs = Number(process.argv[2] ?? 2) * 1_000;
const program = fileURLToPath(new URL("../bin/kron.js", import.meta.url));

interface Started {
  readonly child: ChildProcess;
  readonly port: number;
}

async function start(args: readonly string[]): Promise<Started> {
  const child = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "ignore"] });
  const [text] = (await once(child.stdout as NonNullable<typeof child.stdout>, "data")) as [Buffer];
  return { child, port: Number(/:(\d+)/.exec(text.toString())?.[1]) };
}

async function bare(): Promise<void> {
  const app = fastify();
  app.post("/v1/timers", (_request, reply) => reply.send({ id: "x", state: "Scheduled" }));
  await app.listen({ port: 0 });
  console.log(`:${(app.server.address() as { port: number }).port}`);
}

/** Calls `work` in a loop on each of `callers` connections. Returns the operations completed per second. */
async function rate(
  port: number,
  work: (connection: RawConnection, caller: number) => Promise<number>,
): Promise<number> {
  const connections = await Promise.all(Array.from({ length: callers }, () => RawConnection.open(port, token)));
  const startMs = performance.now();
  let done = 0;
  await Promise.all(
    connections.map(async (connection, caller) => {
      while (performance.now() - startMs < durationMs) {
        const count = await work(connection, caller);
        done += count;
      }
      connection.close();
    }),
  );
  return (done * 1_000) / (performance.now() - startMs);
}

let timerCount = 0;
async function create(connection: RawConnection): Promise<number> {
  timerCount += 1;
  const timer = { id: `timer-${timerCount}`, task: "later", after: "30d", payload: { customer: timerCount } };
  await connection.post("/v1/timers", JSON.stringify(timer));
  return 1;
}

/** Polls for up to `batch` runs, completes them, and returns how many there were. */
async function cycle(connection: RawConnection, caller: number): Promise<number> {
  const worker = { worker_id: `w${caller}` };
  const body = JSON.stringify({ ...worker, tasks: ["busy"], max: batch, wait_ms: 1_000 });
  const { runs } = JSON.parse(await connection.post("/v1/workers/poll", body)) as { runs: Claimed[] };
  if (runs.length === 0) return 0;
  const reports = runs.map(({ run_id, fencing_token }) => ({ run_id, fencing_token, outcome: "succeeded" }));
  await connection.post("/v1/runs/complete", JSON.stringify({ ...worker, runs: reports }));
  return runs.length;
}

interface Claimed {
  readonly run_id: string;
  readonly fencing_token: number;
  readonly due_at: string;
}

/** Returns the delay, in milliseconds, from each run's due time until a polling worker receives it. */
async function lateness(port: number, count: number): Promise<number[]> {
  const [worker, client] = [await RawConnection.open(port, token), await RawConnection.open(port, token)];
  const late: number[] = [];
  for (let index = 0; index < count; index += 1) {
    const atMs = Date.now() + 20;
    const timer = { id: `soon-${index}`, task: "soon", at: new Date(atMs).toISOString() };
    await client.post("/v1/timers", JSON.stringify(timer));
    const response = await worker.post("/v1/workers/poll", JSON.stringify({ worker_id: "soon", tasks: ["soon"] }));
    const receivedMs = performance.timeOrigin + performance.now();
    const { run_id, fencing_token } = JSON.parse(response) as Claimed;
    late.push(receivedMs - atMs);
    await worker.post(`/v1/runs/${run_id}/succeed`, JSON.stringify({ worker_id: "soon", fencing_token }));
  }
  worker.close();
  client.close();
  return late;
}

/** Reads one of the server's Prometheus metrics. */
async function readMetric(
  port: number,
  name: "process_resident_memory_bytes" | "process_cpu_seconds_total",
): Promise<number> {
  const response = await fetch(`http://127.0.0.1:${port}/metrics`, { headers: { authorization: `Bearer ${token}` } });
  return Number(new RegExp(`^${name} (\\S+)$`, "m").exec(await response.text())?.[1]);
}

interface Cost {
  readonly perSecond: number;
  readonly cpuUs: number;
}

/** Like `rate`, but also returns the server's CPU time per operation. */
async function measureCost(port: number, work: typeof cycle): Promise<Cost> {
  const before = await readMetric(port, "process_cpu_seconds_total");
  const startMs = performance.now();
  const perSecond = await rate(port, work);
  const count = (perSecond * (performance.now() - startMs)) / 1_000;
  const cpuSeconds = (await readMetric(port, "process_cpu_seconds_total")) - before;
  return { perSecond, cpuUs: (cpuSeconds * 1e6) / count };
}

async function measureWaiting(port: number): Promise<string> {
  const before = await readMetric(port, "process_resident_memory_bytes");
  const connections = await Promise.all(Array.from({ length: waitingWorkers }, () => RawConnection.open(port, token)));
  for (const [index, connection] of connections.entries()) {
    void connection.post(
      "/v1/workers/poll",
      JSON.stringify({ worker_id: `idle${index}`, tasks: ["never"], wait_ms: 60_000 }),
    );
  }
  await lateness(port, 20);
  const after = await readMetric(port, "process_resident_memory_bytes");
  for (const connection of connections) connection.close();
  return formatNumber((after - before) / waitingWorkers / 1_024, 1);
}

async function measure(): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), "kron-http-"));
  const serve = ["server", "start", "--http", "127.0.0.1:0", "--cluster-token", token, "--data-dir", directory];
  const [server, baseline] = [await start([program, ...serve]), await start([fileURLToPath(import.meta.url), "bare"])];
  const creates = { server: [] as Cost[], baseline: [] as number[] };
  const cycles: Cost[] = [];
  for (let round = 0; round < rounds; round += 1) {
    creates.baseline.push(await rate(baseline.port, create));
    creates.server.push(await measureCost(server.port, create));
  }
  const client = await RawConnection.open(server.port, token);
  for (let index = 0; index < 2_000; index += 1)
    await client.post("/v1/timers", JSON.stringify({ id: `busy-${index}`, task: "busy", every: "10ms" }));
  client.close();
  for (let round = 0; round < rounds; round += 1) cycles.push(await measureCost(server.port, cycle));
  const late = await lateness(server.port, 200);
  const kilobytes = await measureWaiting(server.port);
  for (const { child } of [server, baseline]) child.kill("SIGKILL");
  rmSync(directory, { recursive: true });
  const row = (name: string, costs: readonly Cost[], goal = ""): string[] => [
    ...[name, formatNumber(median(costs.map(({ perSecond }) => perSecond))), goal],
    formatNumber(median(costs.map(({ cpuUs }) => cpuUs))),
  ];
  printTable(
    `${callers} connections`,
    ["operation", "per second", "goal", "server CPU, µs/op"],
    [
      ["requests to a bare handler", formatNumber(median(creates.baseline)), "", ""],
      row("timers created", creates.server),
      row(`runs claimed and completed, in batches of ${batch}`, cycles, "5,000"),
    ],
  );
  const percentiles = [0.5, 0.99].map((share) => formatNumber(quantile(late, share), 1));
  console.log(
    `\nDelivery latency to a polling worker: p50 ${percentiles[0]} ms, p99 ${percentiles[1]} ms (goal: 20 ms).`,
  );
  console.log(`Server memory per idle worker: ${kilobytes} KB (with ${waitingWorkers} workers).`);
}

await (process.argv[2] === "bare" ? bare() : measure());
