/** Fills a data directory once, for all of the rows of a size. This file is both the script and the function that runs it. */

import { execFileSync } from "node:child_process";
import { existsSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { Kron } from "kron-scheduler";
import { until } from "../../scripts/harness/deadline.ts";
import type { Context } from "../workload.ts";
import { handle, inBatches, itemOf, jobOf, type Payload, type Size, tasks } from "./data-set.ts";

export const kronOptions = { logger: false, history: { size: "2GB" } } as const;

const script = fileURLToPath(import.meta.url);

/** Returns a data directory that no row may change. */
export function filledDirectory({ directory, sharedDirectory = directory }: Context, size: Size): string {
  const path = join(sharedDirectory, `queries-${size.finishedCount}-${size.lineCount}`);
  if (existsSync(path)) return path;

  // In another process, so that its memory and compiled code don't affect a measurement.
  rmSync(`${path}.new`, { recursive: true, force: true });
  execFileSync(process.execPath, [script, `${path}.new`, JSON.stringify(size)]);
  renameSync(`${path}.new`, path);
  return path;
}

/** Returns a copy that a row may change. */
export function copyFilledDirectory(context: Context, size: Size): string {
  const path = join(context.directory, "data");
  execFileSync("cp", ["-Rp", filledDirectory(context, size), path]);
  return path;
}

async function fill(dataDir: string, size: Size): Promise<void> {
  const options = { ...kronOptions, dataDir, durability: "everysec" } as const;
  const worker = new Kron(options);
  let startedCount = 0;
  let onStarted = (): void => undefined;
  for (const task of tasks) {
    worker.task<Payload>(task, { retry: false }, ({ payload }) => {
      startedCount += 1;
      onStarted();
      return handle(payload);
    });
  }

  await worker.start();
  await inBatches(size.finishedCount, async (numbers) => {
    await worker.enqueueMany(numbers.map((number) => jobOf("done", number, size)));
    await new Promise<void>((resolve) => {
      onStarted = () => (startedCount >= (numbers[0] as number) ? resolve() : undefined);
      onStarted();
    });
  });
  await until(() => startedCount === size.finishedCount, "the jobs to finish");
  await worker.shutdown();

  // Without handlers, the rest of the jobs wait.
  const producer = new Kron(options);
  await producer.start();
  await inBatches(size.waitingCount, (numbers) =>
    producer.enqueueMany(numbers.map((number) => jobOf("waiting", number, size))),
  );
  await inBatches(size.timerCount, (numbers) =>
    Promise.all(numbers.map((number) => producer.schedule(`digest:${number}`, itemOf(number)))),
  );
  await producer.checkpoint();
  await producer.shutdown();
}

if (process.argv[1] === script) await fill(process.argv[2] as string, JSON.parse(process.argv[3] as string));
