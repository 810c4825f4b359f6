import assert from "node:assert/strict";
import { createTestKron, type TestKron } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";

const test = suite('unique: "unfinished"');

const unfinished = { id: "job", unique: "unfinished" } as const;
const waiting = { id: "job", unique: "waiting" } as const;

/** Defines `echo`, which fails if its payload is "bad". */
async function start(payloads: unknown[] = []): Promise<TestKron> {
  const kron = await createTestKron({ logger: false });
  kron.task("echo", { retry: { maxAttempts: 2, base: "1m" } }, ({ payload }) => {
    payloads.push(payload);
    if (payload === "bad") throw new Error("Unavailable");
    return payload;
  });
  return kron;
}

test("the first call in a burst wins, whether the job is new or has finished", async () => {
  await using kron = await start();
  for (const first of [10, 20]) {
    const jobs = await Promise.all([first, first + 1].map((payload) => kron.enqueue("echo", payload, unfinished)));
    await kron.clock.advance("1s");

    assert.deepEqual(
      jobs.map((job) => job.isDuplicate),
      [false, true],
    );
    for (const job of jobs) assert.strictEqual(await job.result(), first);
  }
});

test("a call sees another kind of rerun that's still being written", async () => {
  await using kron = await start();
  const other = { task: "echo", ...unfinished, id: "other", after: "1d" };
  await kron.enqueueMany([{ task: "echo", id: "job" }, other]);

  for (const rest of [[], [other]]) {
    await kron.clock.advance("1s");
    const [, ignored] = await Promise.all([
      kron.enqueueMany([{ task: "echo", payload: "rerun", ...waiting }, ...rest]),
      kron.enqueue("echo", "ignored", unfinished),
    ]);
    assert.deepEqual([ignored.isDuplicate, await ignored.result()], [true, "rerun"]);
  }
});

test("a failing job keeps its backoff, and runs again once it's dead", async () => {
  const payloads: unknown[] = [];
  await using kron = await start(payloads);
  for (const payload of ["bad", "ignored"]) {
    await kron.enqueue("echo", payload, unfinished);
    await kron.clock.advance("1s");
  }
  assert.deepEqual(payloads, ["bad"]);

  await kron.clock.advance("5m");
  await (await kron.enqueue("echo", "good", unfinished)).result();
  assert.deepEqual([payloads, await kron.jobs.count("dead")], [["bad", "bad", "good"], 0]);
});

test("a handler's call for its own ID is ignored", async () => {
  await using kron = await start();
  kron.task("again", async () => (await kron.enqueue("again", null, unfinished)).isDuplicate);

  assert.strictEqual(await (await kron.enqueue("again", null, unfinished)).result(), true);
  assert.strictEqual((await kron.jobs.get("job"))?.state, "completed");
});

test("a blocked job keeps its dependencies, and a dependent waits for the run that answers the call", async () => {
  await using kron = await start();
  kron.task("collect", async ({ dependencies }) => (await dependencies()).map(({ result }) => result));
  const enqueuePipeline = (payload: number) =>
    kron.enqueueMany([
      { task: "echo", payload, ...unfinished, id: "step", after: "1s" },
      { task: "collect", ...unfinished, dependsOn: ["step"] },
    ]);

  for (const first of [10, 20]) {
    await enqueuePipeline(first);
    await enqueuePipeline(first + 1);
    await kron.clock.advance("2s");
    assert.deepEqual((await kron.jobs.finished("job")).result, [first]);
  }
});

test("another task's unfinished job is a conflict, and a batch can't mix two kinds for one ID", async () => {
  await using kron = await start();
  await kron.enqueue("other", null, { id: "job" });
  await assert.rejects(kron.enqueue("echo", null, unfinished), { code: "KRON_ID_TAKEN" });

  const mixed = [unfinished, waiting].map((options) => ({ task: "other", ...options }));
  await assert.rejects(kron.enqueueMany(mixed), { code: "KRON_OPTION_INVALID" });
});

test.run();
