/**
 * LMDB trusts its files, so a damaged one can crash whichever process reads it. We let a child process read the whole
 * file first.
 *
 * We check the header ourselves. After that, only a child that has opened the file can declare it damaged. If the child
 * fails in any other way, the error is `KRON_SNAPSHOT_FAILED`, which never causes a snapshot to be quarantined.
 */

import type { Disk } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { checkExecutable } from "../../system/process/executable.ts";
import { bundledHint, packageFile } from "../../system/process/package-files.ts";
import { bundledReason, corruptError, readError } from "../errors.ts";
import { type Database, loadLmdb, openDatabase } from "./lmdb-database.ts";
import { readHeader, validateHeader } from "./lmdb-header.ts";
import { createLockFile, runChild, withLockFile } from "./lmdb-write.ts";

/** The verifier's progress. If `opened` is its last report, it died while reading. */
export type VerifierReport =
  { readonly kind: "opened" | "intact" } | { readonly kind: "unavailable" | "damaged"; readonly reason: string };

/** Enough for gigabytes on an SD card. */
const verifyTimeoutMs = 600_000;
/** These come from an operator, the OOM killer or our own timeout, and say nothing about the file. */
const externalSignals: readonly unknown[] = ["SIGKILL", "SIGTERM", "SIGINT", "SIGHUP", "SIGQUIT", "SIGXCPU"];

/**
 * Checks the file at `path`, which nobody else may have open with LMDB. Errors name `originalPath`, in case it's a
 * copy. Rejects with `KRON_SNAPSHOT_CORRUPT`, `KRON_SNAPSHOT_FAILED`, or `KRON_DISK_FULL` if there's no room for the
 * lock file.
 */
export async function verifyLmdb(disk: Disk, path: string, originalPath = path): Promise<void> {
  validateHeader(originalPath, readHeader(disk, path));
  const script = verifierPath(originalPath);
  const { report, exit } = await withLockFile(disk, path, () =>
    runChild<VerifierReport>(script, path, verifyTimeoutMs),
  );

  if (report?.kind === "intact") return;
  if (report?.kind === "damaged") throw corruptError(originalPath, `Damaged data (${report.reason})`);
  if (report?.kind === "unavailable") throw unavailableError(originalPath, report.reason);
  if (report === undefined || externalSignals.includes(exit)) {
    throw unavailableError(originalPath, `the verifier process exited with ${exit}`);
  }
  throw corruptError(originalPath, `Damaged data (LMDB crashed with ${exit})`);
}

/**
 * Maps a file that has passed `verifyLmdb` into this process. The caller closes it. Throws `KRON_SNAPSHOT_FAILED` or
 * `KRON_DISK_FULL`.
 */
export function openVerified(disk: Disk, path: string): Database {
  const lmdb = loadLmdb(verifierPath(path));
  if (typeof lmdb === "string") throw unavailableError(path, lmdb);

  const removeLockFile = createLockFile(disk, path);
  try {
    return openDatabase(lmdb, path, { readOnly: true });
  } catch (error) {
    throw readError(path, error);
  } finally {
    removeLockFile();
  }
}

function verifierPath(snapshotPath: string): string {
  const problem = checkExecutable();
  if (problem !== undefined) throw unavailableError(snapshotPath, problem);

  const script = packageFile("./lmdb-verify-process.js", () => import.meta.url);
  if (script === undefined) throw unavailableError(snapshotPath, bundledReason);
  return script;
}

function unavailableError(path: string, reason: string): KronError {
  const remedy =
    reason === bundledReason
      ? bundledHint
      : "If LMDB can't run here, run `kron backup` on a machine where it can, and restore that backup";
  return new KronError("KRON_SNAPSHOT_FAILED", `Cannot read ${path} with LMDB: ${reason}`, {
    hint: `The file is unchanged. ${remedy}`,
    details: { path },
  });
}
