/** Runs one scenario against one queue and prints the result as JSON. Usage: `measure.js <peer> <scenario> <settings as JSON>` */

import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as wait } from "node:timers/promises";
import { quantile } from "../support/stats.ts";
import { openBullMq } from "./bullmq.ts";
import { openGraphileWorker } from "./graphile-worker.ts";
import { openKron, openKronOnPostgres } from "./kron.ts";
import type { Peer, Settings } from "./peer.ts";
import { openPgBoss } from "./pg-boss.ts";

export const peers = {
  kron: openKron,
  "kron-postgres": openKronOnPostgres,
  bullmq: openBullMq,
  "graphile-worker": openGraphileWorker,
  "pg-boss": openPgBoss,
} satisfies Record<string, (settings: Settings) => Promise<Peer>>;

export interface Throughput {
  readonly addedPerSecond: number;
  readonly executedPerSecond: number;
}

export interface Flow {
  readonly runsPerSecond: number;
}

export interface Lateness {
  readonly p50Ms: number;
  readonly p99Ms: number;
}

/**
 * Every queue is several times slower until the JIT has warmed up. We warm up twice, reopening the queue in between, because V8 deoptimizes
 * code the first time an object is used in a new way.
 */
const warmUps = 2;
const warmUpJobs = 10_000;
const flowMs = 5_000;
const pauseMs = 10;
/** Leaves time to enqueue all the jobs before they're due. */
const dueInMs = 8_000;

/** Enqueues all the jobs from `concurrency` closed-loop callers, then processes them. The two phases are timed separately. */
async function throughput(peer: Peer, { jobs, concurrency }: Settings): Promise<Throughput> {
  let added = 0;
  const addingMs = performance.now();
  const caller = async (): Promise<void> => {
    while (added < jobs) {
      added += 1;
      await peer.add(added);
    }
  };
  await Promise.all(Array.from({ length: concurrency }, caller));
  const addedPerSecond = (jobs * 1_000) / (performance.now() - addingMs);
  let firstMs = 0;
  await processJobs(peer, jobs, () => {
    if (firstMs === 0) firstMs = performance.now();
  });
  return { addedPerSecond, executedPerSecond: (jobs * 1_000) / (performance.now() - firstMs) };
}

/** Measures end-to-end throughput with a constant number of jobs in flight. Each completion enqueues another job. */
async function flow(peer: Peer, { jobs: inFlight }: Settings): Promise<Flow> {
  let completed = 0;
  let added = 0;
  const add = (): void => {
    added += 1;
    void peer.add(added);
  };
  // For some queues, `work` doesn't resolve until they're closed.
  void peer.work(
    () => undefined,
    () => {
      completed += 1;
      add();
    },
  );
  for (let job = 0; job < inFlight; job += 1) add();
  while (completed < inFlight) await wait(pauseMs);
  const before = completed;
  const startedMs = performance.now();
  await wait(flowMs);
  return { runsPerSecond: ((completed - before) * 1_000) / (performance.now() - startedMs) };
}

/** Measures the start delay of jobs that are all due at the same instant. The first of two bursts is a warm-up. */
async function lateness(peer: Peer, { jobs }: Settings): Promise<Lateness> {
  let dueMs = 0;
  let delaysMs: number[] = [];
  let completed = 0;
  let onAllCompleted = (): void => undefined;
  // For some queues, `work` doesn't resolve until they're closed.
  void peer.work(
    () => delaysMs.push(Date.now() - dueMs),
    () => {
      completed += 1;
      if (completed % jobs === 0) onAllCompleted();
    },
  );
  for (let time = 0; time < 2; time++) {
    delaysMs = [];
    dueMs = Date.now() + dueInMs;
    const allCompleted = new Promise<void>((resolve) => {
      onAllCompleted = resolve;
    });
    await peer.addDueAt(dueMs, jobs);
    if (Date.now() > dueMs) throw new Error("The jobs came due before they had all been enqueued");
    await allCompleted;
  }
  return { p50Ms: quantile(delaysMs, 0.5), p99Ms: quantile(delaysMs, 0.99) };
}

function processJobs(peer: Peer, jobs: number, onStarted: () => void): Promise<void> {
  let completed = 0;
  return new Promise((resolve, reject) => {
    peer
      .work(onStarted, () => {
        completed += 1;
        if (completed === jobs) resolve();
      })
      .catch(reject);
  });
}

const [name, scenario, text] = process.argv.slice(2);
if (name !== undefined && text !== undefined) {
  const settings = JSON.parse(text) as Settings;
  const open = peers[name as keyof typeof peers];
  for (let round = 0; round < warmUps; round++) {
    const directory = join(settings.directory, `warm-up-${round}`);
    mkdirSync(directory);
    const warmUp = { ...settings, jobs: warmUpJobs, directory };
    const peer = await open(warmUp);
    await throughput(peer, warmUp);
    await peer.close();
  }
  const peer = await open(settings);
  const measure = { flow, lateness, throughput }[scenario ?? ""] ?? throughput;
  console.log(JSON.stringify(await measure(peer, settings)));
  // The flow scenario still has jobs in flight.
  if (scenario !== "flow") await peer.close();
  process.exit(0);
}
