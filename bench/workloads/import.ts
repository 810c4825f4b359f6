import { execFileSync } from "node:child_process";
import { loaderOf } from "../peers/peers.ts";
import type { Workload } from "../workload.ts";

const app = `const startMs = performance.now();
  await import(process.argv[1]);
  console.log(JSON.stringify({ time: performance.now() - startMs, memory: process.memoryUsage().rss / 2 ** 20 }));`;

export const workload: Workload = {
  name: "import",
  title: "Importing",
  description:
    "A new process imports the package. Kron only loads its engine in `start()`, which the next table includes.",
  columns: { time: { title: "Time", unit: "ms" }, memory: { title: "Memory", unit: "MB" } },
  rows: { kron: "Kron", bullmq: "BullMQ" },
  async measure(row) {
    const entry = row === "kron" ? import.meta.resolve("kron-scheduler") : loaderOf(row).resolve(row);
    const args = ["--input-type=module", "-e", app, entry];
    return Array.from({ length: 5 }, () => JSON.parse(execFileSync(process.execPath, args, { encoding: "utf8" })));
  },
};
