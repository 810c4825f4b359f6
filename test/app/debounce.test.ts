import assert from "node:assert/strict";
import { type JobOptions, RetryAfterError, SnoozeError } from "../../src/index.ts";
import { createTestKron } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";

const test = suite("debounce and throttle");

/** Enqueues at each of these seconds, with that as the payload, and returns each run's second and payload. */
async function runsOf(options: JobOptions, seconds: readonly number[]): Promise<unknown[]> {
  await using kron = await createTestKron({ logger: false });
  const startMs = kron.clock.nowMs();
  const runs: unknown[] = [];
  const index = kron.task("index", ({ payload }) => void runs.push([(kron.clock.nowMs() - startMs) / 1_000, payload]));

  for (const second of seconds) {
    await kron.clock.advance(startMs + second * 1_000 - kron.clock.nowMs());
    await index.enqueue(second, { id: "doc", ...options });
  }
  await kron.clock.advance("1d");
  return runs;
}

test("a debounced job runs once the calls stop", async () => {
  assert.deepEqual(await runsOf({ debounce: "10s" }, [0, 8, 16, 40]), [
    [26, 16],
    [50, 40],
  ]);
});

test("max counts from the first call of each run", async () => {
  const runs = await runsOf({ debounce: { wait: "10s", max: "20s" } }, [0, 8, 16, 24, 32, 40]);
  assert.deepEqual(runs, [
    [20, 16],
    [44, 40],
  ]);
});

test("a throttled job runs at once, and then once per window, even after it has been evicted", async () => {
  assert.deepEqual(await runsOf({ throttle: "1m" }, [0, 10, 20, 70, 300]), [
    [0, 0],
    [60, 20],
    [120, 70],
    [300, 300],
  ]);
  assert.deepEqual(await runsOf({ throttle: "20h" }, [0, 36_000]), [
    [0, 0],
    [72_000, 36_000],
  ]);
});

test("once a job is due, a call only changes its payload", async () => {
  await using kron = await createTestKron({ logger: false });
  await kron.enqueue("index", 1, { id: "doc", debounce: "10s" });
  await kron.clock.advance("11s");

  const job = await (await kron.enqueue("index", 2, { id: "doc", debounce: "10s" })).get();
  assert.deepEqual([job?.state, job?.payload], ["waiting", 2]);
});

test("options that contradict them are rejected", async () => {
  await using kron = await createTestKron({ logger: false });
  await kron.enqueue("index", null, { id: "other" });
  for (const options of [
    { id: undefined },
    { throttle: "1s" },
    { unique: "waiting" },
    { after: 0 },
    { dependsOn: ["other"] },
  ] as const)
    await assert.rejects(kron.enqueue("index", null, { id: "doc", debounce: "1s", ...options }), {
      code: "KRON_OPTION_INVALID",
    });

  const debounce = { wait: "10s", max: "5s" };
  await assert.rejects(kron.enqueue("index", null, { id: "doc", debounce }), { code: "KRON_DURATION_INVALID" });
});

/** Starts a job whose first call throws `error`, and records when each later call comes, counting from that one. */
async function startFailing(error: Error, options: JobOptions, { mergesWhileRunning = false } = {}) {
  const kron = await createTestKron({ logger: false });
  const startMs = kron.clock.nowMs();
  const runs: unknown[] = [];
  const request = (version: number) => kron.enqueue("sync", version, { id: "doc", ...options });
  kron.task("sync", async ({ payload }) => {
    if (payload !== 0) return void runs.push([(kron.clock.nowMs() - startMs) / 1_000, payload]);
    if (mergesWhileRunning) await request(1);
    throw error;
  });

  await kron.enqueue("sync", 0, { id: "doc" });
  await kron.clock.advance("10s");
  return { kron, runs, request, [Symbol.asyncDispose]: () => kron.shutdown() };
}

for (const options of [{ debounce: { wait: "2s", max: "5s" } }, { throttle: "2s" }, { unique: "waiting" }] as const) {
  for (const error of [new RetryAfterError("Busy", "120"), new SnoozeError("120")]) {
    test(`${Object.keys(options)} doesn't cut the wait after a ${error.name} short`, async () => {
      for (const mergesWhileRunning of [false, true]) {
        await using app = await startFailing(error, options, { mergesWhileRunning });
        for (const version of [2, 3, 4]) {
          await app.request(version);
          await app.kron.clock.advance("40s");
        }
        assert.deepEqual(app.runs, [[120, 4]]);
      }
    });
  }
}

test("a merged request doesn't wait for the policy's backoff", async () => {
  await using app = await startFailing(new Error("Bad payload"), { debounce: "2s" });
  await app.request(1);
  await app.kron.clock.advance("1m");
  assert.deepEqual(app.runs, [[12, 1]]);
});

test("a follow-up doesn't wait past its deadline", async () => {
  const options = { debounce: "2s", expireAfter: "1m" };
  await using app = await startFailing(new SnoozeError("1h"), options, { mergesWhileRunning: true });
  assert.deepEqual(app.runs, [[2, 1]]);
});

test("promoting a merged request ends its wait, and starts its deadline", async () => {
  await using app = await startFailing(new SnoozeError("1h"), { debounce: "2s", expireAfter: "2h" });
  await app.request(1);
  await app.kron.queue("sync").pause();
  await app.kron.jobs.promote("doc");
  await app.kron.clock.advance("2h1s");
  assert.strictEqual((await app.kron.jobs.get("doc"))?.state, "missed");
});

test.run();
