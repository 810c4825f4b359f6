/**
 * Writes to an LMDB file in a loop: `node write-child.js <path> <mode> <afterMs>`. Round n sets `k0` through `k299` to
 * n, adds and removes a few other keys, and prints n once it's acknowledged. Runs until it's killed, unless the mode
 * is:
 *
 *   exit     Call process.exit() after afterMs, mid-write
 *   throw    Throw an uncaught error after afterMs, mid-write
 */

import { nodeDisk } from "../../src/disk/node-disk.ts";
import { openLmdbBackend } from "../../src/snapshot/backends/lmdb-backend.ts";

const [path = "", exitMode = "", afterMs = "0"] = process.argv.slice(2);
const store = await openLmdbBackend(path, { disk: nodeDisk });
let round = Number(
  Buffer.from(store.get(Buffer.from("k0")) ?? "0")
    .toString()
    .slice(0, 8),
);

if (exitMode === "exit") setTimeout(() => process.exit(7), Number(afterMs));
if (exitMode === "throw") {
  setTimeout(() => {
    throw new Error("Deliberate uncaught error");
  }, Number(afterMs));
}

for (;;) {
  round += 1;
  const value = Buffer.alloc(3000, `${String(round).padStart(8, "0")}.`);
  await store.write(async (batch) => {
    for (let key = 0; key < 300; key += 1) {
      batch.put(Buffer.from(`k${key}`), value);
      if (key % 100 === 0) await new Promise((resolve) => setImmediate(resolve));
    }
    batch.put(Buffer.from(`x${round % 7}`), value);
    batch.remove(Buffer.from(`x${(round + 3) % 7}`));
  });
  process.stdout.write(`${round}\n`);
}
