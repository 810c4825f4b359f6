import { readFileSync } from "node:fs";
import { join } from "node:path";
import { monitorEventLoopDelay } from "node:perf_hooks";
import { Kron } from "kron-scheduler";
import { timeMs, type Workload } from "../workload.ts";

const jobCounts: Readonly<Record<string, number>> = { edge: 100, hundredThousand: 100_000, million: 1_000_000 };
const customerJobs = 10;

export const workload: Workload = {
  name: "erasure",
  title: "Erasing a customer",
  description: `A customer's ten finished jobs are removed, and \`kron.checkpoint()\` erases them. The stall is the event loop's longest delay.
Writes are the process's own, and need Linux.`,
  columns: {
    erase: { title: "Time", unit: "ms" },
    stall: { title: "Longest stall", unit: "ms" },
    written: { title: "Written, in KiB", unit: "" },
  },
  rows: {
    edge: "100 finished jobs, on the edge profile",
    hundredThousand: "100,000 finished jobs",
    million: "1,000,000 finished jobs",
  },
  async measure(row, { directory, scale }) {
    await using kron = new Kron({ dataDir: join(directory, "data"), profile: row === "edge" ? "edge" : "standard" });
    kron.task("work", () => undefined);
    await kron.start();

    const count = Math.max(100, (jobCounts[row] ?? 0) * scale);
    for (let first = 0; first < count; first += 1_000) {
      const jobs = Array.from({ length: Math.min(1_000, count - first) }, (_, i) => ({
        task: "work",
        payload: { order: first + i },
        ...(first + i < customerJobs && { group: "customer" }),
      }));
      await (await kron.enqueueMany(jobs)).at(-1)?.result();
    }
    await kron.checkpoint();
    await kron.jobs.removeMany({ group: "customer" });

    const delay = monitorEventLoopDelay({ resolution: 1 });
    const beforeBytes = writtenBytes();
    delay.enable();
    const erase = await timeMs(() => kron.checkpoint());
    delay.disable();
    return { erase, stall: delay.max / 1e6, written: (writtenBytes() - beforeBytes) / 1_024 };
  },
};

function writtenBytes(): number {
  return process.platform === "linux" ? Number(/wchar: (\d+)/.exec(readFileSync("/proc/self/io", "utf8"))?.[1]) : 0;
}
