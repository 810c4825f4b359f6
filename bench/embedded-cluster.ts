/**
 * Measures three apps with `new Kron({ cluster })` on this machine: memory and disk writes while idle, and how long `enqueue()` on a
 * follower takes right after the leader is killed or suspended. To its peers, a suspended leader looks like a board that has lost power.
 *
 * Usage: `node dist/bench/embedded-cluster.js [samples] [idle seconds] [profile]`
 */

import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { type AppProcess, EmbeddedLab } from "../test/cluster/embedded-lab.ts";
import { waitMs } from "../test/cluster/server-cluster.ts";
import { formatNumber, median, printTable } from "./support/stats.ts";

/** Long enough for startup activity to die down, and for V8 to shrink its heaps. */
const settleMs = 15_000;

function rssMb({ child }: AppProcess): number {
  return Number(/^VmRSS:\s+(\d+)/m.exec(readFileSync(`/proc/${child?.pid}/status`, "utf8"))?.[1]) / 1_024;
}

function bareRssMb(): number {
  const script = "setTimeout(() => console.log(process.memoryUsage().rss / 2 ** 20), 500)";
  return Number(execFileSync(process.execPath, ["--input-type=module", "-e", script], { encoding: "utf8" }));
}

function countFilesModified({ dataDir }: AppProcess, sinceMs: number): number {
  const names = readdirSync(dataDir, { recursive: true, encoding: "utf8" });
  return names.filter((name) => statSync(join(dataDir, name)).mtimeMs >= sinceMs).length;
}

async function measureFailover(lab: EmbeddedLab, fault: "killed" | "suspended"): Promise<number> {
  const { leader, others } = await lab.roles();
  const startMs = performance.now();
  if (fault === "killed") await leader.stop();
  else leader.child?.kill("SIGSTOP");
  await Promise.all(others.map((app) => app.call("enqueue")));
  const tookMs = performance.now() - startMs;
  if (fault === "killed") await lab.restart([leader]);
  else leader.child?.kill("SIGCONT");
  await lab.waitUntilHealthy();
  return tookMs;
}

const [samples = "10", idleSeconds = "30", only] = process.argv.slice(2);
const bareMb = bareRssMb();
const idleRows: string[][] = [];
const failoverRows: string[][] = [];
for (const profile of ["standard", "edge"] as const) {
  if (only !== undefined && only !== profile) continue;
  const lab = await EmbeddedLab.start({ profile });
  await lab.checkProgress();
  const { leader, others } = await lab.roles();
  await waitMs(settleMs);
  const idleSinceMs = Date.now();
  await waitMs(Number(idleSeconds) * 1_000);
  const modified = lab.apps.reduce((sum, app) => sum + countFilesModified(app, idleSinceMs), 0);
  idleRows.push([
    profile,
    ...[leader, ...others].map((app) => `+${formatNumber(rssMb(app) - bareMb)} MB`),
    String(modified),
  ]);
  for (const fault of ["killed", "suspended"] as const) {
    const tookMs: number[] = [];
    while (tookMs.length < Number(samples)) tookMs.push(await measureFailover(lab, fault));
    failoverRows.push([
      profile,
      fault,
      ...[median(tookMs), Math.max(...tookMs)].map((ms) => `${formatNumber(ms / 1_000, 2)} s`),
    ]);
  }
  await lab.close();
}
printTable(
  `Idle for ${idleSeconds} s: RSS over bare Node.js (${formatNumber(bareMb)} MB)`,
  ["profile", "leader", "follower", "follower", "files written"],
  idleRows,
);
printTable(`Failover time, ${samples} samples`, ["profile", "leader", "median", "max"], failoverRows);
