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

type ScheduleFor = (n: number) => { cron: string } | { every: string };

const timezone = "America/New_York";
const signupDate = (n: number): Date => new Date(Date.UTC(2025, 0, 1 + (n % 365), 9));
const mixed: ScheduleFor = (n) => (n % 2 === 0 ? { every: "5h" } : { cron: `${n % 60} 3 1 1 *` });
const monthlyCount = 100_000;
const monthly: Readonly<Record<string, ScheduleFor>> = {
  cron: (n) => ({ cron: `0 9 ${signupDate(n).getUTCDate()} * *`, timezone }),
  calendar: (n) => ({ every: "1mo", starts: signupDate(n).toISOString().slice(0, 16), timezone }),
};

export const workload: Workload = {
  name: "startup",
  title: "Startup and memory",
  description: `An app restarts with a data directory full of recurring timers, half of them cron. Startup is the time from launching Node.js until
\`start()\` resolves, with the files in the page cache. Memory is the RSS shortly afterward. Monthly timers are due at 09:00 on a year's
signup dates.`,
  columns: {
    start: { title: "Startup", unit: "ms" },
    memory: { title: "Memory", unit: "MB" },
  },
  rows: {
    0: "Node.js alone",
    ...Object.fromEntries([10, 100_000].map((count) => [count, `${formatNumber(count)} timers`])),
    cron: `${formatNumber(monthlyCount)} monthly timers, as cron`,
    calendar: `${formatNumber(monthlyCount)} monthly timers, as calendar intervals`,
  },
  async measure(row, { directory, scale }) {
    const dataDir = join(directory, "data");
    const count = (row in monthly ? monthlyCount : Number(row)) * scale;
    if (count > 0) await createTimers(dataDir, count, monthly[row] ?? mixed);
    const args = ["--input-type=module", "-e", count > 0 ? app : report, dataDir];
    const start = (): Sample => JSON.parse(execFileSync(process.execPath, args, { encoding: "utf8" }));
    return Array.from({ length: Math.ceil(sampleCount * scale) }, start);
  },
};

async function createTimers(dataDir: string, count: number, scheduleFor: ScheduleFor): Promise<void> {
  const kron = new Kron({ dataDir });
  await kron.start();
  const schedule = (n: number): Promise<unknown> => kron.schedule(`timer:${n}`, { ...scheduleFor(n), task: "work" });
  for (let first = 0; first < count; first += 5_000)
    await Promise.all(Array.from({ length: Math.min(5_000, count - first) }, (_, i) => schedule(first + i)));
  await kron.shutdown();
}
