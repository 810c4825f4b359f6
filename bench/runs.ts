/**
 * Measures the throughput of no-op callbacks with `durability: "always"`, at 1, 64, and 4,096 runs in flight. The timers are always due.
 * The baseline is a bare log that writes the same number of records per run.
 *
 * Usage: `node dist/bench/runs.js [seconds] [rounds]`
 */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Kron } from "../src/index.ts";
import { nodeDisk } from "../src/journal/fs/node-disk.ts";
import type { Disk } from "../src/ports.ts";
import { measureBareLog, measureSyncLatenciesUs } from "./support/baseline.ts";
import { formatNumber, median, printTable, quantile } from "./support/stats.ts";

const seconds = Number(process.argv[2] ?? 2);
const rounds = Number(process.argv[3] ?? 3);

interface Result {
  readonly runsPerSecond: number;
  readonly bytesPerRun: number;
  /** Two baselines at two records per run: writing just the bytes, and encoding each record first. */
  readonly diskRunsPerSecond: number;
  readonly baselineRunsPerSecond: number;
  readonly cycleP50Us: number;
  readonly baselineP50Us: number;
}

async function measure(inFlight: number): Promise<Result> {
  const directory = mkdtempSync(join(tmpdir(), "kron-bench-"));
  const written = { bytes: 0 };
  const kron = new Kron({ dataDir: join(directory, "data"), concurrency: inFlight, disk: countingDisk(written) });
  await kron.start();
  const timers = inFlight === 1 ? 64 : 20_000;
  let count = 0;
  const callback = (): void => {
    count += 1;
  };
  const scheduled = [];
  for (let i = 0; i < timers; i++) scheduled.push(kron.schedule(`timer-${i}`, { every: 10 }, callback));
  await Promise.all(scheduled);
  await wait(500);
  const bytesBefore = written.bytes;
  const countBefore = count;
  const startMs = performance.now();
  await wait(seconds * 1_000);
  const runsPerSecond = ((count - countBefore) * 1_000) / (performance.now() - startMs);
  const runs = count - countBefore;
  const bytesPerRun = (written.bytes - bytesBefore) / runs;
  const cycles = inFlight === 1 ? await cycleUs(kron) : [];
  await kron.shutdown({ drain: 1_000 });
  // Each batch holds the starts of half the runs in flight and the results of the other half.
  const batchBytes = Math.max(64, Math.round((bytesPerRun / 2) * inFlight));
  const baseline = await measureSyncLatenciesUs(directory, batchBytes, 1_000);
  const baselineRunsPerSecond = (await measureBareLog(directory, inFlight, 1_000)) / 2;
  rmSync(directory, { recursive: true });
  const meanUs = baseline.reduce((sum, us) => sum + us, 0) / baseline.length;
  return {
    runsPerSecond,
    bytesPerRun,
    diskRunsPerSecond: (inFlight * 1e6) / meanUs / 2,
    baselineRunsPerSecond,
    cycleP50Us: median(cycles),
    baselineP50Us: quantile(baseline, 0.5),
  };
}

/**
 * Returns the microseconds between consecutive durable results with one run in flight. That covers the start record, the callback, and the
 * result record.
 */
async function cycleUs(kron: Kron): Promise<number[]> {
  const cycles: number[] = [];
  let last = 0;
  kron.on("run", (event) => {
    if (event.type !== "RUN_SUCCEEDED") return;
    const now = performance.now();
    if (last > 0) cycles.push((now - last) * 1_000);
    last = now;
  });
  await wait(2_000);
  kron.removeAllListeners("run");
  return cycles;
}

/** Wraps the real disk to count the bytes of journal batches. Skips the zeros written to preallocate segments. */
function countingDisk(written: { bytes: number }): Disk {
  return {
    ...nodeDisk,
    write(file, from, position) {
      const count = nodeDisk.write(file, from, position);
      if (from[0] !== 0) written.bytes += count;
      return count;
    },
  };
}

function wait(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

const rows: string[][] = [];
for (const inFlight of [1, 64, 4_096]) {
  const results: Result[] = [];
  for (let round = 0; round < rounds; round++) results.push(await measure(inFlight));
  const rate = median(results.map((result) => result.runsPerSecond));
  const baseline = median(results.map((result) => result.baselineRunsPerSecond));
  const cycle = median(results.map((result) => result.cycleP50Us));
  const baselineUs = median(results.map((result) => result.baselineP50Us));
  rows.push([
    formatNumber(inFlight),
    formatNumber(rate),
    formatNumber(median(results.map((result) => result.diskRunsPerSecond))),
    formatNumber(baseline),
    `${formatNumber((100 * rate) / baseline)}%`,
    formatNumber(median(results.map((result) => result.bytesPerRun))),
    inFlight === 1
      ? `${formatNumber(cycle)} µs (${formatNumber(cycle / baselineUs, 1)} × ${formatNumber(baselineUs)} µs)`
      : "",
  ]);
}
printTable(
  "Durable runs",
  [
    "in flight",
    "runs/s",
    "raw writes, runs/s",
    "baseline (bare log), runs/s",
    "vs. baseline",
    "bytes/run",
    "p50 from start to durable result (× write + fdatasync)",
  ],
  rows,
);
