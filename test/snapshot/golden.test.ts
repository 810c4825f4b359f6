/**
 * Checks that old files are still readable, using the version 1 file in test/golden/snapshot and the hex example in
 * docs/internals/snapshot-format.md. `KRON_WRITE_GOLDEN=1` regenerates the file. Only do that for a new format version,
 * and keep the old file.
 */

import { deepEqual, ok, strictEqual } from "node:assert/strict";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { openFileBackend } from "../../src/snapshot/backends/file-backend.ts";
import { systemClock } from "../../src/system/system.ts";
import { SimDisk } from "../support/sim-disk.ts";
import { suite } from "../support/suite.ts";
import { bytesOf, pairsOf } from "./backend-contract.ts";

const test = suite("snapshot golden files");
const golden = join("test", "golden", "snapshot", "v1", "kron.snapshot.pages");
const document = "docs/internals/snapshot-format.md";
const clock = systemClock();

const pairs: [string, string][] = [
  ["a", "one"],
  ["b\x00", ""],
  ["b\x00\x01", "\x00\xff".repeat(1000)],
  ["\xfe".repeat(64), "the longest key"],
];

/** Returns the key-value pairs in a snapshot file. */
async function read(bytes: Uint8Array): Promise<[string, string][]> {
  const disk = new SimDisk();
  disk.put("/file", bytes);
  const store = await openFileBackend("/file", { disk, clock });
  const found = pairsOf(store);
  await store.close();
  return found;
}

/** Returns the file that the current code writes for `contents`. */
async function write(contents: readonly [string, string][]): Promise<Buffer> {
  const disk = new SimDisk();
  const store = await openFileBackend("/file", { disk, clock });
  await store.write(async (batch) => {
    for (const [key, value] of contents) batch.put(bytesOf(key), bytesOf(value));
  });
  await store.close();
  return disk.contents("/file");
}

test("reads a version 1 file and still writes it byte for byte", async () => {
  if (process.env.KRON_WRITE_GOLDEN === "1") {
    mkdirSync(dirname(golden), { recursive: true });
    writeFileSync(golden, await write(pairs));
  }
  const bytes = readFileSync(golden);
  deepEqual(await read(bytes), pairs);
  ok((await write(pairs)).equals(bytes));
});

test("the example in docs/internals/snapshot-format.md decodes to the documented values", async () => {
  const lines = readFileSync(document, "utf8").split("\n");
  const hex = lines.flatMap((line) => /^[0-9a-f]{4} {2}((?:[0-9a-f]{2} ?)+)/.exec(line)?.[1] ?? []);
  const bytes = Buffer.from(hex.join("").replaceAll(" ", ""), "hex");
  const example: [string, string][] = [
    ["key", "value"],
    ["one", "1"],
  ];
  ok((await write(example)).equals(bytes), (await write(example)).toString("hex"));
  deepEqual(await read(bytes), example);
  strictEqual(bytes.length, 118);
});

test.run();
