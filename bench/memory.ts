/**
 * Measures RSS and the full GC pause with many timers (20-character IDs, 100 distinct schedules, no callbacks). Each measurement comes from
 * a fresh process that opens a directory written by another. The baselines are plain Maps from the same IDs to a number, and to a small
 * object.
 *
 * Usage: `node dist/bench/memory.js [timers] [rounds]` (default: 10,000, 100,000, and 1,000,000 timers)
 */

import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { Kron } from "../src/index.ts";
import { formatNumber, median, printTable } from "./support/stats.ts";

const schedules = 100;
const callers = 4_096;
const batchSize = 1_000;

/** A child's report: RSS after garbage collection, the duration of one more collection, and Kron's startup time. */
interface Footprint {
  readonly rssBytes: number;
  readonly gcMs: number;
  readonly startMs?: number;
}

/** What a directory contains: timers due in a few days, the same after one run each, or jobs waiting for a handler. */
type Kind = "fresh" | "ran" | "jobs";

const titles: Readonly<Record<Kind, string>> = {
  fresh: "Kron",
  ran: "Kron, after one run each",
  jobs: "Kron, waiting jobs with payloads",
};

function idOf(timer: number): string {
  return `customer-${String(timer).padStart(11, "0")}`;
}

/** Calls `work` for every timer, with enough concurrency to fill write batches. */
async function forAll(timers: number, work: (timer: number) => Promise<unknown>): Promise<void> {
  let next = 0;
  const caller = async (): Promise<void> => {
    while (next < timers) {
      next += 1;
      await work(next - 1);
    }
  };
  await Promise.all(Array.from({ length: callers }, caller));
}

/** Creates a data directory with `timers` timers. */
async function write(directory: string, timers: number, kind: Kind): Promise<void> {
  const kron = new Kron({ dataDir: directory, concurrency: callers, durability: "everysec" });
  await kron.start();
  if (kind === "jobs") {
    for (let enqueued = 0; enqueued < timers; enqueued += batchSize) {
      const jobs = Array.from({ length: Math.min(batchSize, timers - enqueued) }, (_, number) =>
        jobOf(enqueued + number),
      );
      await kron.enqueue(jobs);
    }
    await kron.shutdown();
    return;
  }
  let ran = 0;
  const callback = (): void => {
    ran += 1;
  };
  await forAll(timers, (timer) => kron.schedule(idOf(timer), { every: `${100 + (timer % schedules)}h` }, callback));
  if (kind === "ran") {
    await forAll(timers, async (timer) => {
      await kron.trigger(idOf(timer));
      // Throttle, because only a limited number of triggered runs may wait for a slot.
      while (timer - ran > callers) await wait(1);
    });
    while ((await kron.runtime()).running + (await kron.runtime()).waiting > 0) await wait(10);
  }
  await kron.shutdown();
}

/**
 * Starts Kron on the directory, and measures after `idleMs`. Due jobs are queued within seconds of startup, but V8 doesn't release the memory
 * used for that until it has been idle for about 30 seconds.
 */
async function load(directory: string, idleMs: number): Promise<Footprint> {
  const kron = new Kron({ dataDir: directory, orphanAfter: 0 });
  const startedMs = performance.now();
  await kron.start();
  const startMs = performance.now() - startedMs;
  await wait(idleMs);
  const footprint = await measureAfterGc();
  await kron.shutdown();
  return { ...footprint, startMs };
}

function jobOf(number: number): { task: string; payload: object } {
  return { task: "welcome", payload: { to: `customer-${number}@example.com`, template: "welcome", number } };
}

async function measureMap(create: (timer: number) => unknown, timers: number): Promise<Footprint> {
  const map = new Map<string, unknown>();
  for (let timer = 0; timer < timers; timer++) map.set(idOf(timer), create(timer));
  const footprint = await measureAfterGc();
  return map.size === timers ? footprint : { rssBytes: 0, gcMs: 0 };
}

function plainTimer(timer: number): object {
  const atMs = 1_763_911_503_123 + timer;
  const times = { anchorMs: atMs, nextAtMs: atMs + 3_600_000, createdAtMs: atMs };
  return { id: idOf(timer), definition: timer % schedules, revision: timer, status: 1, ...times };
}

async function measureAfterGc(): Promise<Footprint> {
  // Collect twice with a pause, because buffers are returned to the OS in the background.
  for (let i = 0; i < 2; i++) {
    collect();
    await wait(500);
  }
  const startMs = performance.now();
  collect();
  return { gcMs: performance.now() - startMs, rssBytes: process.memoryUsage().rss };
}

function collect(): void {
  const { gc } = globalThis as { gc?: () => void };
  if (gc === undefined) throw new Error("Run this with --expose-gc");
  gc();
}

function wait(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

function inChild(...args: readonly string[]): Footprint {
  const path = fileURLToPath(import.meta.url);
  const output = execFileSync(process.execPath, ["--expose-gc", path, "child", ...args], { encoding: "utf8" });
  return JSON.parse(output) as Footprint;
}

/** The child process's entry point. With an unknown `role`, it measures just Node.js and this file's imports. */
async function runChild(role = "", timersOrDirectory = "", timers = "", kind = "fresh"): Promise<Footprint> {
  switch (role) {
    case "write":
      await write(timersOrDirectory, Number(timers), kind as Kind);
      return { rssBytes: 0, gcMs: 0 };
    case "load":
      return load(timersOrDirectory, kind === "jobs" ? 45_000 : 5_000);
    case "numbers":
      return measureMap((timer) => timer, Number(timersOrDirectory));
    case "objects":
      return measureMap(plainTimer, Number(timersOrDirectory));
    default:
      return measureAfterGc();
  }
}

function bareNode(): Footprint {
  const script = "setTimeout(() => { gc(); console.log(process.memoryUsage().rss); }, 500)";
  const args = ["--expose-gc", "--input-type=module", "-e", script];
  return { rssBytes: Number(execFileSync(process.execPath, args, { encoding: "utf8" })), gcMs: 0 };
}

function megabytes(bytes: number): string {
  return `${formatNumber(bytes / 2 ** 20, 1)} MB`;
}

function main(): void {
  const sizes = process.argv[2] === undefined ? [10_000, 100_000, 1_000_000] : [Number(process.argv[2])];
  const rounds = Number(process.argv[3] ?? 3);
  const times = (measure: () => Footprint): Footprint => {
    const all = Array.from({ length: rounds }, measure);
    const [rssBytes, gcMs] = [median(all.map((sample) => sample.rssBytes)), median(all.map((sample) => sample.gcMs))];
    return { rssBytes, gcMs, startMs: median(all.map((sample) => sample.startMs ?? 0)) };
  };
  const root = mkdtempSync(join(tmpdir(), "kron-bench-"));
  const bare = times(bareNode).rssBytes;
  const modules = times(() => inChild("nothing")).rssBytes;
  const idle = times(() => inChild("load", join(root, "idle"))).rssBytes;
  const rows: string[][] = [];
  for (const timers of sizes) {
    const row = (name: string, { rssBytes, gcMs, startMs = 0 }: Footprint, without: number): void => {
      const each = (from: number): string => `${formatNumber((rssBytes - from) / timers)} bytes`;
      rows.push([
        formatNumber(timers),
        name,
        megabytes(rssBytes),
        each(bare),
        each(without),
        `${formatNumber(gcMs, 1)} ms`,
        startMs === 0 ? "" : `${formatNumber(startMs)} ms`,
      ]);
    };
    for (const kind of Object.keys(titles) as Kind[]) {
      const directory = join(root, `${timers}-${kind}`);
      inChild("write", directory, String(timers), kind);
      row(
        titles[kind],
        times(() => inChild("load", directory, String(timers), kind)),
        idle,
      );
      rmSync(directory, { recursive: true });
    }
    row(
      "Map of numbers",
      times(() => inChild("numbers", String(timers))),
      modules,
    );
    row(
      "Map of objects",
      times(() => inChild("objects", String(timers))),
      modules,
    );
  }
  rmSync(root, { recursive: true });
  const baselines = `bare Node.js ${megabytes(bare)}, with Kron's modules ${megabytes(modules)}, idle Kron ${megabytes(idle)}`;
  printTable(
    `Resident memory (${baselines})`,
    [
      "timers",
      "stored in",
      "RSS",
      "per timer, over bare Node.js",
      "per timer, over the same process without timers",
      "full GC",
      "start",
    ],
    rows,
  );
}

if (process.argv[2] === "child") console.log(JSON.stringify(await runChild(...process.argv.slice(3))));
else main();
