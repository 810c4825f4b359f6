/** However a start or a change ends, the next job gets what it was holding. */

import { equal, is, ok } from "uvu/assert";
import { Kind } from "../../../src/core/model/record.ts";
import { findItem } from "../../../src/engine/commands/find-item.ts";
import { EngineRig, Work } from "../../support/engine-rig.ts";
import { ServiceRig } from "../../support/service-rig.ts";
import { suite } from "../../support/suite.ts";
import { WorkerRig } from "../../support/worker-rig.ts";

const test = suite("released slots");

test("a start that isn't written gives its slot back", async () => {
  const rig = new EngineRig({ concurrency: 1 });
  await rig.add("job", { after: "1s" });

  rig.log.isFull = true;
  await rig.clock.advance("1s");
  rig.log.isFull = false;
  await rig.clock.advance("30s");

  is(rig.view("job").state, "completed");
});

test("a run that's given another slot gives back the first", async () => {
  const rig = new EngineRig({ concurrency: 2 });
  const work = new Work(rig, 1_000);
  await rig.add("first", { after: 0 }, work.run);
  const [run] = rig.engine.state.runs.values();
  ok(run);

  const { starter, slots } = rig.engine.scheduler;
  const record = [Kind.RUN_STARTED, run.id, 2] as const;
  starter.reserveSlot(record, run.itemIndex, 0);
  slots.settle(record, run);
  await rig.add("second", { after: 0 }, work.run);

  equal(work.startedAt, [0, 0]);
});

test("an ordered queue moves on after a waiting job is cancelled", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 1_000);
  rig.task("step", work.run, { ordered: true });
  for (const id of ["a", "b", "c"]) await rig.add(id, { task: "step", after: 0, group: "acme" });

  await rig.settle(rig.commands.cancel("b", false));
  await rig.clock.advance("5s");

  equal(work.startedAt, [0, 1]);
});

test("a queue moves on after a waiting occurrence has become a run", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 90_000);
  rig.task("step", work.run, { ordered: true });
  await rig.add("job", { task: "step", after: 0, group: "acme" });
  await rig.add("timer", { task: "step", every: "1m", group: "acme" });

  await rig.clock.advance("100s");

  equal(work.startedAt, [0, 90]);
});

test("a queue moves on if a waiting occurrence turns out to have no callback", async () => {
  const rig = new EngineRig({ concurrency: 1 });
  const work = new Work(rig, 90_000);
  await rig.add("first", { after: 0 }, work.run);
  await rig.add("timer", { every: "1m" });
  await rig.add("last", { after: "65s" }, work.run);
  await rig.clock.advance("66s");

  // The engine isn't told, so it finds out when it tries to make the occurrence a run.
  const itemIndex = findItem(rig.engine.state, "timer");
  rig.callbacks.leave(itemIndex);
  rig.callbacks.lose(itemIndex);
  await rig.clock.advance("30s");

  equal(work.startedAt, [0, 90]);
});

test("a job can start once a merge has moved it to another group", async () => {
  const service = new ServiceRig();
  for (const group of ["old", "new"])
    await service.call("job.enqueue", { jobs: [{ id: "job", task: "mail", unique: "waiting", group }] });

  is((await new WorkerRig(service.rig).claim("w")).length, 1);
});

test("a claim is released if its poll is aborted while it's being written", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await work.claim("gone");
  await rig.add("job", { task: "mail", after: 0 });

  const controller = new AbortController();
  rig.log.isHeld = true;
  const claims = work.requestWork("gone", { signal: controller.signal });
  await rig.clock.settle();
  controller.abort();
  rig.log.isHeld = false;
  rig.log.commit();

  equal(await rig.settle(claims), []);
  is((await work.claimOne("next")).attempt, 1);
});

test.run();
