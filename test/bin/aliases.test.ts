import * as assert from "uvu/assert";
import { suite } from "../support/suite.ts";
import { resolveCommand } from "./command-tree.ts";

const test = suite("command aliases");

test("accepts aliases, including Kron for Python's command names", () => {
  const lines = ["jobs list", "job show a", "timers history a", "log compact", "timer rm a"];
  assert.equal(
    lines.map((line) => resolveCommand(line.split(" "))),
    ["job list", "job status", "timer history", "journal compact", "timer remove"].map((name) => `kron ${name}`),
  );
});

test.run();
