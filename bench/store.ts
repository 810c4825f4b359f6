/**
 * Benchmarks Kron on PostgreSQL: `npm run bench:store -- [rounds] [runs]`.
 *
 * - Throughput with 1, 64, and 4,096 jobs in flight, interleaved with Graphile Worker and pg-boss on the same server.
 * - Failover time: how long no run starts after the leader is killed.
 * - Database growth over `runs` jobs.
 *
 * This starts PostgreSQL, and installs the other queues in a temporary directory.
 */

import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { Kron } from "../src/index.ts";
import { Database } from "../src/postgres/database.ts";
import { until } from "../test/support/deadline.ts";
import { PostgresServer } from "../test/support/postgres-server.ts";
import type { Flow } from "./peers/measure.ts";
import { installPackages } from "./peers/packages.ts";
import type { Settings } from "./peers/peer.ts";
import { formatNumber, median, printTable, quantile } from "./support/stats.ts";

const rounds = Number(process.argv[2] ?? 5);
const runs = Number(process.argv[3] ?? 1_000_000);
const inFlightCounts = [1, 64, 4_096];
const contestants = {
  "Kron on PostgreSQL": "kron-postgres",
  "Graphile Worker": "graphile-worker",
  "pg-boss": "pg-boss",
};
const failovers = 4 * rounds;
/** Must exceed a replica's number of timers. */
const runsToObserve = 200;
const batchJobs = 1_000;
const sizeSteps = 10;

/** Measures runs per second in a fresh process. */
function flowOf(peer: string, jobs: number, postgresUrl: string, packages: string): number {
  const directory = mkdtempSync(join(tmpdir(), "kron-bench-"));
  const settings: Settings = { jobs, concurrency: jobs, directory, packages, redisPort: 0, postgresUrl };
  const script = fileURLToPath(new URL("./peers/measure.js", import.meta.url));
  const output = execFileSync(process.execPath, [script, peer, "flow", JSON.stringify(settings)], {
    encoding: "utf8",
    stdio: ["ignore", "pipe", "inherit"],
  });
  rmSync(directory, { recursive: true });
  return (JSON.parse(output.trim().split("\n").at(-1) ?? "") as Flow).runsPerSecond;
}

async function measureFlow(url: string): Promise<void> {
  const packages = installPackages();
  const results = new Map<string, number[]>();
  for (let round = 0; round < rounds; round += 1) {
    for (const peer of Object.values(contestants)) {
      for (const jobs of inFlightCounts) {
        const key = `${peer} ${jobs}`;
        results.set(key, [...(results.get(key) ?? []), flowOf(peer, jobs, url, packages)]);
      }
    }
  }
  printTable(
    `End-to-end jobs/s on PostgreSQL; medians of ${rounds} rounds`,
    ["", ...inFlightCounts.map((jobs) => `${formatNumber(jobs)} in flight`)],
    Object.entries(contestants).map(([title, peer]) => [
      title,
      ...inFlightCounts.map((jobs) => formatNumber(median(results.get(`${peer} ${jobs}`) ?? []))),
    ]),
  );
}

interface Replica {
  readonly process: ChildProcess;
  /** The start time of each run. */
  readonly startTimesMs: number[];
}

async function startReplica(url: string): Promise<Replica> {
  const script = fileURLToPath(new URL("./store-replica.js", import.meta.url));
  const child = spawn(process.execPath, [script, url], { stdio: ["ignore", "pipe", "ignore"] });
  const startTimesMs: number[] = [];
  let isReady = false;
  createInterface({ input: child.stdout }).on("line", (line) => {
    if (line === "ready") isReady = true;
    else startTimesMs.push(Number(line));
  });
  await until(() => isReady, "the app is ready");
  return { process: child, startTimesMs };
}

async function measureFailover(url: string): Promise<void> {
  const pausesMs: number[] = [];
  let leader = await startReplica(url);
  for (let time = 0; time < failovers; time += 1) {
    const next = await startReplica(url);
    const before = leader.startTimesMs.length;
    await until(() => leader.startTimesMs.length > before, "the leader is running timers");
    const exited = once(leader.process, "exit");
    const killedMs = Date.now();
    leader.process.kill("SIGKILL");
    await exited;
    const later = (): number[] => next.startTimesMs.filter((atMs) => atMs >= killedMs);
    await until(() => later().length > runsToObserve, "the successor is running timers");
    // Take the longest gap rather than the first, because the old leader may have dispatched runs just before it died.
    pausesMs.push(Math.max(...later().map((atMs, at, all) => atMs - (all[at - 1] ?? killedMs))));
    leader = next;
  }
  leader.process.kill("SIGKILL");
  const results = [0.5, 0.9, 1].map((share) => `${formatNumber(quantile(pausesMs, share))} ms`);
  printTable(
    `Failover time after \`kill -9\` of the leader, ${failovers} samples`,
    ["p50", "p90", "longest"],
    [results],
  );
}

async function measureSize(url: string): Promise<void> {
  const database = Database.open(url);
  const megabytes = async (): Promise<number> => {
    const { rows } = await database.query("select pg_database_size(current_database())::text as bytes");
    return Number(rows[0]?.bytes) / 2 ** 20;
  };
  const emptyMegabytes = await megabytes();
  const kron = new Kron({ store: { url, schema: "growth" } });
  kron.task("job", () => undefined);
  await kron.start();
  const rows: string[][] = [];
  for (let done = 0; done < runs; ) {
    const jobs = Array.from({ length: Math.min(batchJobs, runs - done) }, (_, number) => ({
      task: "job",
      payload: number,
    }));
    const enqueued = await kron.enqueue(jobs);
    await Promise.all(enqueued.map((job) => job.finished()));
    done += jobs.length;
    if (done * sizeSteps < (rows.length + 1) * runs) continue;
    rows.push([formatNumber(done), `${formatNumber((await megabytes()) - emptyMegabytes)} MiB`]);
  }
  await kron.shutdown();
  await database.close();
  printTable("Database growth", ["runs", "size"], rows);
}

const server = await PostgresServer.start();
try {
  await measureFailover(server.url);
  await measureSize(server.url);
  await measureFlow(server.url);
} finally {
  await server.remove();
}
