/**
 * `npm run bench:peers`: compares Kron with other Node.js job queues on one-time jobs with a payload.
 *
 *   node dist/bench/peers.js [jobs] [rounds] [concurrency levels, such as 64,4096]
 *
 * This starts Redis and PostgreSQL, and installs the other queues in a temporary directory. Rounds are interleaved, so every queue sees the
 * same conditions. Redis is measured twice: with the common `everysec` setting, which can lose the last second of writes, and with
 * `always`, which matches the durability of Kron and PostgreSQL.
 */

import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { Flow, Lateness, Throughput } from "./peers/measure.ts";
import { installPackages } from "./peers/packages.ts";
import type { Settings } from "./peers/peer.ts";
import { startServices } from "./peers/services.ts";
import { formatNumber, median, printTable } from "./support/stats.ts";

const jobs = Number(process.argv[2] ?? 30_000);
const rounds = Number(process.argv[3] ?? 5);
const concurrencies = (process.argv[4] ?? "64,4096").split(",").map(Number);
const burstSize = 10_000;

const directory = mkdtempSync(join(tmpdir(), "kron-bench-"));
const packages = installPackages();
const services = await startServices(directory);
const { everySecondPort, alwaysPort, postgresUrl } = services;
const peers = [
  { title: "Kron", peer: "kron", redisPort: 0 },
  { title: "Kron on PostgreSQL", peer: "kron-postgres", redisPort: 0 },
  { title: "BullMQ, Redis `everysec`", peer: "bullmq", redisPort: everySecondPort },
  { title: "BullMQ, Redis `always`", peer: "bullmq", redisPort: alwaysPort },
  { title: "Graphile Worker", peer: "graphile-worker", redisPort: 0 },
  { title: "pg-boss", peer: "pg-boss", redisPort: 0 },
];
const contestants = concurrencies.flatMap((concurrency) =>
  peers.map((peer) => ({
    ...peer,
    concurrency,
    flow: [] as Flow[],
    throughput: [] as Throughput[],
    lateness: [] as Lateness[],
  })),
);

let measurementCount = 0;

/** Runs one measurement in a fresh process. */
function measure<T>(scenario: string, jobs: number, { peer, redisPort, concurrency }: (typeof contestants)[number]): T {
  measurementCount += 1;
  const workDirectory = join(directory, `${measurementCount}`);
  mkdirSync(workDirectory);
  const settings: Settings = { jobs, concurrency, directory: workDirectory, packages, redisPort, postgresUrl };
  const script = fileURLToPath(new URL("./peers/measure.js", import.meta.url));
  const output = execFileSync(process.execPath, [script, peer, scenario, JSON.stringify(settings)], {
    encoding: "utf8",
    stdio: ["ignore", "pipe", "inherit"],
  });
  rmSync(workDirectory, { recursive: true });
  return JSON.parse(output.trim().split("\n").at(-1) ?? "") as T;
}

try {
  for (let round = 0; round < rounds; round++) {
    for (const contestant of contestants) {
      contestant.flow.push(measure("flow", contestant.concurrency, contestant));
      contestant.throughput.push(measure("throughput", jobs, contestant));
      contestant.lateness.push(measure("lateness", burstSize, contestant));
    }
  }
  printTable(
    `${formatNumber(jobs)} jobs with a payload, and ${formatNumber(burstSize)} due at the same instant; medians of ${rounds} rounds`,
    ["", "concurrency", "end to end/s", "enqueued/s", "processed/s", "start delay p50", "start delay p99"],
    contestants.map(({ title, concurrency, flow, throughput, lateness }) => [
      title,
      formatNumber(concurrency),
      formatNumber(median(flow.map(({ runsPerSecond }) => runsPerSecond))),
      formatNumber(median(throughput.map(({ addedPerSecond }) => addedPerSecond))),
      formatNumber(median(throughput.map(({ executedPerSecond }) => executedPerSecond))),
      `${formatNumber(median(lateness.map(({ p50Ms }) => p50Ms)))} ms`,
      `${formatNumber(median(lateness.map(({ p99Ms }) => p99Ms)))} ms`,
    ]),
  );
} finally {
  await services.stop();
  rmSync(directory, { recursive: true, force: true });
}
