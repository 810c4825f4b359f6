/**
 * A short-lived worker thread that performs one LMDB write.
 *
 * We use a thread for three reasons. Loading lmdb takes 40 ms, and a 100 MB transaction takes half a second. It lets us
 * use lmdb's synchronous transactions, which don't leave unhandled rejections behind when a commit fails. And the file
 * is unmapped when the thread exits, which frees the memory.
 *
 * The thread never yields to its event loop while a transaction is open. If it were terminated mid-transaction, lmdb's
 * cleanup would hang forever, and so would the process. See lmdb-write.ts for how process exit waits for it.
 */

import { parentPort, workerData } from "node:worker_threads";
import { FileWindow } from "../../disk/file-window.ts";
import { nodeDisk } from "../../disk/node-disk.ts";
import { messageOf } from "../../primitives/errors.ts";
import { type Database, type Lmdb, loadLmdb, maxMappedBytes, openDatabase } from "./lmdb-database.ts";
import { type Change, changesOf, gateBusy, gateDone, gateIdle, type LmdbJob, type LmdbResult } from "./lmdb-job.ts";
import { PagesIndex } from "./pages-index.ts";

/** LMDB buffers a whole transaction in memory, so a temporary file is written in batches. */
const batchBytes = 4 << 20;

const { path, isTemporary = false, source, staged, chunks, gate } = workerData as LmdbJob;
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
    const db = openDatabase(lmdb, path, { readOnly: false, noSync: isTemporary });
    try {
      if (source !== undefined) commit(db, readEntries(lmdb, source), batchBytes);
      commit(db, readChanges(), isTemporary ? batchBytes : Number.POSITIVE_INFINITY);
    } finally {
      void db.close();
    }
    return { kind: "done" };
  } catch (error) {
    // LMDB errors have a numeric `code`. Node's have `errno` instead.
    const { code, errno } = error as { readonly code?: unknown; readonly errno?: number };
    const message = messageOf(error);
    if (typeof code === "number") return { kind: "failed", message, code };
    return { kind: "failed", message, code: errno === undefined ? undefined : -errno };
  }
}

/** Applies `changes` in transactions of about `maxBytes`. */
function commit(db: Database, changes: Generator<Change, void>, maxBytes: number): void {
  try {
    for (let next = changes.next(); !next.done;) {
      if (Atomics.load(gate, 0) !== gateBusy) throw new Error("The process is exiting");

      db.transactionSync(() => {
        for (let bytes = 0; !next.done && bytes < maxBytes; next = changes.next()) {
          const { key, sealed } = next.value;
          if (sealed === undefined) db.removeSync(key);
          else db.putSync(key, sealed);
          bytes += sealed?.length ?? 0;
        }
      });
    }
  } finally {
    changes.return();
  }
}

/** Yields the job's changes in order. Each is only valid until the next. */
function* readChanges(): Generator<Change, void> {
  if (staged !== undefined) {
    const file = nodeDisk.openRead(staged.path);
    try {
      const window = new FileWindow(nodeDisk, file);
      let position = 0;
      for (const used of staged.sizes) {
        const at = window.ensure(position, used);
        if (at < 0) throw new Error(`${staged.path} is truncated`);
        yield* changesOf({ bytes: window.bytes.subarray(at), used });
        position += used;
      }
    } finally {
      nodeDisk.close(file);
    }
  }

  for (const chunk of chunks) yield* changesOf(chunk);
}

/** Yields the entries of the file at `from`, except those that the job is about to replace or remove. */
function* readEntries(lmdb: Lmdb, from: string): Generator<Change, void> {
  const changed = new PagesIndex();
  for (const { key } of readChanges()) changed.add(key, { position: 0, bytes: 0 });
  changed.sort();

  let start: Uint8Array | undefined = Uint8Array.of(0);
  while (start !== undefined) {
    const db = openDatabase(lmdb, from, { readOnly: true });
    try {
      const keys: Iterable<Uint8Array> = db.getKeys({ start });
      let bytes = 0;
      start = undefined;
      for (const key of keys) {
        if (bytes >= maxMappedBytes) {
          start = Uint8Array.from(key);
          break;
        }
        if (changed.find(key) !== undefined) continue;

        const sealed = db.getBinary(key) as Buffer;
        bytes += sealed.length;
        yield { key, sealed };
      }
    } finally {
      void db.close();
    }
  }
}
