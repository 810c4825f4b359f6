import { execFileSync } from "node:child_process";
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { startCluster, waitUntilHealthy } from "../cluster.ts";
import type { Workload } from "../workload.ts";

/** Long enough for startup activity to die down, and for V8 to shrink its heaps. */
const settleMs = 15_000;
const idleMs = 10_000;

export const workload: Workload = {
  name: "idle-cluster",
  title: "An idle cluster",
  description: "Three apps with `new Kron({ cluster })` sit idle for 10 seconds. Each node is one sample.",
  columns: {
    memory: { title: "Memory above Node.js alone", unit: "MB" },
    files: { title: "Files written", unit: "" },
  },
  rows: { node: "Each node" },
  maxRounds: 1,
  budgetSeconds: 30,
  async measure(_, { directory, scale }) {
    const script = "setTimeout(() => console.log(process.memoryUsage().rss / 2 ** 20), 500)";
    const bareMb = Number(execFileSync(process.execPath, ["--input-type=module", "-e", script]));

    const nodes = await startCluster(directory);
    await waitUntilHealthy(nodes);
    await sleep(settleMs * scale);
    const sinceMs = Date.now();
    await sleep(idleMs * scale);
    const samples = nodes.map(({ app, options: { dataDir } }) => ({
      memory: Number(execFileSync("ps", ["-o", "rss=", "-p", `${app.pid}`])) / 1_024 - bareMb,
      files: readdirSync(dataDir, { recursive: true, encoding: "utf8" }).filter(
        (name) => statSync(join(dataDir, name)).mtimeMs >= sinceMs,
      ).length,
    }));

    await Promise.all(nodes.map(({ app }) => app.kill()));
    return samples;
  },
};
