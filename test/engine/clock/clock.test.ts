import * as assert from "uvu/assert";
import { EngineRig, Work } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("clock steps");

test("records a backward clock step and doesn't repeat occurrences", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 0);
  await rig.add("cron", { cron: "* * * * *", overlap: "allow" }, work.run);
  await rig.clock.advance("5m10s");
  rig.clock.stepWallClock("-3m");
  await rig.clock.advance("6m");
  const scheduled = work.contexts.map(({ scheduledAt }) => scheduledAt.getTime());
  assert.is(new Set(scheduled).size, scheduled.length);
  assert.equal(
    scheduled.map((ms) => (ms - Date.parse("2026-01-01T00:00:00Z")) / 60_000),
    [1, 2, 3, 4, 5, 6, 7, 8],
  );
  assert.equal(
    rig.eventsOf("clock").map(({ deltaMs }) => deltaMs),
    [-180_000],
  );
});

test("a schedule changed after a backward clock step doesn't revisit past occurrences", async () => {
  for (const schedule of [{ cron: "* * * * *" }, { every: "1m" }]) {
    const rig = new EngineRig();
    const work = new Work(rig, 0);
    await rig.add("t", { ...schedule, overlap: "allow" }, work.run);
    await rig.clock.advance("5m10s");
    rig.clock.stepWallClock("-3m");
    const other = "cron" in schedule ? { cron: "*/1 * * * *" } : { every: "61s" };
    await rig.add("t", { ...other, overlap: "allow" }, work.run);
    await rig.clock.advance("10m");
    const scheduled = work.contexts.map(({ scheduledAt }) => scheduledAt.getTime());
    assert.ok(
      scheduled.every((ms, n) => n === 0 || ms > Number(scheduled[n - 1])),
      scheduled.join(),
    );
    assert.ok(scheduled.length > 8);
  }
});

test("a fixed delay survives a backward clock step during its run", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 1_000);
  await rig.add("t", { every: "10s" }, work.run);
  await rig.clock.advance("10500ms");
  rig.clock.stepWallClock("-2m");
  await rig.clock.advance("1m");
  assert.is(work.startedAt.length, 1);
  assert.type(rig.view("t").nextRunAtMs, "number");
  await rig.clock.advance("90s");
  assert.ok(work.startedAt.length > 1);
});

test("@reboot runs immediately even if the clock has gone back since the last startup", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 0);
  const options = { cron: "@reboot", jitter: "5s" };
  await rig.add("t", options, work.run);
  for (let start = 1; start <= 3; start++) {
    rig.crash();
    rig.clock.stepWallClock("-1h");
    rig.start();
    await rig.add("t", options, work.run);
    await rig.clock.advance("10s");
    assert.is(work.startedAt.length, start);
  }
  const scheduled = work.contexts.map(({ scheduledAt }) => scheduledAt.getTime());
  assert.equal(
    scheduled,
    [...new Set(scheduled)].sort((a, b) => a - b),
  );
});

test("@reboot respects its overlap policy when the clock is behind and a retry is pending", async () => {
  const policies = { delay: 1, skip: 1, allow: 3, queue: 1, replace: 3 } as const;
  for (const [overlap, attempts] of Object.entries(policies) as [keyof typeof policies, number][]) {
    const rig = new EngineRig();
    let calls = 0;
    const call = () => {
      calls += 1;
      throw new Error("no");
    };
    const options = { cron: "@reboot", overlap, retry: { base: "1d", maxDelay: "1d" } };
    await rig.add("t", options, call);
    for (let start = 1; start <= 3; start++) {
      rig.crash();
      rig.clock.stepWallClock("-1h");
      rig.start();
      await rig.add("t", options, call);
      await rig.clock.advance("10s");
    }
    assert.is(calls, attempts, overlap);
  }
});

test("a timer that's recreated after the clock was years ahead runs on schedule", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 0);
  const options = { cron: "* * * * *" };
  await rig.add("t", options, work.run);
  rig.clock.stepWallClock("3650d");
  await rig.clock.advance("1m");
  rig.clock.stepWallClock("-3650d");
  await rig.clock.advance("10m");
  const before = work.startedAt.length;
  await rig.settle(rig.commands.cancel("t", false));
  await rig.add("t", options, work.run);
  await rig.clock.advance("10m");
  assert.is(work.startedAt.length, before + 10);
});

test("records forward clock steps and system sleep, but not slow drift", async () => {
  const rig = new EngineRig();
  await rig.add("t", { every: "1h" });
  await rig.clock.advance("10s");
  rig.clock.stepWallClock("5m");
  await rig.clock.advance("1m");
  rig.clock.suspend("8h");
  await rig.clock.advance("1m");
  for (let n = 0; n < 5; n++) {
    rig.clock.stepWallClock(900);
    await rig.clock.advance("1m");
  }
  assert.equal(
    rig.eventsOf("clock").map(({ deltaMs }) => deltaMs),
    [300_000, 28_800_000],
  );
});

test("timeouts use the monotonic clock", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 5_000);
  await rig.add("t", { after: 0, timeout: "10s" }, work.run);
  await rig.clock.advance("1s");
  rig.clock.stepWallClock("1h");
  await rig.clock.advance("3s");
  rig.clock.stepWallClock("-2h");
  await rig.clock.advance("2s");
  const [row] = rig.history("t");
  assert.equal([row?.outcome, row?.durationMs], ["SUCCEEDED", 5_000]);
});

test.run();
