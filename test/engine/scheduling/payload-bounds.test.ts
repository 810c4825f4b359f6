import * as assert from "uvu/assert";
import { clearQueue } from "../../../src/api/bulk/change-jobs.ts";
import { Kind } from "../../../src/core/model/record.ts";
import { noBacklogLimits } from "../../../src/engine/commands/back-pressure.ts";
import { EventHub } from "../../../src/engine/events/event-hub.ts";
import { EngineRig } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("payload bounds");

const payload = "x".repeat(200_000);
const jobCount = 60;

async function addJobs(rig: EngineRig): Promise<void> {
  for (let n = 0; n < jobCount; n++) await rig.add(`job-${n}`, { after: "1s", task: "large", payload });
}

test("large payloads limit their own queue's concurrency, and no other's", async () => {
  const rig = new EngineRig({ backlogLimits: { ...noBacklogLimits, heap: 4_000_000 } });
  rig.task("large", () => rig.sleep(1_000));
  rig.task("small", () => undefined);
  await addJobs(rig);
  await rig.add("other", { after: "1s", task: "small" });

  await rig.clock.advance("1500ms");
  assert.is(rig.engine.runningCount, 3);
  assert.is.not(rig.engine.scheduler.delays.of(jobCount - 1).length, 0);
  assert.is(rig.view("other").state, "completed");

  await rig.clock.advance("1m");
  assert.is(rig.engine.state.historyCount, jobCount + 1);
});

test("a small disk limits how many large jobs run at once, but always has room for 1 MiB", async () => {
  const backlogLimits = { ...noBacklogLimits, runningPayloadBytes: 0 };
  const rig = new EngineRig({ backlogLimits });
  rig.task("large", () => rig.sleep(1_000));
  await addJobs(rig);

  await rig.clock.advance("1500ms");
  assert.is(rig.engine.runningCount, 6);

  backlogLimits.runningPayloadBytes = 8 * payload.length;
  await rig.clock.advance("1s");
  assert.is(rig.engine.runningCount, 8);
});

test("a few large jobs are cleared over several entries, and then evicted", async () => {
  const rig = new EngineRig();
  await addJobs(rig);
  const { engine, commands, runHistory: history } = rig;

  const events = new EventHub({ has: () => false, emit: () => undefined });
  const cleared = clearQueue({ engine, commands, history, events }, { queue: "large" });
  assert.is((await cleared).changedCount, jobCount);

  for (const [, ...records] of rig.store.entries())
    assert.ok(records.filter(([kind]) => kind === Kind.TIMER_CANCELLED).length < 10);
  assert.ok(engine.state.tombstones.size > 0);
});

test.run();
