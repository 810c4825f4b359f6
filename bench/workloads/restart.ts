/** This file is both the workload and the app that it restarts. */

import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { fill } from "../peers/peer.ts";
import { embeddedRows, openPeer } from "../peers/peers.ts";
import { createBatches } from "../store-worker.ts";
import { type Context, rssMb, type Sample, type Workload } from "../workload.ts";

const script = fileURLToPath(import.meta.url);

export const workload: Workload = {
  name: "restart",
  title: "A restart with a backlog",
  description: `An app enqueues 50,000 jobs with 2 KB payloads, and gets \`kill -9\` right away. The time is from launching it again until the first handler
starts, with the files in the page cache. Memory is the RSS at that point.

On Linux, Kron also restarts with 25,000 jobs that each have 20 KB of random text. We count the bytes that pass through its read and write calls.`,
  columns: {
    first: { title: "Time to the first job", unit: "ms", table: "100 MB" },
    memory: { title: "Memory", unit: "MB", table: "100 MB" },
    largeFirst: { title: "Time to the first job", unit: "ms", table: "500 MB" },
    largeIo: { title: "Read and written", unit: "MB", table: "500 MB" },
  },
  rows: embeddedRows,
  async measure(row, context) {
    runApp("fill", row, context);
    const sample = runApp("work", row, context);
    if (row !== "kron" || process.platform !== "linux") return sample;

    const large = { ...context, directory: mkdtempSync(join(context.directory, "large-")) };
    runApp("fillLarge", row, large);
    return { ...sample, ...runApp("workLarge", row, large) };
  },
};

function runApp(step: "fill" | "work" | "fillLarge" | "workLarge", row: string, context: Context): Sample {
  const input = JSON.stringify({ step, row, context, launchedAtMs: Date.now() });
  const { signal, stdout, stderr } = spawnSync(process.execPath, [script, input], { encoding: "utf8" });
  if (signal !== "SIGKILL") throw new Error(`The app failed to ${step}: ${stderr}`);
  return JSON.parse(stdout.trim().split("\n").at(-1) ?? "");
}

function reportAndCrash(sample: Sample): void {
  writeSync(1, `\n${JSON.stringify(sample)}\n`);
  process.kill(process.pid, "SIGKILL");
}

function readIoMb(): number {
  const counters = readFileSync("/proc/self/io", "utf8").matchAll(/^[rw]char: (\d+)/gm);
  return [...counters].reduce((sum, [, bytes]) => sum + Number(bytes), 0) / 2 ** 20;
}

if (process.argv[1] === script) {
  const { step, row, context, launchedAtMs } = JSON.parse(process.argv[2] ?? "");
  const peer = await openPeer(row, context);
  if (step === "fill") {
    await fill(peer, 50_000 * context.scale, { kilobytes: 2 });
    reportAndCrash({});
  } else if (step === "fillLarge") {
    for (const batch of createBatches(25_000 * context.scale, 20_000)) await peer.addMany(batch);
    reportAndCrash({});
  } else if (step === "workLarge") {
    await peer.work(async () => reportAndCrash({ largeFirst: Date.now() - launchedAtMs, largeIo: readIoMb() }));
  } else {
    await peer.work(async () => reportAndCrash({ first: Date.now() - launchedAtMs, memory: rssMb() }));
  }
}
