/** Calendar intervals, and intervals that count from `starts`. */

import assert from "node:assert/strict";
import type { Kron, ScheduleOptions } from "../../src/index.ts";
import { VirtualClock } from "../../src/testing.ts";
import { checkDirectory } from "../lifecycle/deployments.ts";
import { createKron, freshDirectory, noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("calendar timers");

const monthly = { every: "1mo", starts: "2027-01-31T09:00", timezone: "Europe/Rome" };
const shorten = (date: Date): string => date.toISOString().slice(5, 16);

/** An app with one timer. */
class App {
  readonly clock = new VirtualClock("2027-01-01T00:00:00Z");
  readonly dataDir = freshDirectory();
  readonly runs: string[] = [];

  /** Boots at `time`, runs whatever is due, and leaves a snapshot. */
  async runAt(time: string, options: ScheduleOptions, use?: (kron: Kron) => Promise<unknown>): Promise<void> {
    await this.clock.advanceTo(`2027-${time}Z`);
    await using kron = createKron({ clock: this.clock, dataDir: this.dataDir, timezone: "Asia/Tokyo" });
    await kron.schedule("t", options, ({ scheduledAt }) => void this.runs.push(shorten(scheduledAt)));
    await kron.start();
    await this.clock.advance("2m");
    await use?.(kron);
    await kron.checkpoint();
  }
}

test("a monthly timer catches up through its end, which survives snapshots and isn't a health issue", async () => {
  const app = new App();
  const options = { ...monthly, ends: "2027-03-31T09:00", misfire: { mode: "all", within: "365d" } } as const;
  await app.runAt("01-01T00:00", options);
  await app.runAt("01-31T07:59", options);
  await app.runAt("06-15T00:00", options);
  await app.runAt("09-15T00:00", options, async (kron) => {
    assert.deepEqual([(await kron.timers.get("t"))?.state, (await kron.health()).issues], ["completed", []]);
    assert.strictEqual((await kron.timers.removeMany({ state: "completed" })).changedCount, 1);
  });
  assert.deepEqual([app.runs, await checkDirectory(app.dataDir)], [["01-31T08:00", "02-28T08:00", "03-31T07:00"], []]);
});

test("a new zone keeps the local start time, and the instant of the end", async () => {
  const options = { ...monthly, starts: new Date("2027-01-31T08:00:00.500Z"), ends: "2027-02-28T09:00" };
  await new App().runAt("01-01T00:00", options, async ({ timers }) => {
    await timers.update("t", { timezone: "America/New_York" });
    assert.deepEqual((await timers.nextRuns("t")).map(shorten), ["01-31T14:00"]);
    await timers.update("t", { every: "2mo", ends: null });
    assert.deepEqual((await timers.nextRuns("t", 2)).map(shorten), ["01-31T14:00", "03-31T13:00"]);
  });
});

test("a new zone neither repeats nor skips a due time, and keeps the count of runs", async () => {
  const moves = [
    { time: "01-31T10:00", zones: ["America/New_York"], runs: ["01-31T08:00", "02-28T14:00"] },
    { time: "01-31T10:00", zones: ["America/New_York", "America/Denver"], runs: ["01-31T08:00", "02-28T16:00"] },
    { time: "01-31T05:00", zones: ["America/New_York"], runs: ["01-31T14:00", "02-28T14:00"] },
    { time: "01-31T05:00", zones: ["Asia/Tokyo"], runs: ["01-31T00:00", "02-28T00:00"] },
  ];
  for (const { time, zones, runs } of moves) {
    const app = new App();
    const options = { ...monthly, times: 2, misfire: { mode: "all", within: "365d" } } as const;
    await app.runAt("01-01T00:00", options);
    await app.runAt(time, options, async ({ timers }) => {
      for (const timezone of zones) await timers.update("t", { timezone });
    });
    await app.runAt("06-01T00:00", { ...options, timezone: zones.at(-1) });
    assert.deepEqual([app.runs, await checkDirectory(app.dataDir)], [runs, []]);
  }
});

test("renewing after a change of zone doesn't repeat the last run", async () => {
  const options = { ...monthly, ends: "2027-01-31T23:59" };
  await new App().runAt("01-31T07:59", options, async ({ timers }) => {
    await timers.update("t", { timezone: "America/New_York" });
    await timers.update("t", { ends: null });
    assert.deepEqual((await timers.nextRuns("t", 1)).map(shorten), ["02-28T14:00"]);
  });
});

test("the scheduler's zone doesn't make an interval follow the calendar", async () => {
  await new App().runAt("01-01T00:00", { every: "2w", starts: "2027-01-08T09:00Z" }, async (kron) => {
    const { timezone, overlap } = (await kron.timers.get("t"))?.options ?? {};
    assert.deepEqual([timezone, overlap], [undefined, "skip"]);
    await assert.rejects(kron.schedule("u", { ...monthly, timezone: undefined }, noop), {
      code: "KRON_OPTION_INVALID",
    });
  });
});

test("a timer that had drifted returns to its original times without losing a run", async () => {
  const options = { every: "1d", starts: "2027-01-01T09:00Z" };
  for (const deployTime of ["01-02T08:59", "01-02T10:00"]) {
    const app = new App();
    await app.runAt("01-01T00:00", { ...options, overlap: "delay" });
    await app.runAt("01-01T12:00", { ...options, overlap: "delay" });
    await app.runAt(deployTime, options);
    await app.runAt("01-03T08:59", options);
    assert.deepEqual(
      [app.runs, await checkDirectory(app.dataDir)],
      [["01-01T09:00", "01-02T09:00", "01-03T09:00"], []],
    );
  }
});

test("rejects a start or an end in Unix seconds", async () => {
  await new App().runAt("01-01T00:00", monthly, async (kron) => {
    for (const name of ["starts", "ends"])
      await assert.rejects(kron.schedule("bad", { ...monthly, [name]: 1_900_000_000 }, noop), {
        code: "KRON_OPTION_INVALID",
      });
  });
});

test("a timer whose next date is past the last supported year can change its zone", async () => {
  await using kron = createKron({ clock: new VirtualClock("9999-06-01T00:00:00Z") });
  await kron.start();
  await kron.schedule("t", { ...monthly, every: "1y" }, noop);

  const { action } = await kron.schedule("t", { ...monthly, every: "1y", timezone: "UTC" }, noop);
  assert.strictEqual(action, "updated");
  assert.deepEqual(await kron.timers.nextRuns("t"), []);
});

test.run();
