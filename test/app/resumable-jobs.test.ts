import assert from "node:assert/strict";
import type { RunContext } from "../../src/index.ts";
import { createTestKron, type TestKron } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";

const test = suite("a job that saves cursors");

const stops: Record<
  string,
  [stop: (kron: TestKron) => Promise<unknown>, resume: (kron: TestKron) => Promise<unknown>]
> = {
  "its pause": [(kron) => kron.jobs.pause("job"), (kron) => kron.jobs.resume("job")],
  "its queue's pause": [(kron) => kron.queue("backfill").pause(), (kron) => kron.queue("backfill").resume()],
  "a pause of everything": [(kron) => kron.pauseAll(), (kron) => kron.resumeAll()],
  "a cancellation": [(kron) => kron.jobs.cancel("job"), (kron) => kron.jobs.retry("job")],
};

for (const [name, [stop, resume]] of Object.entries(stops)) {
  test(`stops at the next one for ${name}, and continues from there`, async () => {
    await using kron = await createTestKron({ logger: false });
    const pages: number[] = [];
    const backfill = kron.task(
      "backfill",
      { maxAttempts: 1 },
      async ({ cursor = 0, saveCursor }: RunContext<void, number>) => {
        for (let page = cursor; page < 4; page++) {
          await new Promise<void>((resolve) => kron.clock.wakeAfter(10_000, resolve));
          await saveCursor(pages.push(page));
        }
      },
    );

    const job = await backfill.enqueue(undefined, { id: "job" });
    await kron.clock.advance("15s");
    await stop(kron);
    await kron.clock.advance("5m");
    assert.deepEqual(pages, [0, 1]);

    await resume(kron);
    await kron.clock.advance("5m");
    assert.deepEqual([pages, (await job.get())?.state], [[0, 1, 2, 3], "completed"]);
  });
}

test("only runs out of attempts once it stops making progress", async () => {
  await using kron = await createTestKron({ logger: false });
  const sync = kron.task("sync", async ({ cursor = 0, saveCursor }: RunContext<void, number>) => {
    await saveCursor(Math.min(cursor + 1, 10));
    throw new Error("Failed");
  });

  const job = await sync.enqueue();
  await kron.runJobs({ delayed: true });
  const { state, attempts, cursor } = (await job.get()) ?? {};
  assert.deepEqual([state, attempts, cursor], ["dead", 12, 10]);
});

test("doesn't start over after an API's final null token", async () => {
  await using kron = await createTestKron({ logger: false });
  const sync = kron.task("sync", async ({ cursor, saveCursor, attempt }) => {
    if (attempt > 1) return cursor;
    for (const token of ["last-page", null]) await saveCursor(token);
    throw new Error("Failed");
  });

  const job = await sync.enqueue();
  await kron.runJobs({ delayed: true });
  assert.strictEqual(await job.result(), "last-page");
});

test("makes progress even if it only saves its first one on a retry", async () => {
  await using kron = await createTestKron({ logger: false });
  const sync = kron.task(
    "sync",
    { maxAttempts: 2 },
    async ({ attempt, cursor, saveCursor }: RunContext<void, number>) => {
      if (attempt === 2) await saveCursor(7);
      if (attempt < 3) throw new Error("Failed");
      return cursor;
    },
  );

  const job = await sync.enqueue();
  await kron.clock.advance("1h");
  assert.strictEqual(await job.result(), 7);
});

test.run();
