import * as assert from "uvu/assert";
import type { OverlapPolicy } from "../../../src/core/model/items/definition.ts";
import { encodePayload } from "../../../src/core/model/payload.ts";
import type { ScheduleOptions, TimerOptions } from "../../../src/core/options/timer-options.ts";
import { EngineRig, Work } from "../../support/engine-rig.ts";
import { codeOf } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("overlap policies");

/** Runs a per-second cron timer for 6 s, with a handler that takes 2.5 s. */
async function everySecond(overlap: OverlapPolicy, overrides: TimerOptions = {}) {
  const rig = new EngineRig();
  const work = new Work(rig, 2_500);
  await rig.add("t", { cron: "* * * * * *", overlap, ...overrides } as ScheduleOptions, work.run);
  await rig.clock.advance(6_100);
  return { rig, work };
}

test("delay: occurrences during a run are skipped when it finishes", async () => {
  const { rig, work } = await everySecond("delay");
  assert.equal(work.startedAt, [1, 4]);
  assert.equal(rig.historySummary("t"), ["SUCCEEDED @1", "SKIPPED_OVERLAP 2x@2"]);
});

test("skip: occurrences during a run are skipped as they come due", async () => {
  const { rig, work } = await everySecond("skip");
  assert.equal(work.startedAt, [1, 4]);
  assert.equal(rig.historySummary("t"), [
    "SKIPPED_OVERLAP @2",
    "SKIPPED_OVERLAP @3",
    "SUCCEEDED @1",
    "SKIPPED_OVERLAP @5",
    "SKIPPED_OVERLAP @6",
  ]);
});

test("allow: runs execute concurrently", async () => {
  const { work } = await everySecond("allow");
  assert.equal(work.startedAt, [1, 2, 3, 4, 5, 6]);
  assert.is(work.peakExecuting, 3);
});

test("allow with concurrency: due occurrences wait for a slot, subject to the misfire policy", async () => {
  const { rig, work } = await everySecond("allow", { concurrency: 2, misfire: "all" });
  assert.equal(work.startedAt, [1, 2, 3.5, 4.5, 6]);
  assert.is(work.peakExecuting, 2);
  assert.is(rig.view("t").missedCount, 0);
});

test("queue: one occurrence waits, and later ones are skipped", async () => {
  const { rig, work } = await everySecond("queue");
  assert.equal(work.startedAt, [1, 3.5, 6]);
  assert.equal(rig.historySummary("t"), [
    "SKIPPED_OVERLAP @3",
    "SUCCEEDED @1",
    "SKIPPED_OVERLAP @5",
    "SUCCEEDED @2",
    "SKIPPED_OVERLAP @6",
  ]);
});

test("replace: a new occurrence aborts the active run", async () => {
  const { rig, work } = await everySecond("replace");
  assert.equal(work.startedAt, [1, 2, 3, 4, 5, 6]);
  assert.is(work.peakExecuting, 1);
  assert.equal(rig.historySummary("t").slice(0, 2), ["CANCELLED(replaced) @1", "CANCELLED(replaced) @2"]);
});

test("replace: a run that ignores the abort delays its replacement until the grace period ends", async () => {
  const rig = new EngineRig();
  const starts: number[] = [];
  await rig.add("t", { every: "1s", overlap: "replace", grace: "300ms", retry: false }, async () => {
    starts.push(rig.clock.monotonicMs());
    await rig.sleep(60_000);
  });
  await rig.clock.advance(2_500);
  assert.equal(starts, [1_000, 2_300]);
  assert.is(rig.engine.dispatcher.abandonedCount, 1);
});

for (const overlap of ["delay", "skip", "queue", "replace"] as const) {
  test(`${overlap}: a run that's waiting to retry still counts as active`, async () => {
    const rig = new EngineRig();
    const starts: string[] = [];
    await rig.add(
      "t",
      { cron: "* * * * * *", overlap, retry: { maxAttempts: 2, backoff: "fixed", base: "2500ms" } },
      (context) => {
        starts.push(`${context.attempt}@${rig.clock.monotonicMs() / 1_000}`);
        if (context.attempt === 1) throw new Error("no");
      },
    );
    await rig.clock.advance(4_100);
    const expected = {
      delay: ["1@1", "2@3.5", "1@4"],
      skip: ["1@1", "2@3.5", "1@4"],
      queue: ["1@1", "2@3.5", "1@3.5"],
      replace: ["1@1", "1@2", "1@3", "1@4"],
    };
    assert.equal(starts, expected[overlap]);
  });
}

for (const [overlap, outcome] of [
  ["delay", "waiting"],
  ["skip", "running"],
  ["allow", "running"],
  ["queue", "waiting"],
  ["replace", "waiting"],
] as const) {
  test(`${overlap}: a manual trigger during a run results in ${outcome}`, async () => {
    const rig = new EngineRig();
    const work = new Work(rig, 2_500);
    await rig.add("t", { every: "1h", overlap }, work.run);
    const first = await rig.settle(rig.commands.trigger("t"));
    assert.is(first.state, "running");
    await rig.clock.advance(1_000);
    const second = rig.commands.trigger("t");
    assert.is((await rig.settle(second)).state, outcome);
    await rig.clock.advance(10_000);
    const expected = { delay: [0, 2.5], skip: [0], allow: [0, 1], queue: [0, 2.5], replace: [0, 1] };
    assert.equal(work.startedAt, expected[overlap]);
    assert.is(rig.view("t").nextRunAtMs, Date.parse("2026-01-01T01:00:00Z"), "a trigger doesn't consume an occurrence");
  });
}

test("rejects a second waiting trigger that has a payload", async () => {
  const rig = new EngineRig();
  await rig.add("t", { every: "1h" }, () => rig.sleep(1_000));
  for (const expected of ["none", "none", "KRON_LIMIT_REACHED"]) {
    assert.is(await codeOf(rig.settle(rig.commands.trigger("t", { payload: encodePayload(1) }))), expected);
  }
});

for (const [overlap, jobCount] of [
  ["skip", 1],
  ["delay", 2],
  ["queue", 2],
  ["replace", 2],
] as const) {
  test(`${overlap}: the triggers in a burst that find no room get the last job`, async () => {
    const rig = new EngineRig();
    await rig.add("t", { every: "1h", overlap }, () => rig.sleep(1_000));

    const results = await rig.settle(Promise.all(Array.from({ length: 20 }, () => rig.commands.trigger("t"))));
    const created = results.filter(({ action }) => action === undefined);
    assert.is(created.length, jobCount);
    for (const { jobId, action } of results) if (action !== undefined) assert.is(jobId, created.at(-1)?.jobId);
  });
}

test("skip: a trigger returns a scheduled job too, unless the timer is cancelled", async () => {
  const rig = new EngineRig();
  await rig.add("t", { every: "1s", overlap: "skip" }, () => rig.sleep(5_000));
  await rig.clock.advance(1_500);
  assert.is((await rig.settle(rig.commands.trigger("t"))).jobId, "t@20260101T000001.000Z");

  await rig.settle(rig.commands.cancel("t", false));
  assert.is(await codeOf(rig.settle(rig.commands.trigger("t"))), "KRON_TIMER_STATE");
});

test("of two concurrent triggers, one runs and the other waits", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 1_000);
  await rig.add("t", { every: "1h" }, work.run);
  const both = Promise.all([
    rig.commands.trigger("t"),
    rig.commands.trigger("t", { payload: encodePayload({ a: 1 }) }),
  ]);
  assert.equal(
    (await rig.settle(both)).map(({ state }) => state),
    ["running", "waiting"],
  );
  await rig.clock.advance(3_000);
  assert.equal(work.startedAt, [0, 1]);
  assert.equal(work.contexts[1]?.payload, { a: 1 });
});

test("replace: works when the timer's own run holds the last slot", async () => {
  const rig = new EngineRig({ concurrency: 1 });
  const work = new Work(rig, 60_000);
  await rig.add("t", { every: "1s", overlap: "replace" }, work.run);
  await rig.clock.advance(3_100);
  assert.equal(work.startedAt, [1, 2, 3]);
});

test("skip: works when the timer's own run holds the last slot", async () => {
  const rig = new EngineRig({ concurrency: 1 });
  const work = new Work(rig, 2_500);
  await rig.add("t", { every: "1s", overlap: "skip" }, work.run);
  await rig.clock.advance(4_100);
  assert.equal(work.startedAt, [1, 4]);
  assert.is(rig.view("t").skippedCount, 2);
});

test("skip: occurrences that came due unnoticed during a run don't start when it finishes", async () => {
  const rig = new EngineRig();
  let release = (): void => undefined;
  const starts: number[] = [];
  await rig.add("t", { every: "1s", overlap: "skip" }, () => {
    starts.push(rig.clock.monotonicMs() / 1_000);
    return new Promise<void>((resolve) => {
      release = resolve;
    });
  });
  await rig.clock.advance(1_100);
  // Simulate a blocked event loop: three occurrences pass and the run finishes before the wakeup fires.
  rig.clock.suspend(3_000);
  release();
  await rig.clock.settle();
  assert.equal(starts, [1]);
  assert.is(rig.view("t").skippedCount, 3);
});

test("replace: replacing a pending retry still requires a free slot", async () => {
  const rig = new EngineRig({ concurrency: 1 });
  const otherWork = new Work(rig, 10_000);
  const starts: number[] = [];
  await rig.add("t", { every: "2s", overlap: "replace", retry: { base: "1h" } }, () => {
    starts.push(rig.clock.monotonicMs() / 1_000);
    throw new Error("no");
  });
  await rig.add("other", { after: "3s" }, otherWork.run);
  await rig.clock.advance(9_000);
  assert.is(rig.engine.state.runningCount, 1);
  assert.equal(starts, [2]);
  await rig.clock.advance(4_500);
  assert.equal(starts.slice(0, 2), [2, 13]);
});

test("a fixed rate stays on schedule, while a fixed delay counts from the end of each run", async () => {
  const rig = new EngineRig();
  const rate = new Work(rig, 300);
  const delay = new Work(rig, 300);
  await rig.add("rate", { every: "1s", overlap: "skip" }, rate.run);
  await rig.add("delay", { every: "1s" }, delay.run);
  await rig.clock.advance(4_000);
  assert.equal(rate.startedAt, [1, 2, 3, 4]);
  assert.equal(delay.startedAt, [1, 2.3, 3.6]);
});

test("a retry blocked by its timer's concurrency limit waits without busy-proposing", async () => {
  const rig = new EngineRig();
  const starts: string[] = [];
  const options: ScheduleOptions = {
    every: "1s",
    overlap: "allow",
    concurrency: 1,
    retry: { maxAttempts: 2, backoff: "fixed", base: "1500ms" },
  };
  await rig.add("t", options, async ({ attempt, scheduledAt }) => {
    starts.push(`${scheduledAt.getTime() % 10_000}/${attempt}@${rig.clock.monotonicMs()}`);
    if (scheduledAt.getTime() % 10_000 === 1_000 && attempt === 1) throw new Error("no");
    await rig.sleep(3_000);
  });
  const before = rig.store.length;
  await rig.clock.advance(5_100);
  assert.equal(starts, ["1000/1@1000", "2000/1@2000", "1000/2@5000"]);
  assert.ok(rig.store.length - before < 20, "no storm of rejected proposals");
});

test("after overlap changes from allow to delay, pending retries run sequentially", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 1_000);
  let fails = true;
  const callback = (context: Parameters<Work["run"]>[0]): unknown => {
    if (fails) throw new Error("no");
    return work.run(context);
  };
  const retry = { maxAttempts: 3, backoff: "fixed", base: "5s" } as const;
  await rig.add("t", { every: "1s", overlap: "allow", retry }, callback);
  await rig.clock.advance(2_100);
  await rig.add("t", { every: "1h", overlap: "delay", retry }, callback);
  fails = false;
  await rig.clock.advance(20_000);
  assert.is(work.peakExecuting, 1);
  assert.is(work.startedAt.length, 2);
});

test.run();
