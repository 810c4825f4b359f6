/** When a handler's process goes away and comes back, nothing starts in the meantime and no work is lost. */

import * as assert from "uvu/assert";
import { Kind } from "../../../src/core/model/record.ts";
import { EngineRig, Work } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("lost processes");

test("runs a due occurrence if its handler is back within `orphanAfter`", async () => {
  const rig = new EngineRig({ orphanAfterMs: 5_000 });
  const work = new Work(rig, 0);
  await rig.add("t", { every: "10s", overlap: "skip" }, work.run);
  await rig.clock.advance("8s");
  rig.leave("t");
  await rig.clock.advance("4s");
  assert.equal([work.startedAt, rig.view("t").state], [[], "waiting"]);
  rig.rejoin("t");
  await rig.clock.advance("10s");
  assert.equal(work.startedAt, [12, 20]);
  assert.is(rig.view("t").missedCount, 0);
});

test("the `orphanAfter` countdown restarts each time the handler goes away", async () => {
  const rig = new EngineRig({ orphanAfterMs: 5_000 });
  await rig.add("t", { every: "1h" });
  await rig.clock.advance("10s");
  assert.is(rig.view("t").state, "scheduled");
  rig.leave("t");
  await rig.clock.advance("4999ms");
  assert.is(rig.view("t").state, "scheduled");
  await rig.clock.advance("1ms");
  assert.is(rig.view("t").state, "orphaned");
  rig.rejoin("t");
  assert.is(rig.view("t").state, "scheduled");
  rig.leave("t");
  await rig.clock.advance("3s");
  rig.rejoin("t");
  rig.leave("t");
  await rig.clock.advance("4s");
  assert.is(rig.view("t").state, "scheduled");
  await rig.clock.advance("1s");
  assert.is(rig.view("t").state, "orphaned");
});

test("a timer's own `orphanAfter` countdown can outlast the one from startup", async () => {
  const rig = new EngineRig({ orphanAfterMs: 5_000 });
  await rig.add("t", { every: "1h" });
  rig.leave("t");
  await rig.clock.advance("4s");
  rig.leave("t");
  await rig.clock.advance("4s");
  assert.is(rig.view("t").state, "scheduled", "the timer's own countdown isn't over");
  await rig.clock.advance("1s");
  assert.is(rig.view("t").state, "orphaned");
});

test("no timer is orphaned while orphaning is suspended, and each gets the full `orphanAfter` afterward", async () => {
  const rig = new EngineRig({ orphanAfterMs: 5_000 });
  const work = new Work(rig, 0);
  await rig.add("back", { every: "10s", overlap: "skip" }, work.run);
  await rig.add("gone", { every: "10s", overlap: "skip" });
  rig.engine.suspendOrphaning(true);
  rig.leave("back");
  rig.leave("gone");
  await rig.clock.advance("10m");
  assert.equal([rig.view("back").state, rig.view("gone").state], ["waiting", "waiting"]);
  rig.engine.suspendOrphaning(false);
  rig.engine.suspendOrphaning(false);
  rig.rejoin("back");
  await rig.clock.advance("4999ms");
  assert.equal(
    [work.startedAt.length, rig.view("back").missedCount],
    [1, 59],
    "the misfire policy applies to occurrences in between",
  );
  assert.equal([rig.view("gone").state, rig.view("gone").missedCount], ["waiting", 0]);
  await rig.clock.advance("1ms");
  assert.equal([rig.view("gone").state, rig.view("gone").missedCount > 0], ["orphaned", true]);
});

test("records superseded occurrences as missed once a minute, and catches up when the handler is back", async () => {
  const rig = new EngineRig({ orphanAfterMs: 5_000 });
  const work = new Work(rig, 0);
  const once = new Work(rig, 0);
  await rig.add("t", { every: "10s", overlap: "skip" }, work.run);
  await rig.add("once", { after: "30s" }, once.run);
  await rig.clock.advance("15s");
  rig.leave("t", "once");
  await rig.clock.advance("64s");
  assert.equal([rig.clock.monotonicMs(), rig.historySummary("t")], [79_000, ["SUCCEEDED @10"]]);
  await rig.clock.advance("1s");
  assert.equal(rig.historySummary("t"), ["SUCCEEDED @10", "MISSED(orphaned) 6x@20"]);
  await rig.clock.advance("15s");
  assert.equal(rig.historySummary("t"), ["SUCCEEDED @10", "MISSED(orphaned) 6x@20"]);
  rig.rejoin("t", "once");
  await rig.clock.advance("4s");
  assert.equal(rig.historySummary("t").slice(2), ["MISSED(late) @80", "SUCCEEDED @90"]);
  assert.equal(once.startedAt, [95], "a one-time job waits indefinitely");
});

test("a retry waits until its handler is back", async () => {
  const rig = new EngineRig();
  const starts: number[] = [];
  await rig.add("t", { after: "1s", retry: { base: "10s", backoff: "fixed" } }, ({ attempt }) => {
    starts.push(rig.clock.monotonicMs());
    if (attempt < 3) throw new Error("no");
  });
  await rig.clock.advance("2s");
  rig.leave("t");
  await rig.clock.advance("1h");
  assert.equal(starts, [1_000]);
  assert.is(rig.engine.state.runs.size, 1);
  rig.rejoin("t");
  await rig.clock.advance("1s");
  assert.equal(starts, [1_000, 3_602_000]);
  rig.leave("t");
  await rig.clock.advance("5s");
  rig.rejoin("t");
  await rig.clock.advance("3s");
  assert.is(starts.length, 2, "the backoff isn't over");
  await rig.clock.advance("2s");
  assert.equal([starts[2], rig.view("t").succeededCount], [3_612_000, 1]);
});

test("a retry blocked by another run of its timer also starts when the handler is back", async () => {
  const rig = new EngineRig();
  const options = { every: "1h", overlap: "allow", concurrency: 1, retry: { base: "1s" } } as const;
  const starts: string[] = [];
  await rig.add("t", options, async ({ attempt, runId }) => {
    starts.push(`${runId} ${attempt}`);
    if (starts.length === 1) throw new Error("no");
    await rig.sleep(10_000);
  });
  await rig.settle(rig.commands.trigger("t"));
  await rig.settle(rig.commands.trigger("t"));
  await rig.clock.advance("2s");
  assert.is(starts.length, 2, "the retry is due but blocked by the other run");
  rig.leave("t");
  await rig.clock.advance("20s");
  assert.is(starts.length, 2);
  rig.rejoin("t");
  await rig.clock.advance("1s");
  assert.is(starts.length, 3);
  assert.ok(starts[2]?.endsWith(" 2"));
});

test("a waiting run starts when its handler is back", async () => {
  const rig = new EngineRig({ concurrency: 1 });
  const work = new Work(rig, 5_000);
  await rig.add("hog", { every: "1h" }, work.run);
  await rig.add("t", { every: "1h" }, work.run);
  await rig.settle(rig.commands.trigger("hog"));
  assert.is((await rig.settle(rig.commands.trigger("t"))).state, "waiting");
  rig.leave("t");
  await rig.clock.advance("1m");
  assert.equal(work.startedAt, [0], "a run with no handler doesn't take the free slot");
  assert.is((await rig.settle(rig.commands.trigger("hog"))).state, "running");
  await rig.clock.advance("10s");
  rig.rejoin("t");
  await rig.clock.advance("1s");
  assert.equal(work.startedAt, [0, 60, 70]);
});

test("an occurrence doesn't take a slot while its handler is missing", async () => {
  const rig = new EngineRig({ concurrency: 1 });
  const work = new Work(rig, 5_000);
  const blocked = new Work(rig, 0);
  await rig.add("hog", { after: "1s" }, work.run);
  await rig.add("t", { after: "2s" }, blocked.run);
  await rig.clock.advance("3s");
  rig.leave("t");
  await rig.clock.advance("10s");
  assert.equal(blocked.startedAt, []);
  rig.rejoin("t");
  await rig.clock.advance(0);
  assert.equal(blocked.startedAt, [13]);
});

test("an attempt whose process exits is LOST, and is retried when its handler is back", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 5_000);
  await rig.add("t", { after: 0, retry: { base: "1s", maxAttempts: 2 } }, work.run);
  await rig.clock.advance("3s");
  rig.leave("t");
  await rig.clock.advance("10s");
  assert.equal(rig.runEvents("t").slice(2), ["RUN_LOST 1", "RUN_RETRYING 2"]);
  rig.rejoin("t");
  await rig.clock.advance("6s");
  assert.equal(work.startedAt, [0, 13]);
  assert.is(rig.view("t").succeededCount, 1);
});

test("a start that's being written when the handler goes away is recorded as lost and retried", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 0);
  await rig.add("t", { every: "10s", overlap: "skip", retry: { base: "1s" } }, work.run);
  rig.log.isHeld = true;
  await rig.clock.advance("10s");
  rig.leave("t");
  rig.log.release();
  await rig.clock.settle();
  // The start was already proposed, so the attempt is reported as lost.
  assert.is(rig.view("t").state, "waiting");
  await rig.clock.advance("1m");
  assert.is(rig.view("t").state, "orphaned");
  rig.rejoin("t");
  await rig.clock.advance("1s");
  assert.equal([rig.runEvents("t")[2], work.contexts[0]?.attempt], ["RUN_LOST 1", 2]);
  assert.is(rig.view("t").lastOutcome, "SUCCEEDED");
});

test("a handler that disappears without notice doesn't cause early misses", async () => {
  const rig = new EngineRig();
  await rig.add("t", { every: "10s", overlap: "skip" });
  rig.callbacks.leave(rig.engine.state.items.indexOf("t") ?? -1);
  await rig.clock.advance("69s");
  assert.equal(rig.historySummary("t"), []);
  await rig.clock.advance("1s");
  assert.equal(rig.historySummary("t"), ["MISSED(orphaned) 6x@10"]);
});

test("a handler change notification ignores runnable timers and unused indexes", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 0);
  await rig.add("t", { every: "1s", overlap: "skip" }, work.run);
  await rig.clock.advance("10s");
  rig.engine.onRunnersChanged([rig.engine.state.items.indexOf("t") ?? -1, 4_000]);
  await rig.clock.advance("10s");
  assert.is(work.startedAt.length, 20);
  assert.is(rig.engine.orphanDeadlines.nextDeadlineMs(), Number.POSITIVE_INFINITY);
});

test("an evicted timer's missing handler doesn't delay the next timer at its index", async () => {
  const rig = new EngineRig({ limits: { maxEvictable: 0 } });
  await rig.add("old", { every: "1h" });
  const itemIndex = rig.engine.state.items.indexOf("old");
  rig.leave("old");
  await rig.clock.advance("2ms");
  await rig.settle(rig.commands.cancel("old", false));
  await rig.clock.advance("1ms");
  const work = new Work(rig, 0);
  await rig.add("new", { every: "1s", overlap: "skip" }, work.run);
  assert.is(rig.engine.state.items.indexOf("new"), itemIndex);
  await rig.clock.advance("1500ms");
  assert.equal(work.startedAt, [1]);
});

test("handler changes write nothing to the log, and are safe while draining", async () => {
  const rig = new EngineRig();
  await rig.add("t", { every: "1h" });
  const { length } = rig.store;
  rig.leave("t");
  await rig.clock.advance("10s");
  assert.is(rig.store.length, length);
  rig.engine.step("drain");
  rig.rejoin("t");
  rig.leave("t");
  await rig.clock.settle();
  assert.is(rig.engine.phase, "draining");
  assert.is(
    rig.store
      .entries()
      .flatMap(([, ...records]) => records)
      .at(-1)?.[0],
    Kind.TIMER_CREATED,
  );
});

test.run();
