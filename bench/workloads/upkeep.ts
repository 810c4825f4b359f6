import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { Kron } from "kron-scheduler";
import { internalsOf } from "../../src/app/kron-internals.ts";
import { confirmedFilter, type RemovalFilter, removalChange } from "../../src/contract/text/removal-text.ts";
import { expectAtLeast, longestStallMs } from "../queries/calls.ts";
import { type Size, tasks } from "../queries/data-set.ts";
import { copyFilledDirectory, kronOptions } from "../queries/fill.ts";
import { formatNumber } from "../stats.ts";
import { rssMb, type Sample, timeMs, type Workload } from "../workload.ts";

const copies = "Backups and copies";
const removals = "Removing from the dashboard";

const app = `const { Kron } = await import(${JSON.stringify(import.meta.resolve("kron-scheduler"))});
  const kron = new Kron(JSON.parse(process.argv[1]));
  await kron.start();
  await kron.jobs.count({ state: "completed" });
  console.log(performance.now());
  await kron.shutdown();`;

export const workload: Workload = {
  name: "upkeep",
  title: "Backups, copies, and removals",
  description: `Half of the jobs are finished, and half are waiting, over ten tasks. Payloads are 2 KB.

- **A start** is the time from launching Node.js until the app has counted its completed jobs. The copy is made with \`cp\`, and its second start is a normal one.
- **\`kron.backup\`** runs in the app. Its memory is the most that it adds to the RSS, and the stall is on the app's main thread.
- **A removal** makes the dashboard's calls: one to list what it would remove, and two to confirm it. The text matches two jobs. A task has a tenth of the completed ones.`,
  columns: {
    start: { title: "A normal start", unit: "ms", table: copies },
    copyStart: { title: "A copy's first start", unit: "ms", table: copies },
    backup: { title: "`kron.backup`", unit: "ms", table: copies },
    backupMemory: { title: "Its memory", unit: "MB", table: copies },
    backupStall: { title: "Its longest stall", unit: "ms", table: copies },
    textPreview: { title: "List a text's matches", unit: "ms", table: removals },
    textConfirm: { title: "Remove those", unit: "ms", table: removals },
    taskPreview: { title: "List a task's completed jobs", unit: "ms", table: removals },
    taskConfirm: { title: "Remove these", unit: "ms", table: removals },
  },
  rows: Object.fromEntries([10_000, 100_000].map((count) => [count, `${formatNumber(count)} jobs`])),
  async measure(row, context) {
    const half = (Number(row) * context.scale) / 2;
    const size: Size = { finishedCount: half, waitingCount: half, timerCount: 0, lineCount: 21 };
    const options = { ...kronOptions, dataDir: copyFilledDirectory(context, size) };
    // Otherwise, Kron's first syncs would wait for the copy's writes.
    execFileSync("sync");

    const args = ["--input-type=module", "-e", app, JSON.stringify(options)];
    const timeStart = () => Number(execFileSync(process.execPath, args, { encoding: "utf8" }));
    const starts = { copyStart: timeStart(), start: timeStart() };

    const kron = new Kron(options);
    await kron.start();
    const backup = await measureBackup(kron, join(context.directory, "backup"));
    const text = await measureRemoval(kron, { query: "user77@example.org" }, 2);
    const task = await measureRemoval(kron, { queue: tasks[0], state: ["completed"] }, 0.09 * half);

    return {
      ...starts,
      ...backup,
      textPreview: text.previewMs,
      textConfirm: text.confirmMs,
      taskPreview: task.previewMs,
      taskConfirm: task.confirmMs,
    };
  },
};

async function measureBackup(kron: Kron, path: string): Promise<Sample> {
  // This waits for what a start leaves to the background.
  await kron.queues();
  const beforeMb = rssMb();
  let peakMb = beforeMb;
  const interval = setInterval(() => {
    peakMb = Math.max(peakMb, rssMb());
  }, 20);

  const startMs = performance.now();
  const backupStall = await longestStallMs(() => kron.backup(path));
  clearInterval(interval);
  return { backup: performance.now() - startMs, backupMemory: peakMb - beforeMb, backupStall };
}

async function measureRemoval(kron: Kron, filter: RemovalFilter, minCount: number) {
  const { execute } = internalsOf(kron);
  const startMs = performance.now();
  const confirmed = confirmedFilter(filter, await execute("job.removal", filter, null));
  const previewMs = performance.now() - startMs;

  const confirmMs = await timeMs(async () => {
    await execute("job.removal", confirmed, null);
    expectAtLeast((await execute("job.change", removalChange(confirmed), null)).changedCount, minCount);
  });
  return { previewMs, confirmMs };
}
