/**
 * Reads and writes damaged LMDB files that passed verification. It runs as a separate process because a file could
 * crash it.
 *
 * Usage: `node damage-child.js <directory>`, where `job.json` in that directory lists each file's expected contents.
 * Prints each file's name before opening it, and `done` at the end. Exits with an error on a wrong value or a failed
 * write.
 */

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import type { SnapshotBackend } from "../../src/ports.ts";
import { openLmdbBackend } from "../../src/snapshot/backends/lmdb-backend.ts";
import { pairsOf } from "./backend-contract.ts";
import { valueFor } from "./damage.ts";

const directory = process.argv[2] ?? "";
const contents = JSON.parse(readFileSync(join(directory, "job.json"), "utf8")) as Record<string, [string, number][]>;
for (const name of readdirSync(directory).filter((name) => name.endsWith(".snapshot"))) {
  process.stdout.write(`${name}\n`);
  await tryFile(join(directory, name), new Map(contents[name]));
}
process.stdout.write("done\n");

async function tryFile(path: string, content: Map<string, number>): Promise<void> {
  const store = await openLmdbBackend(path, { disk: nodeDisk });
  assertContent(store, content);
  for (let round = 1000; round < 1003; round += 1) {
    await store.write(async (batch) => {
      for (const key of [...content.keys()].filter((_, index) => index % 5 === round % 5)) {
        batch.put(Buffer.from(key), valueFor(key, round));
        content.set(key, round);
      }
      for (const key of [...content.keys()].slice(0, 20)) {
        batch.remove(Buffer.from(key));
        content.delete(key);
      }
    });
    assertContent(store, content);
  }
  await store.close();
}

function assertContent(store: SnapshotBackend, content: Map<string, number>): void {
  for (const [key, round] of content) {
    const value = store.get(Buffer.from(key));
    if (value === undefined || !valueFor(key, round).equals(value)) throw new Error(`Wrong value at ${key}`);
  }
  const seen = pairsOf(store).map(([key]) => key);
  if ([...content.keys()].sort().join() !== seen.join())
    throw new Error(`Wrong keys: ${seen.length} of ${content.size}`);
}
