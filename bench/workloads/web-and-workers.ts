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
import { callEach } from "../routes/route.ts";
import { median, quantile } from "../stats.ts";
import { type Context, repeat, type Sample, sampleCount, timeMs, type Workload } from "../workload.ts";

const roundTripMs = 100;
const tripCount = 2;
const idleMs = 10_000;
const settleMs = 5_000;
const streamMs = 5_000;
const getIntervalMs = 20;
const msPerTick = 10;

export const workload: Workload = {
  name: "web-and-workers",
  title: "Web and workers",
  description: `A web process enqueues jobs with 2 KB payloads for two workers on the same machine. Round trips are times from the call, divided by
the ${roundTripMs} ms that a proxy adds. A start is measured on each worker, because Kron's first one is the leader. CPU per job covers the three
processes and PostgreSQL, with ${concurrency} callers. Idle statements are counted for ${idleMs / 1_000} seconds. A cold producer is a new process that enqueues
one job, with as little setup as its queue allows. For lookups, two producers stream jobs at half of the rate that they can sustain, and
each gets its latest job every ${getIntervalMs} ms. A lookup waits for the leader to take in earlier enqueues, which is what keeps calls in order.
pg-boss has \`notify\` on. This workload requires Linux.`,
  columns: {
    enqueue: { title: "Round trips to enqueue", unit: "" },
    start: { title: "To start on the first worker", unit: "" },
    secondStart: { title: "On the second", unit: "" },
    cpu: { title: "CPU per job", unit: "ms" },
    idle: { title: "Idle statements per hour", unit: "" },
    cold: { title: "A cold producer's CPU", unit: "ms" },
    capacity: { title: "Jobs from two producers", unit: "/s" },
    get: { title: "A lookup at half that rate, p99", unit: "ms" },
  },
  rows: { "kron-postgres": "Kron on PostgreSQL", "graphile-worker": "Graphile Worker", "pg-boss": "pg-boss" },
  async measure(row, context) {
    const samples: Sample[] = [];
    for await (const measureOnce of prepareMeasurements(row, context)) {
      for (const [i, sample] of (await repeat(sampleCount, measureOnce)).entries())
        samples[i] = { ...samples[i], ...sample };
    }
    return samples;
  },
};

/** Sets up each measurement in turn, and yields a function that takes one sample of it. */
export async function* prepareMeasurements(row: string, context: Context): AsyncGenerator<() => Promise<Sample>> {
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
  yield async () => {
    proxy.statementCount = 0;
    await sleep(idleMs * context.scale);
    return { idle: (proxy.statementCount * 3_600_000) / (idleMs * context.scale) };
  };

  yield async () => {
    const coldProducer = await start("cold-producer");
    await enqueueAndWait([coldProducer], workers, 1);
    const cpuMs = await call(coldProducer, "cpuMs");
    coldProducer.kill("SIGKILL");
    return { cold: cpuMs };
  };

  const web = await start("producer");
  const jobCount = 1_000 * context.scale;
  const cpuMs = async () => (await sumOf([web, ...workers], "cpuMs")) + (await databaseCpuMs(context.postgresUrl));
  // The first jobs are a warm-up.
  await enqueueAndWait([web], workers, jobCount);
  yield async () => {
    const beforeMs = await cpuMs();
    await enqueueAndWait([web], workers, jobCount);
    return { cpu: ((await cpuMs()) - beforeMs) / jobCount };
  };

  const producers = [web, await start("producer")];
  await enqueueAndWait(producers, workers, jobCount);
  yield () => measureLookups(producers, workers, jobCount);

  proxy.delayMs = roundTripMs;
  yield () => measureRoundTrips(web, workers);
}

/** A queue without lookups only has a capacity. */
async function measureLookups(
  producers: readonly ChildProcess[],
  workers: readonly ChildProcess[],
  jobCount: number,
): Promise<Sample> {
  const ratePerProducer = (1_000 * jobCount) / (await timeMs(() => enqueueAndWait(producers, workers, jobCount)));
  const capacity = ratePerProducer * producers.length;

  const startCount = await sumOf(workers, "startCount");
  const streams = await Promise.all(producers.map((web) => call<Stream>(web, "stream", ratePerProducer / 2)));
  // Leftover jobs would count toward the next sample.
  const target = streams.reduce((sum, stream) => sum + stream.jobCount, startCount);
  while ((await sumOf(workers, "startCount")) < target) await sleep(50);

  const timesMs = streams.flatMap(({ lookupsMs }) => lookupsMs);
  return timesMs.length === 0 ? { capacity } : { capacity, get: quantile(timesMs, 0.99) };
}

/** A worker that never gets a job has no column. */
async function measureRoundTrips(web: ChildProcess, workers: readonly ChildProcess[]): Promise<Record<string, number>> {
  const timesMs = { enqueue: [] as number[], start: [] as number[], secondStart: [] as number[] };
  for (let count = 0; count < tripCount * workers.length; count++) {
    // Let the previous job's result commit.
    await sleep(7 * roundTripMs);
    const calledAtMs = Date.now();
    timesMs.enqueue.push((await enqueueAndWait([web], workers, 1)) - calledAtMs);

    const [firstMs = 0, secondMs = 0] = await Promise.all(workers.map((worker) => call(worker, "lastStartMs")));
    timesMs[firstMs > secondMs ? "start" : "secondStart"].push(Math.max(firstMs, secondMs) - calledAtMs);
  }

  const measured = Object.entries(timesMs).filter(([, times]) => times.length > 0);
  return Object.fromEntries(measured.map(([column, times]) => [column, median(times) / roundTripMs]));
}

/** Enqueues `count` jobs from each producer. Resolves once they've started, to when the last one was acknowledged. */
async function enqueueAndWait(
  producers: readonly ChildProcess[],
  workers: readonly ChildProcess[],
  count: number,
): Promise<number> {
  const target = (await sumOf(workers, "startCount")) + count * producers.length;
  const acknowledgedAtMs = Math.max(...(await Promise.all(producers.map((web) => call(web, "enqueue", count)))));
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

async function call<Result = number>(child: ChildProcess, method: Method, argument = 0): Promise<Result> {
  child.send([method, argument]);
  return (await once(child, "message"))[0];
}

async function sumOf(children: readonly ChildProcess[], method: Method): Promise<number> {
  const values = await Promise.all(children.map((child) => call(child, method)));
  return values.reduce((sum, value) => sum + value, 0);
}

interface Stream {
  readonly jobCount: number;
  readonly lookupsMs: readonly number[];
}

/** Calls don't wait for earlier ones, so a stall can't lighten the load. */
async function streamWithLookups(peer: Peer, jobsPerSecond: number, durationMs: number): Promise<Stream> {
  const { get } = peer;
  if (get === undefined) return { jobCount: 0, lookupsMs: [] };

  let latest: unknown;
  const add = async (number: number): Promise<void> => {
    latest = await peer.add(createPayload(number, 2));
  };
  const adds = [add(0)];
  await adds[0];

  const lookups: Promise<number>[] = [];
  const startMs = performance.now();
  for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs = performance.now() - startMs) {
    while (adds.length < (elapsedMs * jobsPerSecond) / 1_000) adds.push(add(adds.length));
    lookups.push(timeMs(() => get(latest)));
    await sleep(getIntervalMs);
  }

  await Promise.all(adds);
  return { jobCount: adds.length, lookupsMs: await Promise.all(lookups) };
}

function defineMethods(peer: Peer, { scale }: Context) {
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
      await callEach(count, concurrency, (number) => peer.add(createPayload(number, 2)));
      return Date.now();
    },
    stream: (jobsPerSecond: number) => streamWithLookups(peer, jobsPerSecond, streamMs * scale),
    startCount: () => startCount,
    lastStartMs: () => lastStartMs,
    cpuMs: () => (process.cpuUsage().user + process.cpuUsage().system) / 1_000,
  };
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const [row, context] = JSON.parse(process.argv[2] ?? "");
  const methods = defineMethods(await openPeer(row, context), context);
  process.on("message", async ([method, argument]: [Method, number]) => {
    process.send?.((await methods[method](argument)) ?? 0);
  });
  process.send?.("started");
}
