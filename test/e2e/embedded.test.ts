import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { killOnExit } from "../../scripts/harness/processes.ts";
import { suite } from "../support/suite.ts";
import { assertHealthy, assertRetriedOnce, createApp } from "./app.ts";

const test = suite("embedded, end to end");

test("a job interrupted by kill -9 finishes after a restart", async () => {
  const cwd = createApp();
  const dataDir = join(cwd, ".kron");
  let output = "";
  async function runUntil(text: string, signal: NodeJS.Signals): Promise<unknown[]> {
    const app = spawn(process.execPath, ["app.mjs"], {
      cwd,
      detached: true,
      env: { ...process.env, KRON_HOME: dataDir },
    });
    const closed = once(app, "close");
    killOnExit(app);
    for (const stream of [app.stdout, app.stderr]) stream.on("data", (chunk) => (output += chunk));
    await until(
      () => output.includes(text),
      () => `"${text}" in: ${output}`,
    );
    app.kill(signal);
    return closed;
  }

  assert.equal(await runUntil("attempt 1", "SIGKILL"), [null, "SIGKILL"]);
  await runUntil("finished", "SIGTERM");

  assertRetriedOnce(output);
  await assertHealthy(dataDir);
});

test.run();
