/** Checks in Chromium that a job's page, the job list, and a timer's history agree with the engine. */

import { equal, is, match, not } from "uvu/assert";
import { NonRetriableError, type RunContext } from "../../src/index.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { inBrowser } from "./browser-suite.ts";
import { DashboardApp } from "./dashboard-app.ts";

const test = suite("a job's page", 120_000);
const browserTest = inBrowser(test);

browserTest("it lists the children that failed, and claims nothing that has stopped being true", async (rig) => {
  await using app = new DashboardApp({ dataDir: freshDirectory() });
  const { kron } = app;
  const { page } = rig;
  const pageTask = kron.task("page", ({ payload }: RunContext<number>) => {
    if (payload >= 77) throw new NonRetriableError("Torn");
  });
  const name = `render-${"a-very-long-name-".repeat(4)}4711`;
  kron.task("book", ({ invokeMany }) =>
    invokeMany(
      name,
      pageTask,
      Array.from({ length: 80 }, (_, payload) => ({ payload })),
    ),
  );
  kron.task("doomed", () => Promise.reject(new NonRetriableError("No")));
  await app.start();
  await (await kron.enqueue("book", null, { id: "book" })).finished();
  await (await kron.enqueue("doomed", null, { id: "doomed" })).finished();
  const { items: dead } = await kron.jobs.list({ task: "page", state: ["dead"] });

  await rig.open(app.urlOf("job/book?shown=run_00000zzzzz"));
  await rig.waitForText("This job has no run run_00000zzzzz");
  await rig.button(name).click();
  await rig.link("#79 dead").waitFor();
  is(await page.getByRole("list", { name: "Children" }).getByText("dead").count(), dead.length);
  await rig.assertUsable();

  await rig.link(`${dead.length} failed`).click();
  for (const { id } of dead) await rig.waitForText(id.slice(-10));
  match(decodeURIComponent(page.url()), "is:dead");

  await rig.open(app.urlOf("job/doomed"));
  await rig.button("Retry…").click();
  await rig.confirm("Retry job");
  await rig.waitForText("Earlier runs");
  await rig.waitForText("It won't run again");
  equal(
    [
      (await kron.jobs.get("doomed"))?.state,
      (await page.locator(".result:focus").innerText()).replace(/\d\d:\d\d/, "TIME"),
    ],
    ["dead", "It has run since your change at TIME."],
  );
});

browserTest("it counts attempts for each step, and says how many it leaves out", async (rig) => {
  await using app = new DashboardApp({ dataDir: freshDirectory() });
  const { kron } = app;
  kron.task("steps", { retry: { maxAttempts: 3, base: 1, maxDelay: 1 } }, async ({ step, attempt }) => {
    for (let n = 1; n <= 12; n++)
      await step(`part-${n}`, () => (attempt <= 2 * n ? Promise.reject(new Error("Flaky")) : undefined));
  });
  await app.start();
  const { state, attempts, failures } =
    (await (await kron.enqueue("steps", null, { id: "a" })).finished().then(() => kron.jobs.get("a"))) ?? {};
  equal([state, attempts, failures?.length], ["completed", 25, 20]);

  await rig.open(app.urlOf("job/a"));
  await rig.waitForText("25 (up to 3 for each step)");
  await rig.waitForText("4 other attempts weren't kept.");
  not.match(await rig.page.locator("main").innerText(), /25 of \d/);
});

browserTest("a one-time timer doesn't run again for a dialog that was left open", async (rig) => {
  await using app = new DashboardApp({ dataDir: freshDirectory() });
  const { kron } = app;
  let runCount = 0;
  await app.start();
  await kron.schedule("once", { after: 0 }, () => void runCount++);
  await kron.jobs.finished("once");

  await rig.open(app.urlOf("timer/once"));
  await rig.button("Run again…").click();
  await kron.timers.trigger("once", { by: "olga" });
  await kron.jobs.finished("once");
  await rig.waitForText("triggered by olga");
  await rig.button("Run again").click();
  await rig.waitForText("This job has changed since you opened it");
  is(runCount, 2);
});

browserTest("all matching jobs stay selected on the next page", async (rig) => {
  await using app = new DashboardApp({ dataDir: freshDirectory() });
  const { kron } = app;
  const { page } = rig;
  await app.start();
  await kron.enqueueMany(Array.from({ length: 120 }, () => ({ task: "mail", after: "1d" })));

  await rig.open(app.urlOf("jobs?state=scheduled"));
  await page.getByLabel("Select this page").check();
  await rig.button("Select all 120 matching").click();
  await rig.link("Next").click();
  await rig.link("Previous").waitFor();
  await page.locator("tbody input").first().uncheck();
  await rig.button("Cancel jobs…").click();
  await rig.confirm("Cancel 119 jobs");
  is(await kron.jobs.count({ state: ["scheduled"] }), 1);
});

browserTest("an interval timer's page fits a phone", async (rig) => {
  await using app = new DashboardApp({ dataDir: freshDirectory() });
  await app.kron.schedule("sync", { every: "1h" }, () => undefined);
  await app.start();

  await rig.open(app.urlOf("timer/sync"));
  await rig.waitForText("each interval starts when the previous run finishes");
  await rig.assertUsable();
});

browserTest("a triggered job that has to wait isn't called running", async (rig) => {
  await using app = new DashboardApp({ dataDir: freshDirectory() });
  const report = app.kron.task("report", () => undefined);
  await report.schedule("yearly", { cron: "0 0 1 1 *" });
  await app.start();
  await report.queue.pause();

  await rig.open(app.urlOf("timer/yearly"));
  await rig.button("Run now").click();
  await rig.waitForText(/Triggered by you.*is paused/);
  is(await rig.page.locator("main").getByText("Running").count(), 0);
  is(await rig.button("Run now").getAttribute("aria-disabled"), "true");
});

test.run();
