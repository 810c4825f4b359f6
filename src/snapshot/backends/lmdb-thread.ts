/**
 * A short-lived worker thread that performs one LMDB write.
 *
 * We use a thread for three reasons. Loading lmdb takes 40 ms, and a 100 MB transaction takes half a second. It lets us use lmdb's
 * synchronous transactions, which don't leave unhandled rejections behind when a commit fails. And the file is unmapped when the thread
 * exits, which frees the memory.
 *
 * The thread never yields to its event loop while a transaction is open. If it were terminated mid-transaction, lmdb's cleanup would hang
 * forever, and so would the process. See lmdb-write.ts for how process exit waits for it.
 */

import { parentPort, workerData } from "node:worker_threads";
import { messageOf } from "../../primitives/errors.ts";
import { type Database, type Lmdb, loadLmdb, openDatabase } from "./lmdb-database.ts";
import { changesOf, gateBusy, gateDone, gateIdle, type LmdbJob, type LmdbResult } from "./lmdb-job.ts";

/** LMDB buffers a whole transaction in memory, so a large file is copied in batches. */
const copyBatchBytes = 16 * 1024 * 1024;

const { path, source, chunks, gate } = workerData as LmdbJob;
let result: LmdbResult | undefined;
// From here on, the process must not exit. Terminating a thread while it loads lmdb aborts the process.
if (Atomics.compareExchange(gate, 0, gateIdle, gateBusy) === gateIdle) {
  try {
    const lmdb = loadLmdb(import.meta.url);
    if (typeof lmdb === "string") result = { kind: "unavailable", reason: lmdb };
    // Don't start a write if the process is exiting.
    else if (Atomics.load(gate, 0) === gateBusy) result = writeAll(lmdb);
  } finally {
    Atomics.store(gate, 0, gateDone);
    Atomics.notify(gate, 0);
  }
}
if (result !== undefined) parentPort?.postMessage(result);

function writeAll(lmdb: Lmdb): LmdbResult {
  try {
    const db = openDatabase(lmdb, path, { readOnly: false });
    try {
      if (source !== undefined) copyEntries(lmdb, source, db);
      db.transactionSync(() => {
        for (const chunk of chunks) {
          for (const { key, sealed } of changesOf(chunk)) {
            if (sealed === undefined) db.removeSync(key);
            else db.putSync(key, sealed);
          }
        }
      });
    } finally {
      void db.close();
    }
    return { kind: "done" };
  } catch (error) {
    // LMDB errors have a numeric `code`. Node's have `errno` instead.
    const { code, errno } = error as { readonly code?: unknown; readonly errno?: number };
    const message = messageOf(error);
    return { kind: "failed", message, code: typeof code === "number" ? code : errno === undefined ? errno : -errno };
  }
}

function copyEntries(lmdb: Lmdb, from: string, to: Database): void {
  const db = openDatabase(lmdb, from, { readOnly: true });
  try {
    const entries = db.getRange()[Symbol.iterator]();
    let entry = entries.next();
    while (!entry.done) {
      if (Atomics.load(gate, 0) !== gateBusy) throw new Error("The process is exiting");
      to.transactionSync(() => {
        for (let bytes = 0; !entry.done && bytes < copyBatchBytes; entry = entries.next()) {
          const { key, value } = entry.value;
          to.putSync(key, value);
          bytes += value.length;
        }
      });
    }
  } finally {
    void db.close();
  }
}
