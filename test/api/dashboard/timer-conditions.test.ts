import { equal, is } from "uvu/assert";
import type { Kron } from "../../../src/index.ts";
import { Releases } from "../../app/deploys/releases.ts";
import { suite } from "../../support/suite.ts";
import { Shop } from "./shop-rig.ts";

const test = suite("a timer's condition");

async function conditionOf(shop: Shop, id: string): Promise<string | undefined> {
  return (await shop.query("timer.table", { ids: [id] })).rows[0]?.condition;
}

function sum(counts: readonly number[] = []): number {
  return counts.reduce((total, count) => total + count, 0);
}

test("a dead timer stays dead through a pause and its deliberate misses, until a job succeeds", async () => {
  const shop = new Shop();
  const { rig } = shop;
  shop.errors.set("sync", "no route");
  await shop.add("sync", { cron: "* * * * *" });
  await rig.clock.advance("1m");
  is(await conditionOf(shop, "sync"), "dead");

  await rig.settle(rig.commands.pause("sync"));
  await rig.clock.advance("5m");
  await rig.settle(rig.commands.resume("sync", false));
  is(await conditionOf(shop, "sync"), "dead");

  shop.errors.clear();
  await rig.clock.advance("1m");
  is(await conditionOf(shop, "sync"), "scheduled");
  is((await shop.query("timeline")).rows[0]?.needsAttention, false);
});

test("a timer is retrying during its next attempt too", async () => {
  const shop = new Shop();
  const { rig } = shop;
  await rig.add("sync", { cron: "0 * * * *", maxAttempts: 3 }, ({ attempt }) => {
    if (attempt === 1) throw new Error("no route");
    return new Promise(() => undefined);
  });
  await rig.clock.advance("70m");

  const { rows, summary } = await shop.query("timer.table", { summary: true, show: "retrying" });
  equal([rows[0]?.state, summary?.counts], ["running", { all: 1, retrying: 1 }]);
});

for (const [name, downtimeMs, lateCount] of [
  ["all of its misses", 0, 0],
  ["only the misses until then", 10 * 60_000, 9],
] as const) {
  test(`resuming a timer with its misfire policy puts ${name} down to the pause`, async () => {
    const shop = new Shop();
    const { rig } = shop;
    await rig.add("digest", { cron: "* * * * *", task: "mail", payload: "" });
    await rig.settle(rig.commands.pause("digest"));
    await rig.clock.advance("330s");

    // The resume is on disk before the scheduler gets to act on it.
    const resumed = rig.commands.resume("digest", true);
    if (downtimeMs === 0) await rig.settle(resumed);
    else {
      rig.engine.scheduler.close();
      await rig.settle(resumed);
      await shop.restart(downtimeMs);
    }
    await rig.clock.advance("1s");

    const { all } = await shop.query("timeline", { span: "1h" });
    equal([sum(all.dropped), sum(all.missed), sum(all.succeeded)], [downtimeMs === 0 ? 4 : 5, lateCount, 1]);
  });
}

test("a removed timer's misses stay where they were due, and its failures need no attention", async () => {
  const shop = new Shop();
  const { rig } = shop;
  await rig.add("digest", { cron: "* * * * *", task: "mail", payload: "no route", maxAttempts: 1 });
  await shop.restart(24 * 3_600_000);
  await rig.clock.advance("2m");
  const before = await shop.query("timeline", { span: "12h", steps: 72 });
  equal([sum(before.all.missed) > 300, (await shop.group()).openCount], [true, 3]);

  await rig.settle(rig.commands.remove("digest"));
  // Other parameters bypass the aggregate that still remembers the schedule.
  const { all, rows } = await shop.query("timeline", { span: "12h", steps: 72, match: "digest" });
  equal(all.missed, before.all.missed);
  equal([rows[0]?.isRemoved, rows[0]?.needsAttention, (await shop.group()).openCount], [true, false, 0]);
});

test("the Timeline and the list agree on how long a timer usually takes", async () => {
  const shop = new Shop();
  const { rig } = shop;
  await rig.add("sync", { cron: "*/10 * * * *", maxAttempts: 2 }, ({ attempt }) => {
    if (attempt === 1) throw new Error("no route");
    return new Promise<void>((resolve) => rig.clock.wakeAfter(40, resolve));
  });
  await rig.clock.advance("35m");

  const table = await shop.query("timer.table", { lastRuns: true });
  equal([table.rows[0]?.typicalMs, (await shop.query("timeline")).rows[0]?.typicalMs], [40, 40]);
});

test.slow("health counts every timer that's no longer in the code, and clears no issue to make room", async () => {
  await using app = new Releases();
  const declaring = (count: number) => (kron: Kron) =>
    Promise.all(Array.from({ length: count }, (_, at) => kron.schedule(`legacy:${at}`, { every: "1d", task: "send" })));
  await app.deploy(declaring(36));
  await app.deploy(declaring(5), "30m");
  const kron = await app.deploy(declaring(1), "30m");

  const { timerCount, unhealthyTimerCount, resolved } = await kron.health();
  equal([timerCount, unhealthyTimerCount, resolved], [36, 35, []]);
  is((await kron.timers.removeMany({ condition: ["undeclared"] })).changedCount, 35);
});

test.run();
