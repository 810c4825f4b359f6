/**
 * Measures what matters on a small board: RSS over bare Node.js, and the bytes written per day by 100 timers that each
 * fire once a minute, since writes wear out an SD card. The numbers in docs/operations/hardware.md come from here.
 *
 * Usage: `node dist/bench/board.js [--minutes N]`
 *
 * The timers are spread evenly over the minute. We count every 4 KiB block that each write touches, which overestimates
 * with `everysec`, where writes can share a sync. File system metadata isn't included. We don't use the kernel's
 * counter, because it counts whole folios of up to 64 KiB. The daily total is extrapolated from the measured minutes
 * and one checkpoint.
 */

import { execFileSync, fork } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import type { InternalOptions } from "../src/config/kron-options.ts";
import { Kron, type KronOptions } from "../src/index.ts";
import { nodeDisk } from "../src/journal/fs/node-disk.ts";
import type { Disk } from "../src/ports.ts";

const timers = 100;
const blockBytes = 4_096;
const minutesPerDay = 1_440;
/** Kron writes a checkpoint every ten minutes under light load. */
const checkpointsPerDay = 144;

const { values } = parseArgs({ options: { minutes: { type: "string", default: "10" }, role: { type: "string" } } });

interface Measurement {
  readonly rssBytes: number;
  readonly minuteBytes: number;
  readonly checkpointBytes: number;
}

const settings: readonly (readonly [string, KronOptions])[] = [
  ["default", {}],
  ['profile: "edge"', { profile: "edge" }],
  ['profile: "edge", durability: "everysec"', { profile: "edge", durability: "everysec" }],
];

if (values.role === undefined) await compare();
else process.send?.(await measure(settings[Number(values.role)]?.[1] ?? {}));

async function compare(): Promise<void> {
  const script = "setTimeout(() => console.log(process.memoryUsage().rss), 1000)";
  const bareBytes = Number(execFileSync(process.execPath, ["-e", script], { encoding: "utf8" }));
  console.log(`bare Node.js: ${megabytes(bareBytes)}`);
  // The processes are mostly idle, so they can run concurrently.
  const measurements = settings.map((_, role) => {
    const child = fork(fileURLToPath(import.meta.url), ["--role", String(role), "--minutes", values.minutes]);
    return new Promise<Measurement>((resolve) => child.once("message", resolve as (message: unknown) => void));
  });
  for (const [index, result] of (await Promise.all(measurements)).entries()) {
    const dayBytes = result.minuteBytes * minutesPerDay + result.checkpointBytes * checkpointsPerDay;
    console.log(
      `${settings[index]?.[0]}: ${megabytes(result.rssBytes - bareBytes)} over bare Node.js, ${megabytes(dayBytes)} written per day ` +
        `(${kilobytes(result.minuteBytes)} per minute, ${kilobytes(result.checkpointBytes)} per checkpoint)`,
    );
  }
}

async function measure(options: KronOptions): Promise<Measurement> {
  // Avoid the temporary directory, which may be a RAM disk.
  mkdirSync(".bench", { recursive: true });
  const dataDir = mkdtempSync(join(".bench", "board-"));
  const logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };
  const { disk, writtenBytes } = countingDisk();
  const kron = new Kron({ ...options, dataDir, logger, disk, ipc: true } as InternalOptions);
  await kron.start();
  const startMs = Date.now() + 3_000;
  for (let number = 0; number < timers; number++) {
    const anchor = new Date(startMs + (number * 60_000) / timers);
    await kron.schedule(`timer-${number}`, { cron: everyMinuteAt(anchor), overlap: "skip" }, ignore);
  }
  await kron.checkpoint();
  await sleep(startMs - Date.now());
  const before = writtenBytes();
  const minutes = Number(values.minutes);
  await sleep(minutes * 60_000);
  const after = writtenBytes();
  const rssBytes = process.memoryUsage().rss;
  await kron.checkpoint();
  const checkpointBytes = writtenBytes() - after;
  await kron.shutdown();
  rmSync(dataDir, { recursive: true });
  return { rssBytes, minuteBytes: (after - before) / minutes, checkpointBytes };
}

/** Returns a cron expression that fires once a minute, on the same second as `at`. */
function everyMinuteAt(at: Date): string {
  return `${at.getUTCSeconds()} * * * * *`;
}

/** Wraps the real disk to count bytes written, rounded up to whole blocks. */
function countingDisk(): { readonly disk: Disk; readonly writtenBytes: () => number } {
  let blocks = 0;
  const disk: Disk = {
    ...nodeDisk,
    write(file, from, position) {
      const written = nodeDisk.write(file, from, position);
      blocks += Math.ceil((position + written) / blockBytes) - Math.floor(position / blockBytes);
      return written;
    },
  };
  return { disk, writtenBytes: () => blocks * blockBytes };
}

function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, Math.max(0, ms)));
}

function megabytes(bytes: number): string {
  return `${(bytes / 1e6).toFixed(1)} MB`;
}

function kilobytes(bytes: number): string {
  return `${(bytes / 1e3).toFixed(0)} kB`;
}

function ignore(): void {
  // Intentionally empty, so that we measure only Kron's overhead.
}
