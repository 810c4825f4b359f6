/** The pairs in which one side deletes what the other is reading. The nightly tier has the rest. */

import { suite } from "../support/suite.ts";
import { addOverlapTests } from "./overlap.ts";

const test = suite("background work that overlaps");

addOverlapTests(test, {
  directory: [
    ["backup", "erasure"],
    ["backup", "prune"],
    ["export", "erasure"],
    ["erasure", "eviction"],
  ],
  postgres: [["backup", "erasure"]],
});

test.run();
