/** The dashboard leads an operator to the held jobs, and not to those that are only sleeping. */

import { equal, is } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { VirtualClock } from "../../src/testing.ts";
import { defineDrip, dripJobs, heldIds, sleepingIds } from "../support/held-jobs.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { inBrowser } from "./browser-suite.ts";
import { DashboardApp } from "./dashboard-app.ts";

const heldSuite = suite("held jobs on the dashboard", 240_000);
const test = inBrowser(heldSuite);

test("their issue lists and releases exactly those jobs, and Run now leaves them out", async (rig) => {
  const clock = new VirtualClock();
  await using app = new DashboardApp({ dataDir: freshDirectory(), clock });
  const { kron } = app;
  const { page } = rig;
  const idsOf = async (state: "scheduled" | "completed") =>
    (await kron.jobs.list({ state })).items.map(({ id }) => id).sort();
  defineDrip(kron);
  await app.start();
  await kron.enqueueMany(dripJobs);
  await until(async () => {
    await clock.advance("1s");
    return (await kron.jobs.count({ held: true })) === heldIds.length;
  }, "they're held");

  await rig.open(app.urlOf("overview"));
  await rig.waitForText("2 jobs are held");

  await rig.open(app.urlOf("queue/drip"));
  await page.getByLabel("Select asleep:1").check();
  await rig.button("Select all 5 matching").click();
  is(await rig.button("Run now…").count(), 0);
  for (const id of heldIds) await page.getByLabel(`Select ${id}`).uncheck();
  await rig.button("Run now…").click();
  await rig.waitForText("Run 3 jobs now?");

  await clock.advance("10m");
  await rig.open(app.urlOf("overview"));
  await page.getByRole("list", { name: "Issues" }).getByRole("link").click();
  await page.getByLabel("Select this page").check();
  equal((await page.locator(".whole-id").allTextContents()).sort(), heldIds);
  is(await rig.button("Run now…").count(), 0);
  await rig.assertUsable();

  await rig.open(app.urlOf("overview"));
  await rig.button("Release…").click();
  await rig.confirm("Release 2 jobs");
  await until(async () => (await idsOf("completed")).length === heldIds.length, "they finish");
  equal([await idsOf("completed"), await idsOf("scheduled")], [heldIds, sleepingIds]);
});

heldSuite.run();
