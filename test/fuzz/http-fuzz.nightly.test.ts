/** A fixed sample of `npm run fuzz -- http`. */

import { ok } from "uvu/assert";
import { Seeded } from "../support/seeded.ts";
import { suite } from "../support/suite.ts";
import { HttpFuzzer } from "./http-fuzz.ts";

const test = suite("fuzz/http");

test("random unauthenticated, pipelined requests neither crash nor stall any port", async () => {
  const fuzzer = await HttpFuzzer.start();
  const labels = new Set<string>();
  try {
    for (let round = 0; round < 150; round += 1) labels.add(await fuzzer.round(new Seeded(1 + round)));
  } finally {
    await fuzzer.close();
  }
  for (const label of ["http: 200", "http: 401", "https: 200", "metrics: 200", "ui: 200"]) {
    ok(labels.has(label), `${label} is missing from ${[...labels].join(", ")}`);
  }
});

test.run();
