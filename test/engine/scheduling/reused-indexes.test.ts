/** A change can outlast its item, whose index may then belong to a new job. */

import * as assert from "uvu/assert";
import { Kind } from "../../../src/core/model/record.ts";
import { parseJobRegistration } from "../../../src/engine/commands/enqueue/parse-job.ts";
import { Enqueuer } from "../../../src/engine/commands/enqueuer.ts";
import { findItem } from "../../../src/engine/commands/find-item.ts";
import { EngineRig } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("reused item indexes");

/** Runs "kept" and "old" in an ordered group. */
async function startGroup() {
  const rig = new EngineRig();
  const started: string[] = [];
  const enqueue = (task: string, ...ids: string[]) =>
    new Enqueuer(rig.engine).enqueue(
      ids.map((id) => parseJobRegistration(id, { task, group: "acme" }, rig.engine.recurrences, rig.clock.nowMs())),
      true,
    );
  rig.task("sync", ({ timerId }) => void started.push(timerId), { ordered: true });
  await rig.settle(enqueue("sync", "kept", "old"));
  await rig.clock.advance("1s");
  return { rig, started, enqueue, itemIndex: findItem(rig.engine.state, "old") };
}

test("a change to a job that's being evicted doesn't let the next one be overtaken", async () => {
  const { rig, started, enqueue, itemIndex } = await startGroup();
  const { state, logWriter } = rig.engine;

  // With a job in the way, neither new one starts in the entry that creates it.
  rig.log.isHeld = true;
  void enqueue("other", "unhandled");
  logWriter.propose([Kind.TIMERS_EVICTED, [state.items.reference(itemIndex)]]);
  void enqueue("sync", "first", "second");
  await rig.clock.settle();
  const change = rig.commands.changeMany(new Map([["old", () => []]]));
  await rig.clock.settle();
  rig.log.release();
  await rig.settle(change);
  await rig.clock.advance("1s");

  assert.is(findItem(state, "first"), itemIndex);
  assert.equal(started, ["kept", "old", "first", "second"]);
});

test("when that change ends, the next job keeps its turn during a change of its own", async () => {
  const { rig, started, enqueue, itemIndex } = await startGroup();
  const { state, logWriter, scheduler } = rig.engine;
  const endOldChange = scheduler.timeline.beginChange(itemIndex);

  scheduler.close();
  await rig.settle(logWriter.submit([Kind.TIMERS_EVICTED, [state.items.reference(itemIndex)]]));
  await rig.settle(enqueue("sync", "first", "second"));
  assert.is(findItem(state, "first"), itemIndex);
  const endNewChange = scheduler.timeline.beginChange(itemIndex);
  scheduler.open();

  for (const endChange of [endOldChange, endNewChange]) {
    endChange();
    rig.engine.wakeSoon();
    await rig.clock.advance("1s");
  }
  assert.equal(started, ["kept", "old", "first", "second"]);
});

test.run();
