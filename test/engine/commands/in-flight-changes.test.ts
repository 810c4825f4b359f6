/** Calls that race with records that have been proposed, but haven't committed yet. */

import * as assert from "uvu/assert";
import type { ScheduleOptions } from "../../../src/core/options/timer-options.ts";
import { parseJobRegistration } from "../../../src/engine/commands/enqueue/parse-job.ts";
import { Enqueuer } from "../../../src/engine/commands/enqueuer.ts";
import { findItem } from "../../../src/engine/commands/find-item.ts";
import { EngineRig } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("racing changes");

function enqueue({ engine, clock }: EngineRig, id: string, options: object, intent?: "coalesce") {
  const job = parseJobRegistration(id, { task: "t", ...options }, engine.recurrences, clock.nowMs());
  return new Enqueuer(engine).enqueue([{ ...job, intent }]);
}

/** Like the `update` handler, this keeps the current payload unless `options` has one. */
function update(rig: EngineRig, id: string, intent: "edit" | "move", options: ScheduleOptions) {
  return rig.commands.schedules.scheduleWithLock(id, () => {
    const { state } = rig.engine;
    const payload = state.items.payload(findItem(state, id));
    return { ...rig.registrationOf(id, { task: "t", payload, ...options }), intent };
  });
}

/** Defines the task, and returns the payloads that it has been called with. */
function recordPayloads(rig: EngineRig): unknown[] {
  const payloads: unknown[] = [];
  rig.task("t", ({ payload }) => void payloads.push(payload));
  return payloads;
}

test("update doesn't undo a concurrent enqueue", async () => {
  for (const intent of ["coalesce", undefined] as const) {
    const rig = new EngineRig();
    const payloads = recordPayloads(rig);
    await rig.settle(enqueue(rig, "a", { after: "1m", payload: "old" }));
    if (intent === undefined) await rig.settle(rig.commands.changeJob("a", { action: "cancel" }));
    const enqueued = enqueue(rig, "a", { after: "1m", payload: "new" }, intent);
    await rig.settle(Promise.all([enqueued, update(rig, "a", "edit", { after: "1m", priority: 1 })]));
    await rig.clock.advance("2m");
    assert.equal(payloads, ["new"]);
  }
});

test("enqueue doesn't overtake an earlier cancel or remove", async () => {
  for (const isRemoved of [false, true]) {
    const rig = new EngineRig();
    const payloads = recordPayloads(rig);
    await rig.settle(enqueue(rig, "a", { after: "1m", payload: "old" }));
    const ended = isRemoved
      ? rig.commands.changeJob("a", { action: "remove" })
      : rig.commands.changeJob("a", { action: "cancel" });
    await rig.settle(Promise.all([ended, enqueue(rig, "a", { payload: "new" })]));
    assert.equal(payloads, ["new"]);
  }
});

test("cancel doesn't overtake a trigger that's waiting for an earlier change", async () => {
  const rig = new EngineRig();
  const { commands } = rig;
  const payloads = recordPayloads(rig);
  await rig.add("a", { task: "t", after: "1m" });
  await rig.settle(Promise.all([commands.pause("a"), commands.trigger("a"), commands.cancel("a", false)]));
  await rig.clock.advance("2m");
  assert.equal(payloads, []);
});

test("cancel doesn't overtake the enqueue that creates the job", async () => {
  const rig = new EngineRig();
  const payloads = recordPayloads(rig);
  await rig.settle(
    Promise.all([enqueue(rig, "a", { after: "1m" }), rig.commands.changeJob("a", { action: "cancel" })]),
  );
  await rig.clock.advance("2m");
  assert.equal(payloads, []);
});

test("schedule doesn't overtake an earlier enqueue by replacing a waiting schedule", async () => {
  const rig = new EngineRig();
  const schedule = (payload: string) => rig.schedule("a", { task: "t", after: "1h", payload });
  const calls = [
    schedule("first"),
    schedule("second"),
    enqueue(rig, "a", { payload: "third" }, "coalesce"),
    schedule("last"),
  ];
  await rig.settle(Promise.all(calls));
  assert.is(rig.engine.state.items.payload(findItem(rig.engine.state, "a")), "last");
});

test("concurrent requests for one job share a log entry, and the last one's payload and group win", async () => {
  const rig = new EngineRig();
  await rig.settle(enqueue(rig, "a", { group: "first" }));
  const before = rig.store.length;
  const groups = ["second", "third", "first"];
  await rig.settle(Promise.all(groups.map((group, payload) => enqueue(rig, "a", { group, payload }, "coalesce"))));
  assert.is(rig.store.length, before + 1);
  const { items } = rig.engine.state;
  const itemIndex = findItem(rig.engine.state, "a");
  assert.equal([items.groups.get(itemIndex), items.payload(itemIndex)], ["first", 2]);
});

test("a request keeps the options that one in flight has set", async () => {
  const rig = new EngineRig();
  await rig.settle(enqueue(rig, "a", { group: "old" }));
  await rig.settle(Promise.all([{ group: "new" }, {}].map((options) => enqueue(rig, "a", options, "coalesce"))));
  assert.is(rig.engine.state.items.groups.get(findItem(rig.engine.state, "a")), "new");
});

test("a request that arrives while its job is being created isn't overtaken", async () => {
  const rig = new EngineRig();
  const calls: Promise<unknown>[] = [];
  rig.log.isHeld = true;
  for (const payload of [1, 2, 3]) {
    if (payload === 3) rig.log.commit(1);
    calls.push(enqueue(rig, "a", { payload }, "coalesce"));
    await rig.clock.settle();
  }
  rig.log.release();
  await rig.settle(Promise.all(calls));
  assert.is(rig.engine.state.items.payload(findItem(rig.engine.state, "a")), 3);
});

test("concurrent requests for one job keep the most urgent priority", async () => {
  const rig = new EngineRig();
  await rig.settle(enqueue(rig, "a", {}));
  await rig.settle(Promise.all([-5, 0].map((priority) => enqueue(rig, "a", { priority }, "coalesce"))));
  assert.is(rig.view("a").options.priority, -5);
});

test("a request that inherits no other options keeps the most urgent priority too", async () => {
  const rig = new EngineRig();
  const options = { retry: false, timeout: "1m", grace: "1s", expect: { within: "2h" }, onDead: "cleanup" };
  await rig.settle(enqueue(rig, "a", { priority: -5 }));
  await rig.settle(enqueue(rig, "a", options, "coalesce"));
  assert.is(rig.view("a").options.priority, -5);
});

test("an edit of a finished job isn't lost to a concurrent eviction", async () => {
  const rig = new EngineRig({ limits: { maxEvictable: 1 } });
  const payloads = recordPayloads(rig);
  for (const id of ["a", "b"]) await rig.settle(enqueue(rig, id, { after: "1m", payload: "old" }));
  await rig.settle(rig.commands.changeJob("a", { action: "cancel" }));
  // Cancelling `b` exceeds `maxEvictable`, which makes `a` eligible for eviction.
  rig.log.isHeld = true;
  const cancelled = rig.commands.changeJob("b", { action: "cancel" });
  await rig.clock.settle();
  const edited = update(rig, "a", "edit", { after: "1m", payload: "new" });
  rig.log.release();
  await rig.settle(Promise.all([cancelled, edited]));
  await rig.settle(rig.changeJob("a", "retry"));
  assert.equal(payloads, ["new"]);
});

test("a retry that falls due while it's being moved waits for its new time", async () => {
  const rig = new EngineRig();
  const attempts: number[] = [];
  rig.task("t", ({ attempt }) => {
    if (attempts.push(attempt) === 1) throw new Error("down");
  });
  await rig.settle(enqueue(rig, "a", { retry: { base: "1s" } }));
  rig.log.isHeld = true;
  const moved = update(rig, "a", "move", { after: "1h" });
  await rig.clock.advance("1m");
  rig.log.release();
  await rig.settle(moved);
  assert.equal(attempts, [1]);
  await rig.clock.advance("1h");
  assert.equal(attempts, [1, 2]);
});

test("a remove that's resent after a crash finishes the removal, but spares a later job", async () => {
  const rig = new EngineRig();
  await rig.settle(enqueue(rig, "a", { after: "1m" }));
  rig.log.isHeld = true;
  void rig.once("request", (call) => rig.commands.changeJob("a", { action: "remove" }, call));
  await rig.clock.settle();
  rig.log.commit(1);
  rig.restart();
  await rig.settle(rig.once("request", (call) => rig.commands.changeJob("a", { action: "remove" }, call)));
  assert.is(rig.engine.state.items.size, 0);
  await rig.settle(enqueue(rig, "a", { after: "1m" }));
  await rig.settle(rig.once("request", (call) => rig.commands.changeJob("a", { action: "remove" }, call)));
  assert.is(rig.view("a").state, "scheduled");
});

test("a resent trigger that waits behind another change returns the original run, and leaves it running", async () => {
  for (const overlap of ["replace", "skip"] as const) {
    const rig = new EngineRig();
    await rig.add("a", { every: "1d", overlap }, async ({ signal }) => {
      await rig.sleep(1_000);
      signal.throwIfAborted();
    });
    const trigger = () => rig.once("request", (call) => rig.commands.trigger("a", { call }));
    const [original, , resent] = await rig.settle(Promise.all([trigger(), rig.commands.pause("a"), trigger()]));
    await rig.clock.advance("1m");
    assert.is(resent.runId, original.runId);
    assert.equal(
      rig.history("a").map(({ outcome }) => outcome),
      ["SUCCEEDED"],
    );
  }
});

test.run();
