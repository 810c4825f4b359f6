/**
 * Measures disk use over a long run with default retention: directory size, bytes written per run, and the throughput cost of checkpoints.
 *
 * Usage: `node dist/bench/disk.js [runs] [rounds]`
 */

import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Kron, type KronOptions } from "../src/index.ts";
import { formatNumber, median, printTable } from "./support/stats.ts";

const targetRuns = Number(process.argv[2] ?? 10_000_000);
const rounds = Number(process.argv[3] ?? 3);
/** `timers` is for the directory size measurement, and `busyTimers` for throughput. */
const timers = 1_000;
const busyTimers = [5_000, 20_000];
const inFlight = 4_096;
const rateSeconds = 12;
const noCheckpoints = { checkpoint: { records: 2 ** 40, size: 2 ** 40, every: "30d" } } as const;

interface Workload {
  readonly kron: Kron;
  readonly directory: string;
  readonly done: () => number;
  end(): Promise<void>;
}

/** Starts a runtime whose timers are due again 10 ms after each run finishes. */
async function startWorkload(timers: number, options: KronOptions): Promise<Workload> {
  const directory = mkdtempSync(join(tmpdir(), "kron-bench-"));
  const kron = new Kron({ dataDir: join(directory, "data"), concurrency: inFlight, ...options });
  await kron.start();
  let count = 0;
  const callback = (): void => {
    count += 1;
  };
  const scheduled = [];
  for (let i = 0; i < timers; i++) scheduled.push(kron.schedule(`timer-${i}`, { every: 10 }, callback));
  await Promise.all(scheduled);
  return {
    kron,
    directory,
    done: () => count,
    async end() {
      await kron.shutdown({ drain: 5_000 });
      rmSync(directory, { recursive: true });
    },
  };
}

function directoryMb(path: string): number {
  let bytes = 0;
  // A segment may be deleted between the listing and the stat.
  for (const name of readdirSync(path)) bytes += statSync(join(path, name), { throwIfNoEntry: false })?.size ?? 0;
  return bytes / 2 ** 20;
}

/** Returns the bytes this process has written according to the kernel, or NaN without /proc. */
function writtenBytes(): number {
  try {
    const counted = /^wchar: (\d+)$/m.exec(readFileSync("/proc/self/io", "latin1"));
    return Number(counted?.[1] ?? Number.NaN);
  } catch {
    return Number.NaN;
  }
}

function wait(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

async function steadyState(): Promise<void> {
  const workload = await startWorkload(timers, {});
  const rows: string[][] = [];
  const startedMs = performance.now();
  const step = targetRuns / 10;
  let written = writtenBytes();
  let before = 0;
  for (let goal = step; goal <= targetRuns; goal += step) {
    while (workload.done() < goal) await wait(20);
    const bytes = writtenBytes();
    const perRun = (bytes - written) / (workload.done() - before);
    rows.push([formatNumber(goal), formatNumber(directoryMb(join(workload.directory, "data"))), formatNumber(perRun)]);
    written = bytes;
    before = workload.done();
  }
  await workload.end();
  console.log(`\n${formatNumber((targetRuns * 1_000) / (performance.now() - startedMs))} runs/s`);
  printTable(`Data directory with ${timers} timers`, ["runs", "directory MB", "bytes written/run"], rows);
}

interface Rate {
  readonly perSecond: number;
  /** Includes all threads. Less sensitive to background load than `perSecond`. */
  readonly cpuUsPerRun: number;
}

async function rate(timers: number, options: KronOptions): Promise<Rate> {
  const workload = await startWorkload(timers, options);
  await wait(1_000);
  const before = workload.done();
  const startedMs = performance.now();
  const cpu = process.cpuUsage();
  await wait(rateSeconds * 1_000);
  const { user, system } = process.cpuUsage(cpu);
  const runs = workload.done() - before;
  const perSecond = (runs * 1_000) / (performance.now() - startedMs);
  await workload.end();
  return { perSecond, cpuUsPerRun: (user + system) / runs };
}

/** Alternates between checkpoints off and on, so background noise affects both equally. */
async function rates(timers: number): Promise<void> {
  const on: Rate[] = [];
  const off: Rate[] = [];
  for (let round = 0; round < rounds; round++) {
    off.push(await rate(timers, noCheckpoints));
    on.push(await rate(timers, {}));
  }
  const row = (name: string, digits: number, of: (rate: Rate) => number): string[] => {
    const [offs, ons] = [median(off.map(of)), median(on.map(of))];
    const percentages = on.map((each, i) => (100 * of(each)) / of(off[i] as Rate));
    const range = `${formatNumber(Math.min(...percentages))} to ${formatNumber(Math.max(...percentages))}%`;
    return [
      name,
      formatNumber(offs, digits),
      formatNumber(ons, digits),
      `${formatNumber((100 * ons) / offs)}%`,
      `${formatNumber(median(percentages))}%`,
      range,
    ];
  };
  printTable(
    `Checkpoint overhead with ${formatNumber(timers)} timers (goal: 90% of the throughput without checkpoints)`,
    ["", "off", "on", "on ÷ off", "median of pairs", "range of pairs"],
    [row("runs/s", 0, ({ perSecond }) => perSecond), row("CPU µs/run", 2, ({ cpuUsPerRun }) => cpuUsPerRun)],
  );
}

for (const timers of busyTimers) await rates(timers);
await steadyState();
