/** A task's `group` and `cost` hold for a caller that only has its name. */

import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { defineTask, type Kron, type TaskOptions } from "../../src/index.ts";
import { VirtualClock } from "../../src/testing.ts";
import { libraryPath } from "../support/library-path.ts";
import { createKron, freshDirectory, noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("a caller that can't derive a group or cost");

/** Processes that share a directory. The first to start holds it. */
function createDeployment() {
  const [clock, dataDir] = [new VirtualClock(), freshDirectory()];
  const warnings: { jobId?: string }[] = [];
  const logger = { debug: noop, info: noop, error: noop, warn: (fields: object) => void warnings.push(fields) };
  const start = async (options?: TaskOptions, { attach = false } = {}): Promise<Kron> => {
    const kron = createKron({ clock, dataDir, logger, ipc: true });
    if (options !== undefined) kron.task("sync", options, noop);
    await kron.start({ attach });
    await clock.advance(0);
    return kron;
  };
  return { clock, warnings, start };
}

for (const [option, value] of [
  ["group", "7"],
  ["cost", 7],
] as const) {
  const derives = { [option]: () => value };
  const missing = { code: "KRON_OPTION_INVALID", details: { option } };

  test(`has to pass the ${option} of a job or timer, even while no process runs the task`, async () => {
    const { start } = createDeployment();
    await (await start(derives)).shutdown();
    await using web = await start();

    await assert.rejects(web.enqueue("sync"), missing);
    await assert.rejects(web.tenant("acme").enqueue("sync"), missing);
    await assert.rejects(web.enqueueMany([{ task: "other" }, { task: "sync" }]), missing);
    await assert.rejects(web.schedule("nightly", { task: "sync", every: "1d" }), missing);
    assert.deepEqual([await web.jobs.count(), await web.timers.get("nightly")], [0, undefined]);

    const jobs = [await web.enqueue("sync", null, { [option]: value }), await web.enqueue(defineTask("sync", derives))];
    for (const job of jobs) assert.strictEqual((await job.get())?.[option], value);
  });

  test(`can't remove the ${option}, or move a timer to the task without one`, async () => {
    const { start } = createDeployment();
    await (await start(derives)).shutdown();
    await using web = await start();

    const job = await web.enqueue("sync", null, { [option]: value });
    await assert.rejects(web.jobs.update(job.id, { [option]: null }), missing);
    await web.schedule("nightly", { task: "other", every: "1d" });
    await assert.rejects(web.schedule("nightly", { task: "sync", every: "1d" }), missing);
  });

  test(`can still edit and run what was stored before the task derived a ${option}`, async () => {
    const { clock, warnings, start } = createDeployment();
    const old = await start({});
    const { id } = await old.enqueue("sync", null, { after: "1h" });
    await old.schedule("nightly", { task: "sync", every: "1d" });
    await old.shutdown();
    await (await start(derives)).shutdown();

    const web = await start();
    await web.jobs.update(id, { priority: 5 });
    await web.schedule("nightly", { task: "sync", every: "2d" });
    await web.shutdown();

    await using worker = await start(derives);
    await clock.advance("1h");
    assert.strictEqual((await worker.jobs.get(id))?.state, "completed");
    assert.ok(warnings.some(({ jobId }) => jobId === id));
  });

  test(`needs no ${option} once a release has dropped the function`, async () => {
    const { start } = createDeployment();
    await (await start(derives)).shutdown();
    await (await start({})).shutdown();

    await using web = await start();
    assert.strictEqual((await (await web.enqueue("sync")).get())?.state, "waiting");
  });
}

test("isn't refused during a deploy, until every process that runs the task derives its group", async () => {
  const { start } = createDeployment();
  await using web = await start();
  await using old = await start({}, { attach: true });
  await using _next = await start({ group: () => "7" }, { attach: true });
  await old.enqueue("sync", null, { after: "1h" });

  await old.drain();
  await assert.rejects(web.enqueue("sync"), { details: { option: "group" } });
});

test("a timer that's declared above its task gets what that task derives", async () => {
  await using kron = createKron();
  await kron.schedule("nightly", { task: "sync", every: "1d", payload: { customer: "acme" } });
  await kron.schedule("own", { task: "sync", every: "1d", group: "ops" });
  kron.task("sync", { group: ({ customer }: { customer: string }) => customer, cost: () => 7 }, noop);
  await kron.start();

  for (const [id, group] of Object.entries({ nightly: "acme", own: "ops" })) {
    const timer = await kron.timers.get(id);
    assert.deepEqual([timer?.options.group, timer?.options.cost], [group, 7]);
  }
});

test.slow("a module's job gets what the process that runs the module derives", async () => {
  const directory = freshDirectory();
  mkdirSync(directory, { recursive: true });
  const module = join(directory, "fan-out.mjs");
  writeFileSync(
    module,
    `import { kron } from "${pathToFileURL(libraryPath)}";
    export default async () => void (await kron.enqueue("sync", "acme", { id: "child" }));`,
  );

  await using kron = createKron();
  kron.task("sync", { group: (customer: string) => customer }, noop);
  const fanOut = kron.task("fan-out", { module, maxAttempts: 1 });
  await kron.start();
  await (await fanOut.enqueue(null)).result();
  assert.strictEqual((await kron.jobs.get("child"))?.group, "acme");
});

test.run();
