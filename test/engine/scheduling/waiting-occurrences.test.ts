/** A timer's job that's held up by a pause or a limit waits its turn, rather than misfiring. */

import assert from "node:assert/strict";
import { executeOperation } from "../../../src/api/handlers.ts";
import { apply } from "../../../src/core/apply/apply.ts";
import type { ScheduleOptions } from "../../../src/core/options/timer-options.ts";
import { State } from "../../../src/core/state/state.ts";
import { EventHub } from "../../../src/engine/events/event-hub.ts";
import type { DeadJob } from "../../../src/index.ts";
import { createTestKron, VirtualClock } from "../../../src/testing.ts";
import { EngineRig, Work } from "../../support/engine-rig.ts";
import { exportLines, importLines } from "../../support/in-process-export.ts";
import { suite } from "../../support/suite.ts";
import { assertLogVerifies } from "../../support/verify-log.ts";

const test = suite("waiting occurrences");

const hourMs = 3_600_000;
const hourly = "0 * * * *";

/** Starts at midnight, with an hourly timer whose queue is paused. */
async function createPausedReport(options: Pick<ScheduleOptions, "misfire" | "overlap" | "expireAfter" | "onDead">) {
  const clock = new VirtualClock("2027-03-01T00:00:00Z");
  const kron = await createTestKron({ clock, logger: false });
  const hours: number[] = [];
  const task = kron.task("report", ({ scheduledAt }) => void hours.push(scheduledAt.getUTCHours()));

  await task.queue.pause();
  await kron.schedule("t", { task, cron: hourly, ...options });

  const waiting = async () => (await task.jobs.list({ state: "waiting" })).items;
  const resume = async () => {
    await task.queue.resume();
    await clock.advance("1m");
    return hours;
  };
  return { kron, clock, task, waiting, resume, [Symbol.asyncDispose]: () => kron[Symbol.asyncDispose]() };
}

for (const [policy, hours] of [
  [{}, [1]],
  [{ misfire: "skip" }, [1]],
  [{ misfire: { within: "5s" } }, [1]],
  [{ expireAfter: "5h" }, [1]],
  [{ overlap: "skip" }, [1]],
  [{ overlap: "queue" }, [1]],
  [{ overlap: "replace" }, [3]],
  [{ overlap: "allow" }, [1, 3]],
  [{ misfire: "all" }, [1, 2, 3]],
  [{ misfire: { mode: "all", within: "1h" } }, [1, 3]],
] as const) {
  test(`${JSON.stringify(policy)} runs hours ${hours} after a pause until 03:30`, async () => {
    await using report = await createPausedReport(policy);
    await report.clock.advance("3h30m");
    assert.deepEqual(await report.resume(), hours);
  });
}

test("an edit keeps the job's ID, and cancelling the timer ends it", async () => {
  await using report = await createPausedReport({});
  await report.clock.advance("1h1s");
  const [before] = await report.waiting();
  await report.clock.advance("1m");
  await report.task.schedule("t", { cron: "30 9 * * *" });

  const [after] = await report.waiting();
  assert.ok(before?.delayedBy);
  assert.deepEqual([after?.id, after?.delayedBy], [before.id, before.delayedBy]);

  await report.kron.timers.cancel("t");
  assert.deepEqual([await report.resume(), (await report.kron.jobs.get(before.id))?.state], [[], "cancelled"]);
});

test("pausing the timer holds its job, but not a triggered one, and isn't unhealthy", async () => {
  await using report = await createPausedReport({ overlap: "allow" });
  await report.clock.advance("1h1m");
  await report.kron.timers.pause("t");
  assert.deepEqual(await report.resume(), []);

  await report.clock.advance("3h");
  assert.strictEqual((await report.waiting())[0]?.delayedBy, "the timer is paused");
  assert.strictEqual((await report.kron.health()).status, "ok");
  await report.kron.timers.trigger("t");
  assert.deepEqual(await report.resume(), [4]);

  await report.kron.timers.resume("t");
  assert.deepEqual(await report.resume(), [4, 1]);
});

test("cancelling the job leaves the ones behind it to be caught up", async () => {
  await using report = await createPausedReport({ misfire: "all" });
  await report.clock.advance("3h30m");
  await report.kron.jobs.cancel((await report.waiting())[0]?.id ?? "");
  assert.deepEqual(await report.resume(), [2, 3]);
});

test("each job that expires is missed, gets its own onDead, and makes way for the next", async () => {
  await using report = await createPausedReport({ expireAfter: "90m", onDead: "expired" });
  const expiredIds = new Set<string>();
  report.kron.task<DeadJob>("expired", ({ payload }) => void expiredIds.add(payload.jobId));
  await report.clock.advance("3h45m");

  assert.deepEqual([expiredIds.size, await report.resume()], [2, [3]]);
  for (const state of ["dead", "cancelled"] as const) assert.strictEqual(await report.task.jobs.count({ state }), 0);
});

for (const [scope, byDefault, withAll] of [
  ["the timer", [4], [4]],
  ["the timer with catchUp", [3, 4], [1, 2, 3, 4]],
  ["its queue", [1, 4], [1, 2, 3, 4]],
  ["everything", [3, 4], [1, 2, 3, 4]],
] as const) {
  test(`resuming ${scope} at 03:30 runs hours ${byDefault}, or ${withAll} with misfire: "all"`, async () => {
    for (const misfire of [undefined, "all"] as const) {
      await using report = await createPausedReport({ misfire });
      const { kron, clock, task } = report;
      await task.queue.resume();
      const [pause, resume] = {
        "the timer": [() => kron.timers.pause("t"), () => kron.timers.resume("t")],
        "the timer with catchUp": [() => kron.timers.pause("t"), () => kron.timers.resume("t", { catchUp: true })],
        "its queue": [() => task.queue.pause(), () => task.queue.resume()],
        everything: [() => kron.pauseAll(), () => kron.resumeAll()],
      }[scope];

      await pause?.();
      await clock.advance("3h30m");
      await resume?.();
      await clock.advance("30m");
      assert.deepEqual(await report.resume(), misfire === "all" ? withAll : byDefault);
    }
  });
}

test("pauseAll is still downtime", async () => {
  await using report = await createPausedReport({});
  await report.kron.pauseAll();
  await report.clock.advance("3h30m");
  await report.kron.resumeAll();
  assert.deepEqual(await report.resume(), [3]);
});

test("having no process for the task is still downtime, until one arrives", async () => {
  const rig = new EngineRig({ concurrency: 1 });
  await rig.add("hog", { after: "1s" }, new Work(rig, 5.5 * hourMs).run);
  await rig.add("t", { cron: hourly, task: "report" });
  await rig.clock.advance("3h30m");

  rig.task("report", () => undefined);
  await rig.clock.advance("2h10m");
  assert.deepEqual(rig.historySummary("t"), ["MISSED(late) 2x@3600", "SUCCEEDED @10800", "SKIPPED_OVERLAP 2x@14400"]);
});

test("jobs keep their jittered order through a crash and hours of downtime", async () => {
  const runTimers = async (isHeldUp: boolean): Promise<string[]> => {
    const rig = new EngineRig({ concurrency: 1 });
    const work = new Work(rig, 1);
    rig.task("report", work.run, isHeldUp ? { rate: "1/1d" } : {});
    for (const id of "abcdef") await rig.add(id, { cron: "0 1 1 * *", task: "report", jitter: "1h", misfire: "skip" });
    await rig.clock.advance("3h");

    rig.crash();
    await rig.clock.advance("3h");
    rig.start();
    rig.task("report", work.run, { rate: "1/1m" });
    await rig.clock.advance("10m");

    assertLogVerifies(rig.store.entries());
    return work.contexts.map(({ idempotencyKey }) => idempotencyKey);
  };

  assert.deepEqual(await runTimers(true), await runTimers(false));
});

for (const [cron, expected] of [
  ["0 1 * * THU", "SUCCEEDED @3600"],
  ["0 1 * * FRI", "MISSED(updated) @3600"],
] as const) {
  test(`an edit to ${cron} during Thursday's jitter gives ${expected}`, async () => {
    const rig = new EngineRig();
    await rig.add("t", { cron: "0 1 * * *", jitter: "1h" });
    await rig.clock.advance(hourMs + 1);

    await rig.add("t", { cron, jitter: "1h" });
    await rig.clock.advance("1h");
    assert.deepEqual(rig.historySummary("t"), [expected]);
    assertLogVerifies(rig.store.entries());
  });
}

test("an edit doesn't catch up on occurrences that only the new schedule has", async () => {
  const rig = new EngineRig();
  await rig.add("t", { cron: "0 1 * * *", task: "report" });
  await rig.clock.advance("3h30m");
  await rig.add("t", { cron: hourly, task: "report", misfire: "all" });

  rig.task("report", () => undefined);
  await rig.clock.advance("1m");
  assert.deepEqual(rig.historySummary("t"), ["MISSED(updated) @3600"]);
});

test("a run that expires behind an earlier one is missed", async () => {
  const rig = new EngineRig();
  await rig.add("t", { cron: "*/10 * * * * *", overlap: "queue", expireAfter: "5s" }, new Work(rig, hourMs).run);
  await rig.clock.advance("21s");

  await rig.clock.advance("5s");
  assert.deepEqual(rig.historySummary("t"), ["MISSED(late) @20"]);
  assertLogVerifies(rig.store.entries());
});

test("jobs keep their IDs and order through an export, and a repeated import doesn't repeat them", async () => {
  const source = new EngineRig({ concurrency: 1 });
  const expected = new Work(source, 1);
  await source.add("hog", { after: "1s" }, new Work(source, 3.5 * hourMs).run);
  const timers: Record<string, ScheduleOptions> = {
    skipping: { cron: hourly, overlap: "skip", misfire: "skip" },
    last: { cron: hourly, times: 1 },
    interval: { every: "1h" },
    edited: { cron: hourly },
    catchingUp: { cron: hourly, misfire: "all" },
  };
  for (const [id, options] of Object.entries(timers)) await source.add(id, options, expected.run);
  await source.clock.advance("3h20m");
  await source.add("edited", { cron: "30 9 * * *" }, expected.run);

  const state = new State();
  for (const [at, entry] of source.store.entries().entries()) apply(state, at + 1, 0, entry);
  const lines = await exportLines(
    { state, history: source.runHistory, recurrences: source.engine.recurrences },
    { hasHistory: false },
  );

  const target = new EngineRig({ concurrency: 1, start: new Date(source.clock.nowMs()).toISOString() });
  const actual = new Work(target, 1);
  const context = {
    engine: target.engine,
    commands: target.commands,
    history: target.runHistory,
    events: new EventHub({ has: () => false, emit: () => undefined }),
  };
  const call = (name: never, input: never) => executeOperation(context, name, input, null);

  await target.clock.settle();
  for (const onConflict of ["fail", "replace"] as const) {
    await target.settle(
      importLines(
        lines
          .filter((line) => !line.includes('"hog"'))
          .with(0, lines[0]?.replace('"timers":6', '"timers":5') as string),
        call,
        { nowMs: target.clock.nowMs(), onConflict },
      ),
    );
    for (const [id, options] of Object.entries({ ...timers, edited: { cron: "30 9 * * *" } }))
      await target.add(id, options, actual.run);
    await target.clock.advance("10m");
  }

  await source.clock.advance("20m");
  const keysOf = ({ contexts }: Work) => contexts.map(({ idempotencyKey }) => idempotencyKey);
  assert.deepEqual(keysOf(actual), keysOf(expected));
  assertLogVerifies(target.store.entries());
});

for (const [limit, group] of [
  ["rate", "a"],
  ["rate", "b"],
  ["groupRate", "a"],
] as const) {
  test(`a ${limit} keeps saving up for a job while it's logged, ahead of a cheap one in group ${group}`, async () => {
    await using kron = await createTestKron({ logger: false });
    const costs: number[] = [];
    const options = { [limit]: "100/1m", cost: (cost: number) => cost };
    const task = kron.task<number>("ask", options, ({ payload }) => void costs.push(payload));

    await task.enqueue(50, { group: "a" });
    await task.schedule("t", { every: "1s", times: 1, payload: 90, group: "a" });
    await task.enqueue(20, { after: "2s", group });
    await kron.clock.advance("3m");
    assert.deepEqual(costs, [50, 90, 20]);
  });
}

for (const groups of ["aaaaaaaa", "bcdefghi"]) {
  test(`a job that replaces a waiting one takes its place among groups ${groups}`, async () => {
    await using kron = await createTestKron({ clock: new VirtualClock("2027-03-01T00:00:00Z"), logger: false });
    let runCount = 0;
    const task = kron.task("report", { rate: "1/25m" }, async ({ payload, group }) => {
      if (payload === "timer") runCount += 1;
      else await kron.enqueue("report", "backlog", { group });
    });

    await task.enqueueMany(Array.from(groups, (group) => ({ payload: "backlog", group })));
    await task.schedule("t", { cron: hourly, overlap: "replace", payload: "timer", group: "a" });
    await kron.clock.advance("5h");
    assert.strictEqual(runCount, 1);
  });
}

test("the first job of a timer that repeats within ten seconds waits for its paused queue too", async () => {
  await using kron = await createTestKron({ logger: false });
  const jobIds: string[] = [];
  const poll = kron.task("poll", ({ jobId }) => void jobIds.push(jobId));
  await poll.queue.pause();
  await poll.schedule("often", { cron: "*/10 * * * * *" });
  await kron.clock.advance("45s");
  await poll.queue.resume();
  await kron.clock.advance("1s");

  const outcomes = (await kron.timers.history("often")).map(({ outcome }) => outcome);
  assert.deepEqual([jobIds, outcomes.includes("MISSED")], [["often@20260101T000010.000Z"], false]);
});

test.run();
