/** Rescheduling a timer: which call wins, and how earlier runs affect the new schedule. */

import * as assert from "uvu/assert";
import type { ScheduleOptions } from "../../../src/core/options/timer-options.ts";
import { EngineRig, Work } from "../../support/engine-rig.ts";
import { Seeded, seedFromEnvironment } from "../../support/seeded.ts";
import { suite } from "../../support/suite.ts";
import { assertLogVerifies } from "../../support/verify-log.ts";

const test = suite("rescheduling");

test("the last of several concurrent calls wins, even if it restores the original options", async () => {
  const rig = new EngineRig();
  const { commands } = rig;
  const both = (first: Promise<object>, last: Promise<object>) => rig.settle(Promise.all([first, last]));
  const [every10s, every20s] = [{ every: "10s" }, { every: "20s" }];
  await rig.add("t", every10s);
  await both(commands.cancel("t", false), rig.schedule("t", every10s));
  assert.is(rig.view("t").state, "scheduled");
  await both(rig.schedule("t", every20s), rig.schedule("t", every10s));
  assert.equal(rig.row("t").definition.schedule, { kind: "every", everyMs: 10_000 });
  await both(commands.pause("t"), commands.resume("t"));
  assert.is(rig.view("t").state, "scheduled");
  await rig.settle(commands.pause("t"));
  await both(commands.resume("t"), commands.pause("t"));
  assert.is(rig.view("t").state, "paused");
  await rig.settle(commands.cancel("t", false));
  await both(rig.schedule("t", every10s), commands.cancel("t", false));
  assert.is(rig.view("t").state, "cancelled");
  assert.equal(await rig.settle(commands.cancel("t", false)), { id: "t", changed: false });
});

test("a timer that's due immediately doesn't run if the next call pauses, cancels, or postpones it", async () => {
  const rig = new EngineRig();
  const { commands } = rig;
  const work = new Work(rig, 10);
  const next = [
    (id: string) => commands.pause(id),
    (id: string) => commands.cancel(id, false),
    (id: string) => rig.schedule(id, { after: "1h" }, work.run),
  ];
  await rig.settle(
    Promise.all(next.flatMap((call, n) => [rig.schedule(`t${n}`, { after: 0 }, work.run), call(`t${n}`)])),
  );
  await rig.clock.advance("1m");
  assert.is(work.startedAt.length, 0);
  await rig.settle(commands.resume("t0"));
  await rig.clock.advance("1h");
  assert.is(work.startedAt.length, 2);
  assertLogVerifies(rig.store.entries());
});

test.slow("the last call wins for any random sequence of concurrent calls", async () => {
  const firstSeed = seedFromEnvironment();
  const rules: readonly ScheduleOptions[] = [
    { every: "100ms", overlap: "skip" },
    { every: "100ms", overlap: "skip", timeout: "1m" },
    { every: "100ms" },
    { cron: "* * * * * *" },
    { after: "1h" },
  ];
  for (let seed = firstSeed; seed < firstSeed + 100; seed++) {
    const random = new Seeded(seed);
    const rig = new EngineRig({ idleTurns: 2 });
    const expected = { rule: rules[0], state: "scheduled" };
    const schedule = (): Promise<unknown> => {
      expected.rule = random.pick(rules);
      if (expected.state === "cancelled") expected.state = "scheduled";
      return rig.schedule("t", expected.rule);
    };
    const calls = [schedule()];
    if (random.chance(0.7)) await rig.clock.settle();
    for (let left = random.int(2, 7); left > 0; left--) {
      const exists = rig.engine.state.items.size > 0;
      const choice = exists ? random.int(0, 5) : 0;
      if (choice < 3) calls.push(schedule());
      else if (choice === 3) calls.push(rig.commands.cancel("t", false));
      else calls.push((choice === 4 ? rig.commands.pause("t") : rig.commands.resume("t")).catch(() => undefined));
      if (choice === 3) expected.state = "cancelled";
      else if (choice > 3 && expected.state !== "cancelled") expected.state = choice === 4 ? "paused" : "scheduled";
      if (random.chance(0.3)) await rig.clock.advance(random.int(0, 120));
    }
    await rig.settle(Promise.all(calls));
    const { state } = rig.view("t");
    assert.is(state === "running" ? "scheduled" : state, expected.state, `KRON_SEED=${seed}`);
    // A declaration, because any other call resets an `after` countdown.
    const last =
      expected.state === "cancelled" ? "unchanged" : (await rig.declare("t", expected.rule ?? { every: 1 })).action;
    assert.is(last, "unchanged", `KRON_SEED=${seed}`);
  }
});

test("coalesces a burst of reschedules, writing only the first and last", async () => {
  const rig = new EngineRig();
  await rig.add("t", { after: "1m" });
  const before = rig.engine.state.appliedIndex;
  const calls = Array.from({ length: 1_000 }, (_, number) => rig.schedule("t", { after: 60_001 + number }));
  const results = await rig.settle(Promise.all(calls));
  assert.is(rig.engine.state.appliedIndex - before, 2);
  const actions = results.map(({ action }) => action);
  assert.equal([actions[0], actions.at(-1)], ["updated", "updated"]);
  assert.ok(actions.slice(1, -1).every((action) => action === "replaced"));
  assert.equal(rig.row("t").definition.schedule, { kind: "after", afterMs: 61_000 });
});

test("calls made while a timer is being created apply afterward, in order", async () => {
  const rig = new EngineRig();
  const { commands } = rig;
  const scheduled = [rig.schedule("t", { every: "10s" }), rig.schedule("t", { every: "20s" })];
  const cancelled = commands.cancel("t", false);
  assert.equal(
    (await rig.settle(Promise.all(scheduled))).map(({ action }) => action),
    ["created", "updated"],
  );
  assert.equal(await rig.settle(cancelled), { id: "t", changed: true });
  assert.is(rig.view("t").state, "cancelled");
});

test("trigger() waits for earlier changes to the timer", async () => {
  const rig = new EngineRig();
  await rig.add("t", { every: "10s" });
  const changes = [rig.commands.pause("t"), rig.commands.cancel("t", false)];
  const trigger = rig.commands.trigger("t").catch((error: Error) => error);
  await rig.settle(Promise.all(changes));
  assert.match(String(await trigger), /"t" was not changed: it's cancelled/);
});

test("changing a recurring timer to the `at` time of a past occurrence runs it with a new key", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 10);
  await rig.add("t", { every: "10s", overlap: "skip" }, work.run);
  await rig.clock.advance("25s");
  const once = { at: "2026-01-01T00:00:20Z" };
  assert.is((await rig.add("t", once, work.run)).action, "updated");
  await rig.clock.advance("1m");
  assert.is(rig.view("t").state, "completed");
  assert.is((await rig.add("t", once, work.run)).action, "unchanged");
  assert.equal(work.startedAt, [10, 20, 25]);
  assert.is(new Set(work.contexts.map(({ idempotencyKey }) => idempotencyKey)).size, 3);
  assertLogVerifies(rig.store.entries());
});

test("an `after` delay that lands exactly on the latest occurrence counts as a new occurrence", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 0);
  await rig.add("t", { every: "10s", overlap: "skip" }, work.run);
  await rig.clock.advance("10s");
  assert.is((await rig.add("t", { after: 0 }, work.run)).action, "updated");
  await rig.clock.advance("1m");
  assert.equal(work.startedAt, [10, 10.001]);
  assertLogVerifies(rig.store.entries());
});

test.run();
