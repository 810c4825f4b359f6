/** One load on one build, for `compare.ts`: `build-load.js <directory of a built clone> <load>` prints its `Figures` as JSON. */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as wait } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import type { Kron } from "../../src/index.ts";

/** What a load has measured, by the name of the measurement. */
export type Figures = Record<string, Figure>;

interface Figure {
  readonly perSecond: number;
  /** The time of all threads. */
  readonly processorUs: number;
}

const jobCount = 30_000;
/** One-shots are scheduled before they are due. */
const dueInMs = 2_000;

const loads: Record<string, readonly [concurrency: number, run: (kron: Kron) => Promise<Figures>]> = {
  callbacks: [64, async (kron) => ({ "callbacks, 64 at a time": await callbacks(kron, 20_000) })],
  "callbacks-1": [1, async (kron) => ({ "callbacks, 1 at a time": await callbacks(kron, 64) })],
  "callbacks-4096": [4_096, async (kron) => ({ "callbacks, 4,096 at a time": await callbacks(kron, 20_000) })],
  jobs: [64, jobs],
  "one-shots": [64, oneShots],
  triggers: [64, triggers],
};

/** Timers that are always due, as in `runs.ts`. */
async function callbacks(kron: Kron, timerCount: number): Promise<Figure> {
  let count = 0;
  const callback = (): void => {
    count += 1;
  };
  await Promise.all(Array.from({ length: timerCount }, (_, i) => kron.schedule(`timer-${i}`, { every: 10 }, callback)));
  await wait(700);
  count = 0;
  const stop = stopwatch();
  await wait(1_000);
  return stop(count);
}

/** Jobs of a task, which wait until the process has its function. */
async function jobs(kron: Kron): Promise<Figures> {
  const added = await addAll((i) => kron.enqueue("job", { i }));
  const stop = stopwatch();
  kron.task("job", () => undefined);
  await succeeded(kron, jobCount);
  return { "jobs handed over": added, "jobs carried out": stop(jobCount) };
}

/** One-shots with a callback and a payload, all due at one instant. */
async function oneShots(kron: Kron): Promise<Figures> {
  const at = new Date(Date.now() + dueInMs);
  let stop: ((count: number) => Figure) | undefined;
  const callback = ({ payload }: { payload: unknown }): void => {
    stop ??= stopwatch();
    if (payload === undefined) throw new Error("The payload is missing");
  };
  const ended = succeeded(kron, jobCount);
  const added = await addAll((i) => kron.schedule(`job-${i}`, { at, payload: { i } }, callback));
  const isEarly = stop !== undefined;
  await ended;
  if (isEarly) console.error("One-shots were due before all were scheduled: the machine is too busy to measure");
  return { "one-shots scheduled": added, "one-shots carried out": (stop ?? stopwatch())(jobCount) };
}

/** A backlog of one timer whose runs take 10 ms: 64 slots allow 6,400 a second. */
async function triggers(kron: Kron): Promise<Figures> {
  const count = 8_000;
  await kron.schedule("resize", { every: "1000d", overlap: "allow", concurrency: 64 }, () => wait(10));
  const stop = stopwatch();
  const ended = succeeded(kron, count);
  await Promise.all(Array.from({ length: count }, (_, i) => kron.trigger("resize", { payload: { i } })));
  await ended;
  return { "triggers of one timer": stop(count) };
}

/** 64 callers, each of which awaits its job before it adds the next. */
async function addAll(add: (i: number) => Promise<unknown>): Promise<Figure> {
  let count = 0;
  const stop = stopwatch();
  const caller = async (): Promise<void> => {
    while (count < jobCount) await add(count++);
  };
  await Promise.all(Array.from({ length: 64 }, caller));
  return stop(jobCount);
}

function succeeded(kron: Kron, count: number): Promise<void> {
  let left = count;
  return new Promise((done) => {
    kron.on("run", ({ type }) => {
      if (type === "RUN_SUCCEEDED" && --left === 0) done();
    });
  });
}

function stopwatch(): (count: number) => Figure {
  const startMs = performance.now();
  const usage = process.cpuUsage();
  return (count) => {
    const { user, system } = process.cpuUsage(usage);
    return { perSecond: (count * 1_000) / (performance.now() - startMs), processorUs: (user + system) / count };
  };
}

const [build = ".", name = ""] = process.argv.slice(2);
const load = loads[name];
if (load === undefined) throw new Error(`Expected one of the loads ${Object.keys(loads).join(", ")}, got "${name}"`);
const [concurrency, run] = load;
const library = (await import(pathToFileURL(resolve(build, "dist/lib/index.js")).href)) as { Kron: typeof Kron };
const directory = mkdtempSync(join(tmpdir(), "kron-bench-"));
const kron = new library.Kron({ dataDir: join(directory, "data"), concurrency });
await kron.start();
console.log(JSON.stringify(await run(kron)));
await kron.shutdown();
rmSync(directory, { recursive: true });
