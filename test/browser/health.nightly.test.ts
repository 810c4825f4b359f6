/**
 * Checks in Chromium that an issue from each health check appears on the Overview and then clears, on files and on
 * PostgreSQL.
 */

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import type { Browser, Page } from "playwright-core";
import * as assert from "uvu/assert";
import { chromiumPath, inBerlin, startChromium } from "../../scripts/harness/chromium.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { describeIssue, describeResolved } from "../../src/core/health/describe.ts";
import type { HealthIssue } from "../../src/core/health/health.ts";
import { Kron, type KronOptions } from "../../src/index.ts";
import { VirtualClock } from "../../src/testing.ts";
import { dashboard } from "../../src/ui.ts";
import { type Scenario, scenarios, summarize } from "../api/health/scenarios.ts";
import { Stores } from "../postgres/stores.ts";
import { startWithLeftoverTimer } from "../support/leftover-timer.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("health on the dashboard", 120_000);
const stores = new Stores(test);
let browser: Browser | undefined;
let page: Page;
const pageErrors: unknown[] = [];

test.before(async () => {
  if (chromiumPath === undefined) return;
  browser = await startChromium();
  page = await browser.newPage(inBerlin);
  page.on("pageerror", (error) => pageErrors.push(error)).setDefaultTimeout(60_000);
});
test.after(() => browser?.close());

/** Plays a scenario, and checks the Overview at each step. */
async function playInBrowser({ options, play }: Scenario, storage: KronOptions): Promise<void> {
  const clock = new VirtualClock();
  const kron = new Kron({ logger: quiet, snapshot: "file", clock, ...storage, ...options });
  const server = createServer(dashboard(kron, { authorize: () => "operator" })).listen(0, "127.0.0.1");
  const expect = async (...expected: readonly string[]): Promise<HealthIssue> => {
    const health = await kron.health();
    assert.equal(summarize(health), expected);
    // Reload, because the page polls in real time, and must not be polling while the virtual clock waits for things to
    // settle.
    await page.goto(`http://127.0.0.1:${(server.address() as AddressInfo).port}/#/overview`);
    const [issue] = health.issues;
    if (issue === undefined) {
      await page
        .locator("main h1", { hasText: health.noProcessQueueCount ? "1 queue has no process." : "No issues." })
        .waitFor();
      assert.is(await page.getByRole("list", { name: "Health checks" }).locator("li b").count(), health.checks.length);
      for (const resolved of health.resolved) await page.getByText(describeResolved(resolved)).waitFor();
    } else {
      await page.locator("main h1", { hasText: "1 issue needs attention." }).waitFor();
      const titles = await page.getByRole("list", { name: "Issues" }).locator("h3").allInnerTexts();
      assert.equal(titles, [describeIssue(issue, health.asOfMs).title]);
    }
    await page.goto("about:blank");
    return issue as HealthIssue;
  };
  try {
    await Promise.all([kron.start(), once(server, "listening")]);
    // With no timers or recent runs, the Overview shows its first-run page.
    await kron.schedule("yearly", { cron: "0 0 1 7 *" }, () => undefined);
    await play({ kron, clock, expect });
    assert.equal(pageErrors, []);
  } finally {
    server.close();
    server.closeAllConnections();
    await kron.shutdown({ drain: 0 });
  }
}

test.skipRest(chromiumPath === undefined ? "Chromium is not installed" : undefined);

for (const scenario of scenarios)
  test(`on files, ${scenario.name}`, () => playInBrowser(scenario, { dataDir: freshDirectory() }));

test("a tenant's issues show up when no tenant is selected, with a link to them", async () => {
  const kron = new Kron({ logger: quiet, dataDir: freshDirectory() });
  kron.task("mail", { retry: false }, () => Promise.reject(new Error("Bounced")));
  const server = createServer(dashboard(kron, { authorize: () => "operator" })).listen(0, "127.0.0.1");
  try {
    await Promise.all([kron.start(), once(server, "listening")]);
    await (await kron.tenant("acme").enqueue("mail")).finished();
    await page.goto(`http://127.0.0.1:${(server.address() as AddressInfo).port}/#/overview`);
    await page.locator("main h1", { hasText: "1 issue needs attention." }).waitFor();
    await page.getByRole("link", { name: "View tenant" }).click();
    await page.getByText("Bounced").waitFor();
    assert.equal((await kron.tenant("globex").health()).issues, []);
    await page.goto("about:blank");
  } finally {
    server.close();
    server.closeAllConnections();
    await kron.shutdown();
  }
});

test("an undeclared timer's one issue offers to cancel it, and not to run it", async () => {
  const kron = await startWithLeftoverTimer(freshDirectory(), "2d");
  const server = createServer(dashboard(kron, { authorize: () => "operator" })).listen(0, "127.0.0.1");
  try {
    await once(server, "listening");
    await page.goto(`http://127.0.0.1:${(server.address() as AddressInfo).port}/#/overview`);
    const buttons = page.getByRole("list", { name: "Issues" }).getByRole("button");
    await buttons.last().waitFor();
    assert.equal(await buttons.allInnerTexts(), ["Cancel timer…"]);

    await buttons.last().click();
    await page.getByRole("button", { name: "Cancel timer", exact: true }).click();
    await page.getByText("Cancelled old-report.").waitFor();
    assert.is((await kron.status("old-report"))?.state, "cancelled");
    await page.goto("about:blank");
  } finally {
    server.close();
    server.closeAllConnections();
    await kron.shutdown();
  }
});

test.skipRest(postgresMissing);

for (const [position, scenario] of scenarios.entries()) {
  test(`on PostgreSQL, ${scenario.name}`, () =>
    playInBrowser(scenario, { store: { url: stores.url, schema: `health_${position}`, lease: "1h" } }));
}

test.run();
