/** Runs the snapshot backend contract against LMDB, plus LMDB-specific tests. */

import { deepEqual, ok, rejects } from "node:assert/strict";
import { readdirSync } from "node:fs";
import { suite } from "../../support/suite.ts";
import { bytesOf, pairsOf, put, testBackendContract } from "../backend-contract.ts";
import { lmdbRig } from "../rigs.ts";

const test = suite("lmdb backend");

testBackendContract(test, lmdbRig);

test("the first write after opening preserves a file that takes several transactions to copy", async () => {
  const rig = lmdbRig();
  const pairs = Array.from({ length: 40 }, (_, index) => [`k${10 + index}`, `${10 + index}`.repeat(250_000)]);
  const first = await rig.open();
  await put(first, Object.fromEntries(pairs));
  await first.close();
  const second = await rig.open();
  await put(second, { k10: undefined });
  deepEqual(pairsOf(second), pairs.slice(1));
  await second.close();
  rig.dispose();
});

test("a large write waits on disk, and is still atomic", async () => {
  const rig = lmdbRig();
  const store = await rig.open();
  await put(store, { a: "kept", b: "removed" });
  const files = () => readdirSync(rig.path(""));
  const before = files();
  const pairs = Array.from({ length: 40 }, (_, index) => [`k${10 + index}`, `${10 + index}`.repeat(500_000)] as const);

  const failure = new Error("Interrupted");
  const failed = store.write(async (batch) => {
    for (const [key, value] of pairs) batch.put(bytesOf(key), bytesOf(value));
    ok(files().length > before.length);
    throw failure;
  });
  await rejects(failed, failure);
  deepEqual([pairsOf(store).length, files()], [2, before]);

  // The first fits in one transaction, and the second doesn't.
  for (const written of [pairs.slice(0, 10), pairs]) {
    await put(store, { b: undefined, ...Object.fromEntries(written) });
    deepEqual([pairsOf(store), files()], [[["a", "kept"], ...written], before]);
  }
  await store.close();
  rig.dispose();
});

test.run();
