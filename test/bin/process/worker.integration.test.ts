/** Tests `kron worker start` as a real process against a stub server. */

import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { HttpDouble } from "../../client/http-double.ts";
import { suite } from "../../support/suite.ts";
import { kron, scratchDirectory } from "../command-line.ts";
import { KronProcess } from "../kron-process.ts";

const test = suite("kron worker start");

const run = {
  timer_id: "digest",
  job_id: "digest@run_1",
  tenant_id: null,
  run_id: "run_0000000007",
  task: "mail",
  payload: { to: "ada" },
  attempt: 1,
  max_attempts: 5,
  fencing_token: 41,
  idempotency_key: "digest:1",
  is_manual: false,
  missed_count: 0,
  scheduled_at: "2026-01-01T00:00:00.000Z",
  due_at: "2026-01-01T00:00:01.000Z",
  lease_ms: 30_000,
  timeout_ms: 0,
  grace_ms: 5_000,
};

const module = `
import { existsSync } from "node:fs";
export default {
  async mail({ payload, signal }) {
    console.log("mailing", payload.to);
    while (!existsSync("go")) await new Promise((resolve) => setTimeout(resolve, 10));
    return signal.aborted;
  },
};
export function other() {}
`;

test("waits for its server, runs a module's tasks, and drains active runs on SIGTERM", async () => {
  const directory = scratchDirectory();
  writeFileSync(join(directory, "tasks.mjs"), module);
  const runs = [run];
  const server = await HttpDouble.listen(({ path, body }) => {
    if (path === "/v1/workers/poll") return runs.length === 0 ? undefined : { json: { runs: runs.splice(0) } };
    if (path !== "/v1/runs/complete") return { json: { ok: true } };
    return { json: { runs: (body as { runs: readonly unknown[] }).runs.map(() => ({ ok: true })) } };
  });
  // The worker finds the server's address and token in the data directory.
  mkdirSync(join(directory, ".kron"), { mode: 0o700 });
  writeFileSync(join(directory, ".kron", "kron.cluster-token"), "secret\n", { mode: 0o600 });
  const worker = new KronProcess(["worker", "start", "tasks.mjs", "--concurrency", "3"], { cwd: directory });
  await worker.waitForStderr(/Waiting for a server/);
  writeFileSync(join(directory, ".kron", "kron.http"), `${server.address}\n`);
  await worker.waitForStderr(/Worker started/);
  while (!worker.stdout.includes("mailing ada")) await new Promise((resolve) => setImmediate(resolve));
  worker.child.kill("SIGTERM");
  await worker.waitForStderr(/waiting for active runs to finish/);
  writeFileSync(join(directory, "go"), "");
  assert.equal(await worker.exited(), { exitCode: 0, signal: null });
  assert.match(worker.stderr, "Worker stopped");
  const sent = (path: string): unknown => server.received.find((request) => request.path === path)?.body;
  assert.equal((sent("/v1/workers/register") as { tasks: unknown }).tasks, ["mail", "other"]);
  assert.is((sent("/v1/runs/complete") as { runs: { result: unknown }[] }).runs[0]?.result, false);
  assert.is(server.received[0]?.token, "Bearer secret");
  await server.close();
});

test("each startup failure has a message and an exit code", () => {
  const directory = scratchDirectory();
  writeFileSync(join(directory, "empty.mjs"), "export const answer = 42;");
  const path = join(directory, "empty.mjs");
  const empty = kron(["worker", "start", path, "--server", "127.0.0.1:1"]);
  assert.is(empty.exitCode, 1);
  assert.match(empty.stderr, "it exports no function");
  assert.is(kron(["worker", "start", path, "--server", "127.0.0.1:1", "--concurrency", "x"]).exitCode, 2);
});

test.run();
