/** What the queue screens say, in a summary, a row, or a dialog, is what the engine says. */

import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import type { KronOptions } from "../../src/index.ts";
import { VirtualClock } from "../../src/testing.ts";
import { Stores } from "../postgres/stores.ts";
import { freshDirectory, noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { inBrowser } from "./browser-suite.ts";
import { DashboardApp } from "./dashboard-app.ts";
import type { PageRig } from "./page-rig.ts";

const summariesSuite = suite("queue summaries on the dashboard", 120_000);
const test = inBrowser(summariesSuite);
const stores = new Stores(summariesSuite);

const onFiles = (): KronOptions => ({ dataDir: freshDirectory() });

function jobs(task: string, count: number, options: object = {}) {
  return Array.from({ length: count }, () => ({ task, ...options }));
}

async function dialogText({ page }: PageRig): Promise<string> {
  await page.getByText("Calculating…").waitFor({ state: "detached" });
  const text = await page.getByRole("dialog").innerText();
  await page.keyboard.press("Escape");
  return text;
}

async function pauseWithDialog(rig: PageRig, confirmLabel: string): Promise<void> {
  await rig.page.getByLabel("Reason").fill("Outage");
  await rig.confirm(confirmLabel);
}

test("no dialog promises that jobs will start, and the summary agrees with its rows", async (rig) => {
  await using app = new DashboardApp(onFiles());
  const { kron } = app;
  const mail = kron.task("mail", { rate: "1/1h" }, noop);
  kron.task("idle", noop);
  await app.start();
  await rig.open(app.urlOf("queues"));
  await rig.waitForText("2 queues, all healthy.");

  await kron.pauseAll();
  await rig.waitForText("2 queues are paused.");
  assert.is(await rig.page.getByRole("cell", { name: "Paused", exact: true }).count(), 2);

  await mail.queue.pause();
  await kron.enqueueMany(jobs("mail", 5));
  await rig.open(app.urlOf("queue/mail"));
  for (const opener of [rig.button("Resume…").first(), rig.button("Resume…").last(), rig.button("Edit limits…")]) {
    await opener.click();
    assert.not.match(await dialogText(rig), /will (run|start)|would start/);
  }

  await Promise.all([kron.resumeAll(), mail.queue.resume()]);
  await rig.waitForText("4 jobs are waiting and none are running. The oldest is held up: rate limit of 1 per 1h");

  await kron.enqueue("unhandled", null);
  await rig.open(app.urlOf("queues"));
  await rig.waitForText("1 of 3 queues needs attention.");
  assert.not.match(await rig.page.getByRole("row", { name: "unhandled" }).innerText(), "Healthy");

  await rig.open(app.urlOf("queue/mial"));
  await rig.waitForText(`Queue "mial" doesn't exist. Did you mean "mail"?`);

  await rig.open(app.urlOf("queues"));
  app.unplug();
  await rig.waitForText("Offline since");
  assert.not.match(await rig.page.locator("main").innerText(), /healthy/i);
});

test("rows that are gone leave a list that's under the pointer", async (rig) => {
  await using app = new DashboardApp(onFiles());
  const { kron } = app;
  await app.start();
  await kron.enqueueMany(["a", "b", "c"].map((id) => ({ task: "unhandled", id })));
  await rig.open(app.urlOf("jobs?state=waiting"));
  await rig.link("a").hover();

  await kron.jobs.cancel("b");
  await rig.link("waiting 2").waitFor();
  assert.equal(await rig.page.locator("tbody b").allInnerTexts(), ["a", "c"]);
});

test("the Overview resumes a task whose pause was forgotten", async (rig) => {
  const clock = new VirtualClock();
  await using app = new DashboardApp({ ...onFiles(), clock });
  const media = app.kron.queue("media", { concurrency: 1 });
  app.kron.task("transcode", { queue: "media" }, noop);
  await app.start();
  await media.pause({ task: "transcode" });
  await clock.advance("2h");

  await rig.open(app.urlOf("overview"));
  await rig.button("Resume task…").click();
  await rig.confirm("Resume task");
  assert.is((await media.status()).pausedTasks, undefined);
});

test("a typo in Search keeps the page, and dismissed jobs can be found", async (rig) => {
  await using app = new DashboardApp(onFiles());
  const task = app.kron.task("fail", { retry: false }, () => Promise.reject(new Error("no route")));
  await app.start();
  for (const id of ["seen", "unseen"]) await (await task.enqueue(null, { id })).finished();
  await app.kron.jobs.dismiss("seen");

  await rig.open(app.urlOf("search?q=since:foo"));
  await rig.page.getByRole("alert").getByText("since:").waitFor();
  await rig.waitForText("Combine terms");

  await rig.open(app.urlOf("search?q=is:dismissed"));
  assert.equal(await rig.page.locator(".results b").allInnerTexts(), ["seen"]);
});

for (const store of ["files", "PostgreSQL"]) {
  if (store === "PostgreSQL") summariesSuite.skipRest(postgresMissing);
  const optionsFor = (schema: string): KronOptions =>
    store === "files" ? onFiles() : { store: { url: stores.url, schema, lease: "1h" } };

  test(`on ${store}, a shared queue shows every tenant's load, and a tenant's pause names the tenant`, async (rig) => {
    await using app = new DashboardApp(optionsFor("tenants"));
    const { kron } = app;
    const { queue } = kron.task("render", { rate: "1/1h" }, noop);
    await app.start();
    await (await kron.tenant("acme").enqueue("render", null)).finished();
    await kron.tenant("acme").enqueueMany(jobs("render", 7));
    await kron.tenant("globex").enqueueMany(jobs("render", 3));

    const load = `${(await queue.status()).waiting} jobs are waiting`;
    await rig.open(app.urlOf("queues"));
    await rig.waitForText(load);
    await rig.open(app.urlOf("queue/render"));
    await rig.waitForText(load);
    await rig.assertUsable();
    await rig.page.getByRole("row", { name: "globex" }).getByRole("link", { name: "3" }).click();
    await rig.link("waiting 3").waitFor();
    assert.not.match(await rig.page.locator("main").innerText(), "acme");

    await rig.button("Pause all…").click();
    await rig.waitForText("Pause globex?");
    await pauseWithDialog(rig, "Pause all");
    assert.equal(
      (await kron.pauses()).map(({ tenant }) => tenant),
      ["globex"],
    );
  });

  test(`on ${store}, any group or task can be paused and resumed, and a mistyped group is pointed out`, async (rig) => {
    await using app = new DashboardApp(optionsFor("parts"));
    const { kron } = app;
    const queue = kron.queue("media", {});
    kron.task("resize", { queue: "media" }, noop);
    kron.task("encode", { queue: "media" }, noop);
    await app.start();
    await rig.open(app.urlOf("queue/media"));
    await rig.button("Set a group's limits…").click();

    await kron.enqueue("resize", null, { group: "acme", after: "1h" });
    const group = rig.page.getByLabel("Group", { exact: true });
    await group.fill("acme ");
    await rig.waitForText('Did you mean "acme"?');
    await rig.page.getByLabel("Concurrency per group").fill("2");
    await rig.confirm("Save limits");
    await rig.link('"acme "').waitFor();

    for (let number = 0; number < 11; number++) await queue.pause({ group: `customer-${number}` });
    await rig.button("Pause a group…").click();
    await group.fill("acme");
    await rig.assertAccessible();
    await pauseWithDialog(rig, "Pause group");
    const { group: paused, by } = (await queue.status()).pausedGroups?.at(-1) ?? {};
    assert.equal([paused, by], ["acme", "ada"]);

    await rig.button("Show 2 more").click();
    await rig.button("Resume…").last().click();
    await rig.confirm("Resume group");
    assert.is((await queue.status()).pausedGroupCount, 11);

    await rig.page.getByRole("listitem").filter({ hasText: "encode" }).getByRole("button").click();
    await pauseWithDialog(rig, "Pause task");
    const job = await kron.enqueue("encode", null);
    await rig.waitForText(/held up: task "encode" .*is paused/);
    await rig.assertUsable();
    await rig.button("Resume task…").click();
    await rig.confirm("Resume task");
    await until(async () => (await kron.jobs.get(job.id))?.state === "completed", "the task's job runs");
  });
}

summariesSuite.run();
