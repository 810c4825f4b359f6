import * as assert from "uvu/assert";
import { Kind } from "../../../src/core/model/record.ts";
import type { ChangePlan } from "../../../src/core/plan/change-plans.ts";
import { EngineRig, Work } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";
import { assertLogVerifies } from "../../support/verify-log.ts";

const test = suite("cancelling and changing timers");

const forever = (): Promise<never> => new Promise(() => undefined);

test("cancel() leaves the active run alone unless abort is set", async () => {
  for (const abort of [false, true]) {
    const rig = new EngineRig();
    const work = new Work(rig, 5_000);
    await rig.add("t", { after: 0 }, work.run);
    await rig.clock.advance("1s");
    await rig.settle(rig.commands.cancel("t", abort));
    assert.is(work.contexts[0]?.signal.aborted, abort);
    await rig.clock.advance("10s");
    assert.is(rig.history("t")[0]?.outcome, abort ? "CANCELLED" : "SUCCEEDED");
    assert.is(rig.view("t").state, abort ? "cancelled" : "completed");
  }
});

test("an aborted attempt that doesn't stop is abandoned after its grace period", async () => {
  const rig = new EngineRig();
  await rig.add("t", { after: 0, grace: "2s" }, forever);
  await rig.clock.advance("1s");
  await rig.settle(rig.commands.cancel("t", true));
  await rig.clock.advance("2100ms");
  assert.is(rig.history("t")[0]?.outcome, "CANCELLED");
  assert.is(rig.engine.dispatcher.activeCount, 0);
});

test("cancels a timer that's working through a backlog, however slow the disk is", async () => {
  const rig = new EngineRig();
  const options = { every: "10ms", overlap: "allow", misfire: "all", concurrency: 4 } as const;
  await rig.add("t", options, () => rig.sleep(5));
  rig.log.isHeld = true;
  await rig.clock.advance(1_000);
  let changed: boolean | undefined;
  const cancelled = rig.commands.cancel("t", false).then((result) => {
    changed = result.changed;
  });
  for (let syncs = 0; syncs < 5 && changed === undefined; syncs++) {
    rig.log.commit();
    await rig.clock.advance(30);
  }
  assert.is(changed, true);
  await cancelled;
  assertLogVerifies(rig.store.entries());
});

test("a handler can cancel and abort its own timer as soon as it starts", async () => {
  const rig = new EngineRig();
  let isAborted = false;
  await rig.add("t", { after: 0 }, async ({ signal }) => {
    void rig.commands.cancel("t", true);
    await new Promise((resolve) => signal.addEventListener("abort", resolve));
    isAborted = signal.aborted;
    throw signal.reason;
  });
  await rig.clock.advance("1s");
  assert.ok(isAborted);
  assert.is(rig.history("t")[0]?.outcome, "CANCELLED");
});

test("cancel() also cancels waiting and retrying runs", async () => {
  const rig = new EngineRig();
  await rig.add("retrying", { after: 0 }, () => {
    throw new Error("no");
  });
  await rig.add("waiting", { every: "1h" }, () => rig.sleep(1_000));
  await rig.settle(Promise.all([rig.commands.trigger("waiting"), rig.commands.trigger("waiting")]));
  await rig.settle(Promise.all([rig.commands.cancel("retrying", false), rig.commands.cancel("waiting", false)]));
  await rig.clock.advance("2m");
  assert.equal(rig.runEvents("retrying").slice(-1), ["RUN_CANCELLED 1"]);
  assert.equal(
    rig.history("waiting").map(({ outcome, reason }) => [outcome, reason]),
    [
      ["SUCCEEDED", undefined],
      ["CANCELLED", "timer-cancelled"],
    ],
  );
  assert.is(rig.engine.state.runs.size, 0);
});

test("cancels a run that starts waiting or retrying while the cancellation is in flight", async () => {
  const rig = new EngineRig();
  let calls = 0;
  let fail = (): void => undefined;
  await rig.add("t", { every: "1h", overlap: "queue" }, () => {
    calls += 1;
    return new Promise<void>((_, reject) => {
      fail = () => reject(new Error("no"));
    });
  });
  await rig.settle(rig.commands.trigger("t"));
  rig.log.isHeld = true;
  fail();
  const waiting = rig.commands.trigger("t");
  await rig.clock.settle();
  const cancelled = rig.commands.cancel("t", false);
  await rig.clock.settle();
  rig.log.release();
  await rig.settle(Promise.all([waiting, cancelled]));
  await rig.clock.advance("1h");
  assert.is(calls, 1);
  assert.is(rig.engine.state.runs.size, 0);
});

test("pause() lets active runs finish, including their retries", async () => {
  const rig = new EngineRig();
  await rig.add("t", { every: "10s", retry: { base: "1s" } }, ({ attempt }) => {
    if (attempt === 1) throw new Error("no");
  });
  await rig.clock.advance("10100ms");
  await rig.settle(rig.commands.pause("t"));
  await rig.clock.advance("1h");
  assert.equal([rig.view("t").state, rig.view("t").succeededCount], ["paused", 1]);
});

test("a timer paused during a run reports as paused, so it can be resumed", async () => {
  const rig = new EngineRig();
  await rig.add("t", { every: "10s" }, () => new Promise<void>(() => undefined));
  await rig.clock.advance("10s");
  assert.is(rig.view("t").state, "running");
  await rig.settle(rig.commands.pause("t"));
  assert.equal([rig.view("t").state, rig.view("t").runningCount], ["paused", 1]);
});

/** Skips an hourly timer's next occurrence. */
const planSkipNext: ChangePlan = ({ state: { items } }, itemIndex) => {
  const atMs = items.nextAtMs.get(itemIndex);
  return [[Kind.RUN_MISSED, items.reference(itemIndex), atMs, atMs, 1, atMs + 3_600_000, "updated"]];
};

test("change() applies once per request ID, and the timer continues from the new due time", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 10);
  await rig.add("a", { cron: "0 * * * *" }, work.run);
  const changes = ["first", "first", "second"].map((request) =>
    rig.once(request, (call) => rig.commands.change("a", planSkipNext, call)),
  );
  for (const { changed } of await rig.settle(Promise.all(changes))) assert.is(changed, true);
  await rig.clock.advance("150m");
  assert.is(work.startedAt.length, 0);
  await rig.clock.advance("1h");
  assert.is(work.startedAt.length, 1);
  assertLogVerifies(rig.store.entries());
});

test("change() replans when its record is rejected, and reports when there's nothing to change", async () => {
  const rig = new EngineRig();
  await rig.add("a", { cron: "0 * * * *" }, new Work(rig, 10).run);
  const outdated: ChangePlan = ({ state }, itemIndex) => [
    [Kind.RUN_MISSED, state.items.reference(itemIndex), 1, 1, 1, 2, "updated"],
  ];
  const plans = [outdated, planSkipNext];
  const plan: ChangePlan = (planning, itemIndex) => plans.shift()?.(planning, itemIndex) ?? [];
  assert.is((await rig.settle(rig.once("first", (call) => rig.commands.change("a", plan, call)))).changed, true);
  assert.is(rig.eventsOf("missed").length, 1);
  assert.is((await rig.settle(rig.once("second", (call) => rig.commands.change("a", plan, call)))).changed, false);
});

test.run();
