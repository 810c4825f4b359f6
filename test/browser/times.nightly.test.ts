/** Every time and count on the timer screens is the one that happened. The browser is in Berlin, as are the timers. */

import * as assert from "uvu/assert";
import type { Kron } from "../../src/index.ts";
import { VirtualClock } from "../../src/testing.ts";
import { freshDirectory, noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { inBrowser } from "./browser-suite.ts";
import { DashboardApp } from "./dashboard-app.ts";
import type { PageRig } from "./page-rig.ts";

const timesSuite = suite("times on the dashboard", 120_000);
const test = inBrowser(timesSuite);
const timezone = "Europe/Berlin";

function createApp(clock: VirtualClock, dataDir = freshDirectory()): DashboardApp {
  return new DashboardApp({ clock, dataDir, timezone, ipc: false });
}

function clockAt(time: string): VirtualClock {
  return new VirtualClock(time, { workTimeout: "100ms" });
}

async function historyLines({ page }: PageRig): Promise<string[]> {
  const lines = await page.locator("section", { hasText: "History" }).first().getByRole("listitem").allInnerTexts();
  return lines.map((line) =>
    line
      .replace(/\s+/g, " ")
      .replace(/ <?[\d.]+ ms$/, "")
      .trim(),
  );
}

function dueTimes({ page }: PageRig): Promise<(string | null)[]> {
  return page.locator(".lines.next time").evaluateAll((all) => all.map((time) => time.getAttribute("datetime")));
}

test("after a weekend's outage, missed runs are at the times that they were due", async (rig) => {
  const clock = clockAt("2027-01-08T09:00:30+01:00");
  const dataDir = freshDirectory();
  const declare = async (kron: Kron): Promise<void> => {
    await kron.schedule("nightly", { cron: "0 2 * * *" }, noop);
    await kron.schedule("office", { cron: "0 9-17 * * MON-FRI", misfire: "skip" }, noop);
    await kron.schedule("hourly", { cron: "0 * * * *", misfire: "skip" }, noop);
  };
  {
    await using friday = createApp(clock, dataDir);
    await declare(friday.kron);
    await friday.start();
  }

  await clock.advanceTo(Date.parse("2027-01-11T09:40+01:00"));
  await using app = createApp(clock, dataDir);
  await declare(app.kron);
  await app.start();
  await clock.advance("1s");

  await rig.open(app.urlOf("timer/nightly"));
  assert.equal(await historyLines(rig), [
    "09:40 Succeeded, started 7 h 40 min late",
    "Sat, Jan 9, 02:00 2 runs missed, Sat 02:00 to Sun 02:00: too late to run",
  ]);

  const { missedCount } = (await app.kron.timers.get("hourly")) ?? {};
  await rig.open(app.urlOf("search?q=missed id:hourly"));
  await rig.waitForText(`${missedCount} runs match`);
  await rig.waitForText("72 runs missed, Fri 10:00 to Mon 09:00");

  for (const width of [1_280, 400]) {
    await rig.page.setViewportSize({ width, height: 720 });
    for (const span of ["1h", "6h", "24h"]) {
      await rig.open(app.urlOf(`timeline?q=office&span=${span}`));
      await rig.waitForText(", 1 run was missed.");
    }
    await rig.open(app.urlOf("timeline?q=hourly"));
    await rig.waitForText("In the last 24 hours, 24 runs were missed.");
    await rig.link("hourly").press("Shift+ArrowLeft");
    await rig.page.locator(".card").getByText("24 runs missed, Sun 10:00 to Mon 09:00").waitFor();
  }
});

test("a timer's history has its delays and pauses, and the Timeline agrees", async (rig) => {
  const clock = clockAt("2027-01-11T12:04+01:00");
  await using app = createApp(clock);
  const { kron } = app;
  const { queue } = kron.task("sync", noop);
  await kron.schedule("sync", { task: "sync", cron: "*/5 * * * *" });
  await app.start();
  await queue.pause();
  await clock.advance("3m");
  await queue.resume();
  await clock.advance("1m");

  await rig.open(app.urlOf("timer/sync"));
  await rig.button("Pause…").click();
  await rig.confirm("Pause");
  await clock.advance("15m");
  app.access = { role: "operator", name: "grace" };
  await rig.page.reload();
  await rig.waitForText("Paused by ada at 12:08.");
  await rig.button("Resume…").click();
  await rig.confirm("Resume");
  await rig.waitForText("Resumed by grace");

  assert.equal(await historyLines(rig), [
    "12:23 Resumed by grace",
    "12:10 3 runs missed, 12:10 to 12:20: the timer was paused",
    "12:08 Paused by ada",
    "12:07 Succeeded, started 2 min late",
  ]);
  assert.is((await kron.timers.get("sync"))?.missedCount, 3);
  await rig.assertUsable();
  await rig.open(app.urlOf("timeline?span=1h"));
  await rig.waitForText("succeeded. 3 runs were missed on purpose");
});

test("a timer that's paused, cancelled, or over says so, also after Run now, and stays listed", async (rig) => {
  const clock = clockAt("2027-01-11T12:00:30+01:00");
  await using app = createApp(clock);
  await app.kron.schedule("report", { cron: "0 3 * * *" }, noop);
  await app.kron.schedule("trial", { every: "1m", times: 1 }, noop);
  await app.start();
  await clock.advance("2m");

  await rig.open(app.urlOf("timer/report"));
  await rig.button("Run now").click();
  await rig.waitForText("Succeeded at 12:02");
  await app.kron.timers.pause("report");
  await rig.waitForText("Paused at 12:02.");
  await app.kron.timers.cancel("report");
  await rig.waitForText("Cancelled.");

  await rig.open(app.urlOf("timers"));
  await rig.waitForText("2 timers. 1 ended, 1 cancelled.");
  const cellsOf = async (id: string) =>
    (await rig.page.getByRole("row", { name: id }).getByRole("cell").allInnerTexts()).slice(2, 5);
  assert.equal(await cellsOf("report"), ["cancelled", "", "12:02"]);
  assert.equal(await cellsOf("trial"), ["ended", "", "12:01"]);
});

test("the cron tester has the timer's own times, and any zone can be chosen", async (rig) => {
  await using app = createApp(clockAt("2027-11-06T12:00Z"));
  app.kron.task("report", noop);
  await app.start();
  const acme = app.kron.tenant("acme");
  await acme.schedule("hashed", { task: "report", cron: "H H 1-7 * MON", dayMatch: "and" });
  await acme.schedule("twice", { task: "report", cron: "30 * 7 11 *", timezone: "America/New_York" });
  await acme.timers.pause("twice");

  await rig.open(app.urlOf("timer/hashed?tenant=acme"));
  await rig.link("Cron tester").click();
  await rig.waitForText('dayMatch: "and"');
  const expected = (await acme.timers.nextRuns("hashed")).map((date) => date.toISOString());
  assert.equal(await dueTimes(rig), expected);

  await rig.open(app.urlOf("timer/twice?tenant=acme"));
  await rig.page.getByLabel("Time zone").selectOption("America/New_York");
  await acme.timers.resume("twice");
  await rig.waitForText("01:30 (UTC-4)");
  await rig.waitForText("01:30 (UTC-5)");

  await rig.open(app.urlOf("cron?in=Europe/Berln&zone=Mars"));
  await rig.waitForText("Unknown time zone “Europe/Berln”, so this uses Europe/Berlin.");
  await rig.waitForText("Unknown time zone: Mars.");
});

timesSuite.run();
