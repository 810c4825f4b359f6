import { writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { freePort } from "../../scripts/harness/free-port.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { KronProcess, kronAsync } from "../bin/kron-process.ts";
import { suite } from "../support/suite.ts";
import { assertHealthy } from "./app.ts";

const test = suite("server and worker, end to end");

test("a worker runs a job that was enqueued on the server", async () => {
  const cwd = scratchDirectory();
  const dataDir = join(cwd, ".kron");
  writeFileSync(join(cwd, "tasks.mjs"), "export const greet = ({ payload }) => 'Hello, ' + payload.name;");
  const server = new KronProcess(["server", "start", "--http", `127.0.0.1:${await freePort()}`], { cwd });
  await server.waitForStdout(/listening on .+\n/);
  const worker = new KronProcess(["worker", "start", "tasks.mjs"], { cwd });

  const job = await kronAsync(["enqueue", "greet", '{"name":"Ada"}', "--wait", "--data-dir", dataDir]);

  assert.is(job.exitCode, 0, job.stderr);
  assert.match(job.stdout, "Hello, Ada");
  for (const running of [worker, server]) {
    running.child.kill("SIGTERM");
    assert.is((await running.exited()).exitCode, 0, running.stderr);
  }
  await assertHealthy(dataDir);
});

test.run();
