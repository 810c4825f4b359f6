/**
 * The thread in which LMDB writes one transaction and then ends.
 *
 * A thread, because loading lmdb takes 40 ms and a transaction of 100 MB half a second; because the synchronous transaction of lmdb leaves
 * no promises without handlers when a commit fails; and because the file is unmapped when the thread ends, which frees the memory.
 *
 * The thread's event loop does not turn while a transaction is open: if a thread is ended in the middle of one, the cleanup of lmdb hangs
 * for ever, and the process with it. See lmdb-write.ts for how the exit of the process waits for it.
 */

import { parentPort, workerData } from "node:worker_threads";
import { messageOf } from "../../primitives/errors.ts";
import { type Database, type Lmdb, loadLmdb, openDatabase } from "./lmdb-database.ts";
import { changesOf, gateBusy, gateOpen, gateOver, type LmdbJob, type LmdbResult } from "./lmdb-job.ts";

/** LMDB holds a transaction in memory, so a large file is copied in several. */
const copyBatchBytes = 16 * 1024 * 1024;

const { path, source, chunks, gate } = workerData as LmdbJob;
let result: LmdbResult | undefined;
// From here on the process must not exit: ending a thread that loads lmdb would abort it.
if (Atomics.compareExchange(gate, 0, gateOpen, gateBusy) === gateOpen) {
  try {
    const lmdb = loadLmdb(import.meta.url);
    if (typeof lmdb === "string") result = { kind: "unavailable", reason: lmdb };
    // If the process is ending, no write may begin.
    else if (Atomics.load(gate, 0) === gateBusy) result = writeAll(lmdb);
  } finally {
    Atomics.store(gate, 0, gateOver);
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
    // LMDB's errors have a number as `code`, those of Node have one in `errno`.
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
