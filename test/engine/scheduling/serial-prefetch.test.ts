import assert from "node:assert/strict";
import { EngineRig, Work } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";
import { assertLogVerifies } from "../../support/verify-log.ts";

const test = suite("prefetching with a concurrency of 1");
const ids = Array.from({ length: 40 }, (_, n) => `job-${n}`);

/** Commits what's pending every 5 ms. */
async function write(rig: EngineRig, count: number): Promise<void> {
  for (let n = 0; n < count; n++) {
    await rig.clock.advance("5ms");
    rig.log.commit();
    await rig.clock.settle();
  }
}

/** Returns once a backlog of 1 ms jobs has filled the buffer. */
async function startBacklog(optionsOf: (n: number) => object = () => ({})) {
  const rig = new EngineRig();
  const work = new Work(rig, 1);
  rig.task("work", work.run, { concurrency: 1 });
  await rig.clock.settle();

  rig.log.isHeld = true;
  for (const [n, id] of ids.entries()) void rig.schedule(id, { task: "work", after: 0, ...optionsOf(n) });
  await write(rig, 3);

  const finish = async (): Promise<string[]> => {
    await write(rig, 100);
    assert.equal(work.peakExecuting, 1);
    assertLogVerifies(rig.store.entries());
    return work.contexts.map(({ timerId }) => timerId);
  };
  return { rig, work, finish };
}

test("jobs don't wait for the disk, and start in order", async () => {
  const { rig, work, finish } = await startBacklog();
  assert.equal(rig.engine.state.runningCount, 1 + 10);

  await rig.clock.advance("11ms");
  assert.equal(work.contexts.length, 1 + 11);
  assert.deepEqual(await finish(), ids);
});

for (const [name, optionsAt] of Object.entries({
  "a more urgent job": () => ({ after: 0, priority: -1 }),
  "a job that was due earlier": (nowMs: number) => ({ at: new Date(nowMs - 1_000) }),
  "another group's job": () => ({ after: 0, group: "other" }),
})) {
  test(`${name} doesn't wait behind the buffer`, async () => {
    const { rig, work, finish } = await startBacklog();
    void rig.schedule("late", { task: "work", ...optionsAt(rig.clock.nowMs()) });
    await rig.clock.settle();
    rig.log.commit();
    await rig.clock.settle();
    const startedCount = work.contexts.length;

    const order = await finish();
    // A new group joins the round robin at the back.
    assert.equal(order.indexOf("late"), startedCount + ("group" in optionsAt(0) ? 1 : 0));
    assert.deepEqual(
      order.filter((id) => id !== "late"),
      ids,
    );
    assert.ok(work.contexts.every(({ attempt }) => attempt === 1));
  });
}

test("a job that joins the back recalls nothing", async () => {
  const { rig, finish } = await startBacklog();
  void rig.schedule("late", { task: "work", after: 0 });
  assert.deepEqual(await finish(), [...ids, "late"]);
  assert.deepEqual(rig.runEvents("job-8"), rig.runEvents("job-0"));
});

test("the jobs behind a recalled one don't overtake it", async () => {
  const { rig, finish } = await startBacklog();
  rig.engine.dispatcher.prefetch.recallForItem(rig.engine.state.items.indexOf("job-5") ?? -1);
  assert.deepEqual(await finish(), ids);
});

test("the order survives crashes", async () => {
  const { rig, work } = await startBacklog();
  for (let crash = 0; crash < 3; crash++) {
    rig.restart();
    rig.task("work", work.run, { concurrency: 1 });
    rig.log.isHeld = true;
    await write(rig, 3);
  }

  rig.log.release();
  await rig.clock.advance("1h");
  assert.deepEqual([...new Set(work.contexts.map(({ timerId }) => timerId))], ids);
});

test("an at-most-once job's result is durable before the next job can crash the process", async () => {
  const { rig, work, finish } = await startBacklog((n) => (n === 20 ? { retry: false } : {}));
  for (let ms = 1; work.contexts.length <= 21; ms++) {
    await rig.clock.advance("1ms");
    if (ms % 5 === 0) rig.log.commit();
    await rig.clock.settle();
  }

  assert.equal(rig.runEvents("job-20").at(-1), "RUN_SUCCEEDED 1");
  assert.deepEqual(await finish(), ids);
});

test("nothing is prefetched while groups take turns", async () => {
  const { rig, finish } = await startBacklog((n) => ({ group: `group-${n % 2}` }));
  assert.equal(rig.engine.state.runningCount, 1);
  assert.deepEqual(await finish(), ids);
});

test.run();
