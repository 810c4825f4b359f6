import * as assert from "uvu/assert";
import type { OverlapPolicy } from "../../../src/core/model/items/definition.ts";
import { Kind } from "../../../src/core/model/record.ts";
import { EngineRig } from "../../support/engine-rig.ts";
import { RigApp } from "../../support/rig-app.ts";
import { suite } from "../../support/suite.ts";
import { WorkerRig } from "../../support/worker-rig.ts";

const test = suite("handlers that outlive their timeout");

/** Schedules a timer that's due every minute, with a handler that takes ten minutes and ignores its abort signal. */
async function scheduleOverdueHandler(
  overlap: OverlapPolicy,
  rig = new EngineRig({ concurrency: 1 }),
  process: EngineRig | RigApp = rig,
) {
  const seen = { executing: 0, peak: 0, count: 0 };
  await process.add("sync", { cron: "* * * * *", overlap, timeout: "30s" }, async () => {
    seen.executing += 1;
    seen.count += 1;
    seen.peak = Math.max(seen.peak, seen.executing);
    await rig.sleep(600_000);
    seen.executing -= 1;
  });
  return { rig, seen };
}

for (const overlap of ["delay", "skip", "queue"] as const) {
  test(`${overlap}: a handler that outlives its timeout still counts as running`, async () => {
    const { rig, seen } = await scheduleOverdueHandler(overlap);
    await rig.clock.advance("5m");
    assert.is(rig.view("sync").state, "running");
    assert.match(rig.warnings[0] ?? "", /still running after its timeout/);
    await rig.clock.advance("1h");
    assert.is(seen.peak, 1);
    assert.ok(seen.count >= 5, "the timer continues once the handler returns");
    assert.is(rig.view("sync").lastError?.code, "KRON_RUN_TIMEOUT");
  });
}

test("an overdue handler doesn't block other timers, and cancelling its run abandons it", async () => {
  const { rig, seen } = await scheduleOverdueHandler("skip");
  let otherRunCount = 0;
  await rig.add("other", { cron: "* * * * *" }, () => {
    otherRunCount += 1;
  });
  await rig.clock.advance("5m30s");
  assert.ok(otherRunCount >= 4, `${otherRunCount}`);
  const [run] = [...rig.engine.state.runs.values()];
  assert.ok(run !== undefined);
  rig.engine.logWriter.propose([Kind.RUN_CANCEL_REQUESTED, run.id, "requested", 1]);
  await rig.clock.advance("1m");
  assert.is(seen.executing, 2, "cancelling allows the next run to overlap");
  assert.is(rig.historySummary("sync").includes("CANCELLED(requested) @60"), true);
});

test("an overdue handler in an app doesn't block that app's other timers", async () => {
  const rig = new EngineRig();
  const app = await RigApp.start(rig, { concurrency: 1 });
  const { seen } = await scheduleOverdueHandler("skip", rig, app);
  let otherRunCount = 0;
  await app.add("other", { cron: "* * * * *" }, () => {
    otherRunCount += 1;
  });
  await rig.clock.advance("5m30s");
  assert.ok(otherRunCount >= 4, `${otherRunCount}`);
  assert.is(seen.executing, 1);
  await rig.clock.advance("6m");
  assert.is(app.app.freeCount, 0, "the next run reuses the finished handler's slot");
});

/** Starts a job that times out after 10 seconds and never returns. Resolves to a function that advances the clock. */
async function startHungJob(rig: EngineRig, executor: "engine" | "app" | "worker") {
  const work = new WorkerRig(rig);
  const hang = () => new Promise(() => undefined);
  if (executor !== "worker") (executor === "app" ? await RigApp.start(rig) : rig).task("mail", hang);
  await rig.add("hung", { task: "mail", after: 0, timeout: "10s", grace: "10s", retry: false });
  const claim = executor === "worker" ? await work.claimOne("w") : undefined;

  return async (seconds: number): Promise<void> => {
    for (let second = 0; second < seconds; second++) {
      await rig.clock.advance("1s");
      if (claim !== undefined) await work.api.heartbeat("w", null, [], [claim.runId]);
    }
  };
}

for (const executor of ["engine", "app", "worker"] as const) {
  test(`${executor}: a hung job keeps its slot until it's cancelled, before, during, or after its grace period`, async () => {
    for (const seconds of [5, 15, 90]) {
      for (const abort of [true, false]) {
        const rig = new EngineRig();
        const observe = () => [rig.view("hung").state, [...rig.engine.scheduler.slots.values()].length];
        const advance = await startHungJob(rig, executor);
        await advance(seconds);
        assert.equal(observe(), ["running", 1]);

        await rig.settle(rig.commands.cancel("hung", abort));
        await advance(20);
        assert.equal(observe(), ["cancelled", 0], `cancelled after ${seconds} s, abort: ${abort}`);
      }
    }
  });
}

test("an overdue attempt times out once its worker stops sending heartbeats", async () => {
  const rig = new EngineRig();
  const advance = await startHungJob(rig, "worker");
  await advance(90);
  await rig.clock.advance("1m");
  assert.is(rig.history("hung")[0]?.failures[0]?.outcome, "TIMED_OUT");
});

for (const executor of ["engine", "app", "worker"] as const) {
  test(`${executor}: a hung job can be removed once its grace period is over`, async () => {
    const rig = new EngineRig();
    const advance = await startHungJob(rig, executor);
    await advance(15);
    assert.is(await rig.settle(rig.commands.remove("hung").catch(({ code }) => code)), "KRON_TIMER_STATE");

    await advance(75);
    await rig.settle(rig.commands.remove("hung"));
    await advance(5);
    assert.equal([rig.engine.state.items.indexOf("hung"), [...rig.engine.scheduler.slots.values()]], [undefined, []]);
  });
}

test("a recurring timer with an overdue handler can be removed", async () => {
  for (const overlap of ["delay", "skip", "queue"] as const) {
    const rig = new EngineRig();
    await rig.add("sync", { every: "1m", overlap, timeout: "30s" }, () => new Promise(() => undefined));
    await rig.clock.advance("5m");
    await rig.settle(rig.commands.remove("sync"));
    rig.restart();
    assert.equal([rig.engine.state.items.indexOf("sync"), rig.engine.state.runs.size], [undefined, 0]);
  }
});

test.run();
