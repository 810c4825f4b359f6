/** The thread behind `kron.backup`. It backs up a directory to a file, restores that as a copy, and exits. */

import { parentPort, workerData } from "node:worker_threads";
import { errorBody } from "../../ipc/protocol.ts";
import type { Progress } from "../../ports.ts";
import { isKronError, KronError } from "../../primitives/errors.ts";
import { backUpDirectory, openBackup } from "../backup.ts";
import { restoreDirectory } from "../restore.ts";

export interface BackupJob {
  readonly dataDir: string;
  /** Where to put the backup file, which the caller removes. */
  readonly file: string;
  /** The data directory to create. */
  readonly copy: string;
}

/** The thread's only message. Any error but a `KronError` is thrown instead. */
export interface BackupReport {
  readonly failure?: ReturnType<typeof errorBody>;
}

const progress: Progress = { begin: () => undefined, add: () => undefined };

async function backUp({ dataDir, file, copy }: BackupJob): Promise<BackupReport> {
  await backUpDirectory(dataDir, file, { progress, withUncommitted: false });

  const backup = await openBackup(file, progress);
  await restoreDirectory(backup, copy, progress).finally(backup.close);
  return {};
}

function toReport(error: unknown): BackupReport {
  if (!isKronError(error)) throw error;
  if (error.details?.isIncomplete !== true) return { failure: errorBody(error) };

  // The original hint names a flag, which this caller doesn't have.
  const hint = "Run `kron doctor`, and keep your previous backup. To back up the rest, run `kron backup --accept-loss`";
  return { failure: errorBody(new KronError(error.code, error.message, { hint, details: error.details })) };
}

parentPort?.postMessage(await backUp(workerData as BackupJob).catch(toReport));
