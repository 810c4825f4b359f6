/**
 * Implements `kron.backup`: a backup followed by a restore, which turns it into a data directory. Both only read the
 * live directory's files, so any process that shares it can do this. They run in a thread, because they block for as
 * long as a snapshot takes to copy.
 */

import { once } from "node:events";
import { existsSync, mkdirSync, readdirSync, realpathSync, rmdirSync } from "node:fs";
import { basename, dirname, join, resolve, sep } from "node:path";
import type { Calls } from "../../app/calls.ts";
import type { Lifecycle } from "../../app/lifecycle.ts";
import { optionError, parseDataDir } from "../../core/options/option-parser.ts";
import { voteName } from "../../disk/files.ts";
import { nodeDisk } from "../../disk/node-disk.ts";
import { parseErrorFrame } from "../../ipc/protocol.ts";
import { isKronError, KronError, messageOf } from "../../primitives/errors.ts";
import { startOwnThread } from "../../system/process/own-thread.ts";
import { bundledHint, packageFile } from "../../system/process/package-files.ts";
import type { BackupJob, BackupReport } from "./backup-thread.ts";
import { createStaging } from "./staging.ts";

interface App {
  readonly lifecycle: Lifecycle;
  readonly calls: Calls;
}

/** By default, V8 would let the thread keep about 40 MB more garbage. */
const resourceLimits = { maxYoungGenerationSizeMb: 12 };

/** Rejects like `kron.backup`. */
export async function backUpApp(app: App, path: unknown): Promise<void> {
  const requested = resolve(parseDataDir(path, "path"));
  const dataDir = await findDataDirectory(app);

  try {
    const destination = realPathOf(requested);
    requireUsable(destination, realpathSync(dataDir));
    await writeCopy(dataDir, destination);
  } catch (cause) {
    if (isKronError(cause)) throw cause;
    throw new KronError("KRON_BACKUP_FAILED", `Cannot back up to ${requested}: ${messageOf(cause)}`, {
      cause,
      hint: "Use a new path, inside a directory that this user can write to",
    });
  }
}

/** Resolves once the directory has this process's earlier changes. */
async function findDataDirectory({ lifecycle, calls }: App): Promise<string> {
  if (lifecycle.settings.store !== undefined) {
    const hint = "Back up the database, or run `kron backup <file> --store <url>`";
    throw optionError("store", "backup() copies a data directory, but this Kron keeps its data in PostgreSQL", hint);
  }

  await calls.earlierChanges({});
  const dataDir = await calls.call(async () => lifecycle.dataDir as string);

  // A node's files don't say that its latest entries are committed, so the copy could lack them.
  if (existsSync(join(dataDir, voteName))) {
    const hint = "Run `kron backup <file> --data-dir <directory>` on a node";
    throw optionError("cluster", "backup() can't copy a cluster's data", hint);
  }
  return dataDir;
}

/** Resolves the links in a path whose last parts may not exist yet. */
function realPathOf(path: string): string {
  const parent = dirname(path);
  return existsSync(path) || parent === path ? realpathSync(path) : join(realPathOf(parent), basename(path));
}

function requireUsable(destination: string, dataDir: string): void {
  if (`${destination}${sep}`.startsWith(`${dataDir}${sep}`))
    throw optionError("path", `Expected a path outside the data directory, got ${destination}`);

  if (existsSync(destination) && readdirSync(destination).length > 0) {
    throw new KronError("KRON_BACKUP_FAILED", `Cannot back up to ${destination}: it isn't empty`, {
      hint: "Give each backup a new path, such as one with the time in it",
    });
  }
}

async function writeCopy(dataDir: string, destination: string): Promise<void> {
  const parent = dirname(destination);
  mkdirSync(parent, { recursive: true });

  const staging = await createStaging(parent);
  try {
    const [file, copy] = [join(staging.path, "backup"), join(staging.path, "copy")];
    await runInThread({ dataDir, file, copy });

    // Windows can't rename onto an empty directory. Neither step replaces one that has files.
    if (existsSync(destination)) rmdirSync(destination);
    nodeDisk.rename(copy, destination);
    nodeDisk.syncDirectory(parent);
  } finally {
    await staging.remove();
  }
}

/** Settles once the thread has exited, so that nothing is still writing. */
async function runInThread(job: BackupJob): Promise<void> {
  const entry = packageFile("./backup-thread.js", () => import.meta.url);
  if (entry === undefined) {
    const message = "Cannot back up, because Kron is bundled into this application";
    throw new KronError("KRON_BACKUP_FAILED", message, { hint: bundledHint });
  }

  const thread = startOwnThread(entry, { workerData: job, resourceLimits });
  const [[report]] = await Promise.all([once(thread, "message"), once(thread, "exit")]);
  const { failure } = report as BackupReport;
  if (failure !== undefined) throw parseErrorFrame(failure);
}
