/** The simulated history that precedes the first `npm start`. */

import { spawnSync } from "node:child_process";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { scratchDirectory } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";

const test = suite("demo");

test("the simulation can end while a slow job is running", () => {
  // `search-index` starts at 12:10 and takes 15 minutes.
  const script = `
    Date.now = () => ${Date.parse("2026-12-28T12:15:00Z")};
    const { simulateHistory } = await import("${new URL("../../examples/history.js", import.meta.url)}");
    await simulateHistory(() => {});`;
  const { status, stderr } = spawnSync(process.execPath, ["--input-type=module", "--eval", script], {
    env: { ...process.env, TZ: "UTC", KRON_HOME: join(scratchDirectory(), "data") },
    encoding: "utf8",
  });
  assert.is(status, 0, stderr);
});

test.run();
