/**
 * Three servers that are one cluster, each a process of its own on this machine: `node dist/bench/cluster.js [seconds] [rounds]`.
 *
 * Runs that one worker carries out, durable on a majority when they are claimed and when they are reported,
 * beside a server alone that does the same in turn; what all of them take of memory, beside an embedded runtime that executes callbacks for as long; and how long it takes
 * until another node leads when the leader is killed. All share two things that real nodes do not: processors and a disk.
 */

import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { Client, Worker } from "../src/client.ts";
import { Kron } from "../src/index.ts";
import { scratchDirectory } from "../test/bin/command-line.ts";
import { openPlace } from "../test/cluster/gate-network.ts";
import { haveVotes, leaderOf, ServerProcess, token, waitMs } from "../test/cluster/server-cluster.ts";
import { median, printTable, quantile, show } from "./support/figures.ts";

const timers = 5_000;
const callers = 64;
const concurrency = 1_000;
const kills = 20;
/** After so long a process should have given back what it no longer needs. */
const restMs = 40_000;
const quiet = (): void => undefined;
const silent = { debug: quiet, info: quiet, warn: quiet, error: quiet };

/** Starts a server that joins `members`, or is the first of a cluster; they reach each other without anything between. */
async function startNode(members: readonly ServerProcess[]): Promise<ServerProcess> {
  const places = members.map(({ place }) => place);
  const node = new ServerProcess({ dataDir: directory(), env: {}, place: await openPlace(), members: places });
  await node.listening();
  return node;
}

function directory(): string {
  return join(scratchDirectory(), ".kron");
}

/** Gives a server timers that are always due. */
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

/** Runs a second that one worker process carries out. */
async function rate(url: string, forMs: number): Promise<number> {
  const worker = new Worker(url, { token, concurrency, logger: silent });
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

/** Memory of a process in MB: all that is resident, and what of it are pages of files, which others may share. */
function memoryOf({ pid }: ChildProcess): { readonly allMb: number; readonly filesMb: number } {
  const status = readFileSync(`/proc/${pid}/status`, "utf8");
  const mb = (name: string): number => Number(new RegExp(`${name}:\\s+(\\d+)`).exec(status)?.[1]) / 1_024;
  return { allMb: mb("VmRSS"), filesMb: mb("RssFile") };
}

/** An embedded runtime, in a process of its own. It executes callbacks of as many timers for `forMs` when it is told to. */
async function startEmbedded(forMs: number): Promise<ChildProcess> {
  const args = ["embedded", join(scratchDirectory(), ".kron"), String(forMs)];
  const child = fork(fileURLToPath(import.meta.url), args);
  await once(child, "message");
  return child;
}

async function beEmbedded(directory: string, forMs: number): Promise<void> {
  const kron = new Kron({ dataDir: directory, logger: silent, concurrency });
  await kron.start();
  process.send?.("started");
  await once(process, "message");
  const ids = Array.from({ length: timers }, (_, number) => `timer-${number}`);
  await Promise.all(ids.map((id) => kron.schedule(id, { every: 10 }, quiet)));
  await waitMs(forMs);
  await Promise.all(ids.map((id) => kron.pause(id)));
  process.send?.("ran");
}

/** Milliseconds from the death of the leader until another node takes changes. */
async function failover(nodes: readonly ServerProcess[]): Promise<number> {
  const leader = await leaderOf(nodes);
  const startMs = performance.now();
  await leader.kill();
  await leaderOf(nodes.filter((node) => node !== leader));
  const tookMs = performance.now() - startMs;
  await leader.restart();
  return tookMs;
}

/** Who takes how much memory, at one moment after another. */
class MemoryTable {
  readonly #processes: readonly (readonly [name: string, process: ChildProcess])[];
  readonly #moments: string[] = [];
  readonly #rows: string[][];

  constructor(processes: readonly (readonly [name: string, process: ChildProcess])[]) {
    this.#processes = processes;
    this.#rows = processes.map(([name]) => [name]);
  }

  note(moment: string): void {
    this.#moments.push(moment);
    for (const [at, [, process]] of this.#processes.entries()) {
      this.#rows[at]?.push(show(memoryOf(process).allMb));
    }
  }

  print(): void {
    const files = this.#processes.map(([, process]) => show(memoryOf(process).filesMb));
    const rows = this.#rows.map((row, at) => [...row, files[at] ?? ""]);
    printTable("Resident memory, MB", ["process", ...this.#moments, "of it pages of files"], rows);
  }
}

async function measure(forMs: number, rounds: number): Promise<void> {
  const alone = await startNode([]);
  const first = await startNode([]);
  const nodes = [first, await startNode([first]), await startNode([first])];
  await haveVotes(nodes);
  const runtime = await startEmbedded(forMs * rounds);
  await waitMs(1_000);
  const leader = await leaderOf(nodes);
  const memory = new MemoryTable([
    ["an embedded runtime", runtime],
    ["a server alone", alone.process.child],
    ...nodes.map((node) => [node === leader ? "leader" : "follower", node.process.child] as const),
  ]);
  memory.note("idle");
  runtime.send("run");
  await once(runtime, "message");
  const rates = { cluster: [] as number[], alone: [] as number[] };
  await fill(alone);
  await fill(leader);
  for (let round = 1; round <= rounds; round += 1) {
    rates.alone.push(await rate(alone.url, forMs));
    rates.cluster.push(await rate(leader.url, forMs));
    memory.note(`round ${round}`);
  }
  await waitMs(restMs);
  memory.note(`${restMs / 1_000} s later`);
  printTable(
    "Durable runs of one worker",
    ["three nodes", "a server alone"],
    [[show(median(rates.cluster)), show(median(rates.alone))]],
  );
  memory.print();
  runtime.kill("SIGKILL");
  await alone.kill();
  const times: number[] = [];
  for (let kill = 0; kill < kills; kill += 1) times.push(await failover(nodes));
  for (const node of nodes) await node.kill();
  const [p50, p99] = [0.5, 0.99].map((share) => show(quantile(times, share)));
  console.log(
    `\nFrom the death of a leader to the next one that takes changes: p50 ${p50} ms, p99 ${p99} ms, ${kills} times.`,
  );
}

const [first, second, third] = process.argv.slice(2);
if (first === "embedded" && second !== undefined) await beEmbedded(second, Number(third));
else {
  await measure(Number(first ?? 2) * 1_000, Number(second ?? 3));
  process.exit(0);
}
