import { join } from "node:path";
import * as assert from "uvu/assert";
import { KronProcess } from "../bin/kron-process.ts";
import { suite } from "../support/suite.ts";
import { assertHealthy, assertRetriedOnce, createApp } from "./app.ts";

const test = suite("kron supervise, end to end");

test("restarts a killed app, which then finishes its job", async () => {
  const cwd = createApp();
  const supervisor = new KronProcess(["supervise", "app.mjs"], { cwd });

  process.kill(Number(await supervisor.waitForStdout(/attempt 1 pid (\d+) /)), "SIGKILL");
  await supervisor.waitForStdout(/finished .*\n/);
  supervisor.child.kill("SIGTERM");

  assert.is((await supervisor.exited()).exitCode, 0, supervisor.stderr);
  assertRetriedOnce(supervisor.stdout);
  await assertHealthy(join(cwd, ".kron"));
});

test.run();
