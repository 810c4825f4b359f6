import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { Kron } from "kron-scheduler";
import { formatNumber } from "../stats.ts";
import { type Sample, sampleCount, type Workload } from "../workload.ts";

const report = `const start = performance.now();
  await new Promise((resolve) => setTimeout(resolve, 200));
  console.log(JSON.stringify({ start, memory: process.memoryUsage().rss / 2 ** 20 }));`;
const app = `const { Kron } = await import(${JSON.stringify(import.meta.resolve("kron-scheduler"))});
  const kron = new Kron({ dataDir: process.argv[1] });
  kron.task("work", () => {});
  await kron.start();
  ${report}
  await kron.shutdown();`;

export const workload: Workload = {
  name: "startup",
  title: "Startup and memory",
  description: `An app restarts with a data directory full of recurring timers, half of them cron. Startup is the time from launching Node.js until
\`start()\` resolves, with the files in the page cache. Memory is the RSS shortly afterward.`,
  columns: {
    start: { title: "Startup", unit: "ms" },
    memory: { title: "Memory", unit: "MB" },
  },
  rows: {
    0: "Node.js alone",
    ...Object.fromEntries([10, 100_000].map((count) => [count, `${formatNumber(count)} timers`])),
  },
  async measure(row, { directory, scale }) {
    const dataDir = join(directory, "data");
    const count = Number(row) * scale;
    if (count > 0) await createTimers(dataDir, count);
    const args = ["--input-type=module", "-e", count > 0 ? app : report, dataDir];
    const start = (): Sample => JSON.parse(execFileSync(process.execPath, args, { encoding: "utf8" }));
    return Array.from({ length: Math.ceil(sampleCount * scale) }, start);
  },
};

async function createTimers(dataDir: string, count: number): Promise<void> {
  const kron = new Kron({ dataDir });
  await kron.start();
  const schedule = (n: number): Promise<unknown> =>
    kron.schedule(`timer:${n}`, { task: "work", ...(n % 2 === 0 ? { every: "5h" } : { cron: `${n % 60} 3 1 1 *` }) });
  for (let first = 0; first < count; first += 5_000)
    await Promise.all(Array.from({ length: Math.min(5_000, count - first) }, (_, i) => schedule(first + i)));
  await kron.shutdown();
}
