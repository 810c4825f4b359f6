/** A job's page and its lists are compared with the engine's record of what happened to it. */

import assert from "node:assert/strict";
import { until } from "../../scripts/harness/deadline.ts";
import { NonRetriableError, type RunContext } from "../../src/index.ts";
import { VirtualClock } from "../../src/testing.ts";
import { defineRefund, untilWaiting } from "../support/refund-task.ts";
import { freshDirectory, noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { inBrowser } from "./browser-suite.ts";
import { DashboardApp } from "./dashboard-app.ts";
import type { PageRig } from "./page-rig.ts";

const recordSuite = suite("a job's record on the dashboard", 240_000);
const test = inBrowser(recordSuite);

const inBerlin = new Intl.DateTimeFormat("en-GB", { timeZone: "Europe/Berlin", timeStyle: "medium" });

function factOf({ page }: PageRig, label: string): Promise<string> {
  return page.locator(`dt:text-is("${label}") + dd`).innerText();
}

function fail(): never {
  throw new NonRetriableError("No address");
}

test("a forced timeout and a dismissal say who made them, and a blank edit is refused", async (rig) => {
  await using app = new DashboardApp({ dataDir: freshDirectory() });
  const { kron } = app;
  defineRefund(kron);
  kron.task("order", fail);
  await app.start();
  await kron.enqueue("refund", null, { id: "refund" });
  await (await kron.enqueue("order", { zip: 0 }, { id: "order" })).finished();
  await untilWaiting(kron.jobs, "refund");

  await rig.open(app.urlOf("job/refund"));
  await rig.button("Run now…").click();
  await rig.confirm("Time out and run");
  await rig.waitForText(/Timed out by .?ada.?: ".?approval/);

  await rig.open(app.urlOf("job/order"));
  await rig.button("Edit payload and run…").click();
  await rig.page.getByLabel("Payload (JSON)").fill("   ");
  await rig.button("Run").click();
  await rig.waitForText("Enter a payload");
  await rig.page.keyboard.press("Escape");

  await rig.button("Dismiss").click();
  await rig.waitForText(/Dismissed by .?ada/);
  assert.deepEqual(
    (await kron.jobs.get("order"))?.changes?.map(({ action }) => action),
    ["dismissed"],
  );
});

test("a repaired job sums up its runs, and an earlier one has its own times and attempts", async (rig) => {
  const clock = new VirtualClock();
  await using app = new DashboardApp({ dataDir: freshDirectory(), clock });
  const { kron } = app;
  let callCount = 0;
  kron.task("ship", { retry: { maxAttempts: 2, base: "1s" } }, ({ log }) => {
    log.info(`call ${++callCount}`);
    if (callCount <= 4) throw new Error("503");
  });
  const advanceTo = (state: string): Promise<unknown> =>
    until(async () => {
      await clock.advance("1s");
      return (await kron.jobs.get("a"))?.state === state;
    }, `it's ${state}`);

  await app.start();
  await kron.enqueue("ship", null, { id: "a" });
  await advanceTo("dead");
  const first = await kron.jobs.get("a");
  for (const state of ["dead", "completed"]) {
    await clock.advance("270s");
    await kron.jobs.retry("a");
    await advanceTo(state);
  }

  await rig.open(app.urlOf("job/a"));
  await rig.waitForText(/9 min.* after it came due\. It died 2 times/);
  await rig.waitForText("Each of the earlier runs");
  assert.strictEqual(await factOf(rig, "Attempts"), "1 of 2, after 4 in earlier runs");

  await rig.link("View run and log").last().click();
  await rig.waitForText("call 1");
  assert.strictEqual(await factOf(rig, "Attempts"), "2 of 2");
  assert.ok((await factOf(rig, "Started")).includes(inBerlin.format(first?.startedAtMs)));
  assert.ok((await factOf(rig, "Finished")).includes(inBerlin.format(first?.finishedAtMs)));
});

test("a retried parent's finished call is drawn once, and a list gives a job with steps no total", async (rig) => {
  await using app = new DashboardApp({ dataDir: freshDirectory() });
  const { kron } = app;
  const quick = kron.task("quick", noop);
  const refund = defineRefund(kron);
  let isFixed = false;
  kron.task("parent", async ({ invoke, step }: RunContext) => {
    await invoke("first", quick);
    await step("check", () => (isFixed ? null : Promise.reject(new NonRetriableError("Broken"))));
    await invoke("second", refund);
  });
  await app.start();
  await (await kron.enqueue("parent", null, { id: "a" })).finished();

  await rig.open(app.urlOf("queue/parent?state=dead"));
  const attempts = await rig.page.locator(".job-table td.medium.right").innerText();
  assert.strictEqual(attempts, String((await kron.jobs.get("a"))?.attempts));

  isFixed = true;
  await kron.jobs.retry("a");
  await untilWaiting(kron.jobs, "a");
  await rig.open(app.urlOf("job/a"));
  const names = await rig.page.getByRole("list", { name: "Steps" }).locator("bdi").allInnerTexts();
  assert.deepEqual(
    names.filter((name) => name === "first" || name === "second"),
    ["first", "second"],
  );
});

test("a queue with an issue says that it's paused too, and its limits' errors name their fields", async (rig) => {
  await using app = new DashboardApp({ dataDir: freshDirectory() });
  const { kron } = app;
  kron.task("mail", ({ payload }) =>
    payload ? Promise.reject(new NonRetriableError(`SMTP 550 for customer ${payload}`)) : null,
  );
  await app.start();
  for (const customer of [17, 18, 0, 0, 0]) await (await kron.enqueue("mail", customer)).finished();
  await kron.queue("mail").pause();

  await rig.open(app.urlOf("queues"));
  await rig.waitForText("Dead jobs, paused");
  await rig.open(app.urlOf("overview"));
  await rig.waitForText("All have similar errors");

  await rig.open(app.urlOf("queue/mail"));
  await rig.button("Edit limits…").click();
  for (const [label, value] of [
    ["Global concurrency", "99999999"],
    ["Rate limit per group", "fast"],
  ] as const) {
    await rig.page.getByLabel(label).fill(value);
    await rig.button("Save limits").click();
    await rig.page.getByRole("alert").getByText(`"${label}"`).waitFor();
    await rig.page.getByLabel(label).fill("");
  }
});

recordSuite.run();
