/** What the dashboard says while a provider, the leader, or the database is down, compared with what the engine knows. */

import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { internalsOf } from "../../src/app/kron-internals.ts";
import { brokenHandler, jobs } from "../api/health/scenarios.ts";
import { NamedApps, stopProcess } from "../support/named-apps.ts";
import { suite } from "../support/suite.ts";
import { inBrowser } from "./browser-suite.ts";
import { DashboardApp } from "./dashboard-app.ts";

const outagesSuite = suite("the dashboard during outages", 240_000);
outagesSuite.skipRest(postgresMissing);
const test = inBrowser(outagesSuite);

test("on PostgreSQL", async (rig) => {
  const database = await PostgresServer.start("fsync=off");
  try {
    using apps = new NamedApps();
    const leader = await apps.start("leader", { store: database.url });
    await using app = new DashboardApp({ store: database.url });
    const { kron } = app;
    const bank = brokenHandler("503 from the bank");
    kron.task("charge", { retry: { base: "1h" } }, bank.handler);
    await app.start();

    await kron.enqueueMany(jobs("charge", 12));
    await rig.open(app.urlOf("overview"));
    await rig.waitForText("The last 12 jobs to be tried have all failed.");
    await rig.page.getByRole("list", { name: "Issues" }).getByRole("button", { name: "Pause…" }).click();
    await rig.page.getByLabel("Reason").fill("The bank is down");
    await rig.confirm("Pause queue");
    assert.ok((await kron.queue("charge").status()).isPaused);

    const listProcesses = () => internalsOf(kron).execute("process.list", {}, null);
    const before = await listProcesses();
    await stopProcess(leader, "SIGKILL");
    await rig.open(app.urlOf("processes"));
    await rig.waitForText("2 processes: 1 ready, 1 lost.");
    const after = await listProcesses();
    const survivorOf = ({ processes }: typeof before) => processes.find(({ pid }) => pid === process.pid);
    assert.is(survivorOf(after)?.startedAtMs, survivorOf(before)?.startedAtMs);
    assert.equal(after.starts, before.starts, "A takeover isn't a start");
    assert.is(await rig.page.getByText(/ started at /).count(), after.starts.length);

    await rig.open(app.urlOf("overview"));
    await database.stop("SIGQUIT");
    await rig.waitForText("Can't reach the database since");
    assert.not.match(await rig.page.locator("body").innerText(), /\bhealthy|\bLive\b|\bNormal\b/);

    await database.restart();
    bank.isFixed = true;
    await rig.button("Resume…").click();
    await rig.confirm("Resume queue");
    await kron.jobs.promoteMany({ task: "charge" });
    await until(async () => (await kron.health()).status === "ok", "the issue clears");
    await rig.waitForText("No issues.");
  } finally {
    await database.remove();
  }
});

outagesSuite.run();
