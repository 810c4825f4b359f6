import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { z } from "zod";
import { internalsOf } from "../../src/app/kron-internals.ts";
import { type BatchHandler, batch, NonRetriableError, SnoozeError, type TaskOptions } from "../../src/index.ts";
import { createTestKron, runTask, VirtualClock } from "../../src/testing.ts";
import { createKron, freshDirectory, noop } from "../support/runtimes.ts";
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

const invalid = { code: "KRON_OPTION_INVALID" };

const untilAborted: BatchHandler<number> = (_, { signal }) => once(signal, "abort").then(() => signal.throwIfAborted());

test("a full batch goes at once, and the rest after the wait, but never with another tenant's", async () => {
  await using app = await start(6, (jobs) => jobs.map(({ payload }) => payload * 2));
  await app.kron.tenant("acme").enqueue("track", 9);
  assert.deepEqual(app.calls, [[0, 1, 2, 3]]);

  await app.kron.clock.advance("1s");
  assert.deepEqual([app.calls.slice(1).sort(), await app.jobs[5]?.result()], [[[4, 5], [9]], 10]);
  assert.strictEqual(await runTask(app.task, 21), 42);
});

test("one job fails, dies, or snoozes without the others", async () => {
  await using app = await start(4, () => [1, new Error("Failed"), new NonRetriableError("Bad"), new SnoozeError("1h")]);
  assert.deepEqual(await app.states(), ["completed", "retrying", "dead", "scheduled"]);
});

test("a rejection from Promise.allSettled fails its job", async () => {
  await using app = await start(4, (jobs) =>
    Promise.allSettled(jobs.map(async ({ payload }) => assert.notStrictEqual(payload, 2))),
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

test("a fulfilled entry is unwrapped, but not a result that only resembles one", async () => {
  const order = { status: "fulfilled", value: 20, id: 7 };
  await using app = await start(2, async () => [...(await Promise.allSettled([5])), order]);
  await app.kron.runJobs();
  assert.deepEqual(await Promise.all(app.jobs.map((job) => job.result())), [5, order]);
});

test("until its call starts, a job can be cancelled, edited, paused, or expire, but not time out", async () => {
  await using app = await start(3, noop, { timeout: 100 });
  await app.kron.jobs.cancel("0");
  await app.kron.jobs.update("1", { payload: 10 });
  await app.task.enqueue(3, { expireAfter: 500 });
  await app.task.queue.pause();
  await app.kron.clock.advance("1m");
  assert.deepEqual(await app.states(), ["cancelled", "waiting", "waiting"]);

  await app.task.queue.resume();
  await app.kron.clock.advance(0);
  assert.deepEqual(app.calls, [[10, 2]]);
});

test("a full batch that loses a job goes back to filling", async () => {
  await using app = await start(8, untilAborted);
  for (const id of "70123") await app.kron.jobs.cancel(id, { abort: true });
  await app.kron.clock.advance(999);
  assert.strictEqual(app.calls.length, 1);
  await app.kron.clock.advance(1);
  assert.deepEqual(app.calls[1], [4, 5, 6]);
});

for (const [options, callCount] of [
  [{}, 1],
  [{ concurrency: 3 }, 3],
  [{ concurrency: 9, globalConcurrency: 3 }, 3],
  [{ concurrency: 9, groupConcurrency: 1 }, 2],
  [{ concurrency: 9, rate: "3/1h" }, 3],
  [{ concurrency: 9, groupRate: "2/1h" }, 4],
] as const) {
  test(`${JSON.stringify(options)} allows ${callCount} full calls, each for one group`, async () => {
    await using app = await start(24, untilAborted, { ...options, group: (payload) => Number(payload) % 2 });
    assert.strictEqual(app.calls.length, callCount);
    for (const call of app.calls) assert.match(call.map((payload) => payload % 2).join(""), /^(0000|1111)$/);
  });
}

test("a group's own limit counts calls, and so does a job's explanation", async () => {
  await using app = await start(12, untilAborted, { concurrency: 3, groupConcurrency: 1, group: () => "acme" });
  await app.task.queue.update({ group: "acme", groupConcurrency: 2 });
  await app.kron.clock.advance(0);

  const { running, slots } = await app.task.queue.status();
  assert.deepEqual([app.calls.length, running, slots], [2, 8, 12]);
  const { delays } = await internalsOf(app.kron).execute("job.explain", { id: "8" }, null);
  assert.partialDeepStrictEqual(delays, [{ kind: "concurrency", scope: "group", limit: 2 }]);
});

test("a call keeps its slot until its last job has finished", async () => {
  const gate = new EventEmitter();
  await using app = await start(8, (jobs) => jobs.map(({ payload }) => payload === 1 && once(gate, "open")));
  app.kron.task("other", { concurrency: 1 }, noop);
  await app.kron.clock.advance(0);
  assert.strictEqual(app.calls.length, 1);

  gate.emit("open");
  await app.jobs[7]?.result();
});

test("a call costs the sum of its jobs, and is cut to fit the rate", async () => {
  await using app = await start(5, noop, { rate: "100/1m", cost: () => 30 });
  await app.kron.clock.advance("59s");
  assert.deepEqual(app.calls, [[0, 1, 2]]);
  await app.kron.clock.advance("1s");
  assert.deepEqual(app.calls[1], [3, 4]);
});

test("a retry with a deadline runs alone, without waiting for others", async () => {
  const options = { expireAfter: 1_900, retry: { maxAttempts: 9, base: 100 } };
  await using app = await start(3, (jobs) => assert.ok(jobs.every(({ payload }) => payload !== 1)), options);
  await app.kron.clock.advance("1m");
  assert.deepEqual(await app.states(), ["completed", "dead", "completed"]);
});

for (const limit of ["rate", "groupRate"]) {
  test(`under a ${limit} that counts calls, a failed call is retried whole`, async () => {
    const options = { [limit]: "1/1m", expireAfter: "150s" };
    await using app = await start(4, ([first]) => assert.strictEqual(first?.attempt, 3), options);
    await app.kron.clock.advance("3m");
    assert.deepEqual([app.calls.length, await app.states()], [3, Array(4).fill("completed")]);
  });

  test(`under a ${limit} that counts costs, a last retry runs alone`, async () => {
    const options = { [limit]: "100/1m", cost: () => 1 };
    await using app = await start(3, (jobs) => assert.ok(jobs.every(({ payload }) => payload !== 1)), options);
    await app.kron.clock.advance("5m");
    assert.deepEqual(await app.states(), ["completed", "dead", "completed"]);
  });
}

test("a shutdown doesn't split up a call whose jobs have a deadline", async () => {
  const [clock, dataDir] = [new VirtualClock(), freshDirectory()];
  const sizes: number[] = [];
  const handler = batch<number>({ size: 3 }, (jobs, call) => {
    sizes.push(jobs.length);
    return untilAborted(jobs, call);
  });

  for (const payloads of [[1, 2, 3], []]) {
    const kron = createKron({ clock, dataDir });
    const task = kron.task("track", { expireAfter: "1h" }, handler);
    await kron.start();
    await task.enqueueMany(payloads.map((payload) => ({ payload })));
    await clock.advance(0);
    await kron.shutdown({ drain: 0 });
  }
  assert.deepEqual(sizes, [3, 3]);
});

test("without retries, a throw ends the whole call", async () => {
  await using app = await start(4, () => assert.fail(), { retry: false });
  assert.deepEqual(await app.states(), ["dead", "dead", "dead", "dead"]);
});

test("a call doesn't wait for a job whose payload is invalid", async () => {
  await using kron = await createTestKron({ logger: false });
  const [job] = await kron.enqueueMany([1, "two", 3].map((payload) => ({ task: "track", payload })));
  kron.task("track", { schema: z.number(), timeout: 500 }, batch({ size: 3 }, noop));
  await kron.clock.advance(0);
  assert.strictEqual((await job?.get())?.state, "completed");
});

test("a call waits a second for a job that middleware is holding up", async () => {
  const gate = new EventEmitter();
  await using app = await start(0, noop);
  app.kron.configure({ middleware: [({ payload }, next) => (payload === 0 ? once(gate, "open").then(next) : next())] });
  await app.task.enqueueMany([0, 1, 2, 3].map((payload) => ({ payload })));
  await app.kron.clock.advance(999);
  assert.strictEqual(app.calls.length, 0);
  await app.kron.clock.advance(1);

  gate.emit("open");
  await app.kron.clock.advance("1s");
  assert.deepEqual(app.calls, [[1, 2, 3], [0]]);
});

test("a filling batch says so, and runJobs() runs it without moving the clock", async () => {
  await using app = await start(2, noop);
  const nowMs = app.kron.clock.nowMs();
  assert.match((await app.jobs[0]?.get())?.delayedBy ?? "", /batch/);
  const { delays } = await internalsOf(app.kron).execute("job.explain", { id: "0" }, null);
  assert.deepEqual(delays, [{ kind: "batch", untilMs: nowMs + 1_000 }]);

  await app.kron.runJobs();
  assert.deepEqual([app.calls, app.kron.clock.nowMs()], [[[0, 1]], nowMs]);
});

test("a long wait is healthy, for a timer's job too, and a restart doesn't end or extend it", async () => {
  const [clock, dataDir] = [new VirtualClock(), freshDirectory()];
  const sizes: number[] = [];
  const boot = async () => {
    const kron = createKron({ clock, dataDir });
    kron.task(
      "digest",
      batch({ size: 4, wait: "2h" }, (jobs) => void sizes.push(jobs.length)),
    );
    await kron.start();
    return kron;
  };

  await using first = await boot();
  await first.enqueue("digest");
  await first.schedule("nightly", { task: "digest", cron: "5 0 * * *", timezone: "UTC" });
  await clock.advance("110m");
  assert.deepEqual((await first.health()).issues, []);
  await first.shutdown();

  await using second = await boot();
  await clock.advance("9m");
  assert.strictEqual(sizes.length, 0);
  await clock.advance("1m");
  assert.deepEqual([sizes, (await second.health()).issues], [[2], []]);
});

test("defining the task again applies to its waiting jobs", async () => {
  await using app = await start(3, noop);
  app.kron.task("track", batch({ size: 2 }, noop));
  await app.kron.clock.advance(0);
  assert.deepEqual(await app.states(), ["completed", "completed", "waiting"]);

  app.kron.task("track", noop);
  await app.kron.clock.advance(0);
  assert.deepEqual([(await app.states())[2], (await app.task.queue.status()).limits], ["completed", {}]);
});

test("it can't be ordered, share a queue, or expire during its wait, in whichever order that's defined", async () => {
  await using kron = await createTestKron({ logger: false });
  const handler = batch({ size: 4 }, noop);
  kron.queue("shared", {});
  for (const options of [{ queue: "shared" }, { ordered: true }, { expireAfter: "1s" }])
    assert.throws(() => kron.task("track", options, handler), invalid);

  kron.queue("track", { concurrency: 2 });
  kron.task("track", handler);
  assert.throws(() => kron.task("other", { queue: "track" }, noop), invalid);
  assert.throws(() => kron.queue("track", { ordered: true }), invalid);
  assert.deepEqual((await kron.queue("track", {}).status()).limits, { concurrency: 1 });

  kron.task("mail", { concurrency: 2 }, noop);
  kron.task("digest", { queue: "mail" }, noop);
  assert.throws(() => kron.task("mail", handler), invalid);
});

test("a handler can't reorder its jobs in place, which would give them each other's results", async () => {
  await using app = await start(4, (jobs) => Array.prototype.reverse.call(jobs).map(({ payload }) => payload));
  assert.deepEqual(await app.states(), ["retrying", "retrying", "retrying", "retrying"]);
});

test("a call takes no more jobs once their payloads reach 4 MiB", async () => {
  await using kron = await createTestKron({ logger: false });
  const sizes: number[] = [];
  const task = kron.task<string>(
    "track",
    batch({ size: 10 }, (jobs) => void sizes.push(jobs.length)),
  );

  for (let n = 0; n < 6; n++) await task.enqueue("x".repeat(1024 * 1024));
  await kron.runJobs();
  assert.deepEqual(sizes, [4, 2]);
});

test("a more urgent job doesn't start the wait over", async () => {
  await using app = await start(1, noop, { expireAfter: 1_500 });
  await app.kron.clock.advance(900);
  await app.task.enqueue(1, { priority: -1 });
  await app.kron.clock.advance(100);
  assert.deepEqual(app.calls, [[1, 0]]);
});

test.run();
