import * as assert from "uvu/assert";
import { itemLine } from "../../../src/admin/export/item-line.ts";
import { SnoozeError } from "../../../src/core/model/items/retry.ts";
import { parseDependsOn } from "../../../src/core/options/depends-on.ts";
import { Enqueuer } from "../../../src/engine/commands/enqueuer.ts";
import type { Registration } from "../../../src/engine/commands/registration.ts";
import { EngineRig, Work } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";
import { assertLogVerifies } from "../../support/verify-log.ts";

const test = suite("enqueued jobs' delays");

function enqueue(rig: EngineRig, id: string, after: string, overrides: Partial<Registration> = {}) {
  const job = { ...rig.registrationOf(id, { task: "remind", after }), ...overrides };
  return rig.settle(new Enqueuer(rig.engine).enqueue([job]));
}

/** Asserts that one more job starts in the minute around `minutes` from now, and none before. */
async function assertStartsIn(rig: EngineRig, work: Work, minutes: number): Promise<void> {
  const before = work.startedAt.length;
  await rig.clock.advance(minutes * 60_000 - 30_000);
  assert.is(work.startedAt.length, before);

  await rig.clock.advance("1m");
  assert.is(work.startedAt.length, before + 1);
  assertLogVerifies(rig.store.entries());
}

test("jobs share a definition, but each keeps its delay", async () => {
  const rig = new EngineRig();
  await rig.clock.advance("2m");
  const delays = ["10m", "20m", "30m"];
  for (const after of delays) await enqueue(rig, after, after);
  rig.restart();

  const { state } = rig.engine;
  assert.is(state.definitions.size, 1);
  for (const after of delays) {
    assert.is(rig.view(after).options.after, after);
    const { options } = itemLine(state, state.items.indexOf(after) as number, true);
    assert.is((options as { after: string }).after, after);
  }

  const work = new Work(rig, 0);
  rig.task("remind", work.run);
  await assertStartsIn(rig, work, 10);
});

test("a job that's enqueued while the clock is ahead keeps its remaining delay", async () => {
  const rig = new EngineRig();
  await rig.clock.advance("2m");
  const work = new Work(rig, 0);
  rig.task("remind", work.run);

  rig.clock.stepWallClock("1d");
  await enqueue(rig, "job", "30m");
  await rig.clock.advance("10m");
  await enqueue(rig, "other", "5h");
  rig.clock.stepWallClock("-1d");
  await enqueue(rig, "another", "5h");

  await assertStartsIn(rig, work, 20);
});

test("correcting the clock doesn't cut short the delay of a dependent that was retried", async () => {
  const rig = new EngineRig();
  await rig.clock.advance("2m");
  await enqueue(rig, "first", "1m");
  await enqueue(rig, "second", "1h", { dependsOn: parseDependsOn(["first"]) });
  await rig.changeJob("first", "cancel");
  await rig.clock.advance("1s");
  await rig.changeJob("first", "retry");

  const work = new Work(rig, 0);
  rig.task("remind", work.run);
  await rig.clock.advance("2m");
  rig.clock.stepWallClock("10m");
  await rig.clock.advance("3m");
  await enqueue(rig, "other", "5h");
  rig.clock.stepWallClock("-10m");
  await enqueue(rig, "another", "5h");

  await assertStartsIn(rig, work, 55);
});

test("correcting the clock doesn't cut short a snooze that a request inherits from a running job", async () => {
  const rig = new EngineRig();
  await rig.clock.advance("2m");
  const work = new Work(rig, 10_000);
  rig.task("remind", async (context) => {
    await work.run(context);
    if (work.startedAt.length === 1) throw new SnoozeError("1h");
  });

  await enqueue(rig, "job", "1s", { intent: "coalesce" });
  await rig.clock.advance("5s");
  await enqueue(rig, "job", "30m", { intent: "coalesce" });
  await rig.clock.advance("2m");
  rig.clock.stepWallClock("10m");
  await rig.clock.advance("3m");
  await enqueue(rig, "other", "5h");
  rig.clock.stepWallClock("-10m");
  await enqueue(rig, "another", "5h");

  await assertStartsIn(rig, work, 55);
});

test.run();
