/**
 * Measures snapshots of 10,000, 100,000, and 1,000,000 timers: cold start time, the longest event loop stall during a checkpoint, and
 * replay of a long journal tail. The timers have 20-character IDs and share a small set of schedules.
 *
 * Usage: `node dist/bench/snapshot.js [rounds]`
 */

import { execFileSync } from "node:child_process";
import { mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { crc32 } from "node:zlib";
import { formatNumber, median, printTable } from "./support/stats.ts";

/** We measure the bundled package. The `string` type stops the compiler from resolving its declarations, which are built later. */
const shipped: string = "kron-scheduler";
const { Kron } = (await import(shipped)) as typeof import("../src/index.ts");

const sizes = [10_000, 100_000, 1_000_000];
/** The percentage of timers to change before each checkpoint. */
const dirtyPercents = [0, 0.1, 1, 10, 100];
const tailRecords = 1_000_000;
const inFlight = 10_000;

type Stats = Readonly<Record<string, number>>;

/** Disables automatic checkpoints. */
const manualCheckpoints = { checkpoint: { records: 2 ** 40, size: 2 ** 40, every: "30d" } } as const;

function idOf(index: number): string {
  return `timer-${String(index).padStart(14, "0")}`;
}

async function scheduleAll(kron: InstanceType<typeof Kron>, count: number): Promise<void> {
  let pending: Promise<unknown>[] = [];
  for (let i = 0; i < count; i++) {
    pending.push(kron.schedule(idOf(i), { cron: `${i % 50} ${i % 2} 1 1 *` }, () => undefined));
    if (pending.length < inFlight) continue;
    await Promise.all(pending);
    pending = [];
  }
  await Promise.all(pending);
}

/** Creates a directory with `count` timers. The clean shutdown puts them all in a snapshot. */
async function build(dataDir: string, count: number): Promise<Stats> {
  const kron = new Kron({ dataDir, ...manualCheckpoints });
  await kron.start();
  await scheduleAll(kron, count);
  const startedMs = performance.now();
  await kron.shutdown();
  return { shutdownMs: performance.now() - startedMs };
}

/** Writes a snapshot of 1,000 timers, appends `records` run records, and exits without a checkpoint. */
async function buildTail(dataDir: string, records: number): Promise<Stats> {
  const kron = new Kron({ dataDir, concurrency: 1_000, ...manualCheckpoints });
  await kron.start();
  await scheduleAll(kron, 1_000);
  await kron.checkpoint();
  for (let done = 0; done < records; done += 2_000) {
    await Promise.all(Array.from({ length: 1_000 }, (_, i) => kron.trigger(idOf(i))));
    while ((await kron.runtime()).running > 0) await nextIteration();
  }
  process.exit(0);
}

/** Measures from process start until `start()` resolves. */
async function start(dataDir: string): Promise<Stats> {
  const kron = new Kron({ dataDir, ...manualCheckpoints });
  await kron.start();
  const startMs = performance.now();
  return { startMs, timers: (await kron.runtime()).timers, rssMb: process.memoryUsage().rss / 2 ** 20 };
}

/** Measures the duration and longest stall of a checkpoint, for each of `dirtyPercents`. */
async function stall(dataDir: string, count: number): Promise<Stats> {
  const kron = new Kron({ dataDir, ...manualCheckpoints });
  await kron.start();
  await kron.checkpoint();
  const stats: Record<string, number> = {};
  for (const percent of dirtyPercents) {
    const changed = Math.round((count * percent) / 100);
    await pauseOrResume(kron, count, changed);
    await settle();
    const stalls = watchLoop();
    const startedMs = performance.now();
    if (percent === 0) await new Promise((resolve) => setTimeout(resolve, 300));
    else await kron.checkpoint();
    stats[`ms${percent}`] = performance.now() - startedMs;
    stats[`stall${percent}`] = stalls();
  }
  return stats;
}

let paused = new Set<number>();

/** Toggles `changed` timers, chosen uniformly at random. */
async function pauseOrResume(kron: InstanceType<typeof Kron>, count: number, changed: number): Promise<void> {
  const wanted = new Set<number>();
  if (changed === count) for (let i = 0; i < count; i++) wanted.add(i);
  while (wanted.size < changed) wanted.add(Math.floor(Math.random() * count));
  let pending: Promise<unknown>[] = [];
  for (const index of wanted) {
    pending.push(paused.has(index) ? kron.resume(idOf(index)) : kron.pause(idOf(index)));
    if (pending.length < inFlight) continue;
    await Promise.all(pending);
    pending = [];
  }
  await Promise.all(pending);
  paused = new Set([...paused, ...wanted].filter((index) => !(paused.has(index) && wanted.has(index))));
}

function watchLoop(): () => number {
  let longest = 0;
  let last = performance.now();
  let isOn = true;
  const tick = (): void => {
    const now = performance.now();
    longest = Math.max(longest, now - last);
    last = now;
    if (isOn) setImmediate(tick);
  };
  setImmediate(tick);
  return () => {
    isOn = false;
    return longest;
  };
}

function nextIteration(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

/** Collects garbage and lets earlier work finish, so it doesn't skew the next measurement. */
async function settle(): Promise<void> {
  globalThis.gc?.();
  for (let i = 0; i < 20; i++) await nextIteration();
}

/** The cold start baseline: starting Node.js, then reading and checksumming the snapshot files. */
async function baseline(dataDir: string): Promise<Stats> {
  const { readFileSync } = await import("node:fs");
  const nodeMs = performance.now();
  for (const name of readdirSync(dataDir)) {
    if (name.startsWith("kron.snapshot") && !name.endsWith("-lock")) crc32(readFileSync(join(dataDir, name)));
  }
  return { nodeMs, readMs: performance.now() };
}

function snapshotMb(dataDir: string): number {
  let bytes = 0;
  for (const name of readdirSync(dataDir)) {
    if (name.startsWith("kron.snapshot")) bytes += statSync(join(dataDir, name)).size;
  }
  return bytes / 2 ** 20;
}

const tasks = { build, buildTail, start, stall, baseline } as const;

function inChild(task: keyof typeof tasks, dataDir: string, count = 0): Stats {
  const args = ["--expose-gc", fileURLToPath(import.meta.url), task, dataDir, String(count)];
  const output = execFileSync(process.execPath, args, { encoding: "utf8", stdio: ["ignore", "pipe", "ignore"] });
  return output === "" ? {} : (JSON.parse(output) as Stats);
}

function times<T>(rounds: number, create: () => T): T[] {
  return Array.from({ length: rounds }, create);
}

function medianOf(runs: readonly Stats[], name: string): number {
  return median(runs.map((run) => run[name] ?? Number.NaN));
}

function main(rounds: number): void {
  const starts: string[][] = [];
  const stalls: string[][] = [];
  for (const count of sizes) {
    const dataDir = join(mkdtempSync(join(tmpdir(), "kron-bench-")), "data");
    const { shutdownMs = Number.NaN } = inChild("build", dataDir, count);
    const baselines = times(rounds, () => inChild("baseline", dataDir));
    const runs = times(rounds, () => inChild("start", dataDir));
    starts.push([
      formatNumber(count),
      formatNumber(medianOf(runs, "startMs")),
      formatNumber(medianOf(baselines, "nodeMs")),
      formatNumber(medianOf(baselines, "readMs")),
      formatNumber(medianOf(runs, "rssMb")),
      formatNumber(snapshotMb(dataDir), 1),
      formatNumber(shutdownMs),
    ]);
    const stallRuns = times(rounds, () => inChild("stall", dataDir, count));
    for (const percent of dirtyPercents) {
      stalls.push([
        formatNumber(count),
        percent === 0 ? "no checkpoint" : `${percent}%`,
        formatNumber(medianOf(stallRuns, `stall${percent}`), 1),
        percent === 0 ? "" : formatNumber(medianOf(stallRuns, `ms${percent}`)),
      ]);
    }
    rmSync(join(dataDir, ".."), { recursive: true });
  }
  const headings = [
    "timers",
    "cold start ms",
    "bare Node.js ms",
    "Node.js + read ms",
    "RSS MB",
    "snapshot MB",
    "shutdown ms",
  ];
  printTable("Cold start from a snapshot", headings, starts);
  printTable("Checkpoints", ["timers", "changed", "longest stall ms", "checkpoint ms"], stalls);
  printTail(rounds);
}

function printTail(rounds: number): void {
  const runs = times(rounds, () => {
    const dataDir = join(mkdtempSync(join(tmpdir(), "kron-bench-")), "data");
    inChild("buildTail", dataDir, tailRecords);
    const { startMs = Number.NaN } = inChild("start", dataDir);
    inChild("build", dataDir, 0);
    const { startMs: withoutMs = Number.NaN } = inChild("start", dataDir);
    rmSync(join(dataDir, ".."), { recursive: true });
    return { startMs, withoutMs };
  });
  printTable(
    "Cold start with a journal tail to replay",
    ["records", "cold start ms", "without the tail ms"],
    [[formatNumber(tailRecords), formatNumber(medianOf(runs, "startMs")), formatNumber(medianOf(runs, "withoutMs"))]],
  );
}

const [task, dataDir = "", count = "0"] = process.argv.slice(2);
if (task !== undefined && task in tasks) {
  const stats = await tasks[task as keyof typeof tasks](dataDir, Number(count));
  process.stdout.write(JSON.stringify(stats), () => process.exit(0));
} else {
  main(Number(task ?? 3));
}
