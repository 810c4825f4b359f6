/** Times the calls through `kron`, including its startup. */

import { execFile } from "node:child_process";
import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { startReplica } from "../replica.ts";
import type { Context } from "../workload.ts";
import type { Samples } from "./calls.ts";
import type { Size } from "./data-set.ts";
import { copyFilledDirectory, filledDirectory, kronOptions } from "./fill.ts";

export function runKron(...args: readonly string[]): Promise<unknown> {
  return promisify(execFile)(process.execPath, [repositoryPath("dist/lib/kron.js"), ...args], { maxBuffer: 1 << 28 });
}

/** Returns a backup of the data set, which it only makes if no earlier row has. */
export async function filledBackup(context: Context, size: Size): Promise<string> {
  const dataDir = filledDirectory(context, size);
  if (!existsSync(`${dataDir}.kron`)) await runKron("backup", `${dataDir}.kron`, "--data-dir", dataDir);
  return `${dataDir}.kron`;
}

export async function timeCliCalls(samples: Samples, size: Size, context: Context): Promise<void> {
  const filled = filledDirectory(context, size);
  const restored = join(context.directory, "restored");
  rmSync(`${filled}.kron`, { force: true });

  await samples.once("doctor", () => runKron("doctor", "--data-dir", filled));
  await samples.once("backup", () => filledBackup(context, size));
  await samples.once("restore", () => runKron("restore", `${filled}.kron`, "--data-dir", restored));
  rmSync(restored, { recursive: true });

  const dataDir = copyFilledDirectory(context, size);
  await startReplica({ ...kronOptions, dataDir });
  const kron = (command: string, ...args: readonly string[]) =>
    runKron(...command.split(" "), ...args, "--data-dir", dataDir);
  await kron("queue list");

  await samples.once("firstPage", () => kron("job list --state waiting"));
  await samples.repeat("page", () => kron("job list --state waiting"));
  await samples.once("firstCount", () => kron("job count --state completed"));
  await samples.repeat("countByState", () => kron("job count --state completed"));
  await samples.repeat("countByTask", (round) => kron(`job count --task task-${round}`));

  await samples.repeat("customer", (round) => kron(`job list --state completed --group customer-${round}`));
  await samples.repeat("deadByGroup", () => kron("job count --state dead --by group"));
  await samples.repeat("errorSearch", () => kron("job list --error", "mailbox 1000"));
  await samples.once("textSearch", () => kron("job list --text user77@example.org"));

  await samples.once("retry", () => kron("job retry --state dead"));
  await samples.once("clear", () => kron("queue clear task-0 --yes"));
  await samples.once("remove", () => kron("job remove --task task-0 --state completed --yes"));
}
