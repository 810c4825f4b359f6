/** Held jobs are scheduled, like sleeping ones, and every way of listing or counting jobs can tell them apart. */

import assert from "node:assert/strict";
import { internalsOf } from "../../../src/app/kron-internals.ts";
import { createTestKron } from "../../../src/testing.ts";
import { defineDrip, dripJobs, heldIds, sleepingIds } from "../../support/held-jobs.ts";
import { suite } from "../../support/suite.ts";
import { Operator } from "../../tui/operator.ts";

const test = suite("finding held jobs");

async function startDrips() {
  const kron = await createTestKron();
  const drip = defineDrip(kron);
  await kron.enqueueMany(dripJobs);
  await kron.clock.advance("1s");

  const idsOf = async (filter: Parameters<typeof kron.jobs.list>[0]) =>
    (await kron.jobs.list(filter)).items.map(({ id }) => id).sort();
  return { kron, drip, idsOf };
}

test("a hold is a delay, with a filter and a count", async () => {
  const { kron, idsOf } = await startDrips();

  const { hold, delays } = (await kron.jobs.get("held:1")) ?? {};
  assert.deepEqual(delays, [{ kind: "held", step: "added", reason: hold?.message }]);
  assert.strictEqual((await kron.jobs.get("asleep:1"))?.delays, undefined);

  assert.deepEqual(await idsOf({ held: true }), heldIds);
  assert.deepEqual(await idsOf({ query: "is:held task:drip" }), heldIds);
  assert.deepEqual(await idsOf({ held: false }), sleepingIds);
  assert.strictEqual(await kron.jobs.count({ held: true, prefix: "held:2" }), 1);

  const { scheduled, held } = await kron.queue("drip").counts();
  assert.deepEqual({ scheduled, held }, { scheduled: 5, held: 2 });

  const { items } = await internalsOf(kron).execute("search", { query: "is:held" }, null);
  assert.deepEqual(items.map(({ timerId }) => timerId).sort(), heldIds);
  assert.deepEqual(items[0]?.delays, delays);
});

test("a job stops counting as held once it's paused, cancelled, or released", async () => {
  const { kron, idsOf } = await startDrips();
  const expectHeld = async (ids: readonly string[]): Promise<void> => {
    const { heldCount = 0 } = await internalsOf(kron).execute("job.table", { state: "dead" }, null);
    const { held = 0 } = await kron.queue("drip").counts();
    assert.deepEqual([await idsOf({ held: true }), held, heldCount], [ids, ids.length, ids.length]);
  };

  await kron.jobs.pause("held:1");
  await expectHeld(["held:2"]);
  await kron.jobs.resume("held:1");
  await kron.jobs.cancel("held:2");
  await kron.clock.advance("1s");
  await expectHeld(["held:1"]);

  await kron.jobs.retryMany({ held: true }, { keepProgress: true });
  await kron.clock.advance("1s");
  await expectHeld([]);
  assert.deepEqual(await idsOf({ state: "scheduled" }), sleepingIds);
});

test("their issue's filter selects only them", async () => {
  const { kron, idsOf } = await startDrips();
  await kron.clock.advance("10m");

  assert.deepEqual(await idsOf((await kron.health()).issues[0]?.filter), heldIds);
});

test("a bulk release finds every held job, whatever order they were held in", async () => {
  const { kron, drip, idsOf } = await startDrips();
  for (const after of ["3m", "2m", "1m"]) await drip.enqueue("changed", { after });
  await kron.clock.advance("4m");

  const { changedCount } = await kron.jobs.retryMany({ held: true }, { keepProgress: true });
  await kron.clock.advance("1s");
  assert.deepEqual([changedCount, await idsOf({ held: true })], [5, []]);
});

test("a timer's held job is found too", async () => {
  const { kron, drip, idsOf } = await startDrips();
  await drip.schedule("daily", { every: "1d", payload: "changed" });
  const { id: jobId } = await kron.timers.trigger("daily");
  await kron.clock.advance("1s");

  assert.deepEqual(await idsOf({ held: true, timer: "daily" }), [jobId]);
  assert.strictEqual((await kron.jobs.get(jobId))?.delays?.[0]?.kind, "held");
  assert.strictEqual((await kron.queue("drip").counts()).held, 3);
});

test("held: false doesn't narrow a bulk change enough", async () => {
  const { kron } = await startDrips();
  await assert.rejects(kron.jobs.cancelMany({ held: false }), { code: "KRON_OPTION_INVALID" });
});

test("the terminal UI lists them, releases them, and leaves them out of Run now", async () => {
  const { kron, idsOf } = await startDrips();
  const operator = new Operator(kron);

  assert.match(await operator.press("2"), /drip +2 held/);
  assert.match(await operator.press("enter"), /2 jobs are held/);
  assert.match(await operator.press("R"), /Run 3 jobs now\?/);

  const screen = await operator.press("n", "h");
  assert.match(screen, /R release all/);
  assert.doesNotMatch(screen, /asleep|run now|run all/);

  await operator.press("R", "y");
  await kron.clock.advance("1s");
  assert.deepEqual([await idsOf({ state: "completed" }), await idsOf({ state: "scheduled" })], [heldIds, sleepingIds]);
});

test.run();
