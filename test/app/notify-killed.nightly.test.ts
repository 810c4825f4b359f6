/** When a process is killed between a failure and its notification, the next leader sends the notification. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { KronProcess, kronAsync } from "../bin/kron-process.ts";
import { Stores } from "../postgres/stores.ts";
import { HookServer } from "../support/hook-server.ts";
import { createKron } from "../support/runtimes.ts";
import type { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";

const test = suite("notifications after a crash");
const stores = new Stores(test);
const failingJob = { command: [process.execPath, "-e", "process.exit(3)"], after: 0, retry: false } as const;

/** Starts a process that batches notifications for an hour, so it sends one only when it's triggered. */
async function start(args: readonly string[], hook: HookServer, cwd: string): Promise<KronProcess> {
  writeFileSync(
    join(cwd, "kron.config.json"),
    JSON.stringify({ notify: [{ on: ["dead", "recovered"], http: hook.url, batchWindow: "1h" }] }),
  );
  const first = new KronProcess(args, { cwd });
  await until(() => /ready|listening/.test(first.stdout + first.stderr), "the process is ready");
  return first;
}

async function kill(first: KronProcess): Promise<void> {
  first.child.kill("SIGKILL");
  await first.exited();
}

/** Asserts that exactly one notification is pending, then sends it and checks that no others arrived. */
async function checkSingleNotification(kron: Kron, hook: HookServer): Promise<void> {
  const [job, ...others] = await kron.list({ prefix: "kron:notify:" });
  assert.equal([job?.state, others], ["scheduled", []]);
  assert.is((await (await kron.timers.trigger(job?.id ?? "")).finished()).state, "completed");
  assert.equal(
    hook.notifications.map(({ event, count, subjects }) => [event, count, subjects[0]?.id]),
    [["dead", 1, "t"]],
  );
  await kron.shutdown();
}

for (const args of [
  ["runtime", "start"],
  ["server", "start", "--http", "127.0.0.1:0"],
  ["supervise", "app.mjs"],
]) {
  test(`a notification survives kill -9 of kron ${args[0]}`, async () => {
    const hook = await HookServer.start();
    const cwd = scratchDirectory();
    const dataDir = join(cwd, ".kron");
    writeFileSync(join(cwd, "app.mjs"), "setInterval(() => undefined, 1000)");
    const first = await start(args, hook, cwd);
    const client = createKron({ dataDir });
    await client.start({ attach: true });
    await client.schedule("t", failingJob);
    await client.jobs.finished("t");
    await client.shutdown();
    await kill(first);
    const second = await start(args, hook, cwd);
    const next = createKron({ dataDir });
    await next.start({ attach: true });
    await checkSingleNotification(next, hook);
    await kill(second);
    assert.is((await kronAsync(["doctor", "--data-dir", dataDir])).exitCode, 0);
  });
}

test.skipRest(postgresMissing);

test("a store's new leader resends an in-flight notification with the same idempotency key", async () => {
  const hook = await HookServer.start();
  const next = stores.createFactory({ allow: ["command", "http"] })();
  const cwd = scratchDirectory();
  writeFileSync(
    join(cwd, "kron.config.json"),
    JSON.stringify({ notify: [{ on: ["dead", "recovered"], http: hook.url, batchWindow: 0 }] }),
  );
  const first = new KronProcess(
    ["runtime", "start", "--store", `${stores.url}?schema=${stores.schema}`, "--allow", "command"],
    { cwd },
  );
  await first.waitForStderr(/ready/);
  await next.start();
  hook.respond = () => undefined;
  await next.schedule("t", failingJob);
  await hook.waitForCalls(1);
  hook.respond = (response) => void response.end();
  await kill(first);
  await hook.waitForCalls(2);
  const jobs = await until(
    () => next.list({ prefix: "kron:notify:" }).catch(() => undefined),
    "the new leader responds",
  );
  assert.equal([jobs.length, (await next.jobs.finished(jobs[0]?.id ?? "")).state], [1, "completed"]);
  const [sent, ...again] = hook.calls.map(({ headers, body }) => [headers["idempotency-key"], body]);
  assert.equal(again, [sent]);
  await next.shutdown();
});

test("a store's new leader doesn't repeat the alert about an open issue", async () => {
  const hook = await HookServer.start();
  const next = stores.createFactory({ allow: ["command", "http"] })();
  const cwd = scratchDirectory();
  writeFileSync(join(cwd, "kron.config.json"), JSON.stringify({ notify: [{ http: hook.url, batchWindow: 0 }] }));
  const first = new KronProcess(
    ["runtime", "start", "--store", `${stores.url}?schema=${stores.schema}`, "--allow", "command"],
    { cwd },
  );
  await first.waitForStderr(/ready/);
  await next.start();
  for (const id of ["before", "after"]) next.task(id, () => Promise.reject(new Error("Failed")));

  // Each failure has its own tenant, or the second would join the first one's alert.
  const failAndAlert = async (id: string, alertCount: number): Promise<void> => {
    await next.tenant(id).schedule(id, { task: id, after: 0, retry: false });
    await until(async () => (await next.health()) && hook.calls.length >= alertCount, `the alert about ${id}`);
    for (const job of await next.list({ prefix: "kron:notify:" })) await next.jobs.finished(job.id);
  };

  await failAndAlert("before", 1);
  await kill(first);
  await until(() => next.list().catch(() => undefined), "the new leader responds");
  await failAndAlert("after", 2);

  assert.equal(
    hook.notifications.map(({ event, subjects }) => `${event} ${subjects.map((subject) => subject.id)}`),
    ["critical before", "critical after"],
  );
  await next.shutdown();
});

test.run();
