import { writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { suite } from "../../support/suite.ts";
import { kronJson, scratchDirectory } from "../command-line.ts";
import { KronProcess, kronAsync } from "../kron-process.ts";

const test = suite("bulk timer commands");

/** Kills the runtime after it commits a bulk change, just before it responds. */
const crashBeforeResponse = `
const { prototype } = require("node:net").Socket;
const { write } = prototype;
prototype.write = function (chunk, ...rest) {
  if (Buffer.from(chunk).includes("changedCount")) process.kill(process.pid, "SIGKILL");
  return write.call(this, chunk, ...rest);
};`;

test("doesn't exceed --limit if the runtime crashes before responding", async () => {
  const directory = scratchDirectory();
  const location = ["--data-dir", join(directory, "data")];
  for (const id of ["a", "b"]) kronJson(["timer", "add", id, "--every", "1h", "--task", "mail", ...location]);
  const preload = join(directory, "crash.cjs");
  writeFileSync(preload, crashBeforeResponse);
  const env = { NODE_OPTIONS: `--require ${JSON.stringify(preload)}` };
  const runtime = new KronProcess(["runtime", "start", ...location], { env });
  await runtime.waitForStderr(/Kron is ready/);

  const { exitCode } = await kronAsync(["timer", "remove", "--all", "--limit", "1", ...location]);
  runtime.child.kill("SIGKILL");
  await runtime.exited();
  assert.is((kronJson(["timer", "list", ...location]).timers as unknown[]).length, 1);
  assert.is(exitCode, 4);
});

test.run();
