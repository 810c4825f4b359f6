import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { type BatchHandler, batch, NonRetriableError, SnoozeError, type TaskOptions } from "../../src/index.ts";
import { createTestKron, runTask } from "../../src/testing.ts";
import { noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("batch");

/** Enqueues `count` jobs, whose IDs are their payloads, for batches of 4. */
async function start(count: number, handler: BatchHandler<number>, options: TaskOptions = {}) {
  const kron = await createTestKron({ logger: false });
  const calls: number[][] = [];
  const record: BatchHandler<number> = (jobs, call) => {
    calls.push(jobs.map(({ payload }) => payload));
    return handler(jobs, call);
  };
  const task = kron.task<number>("track", options, batch({ size: 4, wait: "1s" }, record));

  const jobs = await task.enqueueMany(Array.from({ length: count }, (_, payload) => ({ id: `${payload}`, payload })));
  await kron.clock.advance(0);
  const states = () => Promise.all(jobs.map(async (job) => (await job.get())?.state));
  return { kron, task, calls, jobs, states, [Symbol.asyncDispose]: () => kron.shutdown() };
}

test("a full batch goes at once, and the rest after the wait, but never with another tenant's", async () => {
  await using app = await start(6, (jobs) => jobs.map(({ payload }) => payload * 2));
  await app.kron.tenant("acme").enqueue("track", 9);
  assert.deepEqual(app.calls, [[0, 1, 2, 3]]);

  await app.kron.clock.advance("1s");
  assert.deepEqual([app.calls.slice(1), await app.jobs[5]?.result()], [[[4, 5], [9]], 10]);
  assert.equal(await runTask(app.task, 21), 42);
});

test("one job fails, dies, or snoozes without the others", async () => {
  await using app = await start(4, () => [1, new Error("Failed"), new NonRetriableError("Bad"), new SnoozeError("1h")]);
  assert.deepEqual(await app.states(), ["completed", "retrying", "dead", "scheduled"]);
});

test("a rejection from Promise.allSettled fails its job", async () => {
  await using app = await start(4, (jobs) =>
    Promise.allSettled(jobs.map(async ({ payload }) => assert.notEqual(payload, 2))),
  );
  assert.deepEqual(await app.states(), ["completed", "completed", "retrying", "completed"]);
});

test("a rejection fails its job even if it isn't an Error", async () => {
  const reasons = [{ status: 503 }, "Unavailable", null, undefined];
  await using app = await start(4, () => Promise.allSettled(reasons.map((reason) => Promise.reject(reason))));
  assert.deepEqual(await app.states(), ["retrying", "retrying", "retrying", "retrying"]);
});

test("a promise in the results counts as whatever it settles to", async () => {
  await using app = await start(4, () => [
    Promise.resolve(1),
    Promise.resolve(new Error("Failed")),
    Promise.reject(new NonRetriableError("Bad")),
    Promise.resolve({ status: "rejected", reason: new Error("Failed") }),
  ]);
  assert.deepEqual(await app.states(), ["completed", "retrying", "dead", "retrying"]);
});

test("a payload that makes the call throw only kills its own job", async () => {
  await using app = await start(4, (jobs) => assert.ok(jobs.every(({ payload }) => payload !== 2)));
  await app.kron.clock.advance("1h");
  assert.deepEqual(await app.states(), ["completed", "completed", "dead", "completed"]);
});

test("results that can't be matched with their jobs fail them all", async () => {
  await using app = await start(4, () => [1]);
  assert.deepEqual(await app.states(), ["dead", "dead", "dead", "dead"]);
});

test("an aborted job is left out, and the call's signal waits for all of its jobs", async () => {
  const untilAborted: BatchHandler<number> = (_, { signal }) =>
    once(signal, "abort").then(() => signal.throwIfAborted());
  await using app = await start(3, untilAborted);
  const abort = async (id: string, waitMs: number) => {
    await app.kron.jobs.cancel(id, { abort: true });
    await app.kron.clock.advance(waitMs);
  };

  await abort("0", 1_000);
  await abort("1", 0);
  assert.deepEqual([app.calls, await app.states()], [[[1, 2]], ["cancelled", "running", "running"]]);
  await abort("2", 0);
  assert.deepEqual(await app.states(), ["cancelled", "cancelled", "cancelled"]);
});

test("a drain doesn't wait for the batch to fill", async () => {
  await using app = await start(2, noop);
  await app.task.stop();
  assert.deepEqual(await app.states(), ["completed", "completed"]);
});

test("nor does it wait for a job that reaches the batch after the drain began", async () => {
  const gate = new EventEmitter();
  await using kron = await createTestKron({ logger: false, middleware: [(_, next) => once(gate, "open").then(next)] });
  const task = kron.task("track", { retry: false }, batch({ size: 4, wait: "1m" }, noop));
  const job = await task.enqueue();
  await kron.clock.advance(0);

  const stopped = task.stop({ drain: "10s" });
  await kron.clock.advance("1s");
  gate.emit("open");
  await kron.clock.advance("20s");
  await stopped;
  assert.equal((await job.get())?.state, "completed");
});

test("options that would keep it from filling or finishing are rejected", async () => {
  await using kron = await createTestKron({ logger: false });
  kron.queue("shared", {});
  for (const options of [{ queue: "shared" }, { rate: "1/1s" }, { concurrency: 3 }, { timeout: "1s" }])
    assert.throws(() => kron.task("track", options, batch({ size: 4 }, noop)), { code: "KRON_OPTION_INVALID" });
});

test("a handler can't reorder its jobs in place, which would give them each other's results", async () => {
  await using app = await start(4, (jobs) => Array.prototype.reverse.call(jobs).map(({ payload }) => payload));
  assert.deepEqual(await app.states(), ["retrying", "retrying", "retrying", "retrying"]);
});

test.run();
