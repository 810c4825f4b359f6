/** `npm run bench`: runs the benchmarks listed here, one after another. Takes about 40 minutes. */

import { spawnSync } from "node:child_process";
import { arch, cpus, release, totalmem } from "node:os";
import { fileURLToPath } from "node:url";

const benches = [
  "journal",
  "runs",
  "schedule",
  "pool",
  "queues",
  "due",
  "idle",
  "board",
  "memory",
  "snapshot",
  "history",
  "history-size",
  "disk",
  "ipc",
  "http",
  "worker",
  "tui",
  "ui",
  "cli",
  "cron",
  "due-queue",
  "tombstones",
  "raft-core",
  "raft",
  "cluster",
  "failover",
  "embedded-cluster",
  "behind",
  "access",
  "options",
];

/** These call `gc()` in their own process. The other memory benchmarks pass `--expose-gc` to their child processes. */
const needsGc = new Set(["cron", "queues", "tombstones"]);

const model = cpus()[0]?.model ?? "unknown processor";
const memoryGb = Math.round(totalmem() / 2 ** 30);
console.log(`${cpus().length} × ${model}, ${memoryGb} GB, Linux ${release()} ${arch()}, Node ${process.version}`);
for (const name of benches) {
  console.log(`\n## bench/${name}.ts`);
  const path = fileURLToPath(new URL(`./${name}.js`, import.meta.url));
  const args = needsGc.has(name) ? ["--expose-gc", path] : [path];
  const { status } = spawnSync(process.execPath, args, { stdio: "inherit" });
  if (status !== 0) process.exitCode = 1;
}
