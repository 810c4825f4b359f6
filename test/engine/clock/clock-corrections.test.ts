import * as assert from "uvu/assert";
import { EngineRig, Work } from "../../support/engine-rig.ts";
import { RigApp } from "../../support/rig-app.ts";
import { suite } from "../../support/suite.ts";
import { assertLogVerifies } from "../../support/verify-log.ts";
import { WorkerRig } from "../../support/worker-rig.ts";

const test = suite("clock corrections");

/** Every kind of recurring timer, each running once a minute. */
const minutely = {
  cron: { cron: "* * * * *" },
  "cron that may overlap": { cron: "* * * * *", overlap: "allow" },
  "fixed delay": { every: "1m" },
  "fixed rate": { every: "1m", overlap: "skip" },
} as const;

const steps = ["1h", "1d", "365d"];

for (const [name, options] of Object.entries(minutely)) {
  test.slow(`${name}: recovers from a clock that was ahead without repeating runs`, async () => {
    for (const step of steps) {
      for (const wrongFor of ["5s", "10m"]) {
        const rig = new EngineRig();
        const work = new Work(rig, 0);
        await rig.add("t", options, work.run);
        await rig.clock.advance("10m30s");
        rig.clock.stepWallClock(step);
        await rig.clock.advance(wrongFor);
        rig.clock.stepWallClock(`-${step}`);
        const before = work.startedAt.length;
        await rig.clock.advance("10m");
        assert.ok(
          Math.abs(work.startedAt.length - before - 10) <= 1,
          `${step} ${wrongFor}: ${work.startedAt.length - before}`,
        );
        if (step === "1h") await rig.clock.advance("70m");
        const scheduled = work.contexts.map(({ scheduledAt }) => scheduledAt.getTime());
        assert.is(new Set(scheduled).size, scheduled.length, `${step} ${wrongFor}`);
        assertLogVerifies(rig.store.entries());
      }
    }
  });
}

test("a job waits until a forward clock step has lasted a minute, unless it was created after the step", async () => {
  const rig = new EngineRig();
  const [long, short] = [new Work(rig, 0), new Work(rig, 0)];
  await rig.add("long", { at: rig.clock.nowMs() + 364 * 86_400_000 }, long.run);
  await rig.add("short", { at: rig.clock.nowMs() + 20 * 3_600_000 }, short.run);
  for (const step of ["1d", "365d"]) {
    rig.clock.stepWallClock(step);
    await rig.clock.advance("5s");
    rig.clock.stepWallClock(`-${step}`);
    await rig.clock.advance("5m");
  }
  assert.equal([long.startedAt, short.startedAt], [[], []]);
  rig.clock.stepWallClock("1d");
  const soon = new Work(rig, 0);
  await rig.add("soon", { after: "5s" }, soon.run);
  await rig.clock.advance("59s");
  assert.equal([soon.startedAt.length, short.startedAt.length], [1, 0]);
  await rig.clock.advance("1s");
  assert.equal([long.startedAt.length, short.startedAt.length], [0, 1]);
  assertLogVerifies(rig.store.entries());
});

test("starting with a wrong clock doesn't lose a job, and timers resume once the corrected clock is trusted", async () => {
  const rig = new EngineRig();
  const [work, once] = [new Work(rig, 0), new Work(rig, 0)];
  const add = async (): Promise<void> => {
    await rig.add("cron", { cron: "* * * * *" }, work.run);
    await rig.declare("once", { after: "30d" }, once.run);
  };
  await add();
  await rig.clock.advance("5m10s");
  rig.crash();
  for (const wrongFor of ["5s", "5s", "1s"]) {
    rig.clock.stepWallClock("365d");
    for (let starts = 0; starts < 2; starts++) {
      rig.start();
      await add();
      await rig.clock.advance(wrongFor);
      rig.crash();
    }
    rig.clock.stepWallClock("-365d");
    rig.start();
    await add();
    assert.is(await rig.settle(rig.engine.clockMonitor.trust()), true);
    const before = work.startedAt.length;
    await rig.clock.advance("5m");
    assert.ok(work.startedAt.length >= before + 4, `${work.startedAt.length - before}`);
    rig.crash();
  }
  const scheduled = work.contexts.map(({ scheduledAt }) => scheduledAt.getTime());
  assert.is(new Set(scheduled).size, scheduled.length);
  assert.equal([rig.view("once").state, once.startedAt], ["scheduled", []]);
  assertLogVerifies(rig.store.entries());
});

test.slow("timers created while the clock was years ahead wait until the corrected clock is trusted", async () => {
  const rig = new EngineRig({ start: "2036-01-01T00:00:30Z" });
  const timers = new Map(
    Object.entries({ ...minutely, once: { after: "30m" } }).map(([id, options]) => [
      id,
      { options, work: new Work(rig, 0) },
    ]),
  );
  for (const [id, { options, work }] of timers) await rig.add(id, options, work.run);
  const failing = { every: "1m", overlap: "allow", retry: { base: "20m", maxDelay: "20m", jitter: false } } as const;
  let failures = 0;
  await rig.add("failing", failing, () => {
    failures += 1;
    throw new Error("no");
  });
  await rig.clock.advance("10m");
  rig.clock.stepWallClock("-3652d");
  await rig.settle(rig.commands.pause("failing"));
  const failedBefore = failures;
  await rig.clock.advance("5m");
  assert.is(timers.get("cron")?.work.startedAt.length, 10);
  await rig.settle(rig.engine.clockMonitor.trust());
  await rig.clock.advance("10m");
  for (const id of Object.keys(minutely)) assert.ok(Number(timers.get(id)?.work.startedAt.length) >= 20, id);
  assert.is(failures, failedBefore, "retries keep their remaining backoff");
  assert.is(timers.get("once")?.work.startedAt.length, 0);
  await rig.clock.advance("11m");
  assert.is(timers.get("once")?.work.startedAt.length, 1);
  assert.is(failures, failedBefore + 10);
  assertLogVerifies(rig.store.entries());
});

test("a retry scheduled before the clock ran ahead keeps its time", async () => {
  const rig = new EngineRig();
  await rig.add("t", { after: 0, retry: { base: "1d", maxDelay: "1d", jitter: false } }, () => {
    throw new Error("Failed on purpose");
  });
  const retryTimes = () => Array.from(rig.engine.state.runs.values(), ({ retryAtMs }) => retryAtMs);
  const before = retryTimes();
  for (const step of ["1h", "-1h"]) {
    rig.clock.stepWallClock(step);
    await rig.clock.advance("2m");
  }
  assert.equal(
    [retryTimes(), rig.runEvents("t").filter((event) => event.startsWith("RUN_STARTED")).length],
    [before, 1],
  );
});

test("a backward clock step that lasts only a few seconds changes nothing", async () => {
  for (const step of ["1h", "1d", "365d"]) {
    const rig = new EngineRig();
    const work = new Work(rig, 0);
    await rig.add("t", { cron: "* * * * *" }, work.run);
    await rig.clock.advance("5m30s");
    rig.clock.stepWallClock(`-${step}`);
    await rig.clock.advance("5s");
    rig.clock.stepWallClock(step);
    await rig.clock.advance("5m");
    assert.is(work.startedAt.length, 10, step);
    assert.is(rig.view("t").missedCount, 0, step);
  }
});

test("a worker keeps its run when the new leader's clock is a year ahead", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await rig.add("t", { after: 0, task: "mail", timeout: "1h" });
  const claim = await work.claimOne("w");
  await rig.clock.advance("5s");
  rig.clock.stepWallClock("365d");
  work.restart();
  await rig.clock.advance("10s");
  const { state, workerRegistry } = rig.engine;
  const [run = 0] = Array.from(state.runs.values(), ({ id }) => id);
  assert.is(workerRegistry.leases.get(run)?.stopReason, undefined, "the run hasn't timed out");
  assert.equal(await work.succeed("w", claim), ["ok"]);
});

test("a CPU-bound app keeps its run when the new leader's clock is a year ahead", async () => {
  const rig = new EngineRig();
  const app = await RigApp.start(rig);
  await app.add("t", { after: 0, timeout: "1h", grace: "1s" }, new Work(rig, 10_000).run);
  await rig.clock.advance("5s");
  rig.clock.stepWallClock("365d");
  rig.restart();
  await app.connect();
  app.halt("blocked");
  await rig.clock.advance("8s");
  await app.wake();
  await rig.clock.advance("1s");
  assert.equal(rig.runEvents("t"), ["RUN_DUE 0", "RUN_STARTED 1", "RUN_SUCCEEDED 1"]);
});

test.run();
