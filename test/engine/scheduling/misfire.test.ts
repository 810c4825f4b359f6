import * as assert from "uvu/assert";
import { encodePayload } from "../../../src/core/model/payload.ts";
import { Kind } from "../../../src/core/model/record.ts";
import type { ScheduleOptions } from "../../../src/core/options/timer-options.ts";
import { EngineRig, Work } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";
import { assertLogVerifies } from "../../support/verify-log.ts";
import { WorkerRig } from "../../support/worker-rig.ts";

const test = suite("misfire policies");

const minute = 60_000;
const skip: ScheduleOptions = { every: "1m", overlap: "allow", misfire: "skip" };
const once: ScheduleOptions = { every: "1m", overlap: "allow", misfire: "once" };
const all: ScheduleOptions = { every: "1m", overlap: "allow", misfire: "all" };

/** Returns each run's scheduled minute since the start, plus its missed count if it has one. */
function summarizeRuns(work: Work): string[] {
  return work.contexts.map(({ scheduledAt, missedCount }) => {
    const at = (scheduledAt.getTime() - Date.parse("2026-01-01T00:00:00Z")) / minute;
    return missedCount === 0 ? `${at}` : `${at} missed ${missedCount}`;
  });
}

/** Ways for ten minutes, and ten occurrences, to pass without anything running. */
const gaps: Record<string, (rig: EngineRig, options: ScheduleOptions, work: Work) => Promise<void>> = {
  down: async (rig, options, work) => {
    rig.crash();
    await rig.clock.advance("10m");
    rig.start();
    await rig.add("t", options, work.run);
  },
  paused: async (rig) => {
    await rig.settle(rig.commands.pause("t"));
    await rig.clock.advance("10m");
    await rig.settle(rig.commands.resume("t", true));
  },
  asleep: async (rig) => {
    rig.clock.suspend("10m");
    await rig.clock.advance("30s");
  },
  "clock ahead": async (rig) => {
    rig.clock.stepWallClock("10m");
    await rig.clock.advance("30s");
  },
};

for (const [name, gap] of Object.entries(gaps)) {
  for (const [options, expected, missed] of [
    [skip, ["10 missed 9"], 9],
    [once, ["10 missed 9"], 9],
    [all, ["1", "2", "3", "4", "5", "6", "7", "8", "9", "10"], 0],
    [{ ...all, misfire: { mode: "all", max: 3 } }, ["8 missed 7", "9", "10"], 7],
    [{ ...all, misfire: { mode: "all", within: "4m" } }, ["7 missed 6", "8", "9", "10"], 6],
    [{ ...once, misfire: { mode: "once", within: "10s" } }, [], 10],
  ] as const) {
    test(`applies misfire ${JSON.stringify(options.misfire)} after a ten-minute gap (${name})`, async () => {
      const rig = new EngineRig();
      const work = new Work(rig, 10);
      await rig.add("t", options, work.run);
      await rig.clock.advance("15s");
      await gap(rig, options, work);
      await rig.clock.advance("10s");
      assert.equal(summarizeRuns(work), expected);
      assert.is(rig.view("t").missedCount, missed);
      await rig.clock.advance("1m");
      assert.is(summarizeRuns(work).at(-1), "11", "the next run is back on schedule");
    });
  }
}

test("skip still runs occurrences that are less than a minute late", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 10);
  await rig.add("t", { every: "1h", overlap: "allow", misfire: "skip" }, work.run);
  rig.crash();
  rig.clock.suspend("1h");
  await rig.clock.advance("59s");
  rig.start();
  await rig.add("t", { every: "1h", overlap: "allow", misfire: "skip" }, work.run);
  await rig.clock.advance("1s");
  assert.equal(summarizeRuns(work), ["60"]);
});

test("an occurrence waits for its slot, and the misfire policy applies to the ones behind it", async () => {
  const rig = new EngineRig({ concurrency: 1 });
  const hog = new Work(rig, 5 * minute + 30_000);
  const work = new Work(rig, 10);
  await rig.add("hog", { after: "30s" }, hog.run);
  await rig.add("t", once, work.run);
  await rig.clock.advance("5m");
  assert.is(rig.engine.scheduler.dueCount(rig.clock.nowMs()), 1, "the backlog is visible");
  await rig.clock.advance("2m");
  assert.equal(summarizeRuns(work), ["1", "6 missed 4", "7"]);
});

test("misfire all with overlap delay runs the backlog sequentially", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 1_000);
  const options: ScheduleOptions = { cron: "* * * * *", misfire: "all" };
  await rig.add("t", options, work.run);
  rig.crash();
  await rig.clock.advance("3m10s");
  rig.start();
  await rig.add("t", options, work.run);
  await rig.clock.advance("10s");
  assert.equal(summarizeRuns(work), ["1", "2", "3"]);
  assert.is(work.peakExecuting, 1);
  assert.is(rig.view("t").skippedCount, 0);
});

test("jobs that came due during downtime run at startup, but a newly declared `at` from days ago is missed", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 10);
  await rig.add("at", { at: "2026-01-01T06:00:00Z" }, work.run);
  await rig.add("after", { after: "2h" }, work.run);
  rig.crash();
  rig.clock.suspend("7h");
  rig.start();
  await rig.add("at", { at: "2026-01-01T06:00:00Z" }, work.run);
  await rig.declare("after", { after: "2h" }, work.run);
  await rig.declare("old", { at: "2025-12-30T00:00:00Z" }, work.run);
  await rig.add("past", { at: "2025-12-31T20:00:00Z" }, work.run);
  await rig.clock.advance("1s");
  assert.equal(rig.historySummary("at"), ["SUCCEEDED @21600"]);
  assert.equal(rig.historySummary("after"), ["SUCCEEDED @7200"]);
  assert.equal(rig.historySummary("old"), ["MISSED(late) @-172800"]);
  assert.equal(rig.historySummary("past"), ["SUCCEEDED @-14400"]);
  for (const id of ["at", "after", "past"]) assert.is(rig.view(id).state, "completed");
  assert.is(rig.view("old").state, "missed");
});

test("jobs run however late, unless they have a misfire limit or were declared long after their time", async () => {
  for (const target of [{}, { task: "mail" }]) {
    const rig = new EngineRig();
    const at = rig.clock.nowMs() + 3_600_000;
    const work = {
      after: { after: "1h" },
      at: { at },
      "for a day": { at, misfire: { within: "1d" } },
      "on time": { at, misfire: "skip" },
    } as const;
    const declareAll = async (): Promise<void> => {
      for (const [id, options] of Object.entries(work)) await rig.declare(id, { ...options, ...target });
    };
    await declareAll();
    rig.crash();
    rig.clock.suspend("40d");
    rig.start();
    await declareAll();
    rig.task("mail", () => undefined);
    await rig.clock.advance("2m");
    const old = { at: "2025-12-30T00:00:00Z", ...target };
    await rig.declare("declared", old);
    await rig.declare("with a limit", { ...old, misfire: { within: "100d" } });
    await rig.add("requested", old);
    await rig.clock.advance("1s");
    for (const id of ["after", "at"]) assert.equal(rig.historySummary(id), ["SUCCEEDED @3600"], id);
    for (const id of ["for a day", "on time"]) assert.equal(rig.historySummary(id), ["MISSED(late) @3600"], id);
    for (const id of ["requested", "with a limit"]) assert.equal(rig.historySummary(id), ["SUCCEEDED @-172800"], id);
    assert.equal(rig.historySummary("declared"), ["MISSED(late) @-172800"]);
    assert.is((await rig.declare("declared", old)).action, "unchanged");
    assertLogVerifies(rig.store.entries());
  }
});

test("logs missed runs, and a manual run then decides a missed job's state", async () => {
  const rig = new EngineRig();
  const timers = {
    once: { after: "1h", misfire: "skip", retry: false },
    "new year": { cron: "0 0 12 1 1 ? 2026", misfire: { within: "1d" } },
    hourly: { cron: "0 * * * *" },
  } as const;
  const failOnRequest = ({ payload }: { readonly payload: unknown }): void => assert.is.not(payload, "fail");
  for (let start = 0; start < 2; start++) {
    for (const [id, options] of Object.entries(timers)) await rig.declare(id, options, failOnRequest);
    if (start === 1) break;
    rig.crash();
    rig.clock.suspend("2d");
    rig.start();
  }
  await rig.clock.advance("2m");
  assert.equal(rig.warnings.toSorted(), [
    "hourly: missed 47 runs starting at 2026-01-01T01:00:00.000Z; too late to run (see the misfire and expireAfter options)",
    "new year: missed the run due at 2026-01-01T12:00:00.000Z; too late to run (see the misfire and expireAfter options)",
    "once: missed the run due at 2026-01-01T01:00:00.000Z; too late to run (see the misfire and expireAfter options)",
  ]);
  assert.equal([rig.view("once").state, rig.view("new year").state], ["missed", "missed"]);
  for (const [payload, state] of [
    ["fail", "dead"],
    ["work", "completed"],
  ]) {
    await rig.settle(rig.commands.trigger("once", { payload: encodePayload(payload) }));
    await rig.clock.advance("1s");
    assert.is(rig.view("once").state, state);
  }
});

test("logs at most ten missed jobs per minute, then notes that there are more", async () => {
  const rig = new EngineRig();
  const declare = (id: string) => rig.declare(id, { at: "2025-01-01T00:00:00Z" });
  for (let n = 0; n < 30; n++) await declare(`t${n}`);
  assert.is(rig.warnings.length, 11);
  assert.match(rig.warnings[10] ?? "", /^More runs were missed/);
  await rig.clock.advance("1m");
  await declare("later");
  assert.match(rig.warnings[11] ?? "", /^later: /);
});

test("task jobs created while the clock was ahead still run, however late", async () => {
  const rig = new EngineRig();
  const at = rig.clock.nowMs() + 3_600_000;
  await rig.clock.settle();
  rig.clock.stepWallClock("20d");
  await rig.clock.advance("1s");
  await rig.add("after", { after: "1h", task: "mail" });
  await rig.add("at", { at, task: "mail" });
  rig.clock.stepWallClock("-20d");
  await rig.clock.advance("2h");
  rig.task("mail", () => undefined);
  await rig.clock.advance("1m");
  for (const id of ["after", "at"]) assert.match(rig.historySummary(id).join(), /^SUCCEEDED @36\d\d$/, id);
});

test("a fixed delay that's past its misfire window is missed and restarts", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 10);
  const options: ScheduleOptions = { every: "1h", misfire: { within: "10m" } };
  await rig.add("t", options, work.run);
  rig.crash();
  rig.clock.suspend("5h");
  rig.start();
  await rig.add("t", options, work.run);
  await rig.clock.advance("59m");
  assert.equal(rig.historySummary("t"), ["MISSED(late) @3600"]);
  await rig.clock.advance("2m");
  assert.is(work.startedAt.length, 1);
});

/** Returns the number of `RUN_MISSED` records in each log entry that has any. */
function missedByEntry(rig: EngineRig): number[] {
  return rig.store
    .entries()
    .map(([, ...records]) => records.filter(([kind]) => kind === Kind.RUN_MISSED).length)
    .filter((count) => count > 0);
}

for (const [name, target, isDown] of [
  ["jobs that waited for a process", { task: "mail" }, false],
  ["jobs after a restart", { task: "mail" }, true],
  ["timers after a restart", { module: "mail.js" }, true],
] as const) {
  test.slow(`records many missed ${name} in batches, so other work can interleave`, async () => {
    const rig = new EngineRig();
    for (let n = 0; n < 1_200; n++) void rig.schedule(`job-${n}`, { ...target, after: "1m", misfire: "skip" });
    await rig.clock.advance("1s");
    if (isDown) rig.crash();
    await rig.clock.advance("3m");
    if (isDown) rig.start();
    rig.task("mail", () => undefined);
    await rig.clock.advance("1m");
    assert.equal(missedByEntry(rig), [500, 500, 200]);
  });
}

test.slow("a worker that arrives after many missed jobs gets the next runnable one", async () => {
  const workers = new WorkerRig(new EngineRig());
  const { rig } = workers;
  for (let n = 0; n < 1_200; n++) void rig.schedule(`job-${n}`, { task: "mail", after: "1m", misfire: "skip" });
  await rig.clock.advance("3m");
  await rig.add("fresh", { task: "mail", after: 0 });
  assert.is((await workers.claimOne("worker", { waitMs: 1_000 })).timerId, "fresh");
  assert.equal(missedByEntry(rig), [500, 500, 200]);
});

test.run();
