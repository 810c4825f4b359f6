/** This file is both the workload and the app that it restarts. */

import { spawnSync } from "node:child_process";
import { writeSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { fill } from "../peers/peer.ts";
import { embeddedRows, openPeer } from "../peers/peers.ts";
import { type Context, rssMb, type Sample, type Workload } from "../workload.ts";

const script = fileURLToPath(import.meta.url);

export const workload: Workload = {
  name: "restart",
  title: "A restart with 100 MB waiting",
  description: `An app enqueues 50,000 jobs with 2 KB payloads, and gets \`kill -9\` right away. The time is from launching it again until the first handler
starts, with the files in the page cache. Memory is the RSS at that point.`,
  columns: { first: { title: "Time to the first job", unit: "ms" }, memory: { title: "Memory", unit: "MB" } },
  rows: embeddedRows,
  async measure(row, context) {
    runApp("fill", row, context);
    return runApp("work", row, context);
  },
};

function runApp(step: "fill" | "work", row: string, context: Context): Sample {
  const input = JSON.stringify({ step, row, context, launchedAtMs: Date.now() });
  const { signal, stdout, stderr } = spawnSync(process.execPath, [script, input], { encoding: "utf8" });
  if (signal !== "SIGKILL") throw new Error(`The app failed to ${step}: ${stderr}`);
  return JSON.parse(stdout.trim().split("\n").at(-1) ?? "");
}

function reportAndCrash(sample: Sample): void {
  writeSync(1, `\n${JSON.stringify(sample)}\n`);
  process.kill(process.pid, "SIGKILL");
}

if (process.argv[1] === script) {
  const { step, row, context, launchedAtMs } = JSON.parse(process.argv[2] ?? "");
  const peer = await openPeer(row, context);
  if (step === "fill") {
    await fill(peer, 50_000 * context.scale, { kilobytes: 2 });
    reportAndCrash({});
  } else {
    await peer.work(async () => reportAndCrash({ first: Date.now() - launchedAtMs, memory: rssMb() }));
  }
}
