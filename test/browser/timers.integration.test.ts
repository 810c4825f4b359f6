/** Every screen shows the condition that the engine gives a timer. */

import { equal, is, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import type { Kron, KronOptions, TimerCondition } from "../../src/index.ts";
import { Stores } from "../postgres/stores.ts";
import { copyDirectory } from "../support/copy-directory.ts";
import { createKron, freshDirectory, noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { inBrowser } from "./browser-suite.ts";
import { DashboardApp } from "./dashboard-app.ts";
import type { PageRig } from "./page-rig.ts";

const timersSuite = suite("timers' conditions, on screen", 240_000);
const stores = new Stores(timersSuite);
const test = inBrowser(timersSuite);

const yearly = { cron: "0 0 1 1 *" } as const;
const numbers = Array.from({ length: 20 }, (_, number) => number);

function fail(): never {
  throw new Error("no route");
}

async function idsIn(kron: Kron, condition: TimerCondition): Promise<string[]> {
  return (await kron.timers.list({ condition: [condition] })).items.map(({ id }) => id);
}

/** Leaves 20 task timers and a paused callback timer, which the next release doesn't declare. */
async function runPreviousRelease(storage: KronOptions): Promise<void> {
  await using previous = createKron({ dataDir: undefined, ...storage });
  previous.task("sync", noop);
  await Promise.all(numbers.map((number) => previous.schedule(`legacy:${number}`, { every: "1s", task: "sync" })));
  await previous.schedule("report", yearly, noop);
  await previous.start();
  await previous.timers.pause("report");
  await previous.shutdown();
}

async function checkConditions(rig: PageRig, storage: KronOptions): Promise<void> {
  await runPreviousRelease(storage);

  await using app = new DashboardApp(storage);
  const { kron } = app;
  kron.task("sync", noop);
  kron.task("bill", { maxAttempts: 1 }, fail);
  kron.task("push", { retry: { base: "1h", jitter: false } }, fail);
  await Promise.all(numbers.map((number) => kron.schedule(`bill:${number}`, { ...yearly, task: "bill" })));
  await kron.schedule("push", { ...yearly, task: "push" });
  await kron.schedule("idle", yearly, noop);
  await app.start();
  await kron.timers.pause("idle");
  await kron.timers.triggerMany({ ids: ["bill:1", "bill:2", "push"] });

  const expected = { dead: 2, retrying: 1, undeclared: 21, paused: 1, scheduled: 18 } as const;
  for (const [condition, count] of Object.entries(expected))
    await until(async () => (await idsIn(kron, condition as TimerCondition)).length === count, `${count} ${condition}`);

  await rig.open(app.urlOf("timers"));
  await rig.waitForText("43 timers. 2 dead, 1 retrying, 21 no longer in the code, 1 paused.");
  const row = (name: string) => rig.page.getByRole("row").filter({ hasText: name });
  await row("bill:*").getByRole("cell", { name: "2 dead", exact: true }).waitFor();
  await row("legacy:*").getByRole("cell", { name: "20 no longer in the code", exact: true }).waitFor();
  await rig.assertUsable();

  for (const condition of ["dead", "retrying", "undeclared", "paused"] as const) {
    await rig.open(app.urlOf(`timers?show=${condition}`));
    equal((await rig.page.locator("tbody b").allInnerTexts()).sort(), await idsIn(kron, condition));
  }

  await rig.open(app.urlOf("timeline"));
  await rig.waitForText("Timers: 2 dead, 1 retrying, 21 no longer in the code.");
  const labels = { "bill:*": "2 dead", push: "retrying", "legacy:*": "20 no longer in the code", idle: "paused" };
  for (const [name, label] of Object.entries(labels))
    await rig.page
      .getByRole("listitem")
      .filter({ has: rig.link(name) })
      .locator("text", { hasText: label })
      .waitFor();

  const pages = { "bill:1": "Failed ", push: "An attempt failed.", report: "No longer in the code" };
  for (const [id, text] of Object.entries(pages)) {
    await rig.open(app.urlOf(`timer/${id}`));
    await rig.page.locator(".title").getByText(text).waitFor();
  }
  equal(await rig.page.locator(".title").getByRole("button").allInnerTexts(), ["Cancel…", "Remove…"]);

  await rig.open(app.urlOf("overview"));
  await rig.waitForText("19 of 43 timers are healthy.");
  // The only job in the backlog is the one that's retrying.
  await rig.page
    .locator(".lane")
    .filter({ hasText: /Backlog\s*1 job/ })
    .waitFor();

  // One returns to the code while the dialog is open.
  await rig.open(app.urlOf("timers?show=undeclared&q=legacy"));
  await rig.button("Remove 20 timers…").click();
  await rig.waitForText("and 10 others");
  await kron.schedule("legacy:3", { ...yearly, task: "sync" });
  await rig.confirm("Remove timers");
  equal(await idsIn(kron, "undeclared"), ["report"]);
  ok(await kron.timers.get("legacy:3"));
}

test("in a directory", (rig) => checkConditions(rig, { dataDir: freshDirectory() }));

test("resuming a timer that a move paused runs what came due, unless the operator says otherwise", async (rig) => {
  const [original, dataDir] = [freshDirectory(), freshDirectory()];
  {
    await using kron = createKron({ dataDir: original });
    await kron.start();
    await kron.schedule("backup", { ...yearly, command: ["true"] });
  }
  copyDirectory(original, dataDir);
  await using app = new DashboardApp({ dataDir });
  await app.start();

  await rig.open(app.urlOf("timer/backup"));
  await rig.button("Resume…").click();
  ok(await rig.page.getByLabel("Apply the misfire policy").isChecked());
});

test("a timer's history says who triggered, paused, and resumed it, however often it has run since", async (rig) => {
  await using app = new DashboardApp({ dataDir: freshDirectory() });
  const { kron } = app;
  await kron.schedule("ping", yearly, noop);
  await app.start();

  app.access = { role: "operator", name: "olga" };
  await rig.open(app.urlOf("timer/ping"));
  await rig.button("Run now").click();
  await rig.waitForText("Succeeded, triggered by olga");
  for (const action of ["Pause", "Resume"]) {
    await rig.button(`${action}…`).click();
    await rig.confirm(action);
  }

  for (let count = 0; count < 31; count++) await (await kron.timers.trigger("ping", { by: "ivan" })).result();
  await rig.waitForText("Earlier changes");
  await rig.waitForText("Paused by olga");
  await rig.waitForText("Resumed by olga");

  await rig.page.setViewportSize({ width: 360, height: 720 });
  const box = await rig.page.getByText("triggered by ivan").first().boundingBox();
  ok((box?.width ?? 0) > 280, "on a phone, the text has a line to itself");
});

test("a timer's job can run with another payload, but only in its timer's group", async (rig) => {
  await using app = new DashboardApp({ dataDir: freshDirectory() });
  const { kron } = app;
  kron.task("bill", { maxAttempts: 1 }, ({ payload }) => "vat" in (payload as object) || fail());
  await kron.schedule("bill:acme", { ...yearly, task: "bill", group: "acme", payload: { customer: "acme" } });
  await app.start();
  const { id } = await kron.timers.trigger("bill:acme");
  await kron.jobs.finished(id);

  await rig.open(app.urlOf(`job/${encodeURIComponent(id)}`));
  await rig.button("Edit payload and run…").click();
  await rig.page.getByLabel("Payload (JSON)").fill('{"customer":"acme","vat":"IT1"}');
  await rig.page.getByLabel("Group", { exact: true }).fill("globex");
  await rig.button("Run").click();
  await rig.waitForText(`A timer's job has its timer's group, which is "acme"`);
  is((await kron.jobs.get(id))?.state, "dead");

  await rig.page.getByLabel("Group", { exact: true }).fill("acme");
  await rig.confirm("Run");
  await until(async () => (await kron.jobs.get(id))?.state === "completed", "the edited job has run");
});

timersSuite.skipRest(postgresMissing);

test("on PostgreSQL", (rig) => checkConditions(rig, { store: { url: stores.url, schema: "timers", lease: "1h" } }));

timersSuite.run();
