/**
 * The thread in which LMDB writes one transaction and then ends. This is the only file that imports lmdb.
 *
 * A thread, because loading lmdb takes 40 ms and a transaction of 100 MB half a second; because the synchronous transaction of lmdb leaves
 * no promises without handlers when a commit fails; and because the file is unmapped when the thread ends, which frees the memory.
 *
 * The thread's event loop does not turn while a transaction is open: if a thread is ended in the middle of one, the cleanup of lmdb hangs
 * for ever, and the process with it. See lmdb-write.ts for how the exit of the process waits for it.
 */

import { closeSync, openSync } from "node:fs";
import { parentPort, workerData } from "node:worker_threads";
import { messageOf } from "../core/errors.ts";
import { changesOf, gateBusy, gateOpen, gateOver, type LmdbJob, type LmdbResult, lmdbPageBytes } from "./lmdb-job.ts";

const handlesMin = 8;
const openOptions = {
  // A single file, with keys and values as they are. A commit is synced when it returns.
  noSubdir: true,
  encoding: "binary",
  keyEncoding: "binary",
  overlappingSync: false,
  maxDbs: 1,
  pageSize: lmdbPageBytes,
  // Missing from lmdb's types.
  permissionsMode: 0o600,
} as const;

const { path, chunks, gate } = workerData as LmdbJob;
let result: LmdbResult | undefined;
// From here on the process must not exit: ending a thread that loads lmdb would abort it.
if (Atomics.compareExchange(gate, 0, gateOpen, gateBusy) === gateOpen) {
  try {
    const lmdb = await load();
    if (typeof lmdb === "string") result = { kind: "unavailable", reason: lmdb };
    // If the process is ending, no write may begin.
    else if (Atomics.load(gate, 0) === gateBusy) result = writeAll(lmdb);
  } finally {
    Atomics.store(gate, 0, gateOver);
    Atomics.notify(gate, 0);
  }
}
if (result !== undefined) parentPort?.postMessage(result);

async function load(): Promise<typeof import("lmdb") | string> {
  try {
    return await import("lmdb");
  } catch (error) {
    return messageOf(error);
  }
}

function writeAll(lmdb: typeof import("lmdb")): LmdbResult {
  try {
    requireHandles();
    const db = lmdb.open<Uint8Array, Uint8Array>({ ...openOptions, path });
    try {
      db.transactionSync(() => {
        for (const chunk of chunks) {
          for (const { key, sealed } of changesOf(chunk)) {
            if (sealed === undefined) db.removeSync(key);
            else db.putSync(key, sealed);
          }
        }
      });
    } finally {
      // There were no asynchronous writes to wait for.
      void db.close();
    }
    return { kind: "done" };
  } catch (error) {
    // LMDB's errors have a number as `code`, those of Node have one in `errno`.
    const { code, errno } = error as { readonly code?: unknown; readonly errno?: number };
    const message = messageOf(error);
    return { kind: "failed", message, code: typeof code === "number" ? code : errno === undefined ? errno : -errno };
  }
}

/** Throws unless some files can be opened: LMDB ends the process if it cannot open its own. */
function requireHandles(): void {
  const handles: number[] = [];
  try {
    for (let left = handlesMin; left > 0; left -= 1) handles.push(openSync(path, "r+"));
  } finally {
    for (const handle of handles) closeSync(handle);
  }
}
