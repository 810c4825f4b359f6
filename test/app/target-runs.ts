/** Helpers for running module, command and HTTP targets end to end. */

import * as assert from "uvu/assert";
import type { DeclaredTimerOptions, HistoryEntry, Kron, KronOptions } from "../../src/index.ts";
import { kron as commandLine } from "../bin/command-line.ts";
import { createKron, freshDirectory, nextRun } from "../support/runtimes.ts";

/** Runs `body` with a started instance, then asserts that `kron doctor` finds no problems. */
export async function withKron(
  options: KronOptions,
  body: (kron: Kron, dataDir: string) => Promise<void>,
): Promise<void> {
  const dataDir = freshDirectory();
  const kron = createKron({ dataDir, ...options });
  await kron.start();
  try {
    await body(kron, dataDir);
  } finally {
    await kron.shutdown();
  }
  const { exitCode, stdout } = commandLine(["doctor", "--data-dir", dataDir]);
  assert.is(exitCode, 0, stdout);
}

/** Schedules a job to run immediately, and returns its history entry once it has finished. */
export async function outcomeOf(kron: Kron, id: string, options: object): Promise<HistoryEntry> {
  const finished = Promise.race(["RUN_SUCCEEDED", "RUN_DEAD", "RUN_CANCELLED"].map((type) => nextRun(kron, type)));
  await kron.schedule(id, { after: 0, retry: { maxAttempts: 1 }, ...options } as DeclaredTimerOptions);
  await finished;
  const [entry] = await kron.timers.history(id);
  if (entry === undefined) throw new Error("The run is missing from the history");
  return entry;
}
