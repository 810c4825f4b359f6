import assert from "node:assert/strict";
import { once } from "node:events";
import { until } from "../../scripts/harness/deadline.ts";
import { createTestKron } from "../../src/testing.ts";
import { copyDirectory } from "../support/copy-directory.ts";
import { codeOf, createKron, freshDirectory } from "../support/runtimes.ts";
import { type Kron, type KronOptions, NonRetriableError, type RunContext } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";

const test = suite("cursors");
const instances: Kron[] = [];

test.afterEach(async () => {
  for (const kron of instances.splice(0)) await kron.shutdown({ drain: 0 });
});

async function start(options: KronOptions = {}): Promise<Kron> {
  const kron = createKron(options);
  instances.push(kron);
  await kron.start();
  return kron;
}

async function saveAndDie({ payload, cursor, saveCursor }: RunContext): Promise<unknown> {
  if (cursor !== undefined) return cursor;
  await saveCursor(payload);
  throw new NonRetriableError("Died");
}

test("an invalid cursor, or one from an attempt that has ended, changes nothing", async () => {
  const kron = await start();
  let first: RunContext | undefined;
  const task = kron.task("scan", { retry: { base: 1 } }, async (context) => {
    if (first === undefined) {
      first = context;
      await context.saveCursor(null);
      throw new Error("Failed");
    }

    const invalid = [undefined, "x".repeat(64 * 1024), () => 1].map((value) => codeOf(() => context.saveCursor(value)));
    const codes = new Set(await Promise.all([...invalid, codeOf(() => first?.saveCursor("late"))]));
    return [...codes, context.cursor, (await kron.jobs.get(context.jobId))?.cursor];
  });

  const job = await task.enqueue(null);
  assert.deepEqual(await job.result(), ["KRON_PAYLOAD_INVALID", "KRON_LEASE_LOST", null, null]);
  assert.strictEqual((await kron.jobs.get(job.id))?.cursor, undefined);
});

test("overlapping saves leave the newest cursor", async () => {
  const kron = await start();
  const task = kron.task("scan", async ({ jobId, saveCursor }) => {
    await Promise.all([1, 2, 3].map(saveCursor));
    return (await kron.jobs.get(jobId))?.cursor;
  });
  assert.strictEqual(await (await task.enqueue(null)).result(), 3);
});

test("a follow-up keeps its own payload, and starts without a cursor", async () => {
  const kron = await start();
  const options = { id: "doc", unique: "waiting" } as const;
  kron.task("index", async ({ payload, cursor, saveCursor }) => {
    if (payload === "old") await kron.enqueue("index", "new", options);
    await saveCursor(10);
    return [payload, cursor ?? "none"];
  });
  const job = await kron.enqueue("index", "old", options);
  await until(async () => (await job.get())?.state === "completed", "the follow-up has run");
  assert.deepEqual(await job.result(), ["new", "none"]);
});

test.slow("dead jobs keep their cursors across a restart, even if they are too large to stay in memory", async () => {
  const dataDir = freshDirectory();
  const padding = "x".repeat(60_000);
  const before = await start({ dataDir });
  const task = before.task("scan", (context) => saveAndDie({ ...context, payload: context.jobId + padding }));
  const jobs = await task.enqueueMany(Array.from({ length: 150 }, () => ({ payload: null })));
  await Promise.all(jobs.map((job) => job.finished()));
  await before.checkpoint();
  await before.shutdown();

  const kron = await start({ dataDir });
  kron.task("scan", ({ jobId, cursor }) => cursor === jobId + padding);
  await kron.jobs.retryMany({ task: "scan" });
  for (const { id } of jobs) assert.strictEqual((await kron.jobs.finished(id)).result, true);
});

test("a timer's dead run resumes if it's retried, but its next run starts over", async () => {
  const kron = await start();
  await kron.schedule("nightly", { cron: "0 0 1 1 *", payload: 7 }, saveAndDie);
  const jobs = [await kron.timers.trigger("nightly"), await kron.timers.trigger("nightly")] as const;
  for (const job of jobs) assert.strictEqual((await job.finished()).state, "dead");

  await kron.jobs.retry(jobs[0].id);
  assert.strictEqual(await jobs[0].result(), 7);
});

test("a shutdown stops a handler at its next save, even if it swallows the error, unless it's at-most-once", async () => {
  const dataDir = freshDirectory();
  const before = await start({ dataDir });
  let startedCount = 0;
  before.task("scan", async ({ saveCursor }) => {
    startedCount += 1;
    await until(() => before.state !== "running", "the shutdown has begun");
    return codeOf(() => saveCursor("page 2"));
  });
  await before.enqueue("scan", null, { id: "resumed", maxAttempts: 1 });
  await before.enqueue("scan", null, { id: "once", retry: false });
  await until(() => startedCount === 2, "both jobs have started");
  await before.shutdown({ drain: "1h" });

  const kron = await start({ dataDir });
  kron.task("scan", ({ cursor }) => cursor);
  assert.strictEqual((await kron.jobs.finished("resumed")).result, "page 2");
  assert.strictEqual((await kron.jobs.finished("once")).result, "none");
});

test("a handler can still save after its signal is aborted", async () => {
  const kron = await start();
  const task = kron.task("scan", { timeout: 1, retry: false }, async ({ signal, saveCursor }) => {
    await once(signal, "abort");
    await saveCursor(1);
    await saveCursor(2);
  });

  const job = await task.enqueue(null);
  assert.strictEqual((await job.finished()).error?.code, "KRON_RUN_TIMEOUT");
  assert.strictEqual((await kron.jobs.get(job.id))?.cursor, 1);
});

test("an annotation gives the cursor a type", async () => {
  const kron = await start();
  const task = kron.task("scan", async ({ payload, cursor = 1, saveCursor }: RunContext<number, number>) => {
    // @ts-expect-error: The cursor is a number.
    await saveCursor("2");
    return payload + cursor;
  });
  assert.strictEqual(await (await task.enqueue(2)).result(), 3);
});

test("a snapshot in the middle of an attempt remembers the cursor that it started with", async () => {
  const [dataDir, crashed] = [freshDirectory(), freshDirectory()];
  const before = await start({ dataDir });
  const task = before.task("scan", { retry: { maxAttempts: 2, base: 1 } }, async ({ attempt, saveCursor }) => {
    await saveCursor(1);
    await before.checkpoint();
    await saveCursor(2);
    if (attempt === 1) throw new Error("Failed");
    copyDirectory(dataDir, crashed);
  });
  await (await task.enqueue(null, { id: "scan" })).result();

  // The crash earns it a third attempt, but its failure still counts.
  const after = await start({ dataDir: crashed });
  after.task("scan", { retry: { maxAttempts: 2, base: 1 } }, ({ attempt, maxAttempts }) => [attempt, maxAttempts]);
  assert.deepEqual((await after.jobs.finished("scan")).result, [3, 3]);
});

test("repeating the same cursors doesn't keep a failing job from being late", async () => {
  for (const isRepeating of [true, false]) {
    await using kron = await createTestKron({ logger: false });
    // A fifth failure would be an issue even with progress.
    const retry = { maxAttempts: 100, backoff: "fixed", base: "4m" } as const;
    const task = kron.task("scan", { retry }, async ({ attempt, saveCursor }) => {
      await saveCursor(0);
      await saveCursor(isRepeating ? 1 : attempt);
      throw new Error("Failed");
    });

    await task.enqueue(null);
    await kron.clock.advance("15m");
    assert.strictEqual((await kron.health()).issues.length, isRepeating ? 1 : 0);
  }
});

test.run();
