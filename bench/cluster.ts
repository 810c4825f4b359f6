/**
 * Benchmarks a cluster of three server processes on this machine:
 *
 * - Throughput of one worker, compared with a single server. Both claims and reports are committed by a majority.
 * - Memory use, compared with an embedded runtime that runs callbacks for the same length of time.
 * - Failover time after the leader is killed.
 *
 * Unlike real nodes, these share CPUs and a disk. Usage: `node dist/bench/cluster.js [seconds] [rounds]`
 */

import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { Client, Worker } from "../src/client.ts";
import { Kron } from "../src/index.ts";
import { scratchDirectory } from "../test/bin/command-line.ts";
import { allocateEndpoints } from "../test/cluster/proxy-network.ts";
import { leaderOf, ServerProcess, token, waitForVoters, waitMs } from "../test/cluster/server-cluster.ts";
import { formatNumber, median, printTable, quantile } from "./support/stats.ts";

const timers = 5_000;
const callers = 64;
const concurrency = 1_000;
const kills = 20;
/** Long enough for an idle process to return unused memory to the OS. */
const cooldownMs = 40_000;
const noop = (): void => undefined;
const silentLogger = { debug: noop, info: noop, warn: noop, error: noop };

/** Starts a server that joins `members`, or bootstraps a cluster if there are none. Nodes connect directly, without a test proxy. */
async function startNode(members: readonly ServerProcess[]): Promise<ServerProcess> {
  const endpoints = members.map(({ endpoints }) => endpoints);
  const node = new ServerProcess({
    dataDir: directory(),
    env: {},
    endpoints: await allocateEndpoints(),
    members: endpoints,
  });
  await node.listening();
  return node;
}

function directory(): string {
  return join(scratchDirectory(), ".kron");
}

/** Creates timers that are always due. */
async function fill({ url }: ServerProcess): Promise<void> {
  const client = new Client(url, { token });
  let next = 0;
  const caller = async (): Promise<void> => {
    for (let number = next++; number < timers; number = next++)
      await client.schedule(`timer-${number}`, { every: 10, task: "work" });
  };
  await Promise.all(Array.from({ length: callers }, caller));
  client.close();
}

/** Returns one worker's throughput in runs per second. */
async function rate(url: string, forMs: number): Promise<number> {
  const worker = new Worker(url, { token, concurrency, logger: silentLogger });
  let count = 0;
  worker.task("work", () => {
    count += 1;
  });
  const running = worker.run();
  while (count < 10 * concurrency) await waitMs(50);
  const [countBefore, startMs] = [count, performance.now()];
  await waitMs(forMs);
  const result = ((count - countBefore) * 1_000) / (performance.now() - startMs);
  await worker.shutdown();
  await running;
  return result;
}

/** Returns a process's RSS in MB, and the file-backed part of it, which other processes may share. */
function memoryOf({ pid }: ChildProcess): { readonly allMb: number; readonly filesMb: number } {
  const status = readFileSync(`/proc/${pid}/status`, "utf8");
  const mb = (name: string): number => Number(new RegExp(`${name}:\\s+(\\d+)`).exec(status)?.[1]) / 1_024;
  return { allMb: mb("VmRSS"), filesMb: mb("RssFile") };
}

/** Forks an embedded runtime. When it receives a message, it runs callbacks on the same number of timers for `forMs`. */
async function startEmbedded(forMs: number): Promise<ChildProcess> {
  const args = ["embedded", join(scratchDirectory(), ".kron"), String(forMs)];
  const child = fork(fileURLToPath(import.meta.url), args);
  await once(child, "message");
  return child;
}

async function runEmbedded(directory: string, forMs: number): Promise<void> {
  const kron = new Kron({ dataDir: directory, logger: silentLogger, concurrency });
  await kron.start();
  process.send?.("started");
  await once(process, "message");
  const ids = Array.from({ length: timers }, (_, number) => `timer-${number}`);
  await Promise.all(ids.map((id) => kron.schedule(id, { every: 10 }, noop)));
  await waitMs(forMs);
  await Promise.all(ids.map((id) => kron.pause(id)));
  process.send?.("ran");
}

/** Returns the milliseconds from killing the leader until another node accepts writes. */
async function failover(nodes: readonly ServerProcess[]): Promise<number> {
  const leader = await leaderOf(nodes);
  const startMs = performance.now();
  await leader.kill();
  await leaderOf(nodes.filter((node) => node !== leader));
  const tookMs = performance.now() - startMs;
  await leader.restart();
  return tookMs;
}

/** Samples the RSS of several processes over time. */
class MemoryTable {
  readonly #processes: readonly (readonly [name: string, process: ChildProcess])[];
  readonly #labels: string[] = [];
  readonly #rows: string[][];

  constructor(processes: readonly (readonly [name: string, process: ChildProcess])[]) {
    this.#processes = processes;
    this.#rows = processes.map(([name]) => [name]);
  }

  sample(label: string): void {
    this.#labels.push(label);
    for (const [at, [, process]] of this.#processes.entries()) {
      this.#rows[at]?.push(formatNumber(memoryOf(process).allMb));
    }
  }

  print(): void {
    const files = this.#processes.map(([, process]) => formatNumber(memoryOf(process).filesMb));
    const rows = this.#rows.map((row, at) => [...row, files[at] ?? ""]);
    printTable("Resident memory, MB", ["process", ...this.#labels, "file-backed"], rows);
  }
}

async function measure(forMs: number, rounds: number): Promise<void> {
  const standalone = await startNode([]);
  const first = await startNode([]);
  const nodes = [first, await startNode([first]), await startNode([first])];
  await waitForVoters(nodes);
  const runtime = await startEmbedded(forMs * rounds);
  await waitMs(1_000);
  const leader = await leaderOf(nodes);
  const memory = new MemoryTable([
    ["embedded runtime", runtime],
    ["single server", standalone.process.child],
    ...nodes.map((node) => [node === leader ? "leader" : "follower", node.process.child] as const),
  ]);
  memory.sample("idle");
  runtime.send("run");
  await once(runtime, "message");
  const rates = { cluster: [] as number[], standalone: [] as number[] };
  await fill(standalone);
  await fill(leader);
  for (let round = 1; round <= rounds; round += 1) {
    rates.standalone.push(await rate(standalone.url, forMs));
    rates.cluster.push(await rate(leader.url, forMs));
    memory.sample(`round ${round}`);
  }
  await waitMs(cooldownMs);
  memory.sample(`${cooldownMs / 1_000} s later`);
  printTable(
    "Worker throughput, durable runs/s",
    ["three nodes", "single server"],
    [[formatNumber(median(rates.cluster)), formatNumber(median(rates.standalone))]],
  );
  memory.print();
  runtime.kill("SIGKILL");
  await standalone.kill();
  const times: number[] = [];
  for (let kill = 0; kill < kills; kill += 1) times.push(await failover(nodes));
  for (const node of nodes) await node.kill();
  const [p50, p99] = [0.5, 0.99].map((share) => formatNumber(quantile(times, share)));
  console.log(`\nFailover after killing the leader: p50 ${p50} ms, p99 ${p99} ms (${kills} samples).`);
}

const [first, second, third] = process.argv.slice(2);
if (first === "embedded" && second !== undefined) await runEmbedded(second, Number(third));
else {
  await measure(Number(first ?? 2) * 1_000, Number(second ?? 3));
  process.exit(0);
}
