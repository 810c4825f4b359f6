import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { z } from "zod";
import { defineTask, Kron, type RunContext, SnoozeError } from "../src/index.ts";
import { createTestKron, runTask } from "../src/testing.ts";
import { scratchDirectory } from "./bin/command-line.ts";
import { suite } from "./support/suite.ts";

const test = suite("testing helpers");

test("drain follows chains of due jobs, and only skips ahead when asked", async () => {
  const kron = await createTestKron({ logger: false });
  const ran: string[] = [];
  kron.task("step", async ({ jobId, attempt, snoozeCount }) => {
    if (jobId === "flaky" && snoozeCount === 0) throw new SnoozeError("1h");
    if (jobId === "flaky" && attempt === 1) throw new Error("Try again");
    ran.push(jobId);
    if (jobId === "first") await kron.enqueue("step", undefined, { id: "second" });
  });
  for (const id of ["first", "flaky"]) await kron.enqueue("step", undefined, { id });
  await kron.tenant("acme").enqueue("step", undefined, { id: "late", after: "2d" });
  await kron.enqueue("unhandled");

  await kron.runJobs();
  assert.deepEqual([ran, kron.clock.monotonicMs()], [["first", "second"], 0]);

  await kron.runJobs({ delayed: true });
  assert.deepEqual(ran, ["first", "second", "flaky", "late"]);
  await kron.shutdown();
});

test("a test scheduler runs with a faked queueMicrotask, and leaves no files behind", async () => {
  const { queueMicrotask } = globalThis;
  const directory = scratchDirectory();
  process.env.TMPDIR = directory;
  globalThis.queueMicrotask = () => undefined;
  try {
    const kron = await createTestKron();
    const job = await kron.task("answer", () => 42).enqueue();
    assert.strictEqual((await job.finished()).result, 42);
    await kron[Symbol.asyncDispose]();
  } finally {
    globalThis.queueMicrotask = queueMicrotask;
  }

  for (const options of [{ dataDir: directory }, { concurrency: -1 }, { clock: {} }, null]) {
    await assert.rejects(createTestKron(options as never), { code: "KRON_OPTION_INVALID" });
  }
  assert.deepEqual(readdirSync(directory), []);
});

test("runTask applies the schema and middleware, and rejects with the handler's own error", async () => {
  const wrapped: unknown[] = [];
  const kron = new Kron({ middleware: [({ task }, next) => wrapped.push(task) && next()] });
  const error = new RangeError("Empty");
  const options = { schema: z.string().trim(), retry: { maxAttempts: 7, when: () => false } };
  const greet = kron.task("greet", options, ({ payload, attempt, maxAttempts }) => {
    if (payload === "") throw error;
    return `${payload} ${attempt}/${maxAttempts}`;
  });

  const result: string = await runTask(greet, " ada ", { attempt: 2 });
  assert.deepEqual([result, wrapped], ["ada 2/7", ["greet"]]);
  await assert.rejects(runTask(greet, ""), (thrown) => thrown === error);
  // @ts-expect-error: the payload must be a string.
  await assert.rejects(runTask(greet, 1), { code: "KRON_PAYLOAD_INVALID" });
  await assert.rejects(runTask(greet, "ada", { atempt: 2 } as never), { code: "KRON_OPTION_INVALID" });
  await assert.rejects(runTask("greet" as never), { code: "KRON_OPTION_INVALID" });
});

test("runTask gives a plain handler its own copy of the payload", async () => {
  const payload = [1];
  const length: number = await runTask(async (context: RunContext<number[]>) => context.payload.push(2), payload);
  assert.deepEqual([length, payload], [2, [1]]);
});

test("drain skips ahead through a rate limit", async () => {
  const kron = await createTestKron();
  const task = defineTask("limited");
  await kron.task(task, { rate: "2/1m" }, () => undefined).enqueueMany([1, 2, 3, 4, 5].map((payload) => ({ payload })));

  await kron.runJobs({ delayed: true });
  assert.strictEqual(await kron.jobs.count({ task, state: "completed" }), 5);
  await kron.shutdown();
});

test.run();
