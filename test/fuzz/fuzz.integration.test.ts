/** A fixed sample of `npm run fuzz -- ipc`. */

import { ok } from "uvu/assert";
import { Seeded } from "../support/seeded.ts";
import { suite } from "../support/suite.ts";
import { fuzzRound } from "./ipc-fuzz.ts";

const test = suite("fuzz");

test("mutated transcripts cause at most a typed error in an IPC session", async () => {
  const labels = new Set<string>();
  for (let round = 0; round < 1_000; round += 1) labels.add(await fuzzRound(new Seeded(20_261_125 + round)));
  for (const label of [
    "server: continues",
    "client: continues",
    "server: KRON_IPC_PROTOCOL",
    "client: KRON_IPC_PROTOCOL",
  ]) {
    ok(labels.has(label), `${label} is missing from ${[...labels].join(", ")}`);
  }
  ok(labels.size > 6, [...labels].join(", "));
});

test.run();
