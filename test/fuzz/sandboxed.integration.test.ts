/** Fixed samples of the sandboxed fuzzers. `npm run fuzz` runs longer campaigns. */

import { ok } from "uvu/assert";
import { Seeded } from "../support/seeded.ts";
import { suite } from "../support/suite.ts";
import { startSandbox } from "./sandbox.ts";

const test = suite("fuzz/sandboxed");

async function countLabels(fuzzer: string, rounds: number): Promise<number> {
  using sandbox = startSandbox(fuzzer);
  const labels = new Set<string>();
  for (let seed = 1; seed <= rounds; seed++) labels.add(await sandbox.round(new Seeded(seed)));
  return labels.size;
}

test("reads with extreme arguments neither crash nor stall the server", async () => {
  ok((await countLabels("reads", 300)) >= 40);
});

test("unusual keys and lone surrogates survive a restart and don't affect other jobs", async () => {
  ok((await countLabels("values", 6)) >= 2);
});

test.run();
