import * as assert from "uvu/assert";
import { findTimer } from "../../../src/engine/commands/find-timer.ts";
import { nextDueMs } from "../../../src/engine/views.ts";
import { assertAuditFindsNothing } from "../../support/audit-check.ts";
import { EngineRig, Work } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("engine/pause");

const timers = {
  lights: { cron: "0 20 * * *" },
  interval: { every: "10h" },
  /** Due at 9:00 and put off for longer than that. */
  later: { cron: "0 9 * * *", jitter: "1h" },
  once: { after: "1h" },
} as const;

/** Pauses timers of every kind at midnight, resumes them at 9:00 of the next day, and returns the runs of the next hour. */
async function pauseOverNight(catchUp: boolean): Promise<{ readonly rig: EngineRig; readonly ran: string[] }> {
  const rig = new EngineRig();
  const { data } = rig.engine;
  const works = Object.entries(timers).map(([id, options]) => ({ id, options, work: new Work(rig, 10) }));
  for (const { id, options, work } of works) {
    await rig.add(id, options, work.run);
    await rig.settle(rig.commands.pause(id));
    const slot = findTimer(data, id);
    assert.is(nextDueMs(data, slot), undefined, "no time is named that will not come");
  }
  await rig.clock.advance("33h");
  for (const { id } of works) await rig.settle(rig.commands.resume(id, catchUp));
  await rig.clock.advance("1h");
  return { rig, ran: works.map(({ id, work }) => `${id} ${work.began.length}`) };
}

test("what passes during a pause does not run, and is missed for that reason; a one-shot runs", async () => {
  const { rig, ran } = await pauseOverNight(false);
  assert.equal(ran, ["lights 0", "interval 0", "later 1", "once 1"]);
  const missed = rig.eventsOf("missed").map(({ timerId, count, reason }) => `${timerId} ${count} ${reason}`);
  assert.equal(missed, ["lights 1 paused", "interval 1 paused", "later 1 paused"]);
  await rig.clock.advance("11h");
  assert.is(rig.view("lights").succeededCount, 1, "it continues at its own times");
  assertAuditFindsNothing(rig.store.entries());
});

test("with catchUp the misfire policy decides about what passed during a pause", async () => {
  const { rig, ran } = await pauseOverNight(true);
  assert.equal(ran, ["lights 1", "interval 1", "later 2", "once 1"]);
  assertAuditFindsNothing(rig.store.entries());
});

test.run();
