/**
 * `node lmdb-verify-process.js <path>` reads a whole LMDB file, and prints a `VerifierReport` at each stage. See
 * lmdb-verify.ts.
 */

import { writeSync } from "node:fs";
import { messageOf } from "../../primitives/errors.ts";
import { unsealValue } from "../codec/keys.ts";
import { type Database, loadLmdb, openDatabase } from "./lmdb-database.ts";
import type { VerifierReport } from "./lmdb-verify.ts";

let failure: "unavailable" | "damaged" = "unavailable";
try {
  const lmdb = loadLmdb(import.meta.url);
  if (typeof lmdb === "string") throw new Error(lmdb);
  const database = openDatabase(lmdb, process.argv[2] ?? "", { readOnly: true });
  failure = "damaged";
  report({ kind: "opened" });
  verifyEntries(database);
  report({ kind: "intact" });
} catch (error) {
  report({ kind: failure, reason: messageOf(error) });
}

/** Synchronous, because the next call into LMDB may crash the process. */
function report(message: VerifierReport): void {
  writeSync(1, `\n${JSON.stringify(message)}\n`);
}

function verifyEntries(database: Database): void {
  let count = 0;
  let previous: Uint8Array = new Uint8Array(0);
  for (const { key, value } of database.getRange()) {
    if (unsealValue(key, value) === undefined) throw new Error("checksum mismatch");
    if (Buffer.compare(previous, key) >= 0) throw new Error("keys are out of order");

    // Unlike a scan, a lookup depends on the keys in branch pages.
    const lookedUp = database.getBinaryFast(key);
    if (lookedUp === undefined || Buffer.compare(lookedUp.subarray(0, lookedUp.length), value) !== 0)
      throw new Error("a key can't be looked up");

    previous = key;
    count += 1;
  }

  const { entryCount } = database.getStats() as { readonly entryCount: number };
  if (count !== entryCount) throw new Error(`found ${count} of ${entryCount} entries`);
}
