import * as assert from "uvu/assert";
import { selectTimers } from "../../../src/admin/export.ts";
import { EngineRig } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("export lines");

test("a job with an unfinished run is left out", async () => {
  const rig = new EngineRig();
  rig.task("hang", () => new Promise(() => undefined));
  rig.task("fail", () => Promise.reject(new Error("Declined")));
  await rig.add("delayed", { task: "hang", after: "1d" });
  await rig.add("running", { task: "hang", after: 0 });
  await rig.add("retrying", { task: "fail", after: 0, maxAttempts: 2, retry: { base: "1d" } });
  await rig.clock.advance(1);

  assert.equal(selectTimers(rig.engine.state), { timerIndexes: [0], omittedIds: ["running", "retrying"], lostIds: [] });
  rig.crash();
});

test("enqueued jobs keep their order", async () => {
  const rig = new EngineRig();
  const ids = ["c", "a", "b"];
  for (const id of ids) await rig.add(id, { task: "work", after: 0 });

  const state = rig.engine.state;
  assert.equal(
    selectTimers(state).timerIndexes.map((timerIndex) => state.timers.idOf(timerIndex)),
    ids,
  );
  rig.crash();
});

test.run();
