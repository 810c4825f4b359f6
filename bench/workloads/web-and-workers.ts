/** This file is both the workload and the processes that it starts. */

import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { startDatabaseProxy } from "../database-proxy.ts";
import { concurrency, createPayload, type Peer } from "../peers/peer.ts";
import { openPeer } from "../peers/peers.ts";
import { median } from "../stats.ts";
import { type Context, repeat, sampleCount, type Workload } from "../workload.ts";

const roundTripMs = 100;
const tripCount = 2;
const idleMs = 10_000;
const settleMs = 5_000;
const msPerTick = 10;

export const workload: Workload = {
  name: "web-and-workers",
  title: "Web and workers",
  description: `A web process enqueues jobs with 2 KB payloads for two workers on the same machine. Round trips are times from the call, divided by
the ${roundTripMs} ms that a proxy adds. A start is measured on each worker, because Kron's first one is the leader. CPU per job covers the three
processes and PostgreSQL, with ${concurrency} callers. Idle statements are counted for ${idleMs / 1_000} seconds. A cold producer is a new process that enqueues
one job, with as little setup as its queue allows. pg-boss has \`notify\` on. This workload requires Linux.`,
  columns: {
    enqueue: { title: "Round trips to enqueue", unit: "" },
    start: { title: "To start on the first worker", unit: "" },
    secondStart: { title: "On the second", unit: "" },
    cpu: { title: "CPU per job", unit: "ms" },
    idle: { title: "Idle statements per hour", unit: "" },
    cold: { title: "A cold producer's CPU", unit: "ms" },
  },
  rows: { "kron-postgres": "Kron on PostgreSQL", "graphile-worker": "Graphile Worker", "pg-boss": "pg-boss" },
  async measure(row, context) {
    const proxy = await startDatabaseProxy(context.postgresUrl);
    const start = async (role: Context["role"]): Promise<ChildProcess> => {
      const options: Context = { ...context, postgresUrl: proxy.url, isTunedForLatency: true, role };
      const child = fork(new URL(import.meta.url), [JSON.stringify([row, options])]);
      await once(child, "message");
      return child;
    };

    const workers = [await start(undefined), await start(undefined)];
    for (const worker of workers) await call(worker, "work");
    await sleep(settleMs * context.scale);
    const idle = await repeat(sampleCount, async () => {
      proxy.statementCount = 0;
      await sleep(idleMs * context.scale);
      return { idle: (proxy.statementCount * 3_600_000) / (idleMs * context.scale) };
    });

    const cold = await repeat(sampleCount, async () => {
      const coldProducer = await start("cold-producer");
      await enqueueAndWait(coldProducer, workers, 1);
      const cpuMs = await call(coldProducer, "cpuMs");
      coldProducer.kill("SIGKILL");
      return { cold: cpuMs };
    });

    const web = await start("producer");
    const jobCount = 1_000 * context.scale;
    const cpuMs = async () => (await sumOf([web, ...workers], "cpuMs")) + (await databaseCpuMs(context.postgresUrl));
    // The first jobs are a warm-up.
    await enqueueAndWait(web, workers, jobCount);
    const cpu = await repeat(sampleCount, async () => {
      const beforeMs = await cpuMs();
      await enqueueAndWait(web, workers, jobCount);
      return { cpu: ((await cpuMs()) - beforeMs) / jobCount };
    });

    proxy.delayMs = roundTripMs;
    const trips = await repeat(sampleCount, () => measureRoundTrips(web, workers));
    return trips.map((sample, i) => ({ ...sample, ...cpu[i], ...idle[i], ...cold[i] }));
  },
};

/** A worker that never gets a job has no column. */
async function measureRoundTrips(web: ChildProcess, workers: readonly ChildProcess[]): Promise<Record<string, number>> {
  const timesMs = { enqueue: [] as number[], start: [] as number[], secondStart: [] as number[] };
  for (let count = 0; count < tripCount * workers.length; count++) {
    // Let the previous job's result commit.
    await sleep(7 * roundTripMs);
    const calledAtMs = Date.now();
    timesMs.enqueue.push((await enqueueAndWait(web, workers, 1)) - calledAtMs);

    const [firstMs = 0, secondMs = 0] = await Promise.all(workers.map((worker) => call(worker, "lastStartMs")));
    timesMs[firstMs > secondMs ? "start" : "secondStart"].push(Math.max(firstMs, secondMs) - calledAtMs);
  }

  const measured = Object.entries(timesMs).filter(([, times]) => times.length > 0);
  return Object.fromEntries(measured.map(([column, times]) => [column, median(times) / roundTripMs]));
}

/** Resolves once the jobs have started, to the time when the last one was acknowledged. */
async function enqueueAndWait(web: ChildProcess, workers: readonly ChildProcess[], count: number): Promise<number> {
  const target = (await sumOf(workers, "startCount")) + count;
  const acknowledgedAtMs = await call(web, "enqueue", count);
  while ((await sumOf(workers, "startCount")) < target) await sleep(50);
  return acknowledgedAtMs;
}

/** The CPU time of the server's processes, including those that have exited. */
async function databaseCpuMs(url: string): Promise<number> {
  const client = new (createRequire(import.meta.url)("pg").Client)(url);
  await client.connect();
  const { rows } = await client.query(`select pid from pg_stat_activity
    union select split_part(pg_read_file('postmaster.pid'), E'\\n', 1)::int`);

  let ticks = 0;
  for (const { pid } of rows) {
    // The fields from `utime` to `cstime`.
    for (const field of readFileSync(`/proc/${pid}/stat`, "utf8").split(" ").slice(13, 17)) ticks += Number(field);
  }
  await client.end();
  return ticks * msPerTick;
}

type Method = keyof ReturnType<typeof defineMethods>;

async function call(child: ChildProcess, method: Method, argument = 0): Promise<number> {
  child.send([method, argument]);
  return (await once(child, "message"))[0];
}

async function sumOf(children: readonly ChildProcess[], method: Method): Promise<number> {
  const values = await Promise.all(children.map((child) => call(child, method)));
  return values.reduce((sum, value) => sum + value, 0);
}

function defineMethods(peer: Peer) {
  let startCount = 0;
  let lastStartMs = 0;
  return {
    async work() {
      await peer.work(async () => {
        startCount += 1;
        lastStartMs = Date.now();
      });
    },
    async enqueue(count: number) {
      const numbers = Array.from({ length: count }).keys();
      const caller = async (): Promise<void> => {
        for (const number of numbers) await peer.add(createPayload(number, 2));
      };
      await Promise.all(Array.from({ length: concurrency }, caller));
      return Date.now();
    },
    startCount: () => startCount,
    lastStartMs: () => lastStartMs,
    cpuMs: () => (process.cpuUsage().user + process.cpuUsage().system) / 1_000,
  };
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const [row, context] = JSON.parse(process.argv[2] ?? "");
  const methods = defineMethods(await openPeer(row, context));
  process.on("message", async ([method, argument]: [Method, number]) => {
    process.send?.((await methods[method](argument)) ?? 0);
  });
  process.send?.("started");
}
