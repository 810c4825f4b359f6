/** Runs the snapshot backend contract against LMDB, plus LMDB-specific tests. */

import { deepEqual } from "node:assert/strict";
import { suite } from "../../support/suite.ts";
import { pairsOf, put, testBackendContract } from "../backend-contract.ts";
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

test.run();
