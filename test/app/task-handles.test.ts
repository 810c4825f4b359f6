/** Task definitions, and the handles that `task` and `enqueue` return. */

import assert from "node:assert/strict";
import { z } from "zod";
import { defineTask, type KronError, type RunContext } from "../../src/index.ts";
import { createKron, noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("task handles");

const invalidOption = { code: "KRON_OPTION_INVALID" };
const invalidPayload = { code: "KRON_PAYLOAD_INVALID" };

test("a job is its ID and isDuplicate, and its methods find it within its tenant", async () => {
  const kron = createKron();
  const double = kron.task("double", ({ payload }: RunContext<number>) => payload * 2);
  await kron.start();
  await double.enqueue(1, { id: "a" });

  const job = await kron.tenant("acme").enqueue(double, 21, { id: "a" });
  const { result, finished } = job;
  assert.deepEqual({ ...job }, { id: "a", isDuplicate: false });
  assert.deepEqual([await result(), (await finished()).state], [42, "completed"]);
  await assert.rejects(result({ timeout: 5 } as never), invalidOption);

  await kron.tenant("acme").schedule("b", { task: "double", after: "1h", payload: 21 });
  const run = await kron.tenant("acme").timers.trigger("b");
  assert.deepEqual([run.id, await run.result()], ["b", 42]);
  await kron.shutdown();
});

test("result() rejects unless there's a result to return", async () => {
  const kron = createKron();
  const fail = kron.task("fail", { retry: false }, () => Promise.reject(new RangeError("boom")));
  const unstorable = kron.task("unstorable", () => new Map());
  await kron.start();

  const dead: KronError = await (await fail.enqueue(null, { id: "a" })).result().catch((error) => error);
  assert.deepEqual(
    [dead.code, dead.details, String(dead.cause)],
    ["KRON_JOB_FAILED", { id: "a", state: "dead" }, "RangeError: boom"],
  );

  const later = await fail.enqueue(null, { after: "1h" });
  await assert.rejects(later.result({ signal: AbortSignal.abort() }), { name: "AbortError" });
  await kron.jobs.cancel(later.id);
  await assert.rejects(later.result(), { code: "KRON_JOB_FAILED", details: { id: later.id, state: "cancelled" } });

  await assert.rejects((await unstorable.enqueue()).result(), { code: "KRON_RESULT_OMITTED" });
  await kron.shutdown();
});

test("search() accepts the state that a job finished in", async () => {
  const kron = createKron();
  const check = kron.task("check", { retry: false }, ({ payload }) => assert.ok(payload));
  await kron.start();

  for (const job of await check.enqueueMany([{ payload: true }, { payload: false }])) {
    const { state } = await job.finished();
    const { items } = await kron.jobs.list({ state });
    assert.deepEqual(
      items.map(({ id }) => id),
      [job.id],
    );
  }
  await kron.shutdown();
});

test("a task's handle enqueues batches, schedules only with an ID, and operates its queue", async () => {
  const kron = createKron();
  kron.queue("math", { concurrency: 1 });
  const echo = kron.task("echo", { queue: "math" }, ({ payload }) => payload);
  await kron.start();

  await echo.queue.pause();
  assert.strictEqual((await kron.queue("math").counts()).isPaused, true);
  const jobs = await echo.enqueueMany([{ payload: 1 }, { payload: 2 }]);
  await echo.queue.resume();
  assert.deepEqual(await Promise.all(jobs.map((job) => job.result())), [1, 2]);
  assert.strictEqual((await echo.schedule("hourly", { every: "1h" })).id, "hourly");
  for (const options of [{ after: "1h" }, { every: "1h" }])
    await assert.rejects(Reflect.apply(echo.schedule, echo, [options]), invalidOption);

  for (const batch of [[1], [{ to: "ada" }], [{ task: "other" }], {}])
    await assert.rejects(echo.enqueueMany(batch as never), invalidOption);
  await assert.rejects(Reflect.apply(echo.enqueueMany, echo, [[{}], { after: "1h" }]), invalidOption);
  await assert.rejects(kron.enqueue([{ task: "echo" }] as never), invalidOption);
  await kron.shutdown();
});

test("a definition validates payloads without its handler, and parses them for it", async () => {
  const schema = z
    .string()
    .min(2)
    .transform(async (text) => text.length);
  const measure = defineTask("measure", { schema });
  const kron = createKron();
  await kron.start();

  await assert.rejects(kron.enqueue(measure, "x"), invalidPayload);
  await assert.rejects(kron.schedule("a", { task: measure, every: "1h", payload: "x" }), invalidPayload);
  await assert.rejects(kron.enqueueMany(["ok", "x"].map((id) => ({ task: measure, id, payload: id }))), invalidPayload);
  assert.strictEqual(await kron.jobs.get("ok"), undefined);
  assert.throws(() => kron.task(measure, { schema } as never, noop), invalidOption);
  assert.throws(() => defineTask("a", { schema, timeout: 1 } as never), invalidOption);

  const job = await kron.enqueue(measure, "four");
  kron.task(measure, ({ payload }) => payload);
  assert.strictEqual(await job.result(), 4);
  await kron.shutdown();
});

test.run();
