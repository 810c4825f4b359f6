/** Checks that the example page in docs/internals/snapshot-format.md matches what the code writes, byte for byte. */

import { readFileSync } from "node:fs";
import * as assert from "uvu/assert";
import { writeCheckpoint } from "../../src/snapshot/checkpoint.ts";
import { MemorySnapshots } from "../support/memory-snapshots.ts";
import { definitionOf, StateLab } from "../support/state-lab.ts";
import { suite } from "../support/suite.ts";

const test = suite("snapshot-format");

/** Parses the example into a map of hex keys to hex values. */
function exampleValues(): Map<string, string> {
  const text = readFileSync("docs/internals/snapshot-format.md", "utf8");
  const lines = text.slice(text.indexOf("### Example of a page")).split("\n");
  const values = new Map<string, string>();
  let key = "";
  for (const line of lines.filter((candidate) => /^[0-9a-f]{2}/.test(candidate))) {
    const hex = line.split(/ {2,}/)[0]?.replaceAll(" ", "") ?? "";
    if (/^2000/.test(hex)) key = hex;
    else values.set(key, (values.get(key) ?? "") + hex);
  }
  return values;
}

test("writes the documented example page", async () => {
  const lab = new StateLab();
  lab.atMs = 1_000_000;
  lab.create("report", definitionOf(), 1_001_000, { to: "a" });
  lab.atMs = 1_001_000;
  const run = lab.due(lab.reference("report"), 1_001_000, 1_002_000);
  lab.atMs = 1_001_020;
  lab.succeed(run);
  const store = new MemorySnapshots();
  const clock = { nowMs: () => 1_001_050, monotonicMs: () => 0, wakeAfter: () => () => undefined };
  await writeCheckpoint(
    {
      state: lab.state,
      backend: store,
      clock,
      uuid: new Uint8Array(16),
      synced: async () => undefined,
    },
    0,
  );
  const values = exampleValues();
  assert.is(values.size, 1);
  for (const [key, hex] of values) {
    assert.is(Buffer.from(store.values.get(key) ?? []).toString("hex"), hex, key);
  }
});

test.run();
