/** An operator removes jobs in Chromium, and what the dialog lists is compared with what the engine removes. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { dashboard } from "../../src/ui.ts";
import { defineCustomerJobs, joe, remainingIds } from "../support/customer-jobs.ts";
import { deploy, skipReasonOf } from "../support/modes.ts";
import { freshDirectory, noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { inBrowser } from "./browser-suite.ts";
import { DashboardApp } from "./dashboard-app.ts";
import type { PageRig } from "./page-rig.ts";

const removalSuite = suite("removing jobs on the dashboard", 240_000);
const test = inBrowser(removalSuite);

async function listedIn({ page }: PageRig, name: string): Promise<string[]> {
  const links = await page.getByRole("list", { name }).getByRole("link").all();
  return Promise.all(links.map(async (link) => String(await link.getAttribute("title"))));
}

async function startApp(): Promise<DashboardApp> {
  const app = new DashboardApp({ dataDir: freshDirectory() });
  const addJobs = defineCustomerJobs(app.kron);
  app.kron.task("bulk", noop);
  await app.start();
  await addJobs();
  return app;
}

test("one job is removed from its page, from Search, or from a list, but not by a reader", async (rig) => {
  await using app = await startApp();
  const { kron } = app;

  await rig.open(app.urlOf("job/parent"));
  await rig.button("Remove…").click();
  await rig.waitForText("Remove parent and 1 descendant?");
  const [request] = await Promise.all([rig.page.waitForRequest(/job\.change/), rig.confirm("Remove 2 jobs")]);
  await rig.waitForText("No completed jobs.");

  await rig.open(app.urlOf(`search?q=${joe}`));
  await rig.button("Remove… scheduled").click();
  await rig.confirm("Remove 1 job");

  await rig.open(app.urlOf("jobs?state=completed"));
  await rig.page.getByLabel("Select billy").check();
  await rig.button("Remove…").click();
  await rig.confirm("Remove 1 job");
  assert.deepEqual(await remainingIds(kron), ["ada", "completed", "dead", "running"]);

  app.access = { role: "reader" };
  await rig.page.reload();
  await rig.open(app.urlOf(`search?q=${joe}`));
  await rig.waitForText("Bounced");
  assert.strictEqual(await rig.page.getByRole("button", { name: "Remove" }).count(), 0);
  const data = { action: "remove", ids: ["ada"] };
  assert.strictEqual((await rig.page.request.post(request.url(), { headers: request.headers(), data })).status(), 403);
});

test("a job that someone has retried since the dialog opened stays", async (rig) => {
  await using app = await startApp();
  const { kron } = app;

  await rig.open(app.urlOf("job/dead"));
  await rig.button("Remove…").click();
  await rig.waitForText("Remove dead?");
  await kron.jobs.update("dead", { payload: { to: joe } });
  await kron.jobs.retry("dead");
  await kron.jobs.finished("dead");

  await rig.button("Remove 1 job").click();
  await rig.waitForText("Nothing was removed.");
  await rig.page.getByRole("list", { name: "Jobs to remove" }).getByText("completed").waitFor();
  assert.strictEqual((await kron.jobs.get("dead"))?.state, "completed");
});

test("more matches than it can list take typing their number, and a newer one stays", async (rig) => {
  await using app = await startApp();
  const { kron } = app;
  await kron.enqueueMany(Array.from({ length: 230 }, (_, at) => ({ task: "bulk", id: `bulk:${at}`, after: "1d" })));

  await rig.open(app.urlOf("queue/bulk?state=scheduled"));
  await rig.page.getByLabel("Select this page").check();
  await rig.button("Select all 230 matching").click();
  await rig.button("Remove…").click();
  await rig.waitForText("30 of them aren't listed");
  assert.strictEqual(await rig.button("Remove 230 jobs").getAttribute("aria-disabled"), "true");
  await kron.enqueue("bulk", null, { id: "newer", after: "1d" });

  await rig.page.getByLabel("Type 230").fill("230");
  await rig.confirm("Remove 230 jobs");
  await rig.waitForText("Removed 230 jobs.");
  assert.deepEqual(
    (await kron.jobs.list({ task: "bulk" })).items.map(({ id }) => id),
    ["newer"],
  );
});

test("a removal stays within the page's tenant, and asks again if it has grown", async (rig) => {
  await using app = await startApp();
  const { kron } = app;
  const acme = kron.tenant("acme");
  const jobs = Array.from({ length: 202 }, (_, at) => ({ task: "bulk", id: `bulk:${at}`, after: "1d" }));
  for (const owner of [kron, acme]) await owner.enqueueMany(jobs.map((job) => ({ ...job, payload: "zoe" })));
  await acme.jobs.update("bulk:0", { payload: "max" });

  await rig.open(app.urlOf("search?q=zoe&tenant=acme"));
  await rig.button("Remove all matches…").click();
  await rig.page.getByLabel("Type 201").fill("201");
  await acme.jobs.update("bulk:0", { payload: "zoe" });
  await rig.button("Remove 201 jobs").click();
  await rig.waitForText("Nothing was removed.");
  await rig.page.getByLabel("Type 202").fill("202");
  await rig.confirm("Remove 202 jobs");
  assert.deepEqual([await acme.jobs.count(), await kron.jobs.count({ task: "bulk" })], [0, 202]);

  await acme.enqueue("bulk", "zoe", { id: "bulk:0", after: "1d" });
  await rig.open(app.urlOf("search?q=zoe"));
  await rig.button("Remove all matches…").click();
  await rig.page.getByLabel("Type 202").fill("202");
  await rig.confirm("Remove 202 jobs");
  assert.deepEqual([await acme.jobs.count(), await kron.jobs.count({ task: "bulk" })], [1, 0]);
});

for (const mode of ["embedded", "postgres follower"] as const) {
  removalSuite.skipRest(skipReasonOf(mode));

  test(`${mode}: Search removes a customer's jobs in every state, and keeps a lookalike`, async (rig) => {
    const { kron, close } = await deploy(mode);
    const server = createServer(dashboard(kron, { authorize: () => ({ role: "operator" }) })).listen(0, "127.0.0.1");
    try {
      await once(server, "listening");
      await defineCustomerJobs(kron)();
      const before = await remainingIds(kron);

      await rig.open(`http://127.0.0.1:${(server.address() as AddressInfo).port}/#/search?q=${joe}`);
      await rig.button("Remove all matches…").click();
      await rig.waitForText("Remove 5 jobs and 1 descendant?");
      await rig.page.getByRole("dialog").getByText(`billy.${joe}`).waitFor();
      await rig.waitForText("within 24 hours");
      assert.deepEqual(await listedIn(rig, "Jobs to skip"), ["running"]);
      await rig.assertUsable();

      await rig.page.getByLabel("Remove billy").uncheck();
      await rig.waitForText("Remove 4 jobs and 1 descendant?");
      const listed = (await listedIn(rig, "Jobs to remove")).filter((id) => id !== "billy");
      await rig.confirm("Remove 5 jobs");
      await rig.waitForText("Removed 5 jobs.");

      const after = await remainingIds(kron);
      assert.deepEqual(after, ["ada", "billy", "running"]);
      assert.deepEqual(
        before.filter((id) => !after.includes(id)),
        listed,
      );
      await kron.jobs.cancel("running", { abort: true });
    } finally {
      server.close().closeAllConnections();
      await close();
    }
  });
}

removalSuite.run();
