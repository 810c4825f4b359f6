import * as assert from "uvu/assert";
import { findItem } from "../../../src/engine/commands/find-item.ts";
import { nextDueMs } from "../../../src/engine/views.ts";
import { EngineRig, Work } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";
import { assertLogVerifies } from "../../support/verify-log.ts";

const test = suite("pausing a timer");

const timers = {
  lights: { cron: "0 20 * * *" },
  interval: { every: "10h" },
  /** Due at 9:00, but jitter delays it until after the resume. */
  later: { cron: "0 9 * * *", jitter: "1h" },
  once: { after: "1h" },
} as const;

/**
 * Pauses one timer of each kind at midnight, resumes them at 9:00 the next day, and returns their run counts an hour
 * later.
 */
async function pauseOvernight(catchUp: boolean): Promise<{ readonly rig: EngineRig; readonly ran: string[] }> {
  const rig = new EngineRig();
  const { state } = rig.engine;
  const entries = Object.entries(timers).map(([id, options]) => ({ id, options, work: new Work(rig, 10) }));
  for (const { id, options, work } of entries) {
    await rig.add(id, options, work.run);
    await rig.settle(rig.commands.pause(id));
    const itemIndex = findItem(state, id);
    assert.is(nextDueMs(state, itemIndex), undefined, "a paused timer reports no due time");
  }
  await rig.clock.advance("33h");
  for (const { id } of entries) await rig.settle(rig.commands.resume(id, catchUp));
  await rig.clock.advance("1h");
  return { rig, ran: entries.map(({ id, work }) => `${id} ${work.startedAt.length}`) };
}

test("occurrences during a pause are recorded as missed, but a one-time job still runs", async () => {
  const { rig, ran } = await pauseOvernight(false);
  assert.equal(ran, ["lights 0", "interval 0", "later 1", "once 1"]);
  const missed = rig.eventsOf("missed").map(({ timerId, count, reason }) => `${timerId} ${count} ${reason}`);
  assert.equal(missed, ["lights 1 paused", "interval 1 paused", "later 1 paused"]);
  await rig.clock.advance("11h");
  assert.is(rig.view("lights").succeededCount, 1, "the timer continues on its schedule");
  assertLogVerifies(rig.store.entries());
});

test("with catchUp, the misfire policy applies to occurrences during the pause", async () => {
  const { rig, ran } = await pauseOvernight(true);
  assert.equal(ran, ["lights 1", "interval 1", "later 2", "once 1"]);
  assertLogVerifies(rig.store.entries());
});

test.run();
