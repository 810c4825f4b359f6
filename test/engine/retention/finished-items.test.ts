import * as assert from "uvu/assert";
import { EngineRig } from "../../support/engine-rig.ts";
import { noop } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("finished timers");
/** How many finished timers retain their handlers. */
const retainedCount = 1_000;

test("frees the handlers of all but the most recently finished timers", async () => {
  const rig = new EngineRig();
  const hasCallback = (id: string): boolean => {
    const itemIndex = rig.engine.state.items.indexOf(id);
    return itemIndex !== undefined && rig.engine.canRun(itemIndex);
  };
  const runJob = async (id: string): Promise<void> => {
    await rig.add(id, { after: 0 }, noop);
    await rig.clock.advance(1);
  };
  for (const id of ["done", "again", "ended"]) await runJob(id);
  await rig.add("cancelled", { every: "1h" }, noop);
  await rig.settle(rig.commands.cancel("cancelled", false));
  await rig.add("again", { after: "1h" }, noop);
  await rig.add("every", { every: "1h" }, noop);
  const ids = ["done", "again", "ended", "cancelled", "every"];
  assert.equal(ids.filter(hasCallback), ids);
  await Promise.all(Array.from({ length: retainedCount }, (_, n) => rig.schedule(`t${n}`, { after: 0 }, noop)));
  await rig.clock.advance(1);
  assert.equal(ids.filter(hasCallback), ["again", "every"]);
  assert.ok(hasCallback("t0") && hasCallback(`t${retainedCount - 1}`));
  await runJob("last");
  assert.equal([hasCallback("t0"), hasCallback("t1")], [false, true]);
  // Rescheduling a timer registers its handler again.
  await rig.add("done", { after: "1h" }, noop);
  assert.ok(hasCallback("done"));
});

test.run();
