/**
 * Measures the terminal UI:
 *
 * - Time to first render, compared with bare Node.js in a terminal.
 * - CPU use of each view, with 101,000 timers and 10,000 runs per second.
 * - A saturated runtime's throughput with and without the UI attached.
 *
 * Usage: `node dist/bench/tui.js [seconds] [pairs]`. Pass 0 seconds to run only the last part. Needs tmux, and takes about two minutes.
 */

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { Kron } from "../src/index.ts";
import { hasTmux, Terminal } from "../test/tui/tmux.ts";
import { formatNumber, median, printTable, quantile } from "./support/stats.ts";

/** The unit of CPU times in /proc (USER_HZ). */
const ticksPerSecond = 100;
const noop = (): void => undefined;
const logger = { debug: noop, info: noop, warn: noop, error: noop };

const wait = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

/** Runs in a child process. Prints its run count, time, and CPU time for each line on stdin. */
async function runtime(directory: string, timers: number, everyMs: number, idle: number): Promise<void> {
  // Disable checkpoints. They would happen about every two seconds, and skew some samples but not others.
  const checkpoint = { records: 2 ** 40, size: 2 ** 40, every: "30d" } as const;
  const kron = new Kron({ dataDir: directory, logger, concurrency: 4_096, durability: "everysec", checkpoint });
  let count = 0;
  const callback = (): void => {
    count += 1;
  };
  await kron.start();
  const scheduled = [];
  const options = { every: everyMs, overlap: "skip" } as const;
  for (let i = 0; i < timers; i++) scheduled.push(kron.schedule(`busy-${i}`, options, callback));
  for (let i = 0; i < idle; i++) scheduled.push(kron.schedule(`idle-${i}`, { every: "5h" }, callback));
  await Promise.all(scheduled);
  createInterface(process.stdin).on("line", () => {
    const { user, system } = process.cpuUsage();
    process.stdout.write(`${count} ${performance.now()} ${user + system}\n`);
  });
  process.stdin.on("end", () => process.exit(0));
  process.stdout.write("ready\n");
}

/** A runtime's throughput over one sample. */
interface Throughput {
  readonly runsPerSecond: number;
  /** CPU time. */
  readonly microsecondsPerRun: number;
}

/** Controls a child process that runs `runtime`. */
class BusyRuntime {
  readonly #child: ChildProcess;
  readonly #lines: AsyncIterator<string>;

  constructor(directory: string, timers: number, everyMs: number, idle: number) {
    const args = [directory, timers, everyMs, idle].map(String);
    this.#child = spawn(process.execPath, [fileURLToPath(import.meta.url), "runtime", ...args], {
      stdio: ["pipe", "pipe", "inherit"],
    });
    const { stdout } = this.#child;
    if (stdout === null) throw new Error("The child process has no stdout");
    this.#lines = createInterface(stdout)[Symbol.asyncIterator]();
  }

  async ready(): Promise<void> {
    await this.#lines.next();
  }

  /** Measures throughput for `seconds`. */
  async measure(seconds: number): Promise<Throughput> {
    const [before, fromMs, fromUs] = await this.#count();
    await wait(seconds * 1_000);
    const [after, toMs, toUs] = await this.#count();
    const runs = after - before;
    return { runsPerSecond: (runs * 1_000) / (toMs - fromMs), microsecondsPerRun: (toUs - fromUs) / runs };
  }

  async end(): Promise<void> {
    this.#child.stdin?.end();
    await once(this.#child, "exit");
  }

  async #count(): Promise<[count: number, ms: number, cpuUs: number]> {
    this.#child.stdin?.write("?\n");
    const { value } = await this.#lines.next();
    const [count = 0, ms = 0, cpuUs = 0] = String(value).split(" ").map(Number);
    return [count, ms, cpuUs];
  }
}

/** Returns a process's total CPU time. */
function cpuSeconds(pid: number): number {
  const stat = readFileSync(`/proc/${pid}/stat`, "latin1");
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return (Number(fields[11]) + Number(fields[12])) / ticksPerSecond;
}

/** Returns the time from launching a terminal, shell, and program until `text` appears on screen. */
async function firstScreenMs(text: string, args: readonly string[], program?: readonly string[]): Promise<number> {
  const startMs = performance.now();
  const terminal = new Terminal(args, { columns: 160, rows: 50, ...(program && { program }) });
  while (!terminal.screen.includes(text)) await wait(2);
  const tookMs = performance.now() - startMs;
  terminal.close();
  return tookMs;
}

async function cpuPercent(
  terminal: Terminal,
  busy: BusyRuntime,
  seconds: number,
): Promise<[cpu: number, runs: number]> {
  const { pid } = terminal;
  const before = cpuSeconds(pid);
  const { runsPerSecond } = await busy.measure(seconds);
  return [((cpuSeconds(pid) - before) * 100) / seconds, runsPerSecond];
}

async function steady(directory: string, seconds: number): Promise<void> {
  const busy = new BusyRuntime(directory, 1_000, 100, 100_000);
  await busy.ready();
  await wait(2_000);
  const bare: number[] = [];
  const first: number[] = [];
  for (let i = 0; i < 5; i++) {
    bare.push(await firstScreenMs("bare", ["--print", "'bare'"], [process.execPath]));
    first.push(await firstScreenMs("scheduled", ["tui", "--data-dir", directory]));
  }
  printTable(
    "Time to first render with 101,000 timers",
    ["bare Node.js, ms", "kron tui, ms"],
    [[bare, first].map((ms) => formatNumber(median(ms)))],
  );
  const terminal = new Terminal(["tui", "--data-dir", directory], { columns: 160, rows: 50 });
  await terminal.shows(/scheduled/);
  await wait(3_000);
  const rows: string[][] = [];
  for (const [key, name] of [
    ["1", "overview"],
    ["2", "timers"],
    ["3", "timeline"],
    ["4", "runs"],
    ["6", "events"],
  ] as const) {
    terminal.press(key);
    await wait(1_000);
    const [cpu, runs] = await cpuPercent(terminal, busy, seconds);
    rows.push([`CPU, ${name}`, `${formatNumber(cpu, 1)}%`, `${formatNumber(runs)} runs/s`]);
  }
  terminal.close();
  await busy.end();
  printTable("Terminal UI with 101,000 timers and a target of 10,000 runs/s", ["metric", "value", "throughput"], rows);
}

/**
 * Alternates between attached and detached. Machine speed drifts, so each attached sample is compared with the mean of its two neighbors.
 */
async function pairs(directory: string, seconds: number, count: number): Promise<void> {
  const busy = new BusyRuntime(directory, 20_000, 10, 0);
  await busy.ready();
  await wait(2_000);
  const rates: number[] = [];
  const rateRatios: number[] = [];
  const costRatios: number[] = [];
  let before = await busy.measure(seconds);
  for (let i = 0; i < count; i++) {
    const terminal = new Terminal(["tui", "--data-dir", directory], { columns: 160, rows: 50 });
    await terminal.shows(/scheduled/);
    await wait(500);
    const attached = await busy.measure(seconds);
    terminal.close();
    await wait(500);
    const after = await busy.measure(seconds);
    rateRatios.push((2 * attached.runsPerSecond) / (before.runsPerSecond + after.runsPerSecond));
    costRatios.push((2 * attached.microsecondsPerRun) / (before.microsecondsPerRun + after.microsecondsPerRun));
    rates.push(after.runsPerSecond);
    before = after;
  }
  await busy.end();
  const row = (name: string, ratios: readonly number[]): string[] => [
    name,
    ...[0.5, 0.25, 0.75].map((share) => formatNumber(quantile(ratios, share), 3)),
  ];
  printTable(
    `Saturated runtime (${formatNumber(median(rates))} runs/s) with and without the terminal UI, ${count} pairs of ${seconds} s`,
    ["attached ÷ detached", "median", "p25", "p75"],
    [row("runs/s", rateRatios), row("CPU/run", costRatios)],
  );
}

async function main(): Promise<void> {
  const [first, directory = "", timers, everyMs, idle] = process.argv.slice(2);
  if (first === "runtime") {
    await runtime(directory, Number(timers), Number(everyMs), Number(idle));
    return;
  }
  if (!hasTmux()) {
    console.log("skipped: tmux is not installed");
    return;
  }
  const seconds = Number(first ?? 4);
  const root = mkdtempSync(join(tmpdir(), "kron-bench-"));
  if (seconds > 0) await steady(join(root, "steady"), seconds);
  await pairs(join(root, "pairs"), 1, Number(directory || 40));
  rmSync(root, { recursive: true });
}

await main();
