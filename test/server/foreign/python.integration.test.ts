/**
 * Runs Kron for Python's `Client` and `Worker` against our server. The package is published as source and takes minutes
 * to compile (`python3 -m pip wheel --no-deps kron-scheduler==0.1.1`), so we use it only if pip has a cached wheel.
 * Otherwise we use a stand-in that sends the same requests.
 */

import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import * as assert from "uvu/assert";
import { repositoryPath } from "../../../scripts/harness/repository-path.ts";
import { suite } from "../../support/suite.ts";
import { startRig } from "../http/http-rig.ts";

const test = suite("Kron for Python clients");
const run = promisify(execFile);
const wheel = await cachedWheel();

const hasPython = await run("python3", ["-c", "import sys; assert sys.version_info >= (3, 9)"]).then(
  () => true,
  () => false,
);

if (!hasPython) {
  test.skip("the Python client and worker work unchanged", "requires Python 3.9 or later");
} else {
  test(`the Python client and worker work unchanged (${wheel === undefined ? "stand-in" : "real package"})`, async () => {
    const directory = wheel === undefined ? repositoryPath("test/server/foreign/stand-in") : await install(wheel);
    const rig = await startRig();
    try {
      const script = repositoryPath("test/server/foreign/session.py");
      const environment = { ...process.env, PYTHONPATH: directory };
      const { stdout } = await run("python3", [script, `http://127.0.0.1:${rig.port}`, "admin"], { env: environment });
      const steps = stdout
        .trimEnd()
        .split("\n")
        .map((line) => JSON.parse(line) as readonly [string, unknown]);
      assert.equal(Object.fromEntries(steps), expected);
    } finally {
      await rig.close();
      if (wheel !== undefined) rmSync(directory, { recursive: true });
    }
  });
}

const payload = { to: ["you", null, 1.5] };
const expected = {
  schedule: ["hello", "Scheduled", { kind: "worker_task", task: "greet", payload }],
  status: ["hello", null],
  run_once: [true, [payload]],
  history: ["TIMER_CREATED", "RUN_CLAIMED", "RUN_SUCCEEDED"],
  failure: [true, "Dead"],
  error: ["ValueError: boom", null],
  "non-ASCII name": ["Grüße", "Retrying"],
  "failure events": ["RUN_CLAIMED", "RUN_FAILED", "ValueError: boom"],
  "fencing tokens": true,
  "name with spaces": ["weekly report of all", 1],
  list: ["Grüße", "daily", "hello", "often", "trouble", "weekly report of all"],
  unauthorized: "unauthorized",
  "no schedule": "invalid cron expression: expected exactly one of cron, every, after, at",
};

test.run();

async function install(wheelPath: string): Promise<string> {
  const directory = mkdtempSync(join(tmpdir(), "kron-python-"));
  await run("python3", [
    "-m",
    "pip",
    "install",
    "--quiet",
    "--no-index",
    "--no-deps",
    "--target",
    directory,
    wheelPath,
  ]);
  return directory;
}

/** Returns the path of pip's cached wheel, or undefined if there isn't one or Python isn't installed. */
async function cachedWheel(): Promise<string | undefined> {
  try {
    const { stdout } = await run("python3", ["-m", "pip", "cache", "list", "kron_scheduler", "--format", "abspath"]);
    return stdout.split("\n").find((path) => path.includes("kron_scheduler-0.1.1-"));
  } catch {
    return undefined;
  }
}
