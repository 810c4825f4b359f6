import assert from "node:assert/strict";
import { createKron, freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("finished jobs that can't be evicted");

const payload = "x".repeat(1_000);
const backlogFull = { code: "KRON_BACKLOG_FULL" };

/** Starts an app that has room for one `payload`. */
async function start(dataDir = freshDirectory()) {
  const kron = createKron({ dataDir, maxBacklog: 1_500 });
  kron.task("mail", { retry: false }, (context) => assert.strictEqual(context.payload, payload));
  await kron.start();
  return kron;
}

test("a declared job keeps its room until it's removed, even after a restart", async () => {
  const dataDir = freshDirectory();
  await using first = await start(dataDir);
  await first.schedule("welcome", { task: "mail", after: 0, payload, declare: true });
  await first.jobs.finished("welcome");
  await assert.rejects(first.enqueue("mail", payload), backlogFull);
  await first.checkpoint();
  await first.shutdown();

  await using second = await start(dataDir);
  await assert.rejects(second.enqueue("mail", payload), backlogFull);
  await second.jobs.remove("welcome");
  await second.enqueue("mail", payload);
});

test("a dead job's edit keeps its room until the job has been retried", async () => {
  await using kron = await start();
  for (const id of ["a", "b"]) await (await kron.enqueue("mail", "wrong", { id })).finished();
  await kron.jobs.update("a", { payload });
  await assert.rejects(kron.jobs.update("b", { payload }), backlogFull);

  await kron.jobs.retry("a");
  await kron.jobs.finished("a");
  await kron.jobs.update("b", { payload });
});

for (const state of ["completed", "dead", "cancelled"] as const) {
  test(`cleaning up doesn't make a declared job that's ${state} run again`, async () => {
    const dataDir = freshDirectory();
    const job = { task: "mail", after: "1h", payload: state === "dead" ? "wrong" : payload, group: 7, declare: true };
    await using first = await start(dataDir);
    await first.schedule("backfill", job);
    await (state === "cancelled" ? first.jobs.cancel("backfill") : first.jobs.promote("backfill"));
    await first.jobs.finished("backfill");

    for (const dryRun of [true, false]) {
      const { changedCount, items } = await first.jobs.removeMany({ state }, { dryRun });
      assert.deepEqual([changedCount, items[0]?.code], [0, "KRON_JOB_STATE"]);
    }
    for (const filter of [{ state }, { query: `state:${state}` }, { group: 7, state }, { since: "1d" }]) {
      const { changedCount, items } = await first.timers.removeMany(filter);
      assert.deepEqual([changedCount, items[0]?.code], [0, "KRON_TIMER_STATE"], JSON.stringify(filter));
    }
    await first.queue("mail").clear({ state: "dead" });
    await first.shutdown();

    await using second = await start(dataDir);
    await second.schedule("backfill", job);
    assert.strictEqual((await second.jobs.get("backfill"))?.state, state);

    const removal =
      state === "dead" ? second.jobs.removeMany({ ids: ["backfill"] }) : second.timers.removeMany({ group: 7 });
    assert.strictEqual((await removal).changedCount, 1);
  });
}

test.run();
