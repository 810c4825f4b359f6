/**
 * Runs one workload against one build, for `compare.ts`. Prints a line when it's ready, then takes a sample for each byte on stdin and
 * prints the `Samples` as JSON.
 *
 * Usage: `build-load.js <path to a built clone> <workload>`
 */

import { mkdtempSync, readSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as wait } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import type { Kron } from "../../src/index.ts";

/** A workload's results, by metric name. */
export type Samples = Record<string, Sample>;

interface Sample {
  readonly perSecond: number;
  /** CPU time per operation, across all threads. */
  readonly cpuUs: number;
}

const jobCount = 30_000;
/** Leaves time to schedule all the one-time timers before they're due. */
const dueInMs = 1_500;

type Measure = () => Promise<Samples>;

const loads: Record<string, readonly [concurrency: number, prepare: (kron: Kron) => Measure | Promise<Measure>]> = {
  callbacks: [64, (kron) => callbacks(kron, 5_000)],
  "callbacks-1": [1, (kron) => callbacks(kron, 64)],
  "callbacks-4096": [4_096, (kron) => callbacks(kron, 20_000)],
  flow: [64, flow],
  jobs: [64, (kron) => () => jobs(kron, jobCount)],
  backlog: [64, (kron) => () => jobs(kron, 200_000)],
  "one-shots": [64, (kron) => () => oneShots(kron)],
  triggers: [64, (kron) => () => triggers(kron)],
};

/** Runs timers that are always due. */
async function callbacks(kron: Kron, timerCount: number): Promise<Measure> {
  let count = 0;
  const callback = (): void => {
    count += 1;
  };
  await Promise.all(Array.from({ length: timerCount }, (_, i) => kron.schedule(`timer-${i}`, { every: 10 }, callback)));
  await wait(1_000);
  return async () => {
    // The process was blocked, so every timer is late and all periodic work is due. Clear that backlog first.
    for (count = 0; count < timerCount; ) await wait(10);
    count = 0;
    const stop = stopwatch();
    await wait(200);
    return { callbacks: stop(count) };
  };
}

/** Enqueues and processes jobs concurrently. */
async function flow(kron: Kron): Promise<Measure> {
  kron.task("job", () => undefined);
  await addAll((i) => kron.enqueue("job", { i }));
  return async () => ({ jobs: await addAll((i) => kron.enqueue("job", { i }), 8_000) });
}

/** Enqueues a backlog, then defines the task and processes it. */
async function jobs(kron: Kron, count: number): Promise<Samples> {
  const added = await addAll((i) => kron.enqueue("job", { i }), count);
  const stop = stopwatch();
  kron.task("job", () => undefined);
  await succeeded(kron, count);
  return { "jobs enqueued": added, "jobs processed": stop(count) };
}

/** Runs one-time timers that have a callback and a payload, all due at the same instant. */
async function oneShots(kron: Kron): Promise<Samples> {
  const at = new Date(Date.now() + dueInMs);
  let stop: ((count: number) => Sample) | undefined;
  const callback = ({ payload }: { payload: unknown }): void => {
    stop ??= stopwatch();
    if (payload === undefined) throw new Error("The payload is missing");
  };
  const allSucceeded = succeeded(kron, jobCount);
  const added = await addAll((i) => kron.schedule(`job-${i}`, { at, payload: { i } }, callback));
  const isEarly = stop !== undefined;
  await allSucceeded;
  if (isEarly) console.error("Timers came due before they were all scheduled: this machine is too busy");
  return { "one-time timers scheduled": added, "one-time timers processed": (stop ?? stopwatch())(jobCount) };
}

/** Triggers one timer many times. Each run takes 10 ms, so 64 slots allow at most 6,400 runs per second. */
async function triggers(kron: Kron): Promise<Samples> {
  const count = 8_000;
  await kron.schedule("resize", { every: "1000d", overlap: "allow", concurrency: 64 }, () => wait(10));
  const stop = stopwatch();
  const allSucceeded = succeeded(kron, count);
  await Promise.all(Array.from({ length: count }, (_, i) => kron.trigger("resize", { payload: { i } })));
  await allSucceeded;
  return { "triggers of one timer": stop(count) };
}

/** Calls `add` from 64 closed-loop callers. */
async function addAll(add: (i: number) => Promise<unknown>, total = jobCount): Promise<Sample> {
  let count = 0;
  const stop = stopwatch();
  const caller = async (): Promise<void> => {
    while (count < total) await add(count++);
  };
  await Promise.all(Array.from({ length: 64 }, caller));
  return stop(total);
}

function succeeded(kron: Kron, count: number): Promise<void> {
  let left = count;
  return new Promise((done) => {
    kron.on("run", ({ type }) => {
      if (type === "RUN_SUCCEEDED" && --left === 0) done();
    });
  });
}

function stopwatch(): (count: number) => Sample {
  const startMs = performance.now();
  const usage = process.cpuUsage();
  return (count) => {
    const { user, system } = process.cpuUsage(usage);
    return { perSecond: (count * 1_000) / (performance.now() - startMs), cpuUs: (user + system) / count };
  };
}

const [build = ".", name = ""] = process.argv.slice(2);
const load = loads[name];
if (load === undefined) throw new Error(`Unknown workload "${name}". Choose from: ${Object.keys(loads).join(", ")}`);
const [concurrency, prepare] = load;
const library = (await import(pathToFileURL(resolve(build, "dist/lib/index.js")).href)) as { Kron: typeof Kron };
const directory = mkdtempSync(join(tmpdir(), "kron-bench-"));
const kron = new library.Kron({ dataDir: join(directory, "data"), concurrency });
await kron.start();
const measure = await prepare(kron);
console.log("ready");
// A blocking read keeps this process from using CPU while other builds are being measured.
while (readSync(0, Buffer.alloc(1)) > 0) console.log(JSON.stringify(await measure()));
await kron.shutdown();
rmSync(directory, { recursive: true });
