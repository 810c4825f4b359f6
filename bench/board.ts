/**
 * Measures what matters on a small board, for docs/operations/hardware.md. Each app has an ext4 volume of its own, so
 * this needs Linux and root.
 *
 * Usage: `node dist/bench/board.js [wear] [backlog] [drain] [--minutes N]`
 *
 * - `wear` is what a quiet app with some history writes, by the device's counter, so it includes the file system's
 *   overhead. It runs in real time, for at least four checkpoint intervals: below 40 minutes, they're shortened to fit.
 *   Kron may postpone all those checkpoints, but only for a day, so we add a forced one per day.
 * - `backlog` is how much a small volume accepts.
 * - `drain` is the peak RSS of an app that restarts after a crash, and drains a large backlog.
 */

import { execFileSync, fork } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { basename, join } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { LoopVolume } from "../scripts/harness/loop-volume.ts";
import type { KronOptions } from "../src/index.ts";
import type { Step } from "./board-app.ts";

const edge: KronOptions = { profile: "edge" };
const payloadBytes = 2_000;
const smallVolumeMiB = 256;
const largeVolumeMiB = 2_048;
const earlierJobs = 1_500;
const drainBytes = 100e6;
const minIntervals = 4;
const defaultIntervalMinutes = 10;

const loadLabels = { jobs: "One 2 KB job", timers: "100 timers" };
const wearCases: readonly (readonly [keyof typeof loadLabels, string, KronOptions])[] = [
  ["jobs", "Defaults", {}],
  ["jobs", "Edge", edge],
  ["timers", "Defaults", {}],
  ["timers", "Edge", edge],
  ["timers", 'Edge, `"everysec"`', { ...edge, durability: "everysec" }],
];

const { values, positionals } = parseArgs({
  options: { minutes: { type: "string", default: "60" } },
  allowPositionals: true,
});

for (const [name, report] of Object.entries({ backlog: reportBacklog, drain: reportDrain, wear: reportWear }))
  if (positionals.length === 0 || positionals.includes(name)) await report();

async function reportBacklog(): Promise<void> {
  await using volume = createVolume(smallVolumeMiB);
  await using app = startApp(volume, edge);

  const count = await app.run({ kind: "enqueue", payloadBytes });
  console.log(`Backlog on ${smallVolumeMiB} MiB: ${count} jobs, with ${megabytes(count * payloadBytes)} of payloads`);
}

async function reportDrain(): Promise<void> {
  await using volume = createVolume(largeVolumeMiB);
  const fill = async (): Promise<number> => {
    await using producer = startApp(volume, edge);
    return await producer.run({ kind: "enqueue", payloadBytes, maxCount: drainBytes / payloadBytes });
  };
  const count = await fill();

  await using worker = startApp(volume, edge);
  await worker.run({ kind: "drain", count });
  const peakMiB = Math.round((await worker.run({ kind: "peakRss" })) / 2 ** 20);
  console.log(`Peak RSS while draining ${megabytes(count * payloadBytes)}: ${peakMiB} MiB`);
}

async function reportWear(): Promise<void> {
  const script = "setTimeout(() => console.log(process.memoryUsage().rss), 1000)";
  const bareBytes = Number(execFileSync(process.execPath, ["-e", script], { encoding: "utf8" }));

  // The apps are mostly idle, so they can run concurrently.
  const rows = wearCases.map(async ([load, label, options]) => {
    const { rssBytes, hourBytes } = await measureWear(load, options);
    return `| ${loadLabels[load]} | ${label} | ${megabytes(rssBytes - bareBytes)} | ${megabytes(hourBytes)} |`;
  });

  console.log("| Every minute | Options | Memory above bare Node.js | Written per hour |\n| --- | --- | --: | --: |");
  console.log((await Promise.all(rows)).join("\n"));
}

async function measureWear(load: keyof typeof loadLabels, options: KronOptions) {
  await using volume = createVolume(smallVolumeMiB);
  await createHistory(volume, options);

  const minutes = Number(values.minutes);
  const everySeconds = Math.floor(60 * Math.min(defaultIntervalMinutes, minutes / minIntervals));
  await using app = startApp(volume, { ...options, checkpoint: { every: `${everySeconds}s` } });
  if (load === "timers") await app.run({ kind: "schedule", count: 100 });
  await app.run({ kind: "checkpoint" });

  const startBytes = readWrittenBytes(volume);
  await app.run(load === "jobs" ? { kind: "trickle", minutes, payloadBytes } : { kind: "wait", minutes });
  const endBytes = readWrittenBytes(volume);
  const rssBytes = await app.run({ kind: "rss" });

  await app.run({ kind: "checkpoint" });
  const checkpointBytes = readWrittenBytes(volume) - endBytes;
  return { rssBytes, hourBytes: ((endBytes - startBytes) * 60) / minutes + checkpointBytes / 24 };
}

async function createHistory(volume: LoopVolume, options: KronOptions): Promise<void> {
  await using app = startApp(volume, options);
  const count = await app.run({ kind: "enqueue", payloadBytes, maxCount: earlierJobs });
  await app.run({ kind: "drain", count });
  await app.run({ kind: "checkpoint" });
}

/** Starts `board-app.ts`. Disposing of it kills the process. */
function startApp(volume: LoopVolume, options: KronOptions) {
  const script = fileURLToPath(new URL("board-app.js", import.meta.url));
  const child = fork(script, [JSON.stringify({ ...options, dataDir: join(volume.path, "data") })]);
  const exited = once(child, "exit");

  return {
    async run(step: Step): Promise<number> {
      child.send(step);
      const reply = await Promise.race([once(child, "message"), exited.then(() => undefined)]);
      if (reply === undefined) throw new Error(`The app exited during ${step.kind}`);
      return reply[0];
    },

    async [Symbol.asyncDispose](): Promise<void> {
      child.kill("SIGKILL");
      await exited;
    },
  };
}

function createVolume(mebibytes: number): LoopVolume & AsyncDisposable {
  const volume = new LoopVolume(mebibytes);
  return Object.assign(volume, { [Symbol.asyncDispose]: () => volume.remove() });
}

/** Flushes the file system, and reads the device's counter. See the kernel's `Documentation/block/stat.rst`. */
function readWrittenBytes({ path }: LoopVolume): number {
  execFileSync("sync", ["--file-system", path]);

  const device = basename(execFileSync("findmnt", ["-no", "SOURCE", path], { encoding: "utf8" }).trim());
  const fields = readFileSync(`/sys/block/${device}/stat`, "utf8").trim().split(/\s+/);
  return 512 * Number(fields[6]);
}

function megabytes(bytes: number): string {
  return `${(bytes / 1e6).toFixed(1)} MB`;
}
