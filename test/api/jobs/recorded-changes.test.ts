import assert from "node:assert/strict";
import { executeOperation, type HandlerName } from "../../../src/api/handlers.ts";
import type { InputOf } from "../../../src/contract/operations.ts";
import { Kind } from "../../../src/core/model/record.ts";
import { maxRecordedChanges } from "../../../src/core/model/recorded-change.ts";
import { NonRetriableError, type RunContext } from "../../../src/index.ts";
import { exportLines, importLines } from "../../support/in-process-export.ts";
import { ServiceRig } from "../../support/service-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("who changed a job");
const id = "a";

function setUp() {
  const { rig, runtime } = new ServiceRig({ idleTurns: 16 });
  const context = { ...runtime, engine: rig.engine, commands: rig.commands, history: rig.runHistory };
  const execute = <Name extends HandlerName>(name: Name, input: InputOf<Name>) =>
    executeOperation(context, name, input, null);
  const call = async <Name extends HandlerName>(name: Name, input: InputOf<Name>) => {
    const result = execute(name, input);
    await rig.settle(result);
    await rig.clock.advance(1);
    return result;
  };

  const charges: unknown[] = [];
  rig.task("order", async ({ payload, step, waitFor }: RunContext) => {
    await step("charge", () => void charges.push(payload));
    await step("label", () => (payload === "bad" ? Promise.reject(new NonRetriableError("no")) : undefined));
    await waitFor("ok", { timeout: "1h" });
  });
  rig.task("flaky", () => Promise.reject(new Error("Down")));

  return {
    ...{ rig, execute, call, charges },
    enqueue: (job: Record<string, unknown>) => call("job.enqueue", { jobs: [{ task: "order", id, ...job }] }),
    async changes(name = id) {
      const { changes = [] } = (await call("job.get", { id: name })) ?? {};
      return changes.map(({ action, by, fields = [], signal = [] }) => [by, action, fields, signal].flat().join(" "));
    },
    async evict() {
      const { items } = rig.engine.state;
      const timers = [items.reference(items.indexOf(id) as number)];
      await rig.settle(rig.engine.logWriter.submit([Kind.TIMERS_EVICTED, timers]));
      assert.strictEqual(items.indexOf(id), undefined);
    },
    async triggerTimer(options: Record<string, unknown>) {
      await call("timer.schedule", { id: "nightly", options: { task: "order", cron: "0 2 * * *", ...options } });
      return (await call("timer.trigger", { id: "nightly" })).jobId;
    },
  };
}

test("a job keeps each change through its runs, evictions, and restores", async () => {
  const { rig, call, enqueue, changes, evict } = setUp();
  await enqueue({ payload: "bad", after: "1h", group: "acme", tags: ["vip"] });
  await call("job.act", { id, action: "prioritize", priority: -1, by: "ada" });
  const cancelledAtMs = rig.clock.nowMs();
  await call("job.change", { action: "cancel", task: "order", by: "bob" });
  await evict();
  assert.deepEqual(await changes(), ["ada edited priority", "bob cancelled"]);
  assert.strictEqual((await call("job.get", { id }))?.changes?.[1]?.atMs, cancelledAtMs);

  await call("job.act", { id, action: "retry", by: "cy" });
  await evict();
  const options = { payload: "good", group: "acme", priority: -1, timeout: "5m" };
  await call("job.update", { id, options, from: "label", andRetry: true, by: "dee" });
  await call("job.signal", { id, name: "ok", by: "eve" });
  await evict();

  const later = ["cy retried", "dee edited payload timeout", "dee retried", "eve signaled ok"];
  assert.deepEqual(await changes(), ["ada edited priority", "bob cancelled", ...later]);
  const { state, group, tags } = (await call("job.get", { id })) ?? {};
  assert.deepEqual([state, group, tags], ["completed", "acme", ["vip"]]);
});

test("a change that has no name, is refused, or does nothing isn't recorded", async () => {
  const { rig, call, enqueue, changes } = setUp();
  await enqueue({ after: "1h" });
  await call("job.signal", { id, name: "ok" });
  await call("job.signal", { id, name: "ok", by: "ada" });
  await call("job.update", { id, options: { priority: 1 } });
  await call("job.update", { id, options: { priority: 1 }, by: "ada" });
  await assert.rejects(call("job.act", { id, action: "retry", by: "ada" }), { code: "KRON_JOB_STATE" });
  await call("job.act", { id, action: "cancel" });

  assert.deepEqual(await changes(), []);
  assert.strictEqual(rig.engine.state.items.recordedChanges.has(0), false);
});

test("only the latest changes are kept, and a new job with the ID starts without any", async () => {
  const { call, enqueue, changes } = setUp();
  await enqueue({ after: "1h" });
  for (let count = 1; count <= maxRecordedChanges + 5; count++)
    await call("job.update", { id, options: { after: "1h", priority: count }, by: `user${count}` });
  const kept = await changes();
  assert.deepEqual([kept.length, kept[0]], [maxRecordedChanges, "user6 edited after priority"]);

  await call("job.act", { id, action: "cancel", by: "ada" });
  await enqueue({ after: "1h" });
  assert.deepEqual(await changes(), []);
});

test("skipping a backoff is a retry, for a timer's job too, and cancelling the timer names who did", async () => {
  const { rig, call, enqueue, changes, triggerTimer } = setUp();
  const retry = { maxAttempts: 5, base: "1h" };
  await enqueue({ task: "flaky", retry });
  const jobId = await triggerTimer({ task: "flaky", retry });

  await call("job.change", { action: "retry", task: "flaky", by: "ada" });
  await call("timer.cancel", { id: "nightly", by: "bob" });
  assert.deepEqual([await changes(), await changes(jobId)], [["ada retried"], ["ada retried", "bob cancelled"]]);

  const { items } = rig.engine.state;
  assert.strictEqual(items.recordedChangesOf(items.indexOf("nightly") as number)?.[0]?.by, "bob");
});

test("two operators who edit a timer's dead job run it once, and no finished step repeats", async () => {
  const { call, charges, changes, triggerTimer } = setUp();
  const jobId = await triggerTimer({ payload: "bad" });
  const { version } = await call("job.explain", { id: jobId });
  const edit = (by: string, restart = {}) =>
    call("job.update", { id: jobId, options: { payload: by }, andRetry: true, version, by, ...restart });

  await assert.rejects(edit("ada"), { code: "KRON_JOB_STATE", details: { needs: "restart", from: "label" } });
  const results = await Promise.allSettled([edit("ada", { from: "label" }), edit("bob", { from: "label" })]);
  assert.deepEqual(
    results.map(({ status }) => status),
    ["fulfilled", "rejected"],
  );
  await call("job.act", { id: jobId, action: "cancel", by: "cy" });

  assert.deepEqual([charges, (await call("job.count", {})).count], [["bad"], 1]);
  assert.deepEqual(await changes(jobId), ["ada edited payload", "ada retried", "cy cancelled"]);
  assert.strictEqual((await call("job.get", { id: jobId }))?.payload, "ada");
  assert.strictEqual((await call("timer.get", { id: "nightly" }))?.timer.payload, "bad");
});

test("a timer's job that dies again keeps its earlier changes", async () => {
  const { call, changes, triggerTimer } = setUp();
  const jobId = await triggerTimer({ task: "flaky", maxAttempts: 1 });
  await call("job.act", { id: jobId, action: "retry", by: "ada" });
  await call("job.act", { id: jobId, action: "retry" });
  await call("job.update", { id: jobId, options: { payload: 1 }, andRetry: true, by: "bob" });
  assert.deepEqual(await changes(jobId), ["ada retried", "bob edited payload", "bob retried"]);
});

test("an export carries the changes of pending, evicted, and timers' jobs", async () => {
  const source = setUp();
  await source.enqueue({ after: "1h" });
  await source.enqueue({ id: "pending", after: "1h" });
  const jobId = await source.triggerTimer({});
  for (const each of ["pending", jobId]) await source.call("job.signal", { id: each, name: "other", by: "ada" });
  await source.call("job.act", { id, action: "cancel", by: "bob" });
  await source.evict();

  const { engine, runHistory, clock } = source.rig;
  const lines = await exportLines({ state: engine.state, history: runHistory, recurrences: engine.recurrences });
  const { rig, execute, changes } = setUp();
  await rig.settle(importLines(lines, execute, { nowMs: clock.nowMs() }));
  assert.deepEqual(
    [await changes(), await changes("pending"), await changes(jobId)],
    [["bob cancelled"], ["ada signaled other"], ["ada signaled other"]],
  );
});

test("a cancellation's version allows for progress, but not for other work", async () => {
  const { call, enqueue } = setUp();
  await enqueue({ payload: "first", after: "1h" });
  const cancel = async (version: string) =>
    (await call("job.change", { action: "cancel", ids: [id], version })).changedCount;

  const beforeEdit = await call("job.explain", { id });
  await call("job.update", { id, options: { payload: "second" } });
  const beforeSteps = await call("job.explain", { id });
  await call("job.act", { id, action: "promote" });
  assert.deepEqual([await cancel(beforeEdit.version), await cancel(beforeSteps.version)], [0, 1]);

  const copy = call("job.copy", { id, copyId: "b", version: beforeEdit.version });
  await assert.rejects(copy, { code: "KRON_JOB_STATE" });
});

test.run();
