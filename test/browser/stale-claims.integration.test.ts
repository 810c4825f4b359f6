/** What the screens and the CLI say once something is no longer known to be true. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { until } from "../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import type { FailureList } from "../../src/contract/results/dashboard-views.ts";
import { hourMs } from "../../src/core/time/units.ts";
import { NonRetriableError } from "../../src/index.ts";
import { VirtualClock } from "../../src/testing.ts";
import { brokenHandler, jobs } from "../api/health/scenarios.ts";
import { KronProcess, kronAsync } from "../bin/kron-process.ts";
import { NamedApps, stopProcess } from "../support/named-apps.ts";
import { createKron, freshDirectory, noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { inBrowser } from "./browser-suite.ts";
import { DashboardApp } from "./dashboard-app.ts";

const staleSuite = suite("claims that have gone stale", 240_000);
const test = inBrowser(staleSuite);

test("no timer or job is said to be running while Kron is out of reach", async (rig) => {
  await using app = new DashboardApp({ dataDir: freshDirectory() });
  const { kron } = app;
  kron.task("export", ({ step, signal }) => step("copy", () => once(signal, "abort").then(noop)));
  await app.start();
  await kron.schedule("nightly", { every: "1d", task: "export" });
  await kron.timers.trigger("nightly");
  await kron.enqueue("export", null, { id: "big" });
  await until(async () => (await kron.jobs.count({ state: "running" })) === 2, "both jobs start");

  const claims = /(?<![Ww]as |were |Longest )\b[Rr]unning\b/;
  for (const route of ["timers", "timer/nightly", "jobs?state=running", "job/big", "search?q=export"]) {
    await rig.open(app.urlOf(route));
    await rig.waitForText("Live");
    assert.notDeepEqual(await rig.findLines(claims), [], route);

    await app.whileUnplugged(async () => {
      await rig.waitForText("Offline since");
      // The timers' filter keeps its name.
      assert.deepEqual(await rig.findLines(claims), route === "timers" ? ["Running"] : [], route);
    });
  }
});

test("an issue's buttons pause a group and run a timer, and a resolved issue offers nothing", async (rig) => {
  const dataDir = freshDirectory();
  const digest = { every: "1d", misfire: { within: "1m" } } as const;
  const previous = createKron({ dataDir, clock: new VirtualClock(Date.now() - 25 * hourMs) });
  await previous.start();
  await previous.schedule("digest", digest, noop);
  await previous.shutdown();

  await using app = new DashboardApp({ dataDir });
  const { kron } = app;
  const bank = brokenHandler("503 from the bank");
  const ran = Promise.withResolvers<void>();
  kron.task("charge", { retry: { base: "1h" } }, bank.handler);
  await kron.schedule("digest", digest, () => ran.resolve());
  await app.start();
  await kron.enqueueMany(jobs("charge", 12).map((job) => ({ ...job, group: "acme" })));

  await rig.open(app.urlOf("overview"));
  const issues = rig.page.getByRole("list", { name: "Issues" });
  await issues.getByRole("button", { name: "Pause group…" }).click();
  await rig.page.getByLabel("Reason").fill("The bank is down");
  await rig.confirm("Pause group");
  assert.deepEqual(
    (await kron.queue("charge").status()).pausedGroups?.map(({ group }) => group),
    ["acme"],
  );

  await issues.getByRole("button", { name: "Run now" }).click();
  await ran.promise;

  // The pointer holds the issue in place once it has cleared.
  await issues.getByRole("listitem").filter({ hasText: "charge" }).first().hover();
  bank.isFixed = true;
  await kron.queue("charge").resume({ group: "acme" });
  await kron.jobs.promoteMany({ task: "charge" });
  const resolved = issues.getByRole("listitem").filter({ hasText: "charge" }).filter({ hasText: "resolved" }).first();
  await resolved.getByText("This is no longer an issue.").waitFor();
  assert.strictEqual(await resolved.getByRole("button").count(), 0);
});

test("Failures only offers a retry once it has finished counting", async (rig) => {
  await using app = new DashboardApp({ dataDir: freshDirectory() });
  app.kron.task("mail", () => Promise.reject(new NonRetriableError("Bounced")));
  await app.start();
  await app.kron.enqueueMany(jobs("mail", 3));
  await until(async () => (await app.kron.jobs.count({ state: "dead" })) === 3, "the jobs die");

  let isComplete = false;
  await rig.page.route(/failure\.list/, async (route) => {
    const response = await route.fetch();
    await route.fulfill({ response, json: { ...((await response.json()) as FailureList), isComplete } });
  });
  await rig.page.goto(app.urlOf("failures"));
  assert.strictEqual(await rig.button("Counting…").getAttribute("aria-disabled"), "true");

  isComplete = true;
  await rig.button("Retry 3 jobs…").click();
  await rig.button("Retry 3 jobs").waitFor();
  await rig.page.unrouteAll({ behavior: "ignoreErrors" });
});

test("a lost process that has left the list is still reported", async (rig) => {
  const dataDir = freshDirectory();
  using apps = new NamedApps();
  const billing = await apps.start("billing", { dataDir });
  await kronAsync(["enqueue", "mail", "--data-dir", dataDir]);
  await stopProcess(billing, "SIGKILL");
  const clock = new VirtualClock(Date.now());
  await using app = new DashboardApp({ dataDir, clock });
  await app.start();
  await rig.open(app.urlOf("processes"));
  await rig.waitForText("1 lost.");

  await clock.advance("2h");
  await rig.page.reload();
  await rig.waitForText("1 process, healthy.");
  await rig.waitForText(/billing on .* was lost/);
  await rig.open(app.urlOf("overview"));
  await rig.waitForText(/billing on .* was lost/);
});

staleSuite.skipRest(postgresMissing);

staleSuite("in a failover, the CLI says that there's no leader", async () => {
  const database = await PostgresServer.start("fsync=off");
  try {
    using apps = new NamedApps();
    await stopProcess(await apps.start("leader", { store: database.url }), "SIGKILL");

    const store = ["--store", database.url];
    for (const words of [
      ["enqueue", "mail"],
      ["timer", "add", "nightly", "--every", "1d", "--task", "mail"],
    ])
      assert.match((await kronAsync([...words, ...store])).stderr, /^note: No leader; the change is saved/m);

    const feed = new KronProcess(["events", "-f", ...store]);
    await feed.waitForStderr(/^note: This store has no leader/).finally(() => feed.child.kill());
  } finally {
    await database.remove();
  }
});

staleSuite.run();
