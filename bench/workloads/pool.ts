import { writeFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { monitorEventLoopDelay } from "node:perf_hooks";
import { Kron } from "kron-scheduler";
import { Piscina } from "piscina";
import { timeMs, type Workload } from "../workload.ts";

/** Runs `count` jobs, and resolves once they've all finished. */
type RunJobs = (count: number) => Promise<unknown>;

const threads = Math.min(4, availableParallelism());
const source = `import { pbkdf2Sync } from "node:crypto";
export default () => pbkdf2Sync("password", "salt", 100_000, 32, "sha512").toString("hex");`;

export const workload: Workload = {
  name: "pool",
  title: "CPU-bound jobs",
  description: `Each job hashes a password with 100,000 rounds of PBKDF2, with one thread or process per core, up to 4. After a warm-up, we time
100 jobs per thread, from enqueuing them to having their results. Event loop delay is measured in the app's main thread.`,
  columns: { rate: { title: "Jobs", unit: "/s" }, delay: { title: "Event loop delay, p99", unit: "ms" } },
  rows: { thread: "A task with a `module`", process: 'With `isolate: "process"`', piscina: "piscina without Kron" },
  maxRounds: 3,
  budgetSeconds: 50,
  async measure(row, { directory, scale }) {
    const module = join(directory, "hash.mjs");
    writeFileSync(module, source);
    const runJobs =
      row === "thread" || row === "process" ? await startKron(module, row, directory) : startPiscina(module);
    await runJobs(Math.ceil(10 * scale) * threads);

    const count = Math.ceil(100 * scale) * threads;
    const delays = monitorEventLoopDelay({ resolution: 1 });
    delays.enable();
    const durationMs = await timeMs(() => runJobs(count));
    return { rate: (count * 1_000) / durationMs, delay: delays.percentile(99) / 1e6 };
  },
};

async function startKron(module: string, isolate: "thread" | "process", directory: string): Promise<RunJobs> {
  const kron = new Kron({ dataDir: join(directory, "data"), threads });
  const task = kron.task("hash", { module, isolate });
  await kron.start();

  return async (count) => {
    const jobs = await task.enqueueMany(Array.from({ length: count }, () => ({ payload: undefined })));
    await Promise.all(jobs.map((job) => job.result()));
  };
}

function startPiscina(filename: string): RunJobs {
  const piscina = new Piscina({ filename, minThreads: threads, maxThreads: threads });
  return (count) => Promise.all(Array.from({ length: count }, () => piscina.run(null)));
}
