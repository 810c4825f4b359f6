/** Commands interpret paths and dates in the caller's working directory and time zone, not the runtime's. */

import { resolve } from "node:path";
import * as assert from "uvu/assert";
import { freshDirectory, removeDirectories } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { kronAsync } from "../kron-process.ts";

const test = suite("the caller's directory and time zone");

test.after(removeDirectories);

async function timer(dataDir: string, ...args: readonly string[]) {
  const { exitCode, stdout, stderr } = await kronAsync(["--json", "--data-dir", dataDir, "timer", ...args]);
  assert.is(exitCode, 0, stderr);
  return JSON.parse(stdout);
}

test("timer update resolves a relative --cwd without a new command", async () => {
  const dataDir = freshDirectory();
  await timer(dataDir, "add", "t", "--every", "1h", "--", "true");
  await timer(dataDir, "update", "t", "--cwd", "scripts");
  assert.is((await timer(dataDir, "status", "t")).timer.options.cwd, resolve("scripts"));
});

test("--query reads dates in the --tz zone", async () => {
  const dataDir = freshDirectory();
  await timer(dataDir, "add", "t", "--at", "2099-01-01T20:00:00Z", "--task", "mail");
  const cancel = (zone: string) => timer(dataDir, "cancel", "--query", "until:2099-01-01", "--tz", zone);
  assert.is((await cancel("Asia/Tokyo")).changedCount, 0);
  assert.is((await cancel("UTC")).changedCount, 1);
});

test.run();
