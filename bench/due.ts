/**
 * Measures start latency for 10,000 timers due at the same instant, 10,000 due within one second, and a single timer in an idle process.
 *
 * Usage: `node dist/bench/due.js [rounds]`
 *
 * The first burst in a process runs before the JIT has warmed up, so it's reported separately.
 */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Kron } from "../src/index.ts";
import { measureSyncLatenciesUs } from "./support/baseline.ts";
import { formatNumber, median, printTable, quantile } from "./support/stats.ts";

const rounds = Number(process.argv[2] ?? 5);
const burst = 10_000;
const singles = 200;
const spreadMs = 1_000;

interface Burst {
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly allDoneMs: number;
  readonly ranOnce: boolean;
}

/** Measures from the due time until the callback is called, which includes syncing the start record. */
async function measureBurst(kron: Kron, name: string, withinMs: number): Promise<Burst> {
  const startMs = Date.now() + 1_000;
  const lateness: number[] = [];
  const ran = new Map<string, number>();
  const scheduled = [];
  for (let i = 0; i < burst; i++) {
    const dueMs = startMs + Math.floor((i * withinMs) / burst);
    const callback = ({ timerId }: { timerId: string }): void => {
      lateness.push(Date.now() - dueMs);
      ran.set(timerId, (ran.get(timerId) ?? 0) + 1);
    };
    scheduled.push(kron.schedule(`${name}-${i}`, { at: dueMs }, callback));
  }
  await Promise.all(scheduled);
  await wait(startMs + withinMs + 1_000 - Date.now());
  const finished = (await kron.list()).filter((timer) => timer.id.startsWith(name));
  return {
    p50Ms: quantile(lateness, 0.5),
    p99Ms: quantile(lateness, 0.99),
    allDoneMs: Math.max(...finished.map((timer) => timer.lastFinishedAtMs ?? Number.NaN)) - startMs - withinMs,
    ranOnce: ran.size === burst && [...ran.values()].every((count) => count === 1),
  };
}

async function measureSingle(directory: string): Promise<number[]> {
  const kron = new Kron({ dataDir: directory });
  await kron.start();
  const lateness: number[] = [];
  for (let i = 0; i < singles; i++) {
    const dueMs = Date.now() + 50;
    await new Promise<void>((resolve) => {
      void kron.schedule(`single-${i}`, { at: dueMs }, () => {
        lateness.push(performance.timeOrigin + performance.now() - dueMs);
        resolve();
      });
    });
  }
  await kron.shutdown();
  return lateness;
}

function wait(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

function row(name: string, bursts: readonly Burst[]): string[] {
  return [
    name,
    `${formatNumber(median(bursts.map((result) => result.p50Ms)))} ms`,
    `${formatNumber(median(bursts.map((result) => result.p99Ms)))} ms`,
    `${formatNumber(median(bursts.map((result) => result.allDoneMs)))} ms`,
    bursts.every((result) => result.ranOnce) ? "yes" : "NO",
  ];
}

const root = mkdtempSync(join(tmpdir(), "kron-bench-"));
const kron = new Kron({ dataDir: join(root, "bursts"), concurrency: burst });
await kron.start();
const first = await measureBurst(kron, "first", 0);
const later: Burst[] = [];
for (let round = 0; round < rounds; round++) later.push(await measureBurst(kron, `later-${round}`, 0));
const spread: Burst[] = [];
for (let round = 0; round < rounds; round++) spread.push(await measureBurst(kron, `spread-${round}`, spreadMs));
await kron.shutdown();
const single = await measureSingle(join(root, "single"));
const baseline = await measureSyncLatenciesUs(root, 512, 2_000);
rmSync(root, { recursive: true });
printTable(
  "Start latency with 10,000 timers and 10,000 slots",
  ["", "p50", "p99", "all finished", "each ran once"],
  [
    row("same instant, first burst", [first]),
    row("same instant, later bursts", later),
    row("within one second", spread),
  ],
);
printTable(
  `Start latency of one timer in an idle process, ${singles} samples`,
  ["p50", "p99", "baseline: write + fdatasync p50", "p99"],
  [
    [
      `${formatNumber(quantile(single, 0.5), 1)} ms`,
      `${formatNumber(quantile(single, 0.99), 1)} ms`,
      `${formatNumber(quantile(baseline, 0.5) / 1_000, 1)} ms`,
      `${formatNumber(quantile(baseline, 0.99) / 1_000, 1)} ms`,
    ],
  ],
);
