/** Starts the thread in which LMDB writes, and delays the exit of the process until LMDB has finished. */

import { execFile } from "node:child_process";
import { Worker } from "node:worker_threads";
import { messageOf } from "../core/errors.ts";
import { createFile, quietly, removeIfThere } from "../journal/files.ts";
import type { Disk } from "../ports.ts";
import { leaveDeletedFolder, ownFile } from "../system/own-file.ts";
import { checkLmdbFile } from "./lmdb-file.ts";
import { packEmptyFile } from "./lmdb-format.ts";
import {
  appendPut,
  type BatchChunk,
  gateBusy,
  gateEnding,
  gateOpen,
  gateShut,
  type LmdbJob,
  type LmdbResult,
  lmdbPageBytes,
} from "./lmdb-job.ts";
import { isDiskTrouble, lmdbFailure, writeError } from "./problems.ts";
import { lmdbLockPath, nextPath, snapshotPath } from "./snapshot-files.ts";

/** The longest time that an exiting process waits for a transaction. */
const exitWaitMsMax = 30_000;

/** Enough for LMDB's lock file on every platform. */
const lockBytes = 16_384;

/**
 * Writes `chunks` to the LMDB file at `path` in one transaction, and transfers their memory. The file must be checked
 * or empty. Throws only errors of `disk` from before any change.
 *
 * No other process opens the file with LMDB, so the lock file is created again each time. It is written completely:
 * LMDB maps it, and a missing byte on a full disk would end the process.
 */
export function writeLmdb(disk: Disk, path: string, chunks: readonly BatchChunk[]): Promise<LmdbResult> {
  return withLockFile(disk, path, () => runLmdb(path, chunks));
}

/** Does `work` while the lock file of the LMDB file at `path` exists. */
async function withLockFile<T>(disk: Disk, path: string, work: () => Promise<T>): Promise<T> {
  const lock = lmdbLockPath(path);
  try {
    writeFile(disk, lock, new Uint8Array(lockBytes));
    return await work();
  } finally {
    quietly(() => removeIfThere(disk, lock));
  }
}

/** Creates an empty LMDB file, as LMDB itself would. If LMDB fails to create one, it ends the process. */
export function makeEmptyFile(disk: Disk, path: string): void {
  writeFile(disk, path, packEmptyFile(lmdbPageBytes));
}

function writeFile(disk: Disk, path: string, bytes: Uint8Array): void {
  removeIfThere(disk, path);
  createFile(disk, path, bytes);
}

/** As `writeLmdb`, if the lock file already exists. Never rejects. */
export async function runLmdb(path: string, chunks: readonly BatchChunk[]): Promise<LmdbResult> {
  const gate = new Int32Array(new SharedArrayBuffer(4));
  const job: LmdbJob = { path, chunks, gate };
  const onExit = (): void => {
    if (Atomics.compareExchange(gate, 0, gateOpen, gateShut) !== gateBusy) return;
    Atomics.compareExchange(gate, 0, gateBusy, gateEnding);
    Atomics.wait(gate, 0, gateEnding, exitWaitMsMax);
  };
  process.on("exit", onExit);
  try {
    return await resultOf(job);
  } finally {
    process.off("exit", onExit);
  }
}

/** The result where a bundler has left out the files of LMDB. */
const bundled: LmdbResult = { kind: "unavailable", reason: "this application was bundled with Kron" };

async function resultOf(job: LmdbJob): Promise<LmdbResult> {
  const entry = ownFile("./lmdb-thread.js", () => import.meta.url);
  if (entry === undefined) return bundled;
  leaveDeletedFolder();
  return new Promise((resolve) => {
    let result: LmdbResult = { kind: "failed", message: "The thread ended without a result", code: undefined };
    const worker = new Worker(entry, {
      name: "kron-snapshot",
      workerData: job,
      transferList: job.chunks.map(({ bytes }) => bytes.buffer as ArrayBuffer),
      // Without the application's `--import` and `--require` options.
      execArgv: [],
    });
    worker.on("message", (message: LmdbResult) => {
      result = message;
    });
    worker.on("error", (error) => {
      result = { kind: "failed", message: error.message, code: undefined };
    });
    // The memory and map of the thread are released only after it has ended.
    worker.on("exit", () => resolve(result));
  });
}

// Finds out whether LMDB works here, by writing a small file with it and reading that back. The platform's name is not
// enough.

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
