/**
 * Finds out whether LMDB works here, by writing a small file with it and reading that back. The platform's name is not
 * enough.
 */

import { execFile } from "node:child_process";
import { messageOf } from "../core/errors.ts";
import { quietly, removeIfThere } from "../journal/files.ts";
import type { Disk } from "../ports.ts";
import { leaveDeletedFolder, ownFile } from "../system/own-file.ts";
import { checkLmdbFile } from "./lmdb-check.ts";
import { appendPut, type BatchChunk, type LmdbResult } from "./lmdb-job.ts";
import { bundled, makeEmptyFile, runLmdb, withLockFile } from "./lmdb-write.ts";
import { isDiskTrouble, lmdbFailure, writeError } from "./problems.ts";
import { nextPath, snapshotPath } from "./snapshot-files.ts";

/** Maximum time of a probe. On the slowest machines a process takes a few seconds to start. */
const probeMsMax = 60_000;

/**
 * Why LMDB does not work in `directory`; undefined if it does. Its binary must load, the file system must let it map a
 * file, and this code must be able to read the result. On 32-bit machines it cannot.
 *
 * If LMDB cannot map a file, it ends the process with a segmentation fault. So the first trial in a directory has a
 * process of its own.
 *
 * Rejects with `KRON_DISK_FULL` or `KRON_SNAPSHOT_FAILED` if the disk prevents the trial.
 */
export async function probeLmdb(directory: string, disk: Disk): Promise<string | undefined> {
  const target = snapshotPath(directory, "lmdb");
  const path = nextPath(target);
  try {
    makeEmptyFile(disk, path);
    const result = await withLockFile(disk, path, () => (disk.exists(target) ? runProbe(path) : spawnProbe(path)));
    if (result.kind === "unavailable") return result.reason;
    if (result.kind === "done") return whyUnreadable(disk, path);
    if (isDiskTrouble(result)) throw lmdbFailure(path, result);
    return result.message;
  } catch (error) {
    throw writeError(path, error);
  } finally {
    quietly(() => removeIfThere(disk, path));
  }
}

/** Writes one value to the empty LMDB file at `path`, whose lock file is there. */
export function runProbe(path: string): Promise<LmdbResult> {
  const chunks: BatchChunk[] = [];
  appendPut(chunks, Uint8Array.of(1), Uint8Array.of(1));
  return runLmdb(path, chunks);
}

/** Runs the probe in a process of its own. If that crashes, LMDB does not work. */
async function spawnProbe(path: string): Promise<LmdbResult> {
  const script = ownFile("./lmdb-probe-process.js", () => import.meta.url);
  if (script === undefined) return bundled;
  leaveDeletedFolder();
  return new Promise((resolve) => {
    execFile(process.execPath, [script, path], { timeout: probeMsMax, encoding: "utf8" }, (error, stdout) => {
      const said = error === null ? stdout.trim().split("\n").at(-1) : undefined;
      if (said?.startsWith("{")) resolve(JSON.parse(said) as LmdbResult);
      else {
        const end = error?.signal ?? error?.code ?? "no result";
        resolve({ kind: "unavailable", reason: `a trial of it ended with ${end}` });
      }
    });
  });
}

function whyUnreadable(disk: Disk, path: string): string | undefined {
  try {
    checkLmdbFile(disk, path);
    return undefined;
  } catch (error) {
    return messageOf(error);
  }
}
