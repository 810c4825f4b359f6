/** `starts` and `times`, for every kind of recurring schedule. */

import { equal, is } from "uvu/assert";
import type { Kron, ScheduleOptions } from "../../src/index.ts";
import { VirtualClock } from "../../src/testing.ts";
import { checkDirectory } from "../lifecycle/deployments.ts";
import { codeOf, createKron, freshDirectory, noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("starts and times");

const hourMs = 3_600_000;

/** An app with one timer, whose runs are recorded as hours since the test began. */
class App {
  readonly clock = new VirtualClock("2027-01-01T00:00:00Z");
  readonly dataDir = freshDirectory();
  readonly hours: number[] = [];
  readonly #zeroMs = this.clock.nowMs();

  hourOf = (atMs: number): number => (atMs - this.#zeroMs) / hourMs;

  async boot(options: ScheduleOptions): Promise<Kron> {
    const kron = createKron({ clock: this.clock, dataDir: this.dataDir });
    await kron.schedule("t", options, ({ scheduledAt }) => void this.hours.push(this.hourOf(scheduledAt.getTime())));
    await kron.start();
    return kron;
  }
}

const schedules = {
  cron: { cron: "0 * * * *" },
  "a fixed delay": { every: "1h" },
  "a fixed rate": { every: "1h", overlap: "skip" },
} as const;

for (const [name, schedule] of Object.entries(schedules)) {
  test(`${name} honors starts and times, and stays completed across restarts`, async () => {
    const app = new App();
    const options = { ...schedule, starts: new Date("2027-01-01T05:00:00Z"), times: 3 };
    let kron = await app.boot(options);
    is(app.hourOf((await kron.status("t"))?.nextRunAtMs ?? 0), 5);
    await app.clock.advance("5h30m");
    await kron.checkpoint();
    await kron.shutdown();
    kron = await app.boot(options);
    await kron.timers.update("t", { timeout: "1m" });
    await app.clock.advance("10h");
    equal([app.hours, (await kron.status("t"))?.state], [[5, 6, 7], "completed"]);
    await kron.shutdown();
    kron = await app.boot(options);
    await kron.timers.trigger("t");
    await app.clock.advance("10h30m");
    equal([app.hours, (await kron.status("t"))?.state], [[5, 6, 7, 15.5], "completed"]);
    await kron.timers.update("t", { times: 1 });
    await app.clock.advance("10h");
    equal(app.hours.slice(4), [27], "a change restarts the count, and a past start time causes no catch-up runs");
    await kron.shutdown();
    equal(await checkDirectory(app.dataDir), []);
  });
}

test("changing only the overlap policy doesn't restart the count", async () => {
  const app = new App();
  for (const overlap of ["delay", "skip", "delay", "skip"] as const) {
    const kron = await app.boot({ every: "1h", times: 3, overlap });
    await app.clock.advance("2h");
    await kron.shutdown();
  }
  equal([app.hours, await checkDirectory(app.dataDir)], [[1, 2, 3], []]);
});

test("missed occurrences don't count, and catching up stops at the limit", async () => {
  const app = new App();
  const options = { cron: "0 * * * *", times: 2, misfire: { mode: "all", max: 4 } } as const;
  let kron = await app.boot(options);
  equal(
    (await kron.timers.nextRuns("t")).map((date) => app.hourOf(date.getTime())),
    [1, 2],
  );
  await kron.shutdown();
  await app.clock.advance("10h30m");
  kron = await app.boot(options);
  await app.clock.advance("5h");
  equal([app.hours, (await kron.status("t"))?.missedCount], [[7, 8], 6]);
  await kron.shutdown();
  equal(await checkDirectory(app.dataDir), []);
});

test("@reboot honors starts and times", async () => {
  const app = new App();
  for (let boot = 0; boot < 5; boot++) {
    const kron = await app.boot({ cron: "@reboot", starts: "2027-01-01T02:00:00Z", times: 2 });
    await app.clock.advance("1h");
    await kron.shutdown();
  }
  equal([app.hours, await checkDirectory(app.dataDir)], [[2, 3], []]);
});

test("only a recurring timer accepts starts and times, and an update to a one-time schedule drops them", async () => {
  const kron = await new App().boot({ every: "1h", times: 2 });
  for (const options of [
    { after: "1h", times: 2 },
    { at: 5, starts: 5 },
    { every: "1h", times: 0 },
    { every: "1h", starts: "soon" },
  ])
    is(await codeOf(() => kron.schedule("bad", options, noop)), "KRON_OPTION_INVALID");
  await kron.timers.update("t", { after: "1h" });
  is((await kron.status("t"))?.options.times, undefined);
  await kron.shutdown();
});

test("a declared @reboot timer runs once on each start, including when it's new, changed, or was cancelled", async () => {
  const app = new App();
  const reboot = { cron: "@reboot" };
  const releases = [reboot, reboot, { cron: "@yearly" }, reboot, { ...reboot, timezone: "Asia/Tokyo" }, reboot];
  for (const options of releases) {
    const kron = await app.boot(options);
    await app.clock.advance("1h");
    if ("timezone" in options) await kron.timers.cancel("t");
    await kron.shutdown();
  }
  equal([app.hours.map(Math.floor), await checkDirectory(app.dataDir)], [[0, 1, 3, 4, 5], []]);
});

test.run();
