/** Runs the LMDB verifier on many damaged copies of a file, then uses the accepted ones in a child process. */

import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { verifyLmdb } from "../../src/snapshot/backends/lmdb-verify.ts";
import { type Content, createFile, damage, readBytes, seededRoll } from "./damage.ts";
import { createTempDirectory } from "./rigs.ts";

/** The results of a trial. */
export interface TrialReport {
  readonly rejected: number;
  readonly accepted: number;
  /** How the child process failed, if it did. */
  readonly failure: string | undefined;
}

/**
 * Generates a file from `seed` and verifies up to `tries` damaged copies, stopping once `maxAccepted` have been
 * accepted.
 */
export async function runDamageTrial(seed: number, tries: number, maxAccepted: number): Promise<TrialReport> {
  const { directory, dispose } = createTempDirectory();
  try {
    const roll = seededRoll(seed);
    const path = join(directory, "base");
    const content = await createFile(path, seed, 2 + roll(8));
    const bytes = readBytes(path);
    const job: Record<string, [string, number][]> = {};
    let rejected = 0;
    for (let index = 0; index < tries && Object.keys(job).length < maxAccepted; index += 1) {
      const name = `${index}.snapshot`;
      const damaged = damage(bytes, roll);
      writeFileSync(join(directory, "tried"), damaged);
      if (await isAccepted(join(directory, "tried"))) {
        writeFileSync(join(directory, name), damaged);
        job[name] = entriesOf(content);
      } else rejected += 1;
    }
    writeFileSync(join(directory, "job.json"), JSON.stringify(job));
    return { rejected, accepted: Object.keys(job).length, failure: runChild(directory) };
  } finally {
    dispose();
  }
}

async function isAccepted(path: string): Promise<boolean> {
  try {
    await verifyLmdb(nodeDisk, path);
    return true;
  } catch (error) {
    if (isKronError(error, "KRON_SNAPSHOT_CORRUPT")) return false;
    throw error;
  }
}

function entriesOf(content: Content): [string, number][] {
  return [...content];
}

function runChild(directory: string): string | undefined {
  const child = fileURLToPath(new URL("./damage-child.js", import.meta.url));
  const { status, signal, stdout, stderr } = spawnSync(process.execPath, [child, directory], { encoding: "utf8" });
  const last = stdout.trimEnd().split("\n").at(-1);
  if (status === 0 && last === "done") return undefined;
  return `${signal ?? `exit ${status}`} at ${last}: ${stderr.slice(-1500)}`;
}
