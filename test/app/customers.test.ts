import assert from "node:assert/strict";
import { defineTask } from "../../src/index.ts";
import { createTestKron } from "../../src/testing.ts";
import { noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("a customer's work stays in their group");

const report = defineTask<string>("report", { group: (customer) => customer });
const invalid = (option: string) => ({ code: "KRON_OPTION_INVALID", details: { option } });

test("a new payload derives the group again, unless the update has its own", async () => {
  await using kron = await createTestKron({ logger: false });
  kron.task(report, { cost: (name) => name.length }, noop);
  await kron.enqueue(report, "ada", { id: "job", after: "1h" });
  await kron.schedule("timer", { task: report, payload: "ada", every: "1h" });

  for (const [changes, group] of [
    [{ payload: "bob" }, "bob"],
    [{ payload: "eve", group: "own" }, "own"],
    [{ cost: null }, "own"],
    [{ group: null }, "eve"],
  ] as const) {
    assert.strictEqual((await kron.jobs.update("job", changes)).group, group);
    assert.strictEqual((await kron.timers.update("timer", changes)).group, group);
  }
});

test("a caller that can't derive the group has to pass one with a new payload", async () => {
  await using kron = await createTestKron({ logger: false });
  kron.task("report", noop);
  await kron.enqueue(report, "ada", { id: "job", after: "1h" });
  await kron.schedule("timer", { task: report, payload: "ada", every: "1h" });

  await assert.rejects(kron.jobs.update("job", { payload: "bob" }), invalid("group"));
  await assert.rejects(kron.timers.update("timer", { payload: "bob" }), invalid("group"));
  assert.strictEqual((await kron.jobs.get("job"))?.payload, "ada");

  assert.strictEqual((await kron.jobs.update("job", { payload: "bob", group: "bob" })).group, "bob");
  assert.strictEqual((await kron.jobs.update("job", { payload: "eve", group: null })).group, undefined);
});

test("a trigger can't run another payload in its timer's group", async () => {
  await using kron = await createTestKron({ logger: false });
  const task = kron.task(report, noop);
  await task.schedule("recurring", { payload: "ada", every: "1h" });
  await task.schedule("once", { payload: "ada", after: 0 });
  await kron.jobs.finished("once");

  for (const id of ["recurring", "once"])
    await assert.rejects(kron.timers.trigger(id, { payload: "bob" }), invalid("payload"));
});

test("a merge can't leave another payload in the job's group", async () => {
  await using kron = await createTestKron({ logger: false });
  kron.task("report", noop);
  const options = { id: "job", debounce: "1h" };
  await kron.enqueue(report, "ada", options);

  await assert.rejects(kron.enqueue("report", "bob", options), invalid("group"));
  await kron.enqueue("report", "ada", options);
  assert.strictEqual((await kron.jobs.get("job"))?.group, "ada");

  const moving = kron.enqueue(report, "bob", options);
  await assert.rejects(kron.enqueue("report", "ada", options), invalid("group"));
  await moving;
  const job = await kron.jobs.get("job");
  assert.deepEqual([job?.payload, job?.group], ["bob", "bob"]);
});

test("a merge can't take an unfinished run's progress to another group", async () => {
  await using kron = await createTestKron({ logger: false });
  const task = kron.task("report", { group: (customer: string) => customer, maxAttempts: 9 }, async (context) => {
    await context.saveCursor(1);
    throw new Error("Not yet");
  });
  const options = { id: "job", unique: "waiting" } as const;
  await task.enqueue("ada", options);
  await kron.clock.advance(1);

  await assert.rejects(task.enqueue("bob", options), invalid("group"));
  await task.enqueue("ada", options);
  assert.strictEqual((await kron.jobs.removeMany({ group: "bob" })).changedCount, 0);
});

test.run();
