/** Starts the thread in which LMDB writes, and delays the exit of the process until LMDB has finished. */

import { Worker } from "node:worker_threads";
import { quietly, removeIfThere, writeFully } from "../journal/files.ts";
import type { Disk } from "../ports.ts";
import { leaveDeletedFolder, ownFile } from "../system/own-file.ts";
import { packEmptyFile } from "./lmdb-format.ts";
import {
  type BatchChunk,
  gateBusy,
  gateEnding,
  gateOpen,
  gateShut,
  type LmdbJob,
  type LmdbResult,
  lmdbPageBytes,
} from "./lmdb-job.ts";
import { lmdbLockPath } from "./snapshot-files.ts";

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
export async function withLockFile<T>(disk: Disk, path: string, work: () => Promise<T>): Promise<T> {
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
  const file = disk.openWrite(path, { create: true, exclusive: true });
  try {
    writeFully(disk, file, bytes, 0);
  } finally {
    disk.close(file);
  }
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
export const bundled: LmdbResult = { kind: "unavailable", reason: "this application was bundled with Kron" };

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
