import * as assert from "uvu/assert";
import { EngineRig } from "../../support/engine-rig.ts";
import { silent } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("finished timers");
/** How many finished timers retain their handlers. */
const kept = 1_000;

test("frees the handlers of all but the most recently finished timers", async () => {
  const rig = new EngineRig();
  const hasCallback = (id: string): boolean => {
    const slot = rig.engine.data.timers.slotOf(id);
    return slot !== undefined && rig.engine.canRun(slot);
  };
  const one = async (id: string): Promise<void> => {
    await rig.add(id, { after: 0 }, silent);
    await rig.clock.advance(1);
  };
  for (const id of ["done", "again", "ended"]) await one(id);
  await rig.add("cancelled", { every: "1h" }, silent);
  await rig.settle(rig.commands.cancel("cancelled", false));
  await rig.add("again", { after: "1h" }, silent);
  await rig.add("every", { every: "1h" }, silent);
  const ids = ["done", "again", "ended", "cancelled", "every"];
  assert.equal(ids.filter(hasCallback), ids);
  await Promise.all(Array.from({ length: kept }, (_, n) => rig.schedule(`t${n}`, { after: 0 }, silent)));
  await rig.clock.advance(1);
  assert.equal(ids.filter(hasCallback), ["again", "every"]);
  assert.ok(hasCallback("t0") && hasCallback(`t${kept - 1}`));
  await one("last");
  assert.equal([hasCallback("t0"), hasCallback("t1")], [false, true]);
  // Rescheduling a timer registers its handler again.
  await rig.add("done", { after: "1h" }, silent);
  assert.ok(hasCallback("done"));
});

test.run();
