import * as assert from "uvu/assert";
import { encodePayload } from "../../../src/core/model/payload.ts";
import { Kind } from "../../../src/core/model/record.ts";
import { noBacklogLimits } from "../../../src/engine/commands/back-pressure.ts";
import type { Callback } from "../../../src/handler/run-context.ts";
import { EngineRig, Work } from "../../support/engine-rig.ts";
import { RigApp } from "../../support/rig-app.ts";
import { suite } from "../../support/suite.ts";

const test = suite("concurrency and queue limits");

test("never exceeds the concurrency limit, and eventually runs everything", async () => {
  const rig = new EngineRig({ concurrency: 3 });
  const work = new Work(rig, 1_000);
  for (let n = 0; n < 20; n++) await rig.add(`t${n}`, { at: "2026-01-01T00:00:10Z" }, work.run);
  await rig.clock.advance("10500ms");
  assert.is(rig.engine.state.runningCount, 3);
  assert.is(rig.engine.scheduler.dueCount(rig.clock.nowMs()), 17);
  await rig.clock.advance("7s");
  assert.is(work.startedAt.length, 20);
  assert.is(work.peakExecuting, 3);
});

test("starts the next run in the same entry as the previous result, so a slot waits for one write", async () => {
  const rig = new EngineRig({ concurrency: 1 });
  const work = new Work(rig, 0);
  for (let n = 0; n < 10; n++) await rig.add(`t${n}`, { at: "2026-01-01T00:00:10Z" }, work.run);
  const before = rig.store.entries().length;
  await rig.clock.advance("11s");
  const kinds = rig.store
    .entries()
    .slice(before)
    .map(([, ...records]) => records.map(([kind]) => kind));
  const { RUN_DUE, RUN_SUCCEEDED } = Kind;
  assert.equal(kinds, [[RUN_DUE], ...Array.from({ length: 9 }, () => [RUN_SUCCEEDED, RUN_DUE]), [RUN_SUCCEEDED]]);
  assert.is(work.peakExecuting, 1);
});

test("gives the next slot to the longest-overdue run, including retries", async () => {
  const rig = new EngineRig({ concurrency: 1 });
  const order: string[] = [];
  const createHandler =
    (id: string, fails: boolean) =>
    (context: { attempt: number }): unknown => {
      order.push(id);
      if (fails && context.attempt === 1) throw new Error("no");
      return rig.sleep(0);
    };
  await rig.add("failing", { after: "1s", retry: { base: "3s" } }, createHandler("failing", true));
  await rig.add("hog", { after: "2s" }, () => rig.sleep(10_000));
  await rig.add("later", { after: "5s" }, createHandler("later", false));
  await rig.add("sooner", { after: "3s" }, createHandler("sooner", false));
  await rig.clock.advance("20s");
  assert.equal(order, ["failing", "sooner", "failing", "later"]);
});

test("rejects a timer over the limit, and accepts it after another is evicted", async () => {
  const rig = new EngineRig({ limits: { maxItems: 2, maxEvictable: 0 } });
  await rig.add("a", { every: "1h" });
  await rig.add("b", { every: "1h" });
  const { length } = rig.store.entries();
  const error = await rig.add("c", { every: "1h" }).then(
    () => undefined,
    (thrown: unknown) => thrown as { code: string },
  );
  assert.is(error?.code, "KRON_LIMIT_REACHED");
  assert.is(rig.store.entries().length, length + 1, "proposed once");
  await rig.clock.advance("2ms");
  await rig.settle(rig.commands.cancel("a", false));
  await rig.clock.advance("1ms");
  assert.is((await rig.add("c", { every: "1h" })).action, "created");
});

test("runs for a full process wait in order, including retries, without blocking other processes", async () => {
  const rig = new EngineRig();
  const order: string[] = [];
  const app = await RigApp.start(rig, { concurrency: 1 });
  const createHandler =
    (id: string, ms: number): Callback =>
    ({ attempt }) => {
      order.push(id);
      if (id === "failing" && attempt === 1) throw new Error("no");
      return rig.sleep(ms);
    };
  await app.add("failing", { after: "1s", retry: { base: "3s", jitter: false } }, createHandler("failing", 0));
  await app.add("hog", { after: "2s" }, createHandler("hog", 10_000));
  await app.add("later", { after: "5s" }, createHandler("later", 100));
  await app.add("sooner", { after: "3s" }, createHandler("sooner", 100));
  await app.add("often", { every: "100d", overlap: "allow" }, createHandler("often", 100));
  const localWork = new Work(rig, 0);
  await rig.add("free", { every: "1s" }, localWork.run);
  await rig.clock.advance("6s");
  for (let n = 0; n < 3; n++) await rig.settle(rig.commands.trigger("often"));
  await rig.clock.advance("5s");
  assert.equal(order, ["failing", "hog"]);
  assert.is(localWork.startedAt.length, 11);
  assert.is(app.app.freeCount, 0);
  await rig.clock.advance("9s");
  assert.equal(order.slice(2), ["sooner", "failing", "later", "often", "often", "often"]);
  assert.is(app.app.freeCount, 1);
});

test.slow("defers a full process's timers in batches", async () => {
  const rig = new EngineRig();
  const app = await RigApp.start(rig, { concurrency: 1 });
  const work = new Work(rig, 0);
  await app.add("hog", { after: 0 }, () => rig.sleep(10_000));
  await rig.settle(
    Promise.all(Array.from({ length: 2_000 }, (_, n) => app.schedule(`t${n}`, { after: "1s" }, work.run))),
  );
  const { scheduler } = rig.engine;
  const { lanes: waiting } = scheduler;
  const pump = scheduler.pump.bind(scheduler);
  let largestBatch = 0;
  scheduler.pump = (nowMs) => {
    const before = waiting.size;
    pump(nowMs);
    largestBatch = Math.max(largestBatch, waiting.size - before);
  };
  await rig.clock.advance("5s");
  assert.equal([largestBatch, waiting.size, work.startedAt.length], [500, 2_000, 0]);
});

test("a manual run waits for a slot when all are taken", async () => {
  const rig = new EngineRig({ concurrency: 1 });
  const work = new Work(rig, 1_000);
  await rig.add("a", { every: "1h" }, work.run);
  await rig.add("b", { every: "1h" }, work.run);
  const first = await rig.settle(rig.commands.trigger("a"));
  const second = await rig.settle(rig.commands.trigger("b"));
  assert.equal([first.state, second.state], ["running", "waiting"]);
  assert.is(rig.view("b").state, "waiting");
  assert.is(rig.engine.scheduler.waitingCount, 1);
  await rig.clock.advance("1500ms");
  assert.equal(work.startedAt, [0, 1]);
});

test.slow("rejects a long backlog only under memory pressure, and processes it in order", async () => {
  const backlogLimits = { ...noBacklogLimits };
  const rig = new EngineRig({ concurrency: 1, backlogLimits });
  const seen: number[] = [];
  await rig.add("t", { every: "100d", overlap: "allow" }, async ({ payload }) => {
    seen.push(payload as number);
    if (payload === 0) await rig.sleep(1_000);
  });
  const trigger = (n: number) =>
    rig.commands.trigger("t", { payload: encodePayload(n) }).then(
      ({ state }) => state,
      ({ code }) => code,
    );
  const count = 10_200;
  await rig.settle(Promise.all(Array.from({ length: count }, (_, n) => trigger(n))));
  backlogLimits.heap = rig.engine.state.runs.bytes + 10_000;
  const results = await rig.settle(Promise.all(Array.from({ length: 200 }, (_, n) => trigger(-n))));
  assert.is(results[199], "KRON_BACKLOG_FULL");
  backlogLimits.heap = Number.POSITIVE_INFINITY;
  assert.is(await rig.settle(trigger(count)), "waiting");
  await rig.clock.advance("2s");
  const acceptedCount = results.indexOf("KRON_BACKLOG_FULL");
  assert.equal(seen, [...Array(count).keys(), ...Array.from({ length: acceptedCount }, (_, n) => -n), count]);
});

test.slow("splits a burst of changes across several entries and applies them all", async () => {
  const rig = new EngineRig();
  const all: Promise<unknown>[] = [];
  for (let n = 0; n < 10_000; n++) all.push(rig.schedule(`t${n}`, { every: "1h" }));
  await rig.settle(Promise.all(all));
  assert.is(rig.engine.state.items.size, 10_000);
  assert.ok(rig.store.length >= 3 && rig.store.length < 10);
});

test("a full write backlog rejects changes and releases their reservations", async () => {
  const rig = new EngineRig({ concurrency: 1 });
  const work = new Work(rig, 10);
  await rig.add("t", { every: "1h" }, work.run);
  rig.log.extraBytes = 2 ** 30;
  for (const call of [
    () => rig.commands.trigger("t"),
    () => rig.commands.pause("t"),
    () => rig.commands.cancel("t", true),
    () => rig.schedule("u", { every: "1h" }),
  ]) {
    assert.is(
      await rig.settle(
        call().then(
          () => "none",
          ({ code }) => code,
        ),
      ),
      "KRON_TOO_MANY_WRITES",
    );
  }
  rig.log.extraBytes = 0;
  assert.is((await rig.settle(rig.commands.trigger("t"))).state, "running");
});

test("a timer without a handler isn't orphaned before `orphanAfter`, and its occurrences wait", async () => {
  const rig = new EngineRig({ orphanAfterMs: 5_000 });
  await rig.add("t", { every: "1s", overlap: "skip" });
  rig.restart();
  await rig.clock.advance("4s");
  assert.is(rig.view("t").state, "waiting");
  const work = new Work(rig, 0);
  await rig.add("t", { every: "1s", overlap: "skip" }, work.run);
  await rig.clock.advance("1500ms");
  assert.equal(rig.historySummary("t").slice(0, 2), ["MISSED(late) 3x@1", "SUCCEEDED @4"]);
});

test("after `orphanAfter`, a timer is orphaned and its occurrences are recorded as missed", async () => {
  const rig = new EngineRig({ orphanAfterMs: 5_000 });
  await rig.add("t", { every: "10s", overlap: "skip" });
  await rig.add("delay", { every: "10s" });
  await rig.add("once", { after: "10s" });
  await rig.add("paused", { every: "10s" });
  await rig.settle(rig.commands.pause("paused"));
  rig.restart();
  await rig.clock.advance("6s");
  assert.is(rig.view("t").state, "orphaned");
  assert.is(rig.view("paused").state, "paused");
  await rig.clock.advance("114s");
  assert.is(rig.view("t").missedCount, 6);
  assert.equal(rig.historySummary("t").at(-1), "MISSED(orphaned) 6x@10");
  assert.is(rig.view("delay").missedCount, 0, "a fixed delay has no later occurrence to take this one's place");
  assert.is(rig.view("once").missedCount, 0, "a one-time job waits for its handler");
  const work = new Work(rig, 0);
  await rig.add("t", { every: "10s", overlap: "skip" }, work.run);
  await rig.declare("once", { after: "10s" }, work.run);
  await rig.clock.advance("1s");
  assert.is(rig.view("t").state, "scheduled");
  assert.equal([rig.view("t").missedCount, work.startedAt.length], [11, 2]);
  assert.is(rig.view("once").state, "completed");
});

test("a long-overdue fixed delay misses one occurrence, not one per period", async () => {
  const rig = new EngineRig();
  await rig.add("t", { every: "1s" });
  await rig.settle(rig.commands.pause("t"));
  await rig.clock.advance("30s");
  await rig.settle(rig.commands.cancel("t", false));
  assert.equal(rig.historySummary("t"), ["MISSED(cancelled) @1"]);
});

test("a manual run waits until its timer has a handler", async () => {
  const rig = new EngineRig();
  await rig.add("t", { every: "1h" });
  rig.restart();
  assert.is((await rig.settle(rig.commands.trigger("t"))).state, "waiting");
  await rig.clock.advance("1m");
  const work = new Work(rig, 0);
  await rig.add("t", { every: "1h" }, work.run);
  await rig.clock.advance("1s");
  assert.is(work.startedAt.length, 1);
});

test("a retry waits until its timer has a handler", async () => {
  const rig = new EngineRig();
  const options = { after: 0, retry: { base: "1s" } } as const;
  await rig.declare("t", options, () => {
    throw new Error("no");
  });
  await rig.clock.advance("500ms");
  rig.restart();
  await rig.clock.advance("1m");
  assert.is(rig.view("t").succeededCount, 0);
  await rig.declare("t", options);
  await rig.clock.advance("1s");
  assert.equal([rig.view("t").succeededCount, rig.history("t")[0]?.attempts], [1, 2]);
});

test("uses the most recently registered handler", async () => {
  const rig = new EngineRig();
  const seen: number[] = [];
  await rig.add("t", { every: "1s" }, () => seen.push(1));
  await rig.clock.advance("1100ms");
  await rig.add("t", { every: "1s" }, () => seen.push(2));
  await rig.clock.advance("1s");
  assert.equal(seen, [1, 2]);
});

test("a backlog keeps all of a timer's slots busy, even when several runs finish together", async () => {
  const rig = new EngineRig({ concurrency: 16 });
  const work = new Work(rig, 10);
  await rig.add("resize", { every: "1000d", overlap: "allow", concurrency: 8 }, work.run);
  for (let job = 0; job < 80; job++) void rig.commands.trigger("resize", { payload: encodePayload({ job }) });
  await rig.clock.advance(100);
  assert.is(work.startedAt.length, 80, "ten consecutive batches of eight");
  assert.is(work.peakExecuting, 8);
});

test.run();
