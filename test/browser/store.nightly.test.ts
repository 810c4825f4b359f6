/**
 * The dashboard on PostgreSQL in Chromium, served both by `kron ui --store` and by `dashboard()` in a second process.
 */

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import type { Page } from "playwright-core";
import * as assert from "uvu/assert";
import { chromiumPath, inBerlin, startChromium } from "../../scripts/harness/chromium.ts";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { Kron } from "../../src/index.ts";
import { dashboard } from "../../src/ui.ts";
import { KronProcess } from "../bin/kron-process.ts";
import { killApplication, startApplication } from "../postgres/applications.ts";
import { Stores } from "../postgres/stores.ts";
import { suite } from "../support/suite.ts";

const test = suite("dashboard on PostgreSQL", 240_000);
const skipReason = postgresMissing ?? (chromiumPath === undefined ? "Chromium is not installed" : undefined);
const stores = new Stores(test);

const screens = [
  ["timeline?", "1 run failed."],
  ["timers?", "1 dead."],
  ["failures?", "The error is unresolved."],
  ["timer/digest?", "Failed, triggered manually: no route"],
  ["run/digest?", "1 of 1 used"],
  ["search?q=route&", "1 run mentions route"],
] as const;

async function expectText(page: Page, route: string, text: string): Promise<void> {
  await page.goto(`${new URL(page.url()).origin}/#/${route}`);
  await page.getByText(text).filter({ visible: true }).first().waitFor();
}

test.skipRest(skipReason);

test("the dashboard works for existing and new tenants, and survives a failover", async () => {
  const store = `${stores.url}?schema=shown`;
  // A timer in the leader could be interrupted or missed when we kill it, which would show up as another issue.
  const leader = await startApplication(stores.url, "shown", "1h", ["--idle"]);
  const kron = new Kron({ store: { url: stores.url, schema: "shown", lease: "1h" }, logger: quiet });
  const server = createServer(dashboard(kron, { authorize: () => "operator" })).listen(0, "127.0.0.1");
  const ui = new KronProcess(["ui", "--store", store, "--allow-changes"]);
  const [browser] = await Promise.all([startChromium(), once(server, "listening")]);
  try {
    kron.task("fail", () => Promise.reject(new Error("no route")));
    await kron.start();
    for (const timers of [kron, kron.tenant("acme")]) {
      await timers.schedule("digest", { task: "fail", every: "1h", retry: false });
      await timers.timers.trigger("digest");
    }
    const pageErrors: unknown[] = [];
    const link = (await ui.waitForStdout(/Dashboard: (\S+)\n/)) ?? "";
    const pages: Page[] = [];
    for (const url of [link, `http://127.0.0.1:${(server.address() as AddressInfo).port}/`]) {
      const page = await browser.newPage(inBerlin);
      page.on("pageerror", (error) => pageErrors.push(error)).setDefaultTimeout(60_000);
      await page.goto(url);
      await page.locator("main h1").waitFor();
      pages.push(page);
    }
    const expectTextOnAllPages = (route: string, text: string) =>
      Promise.all(pages.map((page) => expectText(page, route, text)));
    await expectTextOnAllPages("processes", "2 processes, all healthy.");
    await expectTextOnAllPages("overview?tenant=globex", "No jobs or timers yet.");
    await kron.tenant("globex").schedule("welcome", { task: "fail", every: "1h" });
    await expectTextOnAllPages("timers?tenant=globex", "welcome");
    await killApplication(leader);
    await expectTextOnAllPages("processes", "2 processes: 1 ready, 1 lost.");
    await expectTextOnAllPages("processes?tenant=acme", "This tenant has no workers.");
    await expectTextOnAllPages("overview?tenant=acme", "1 issue needs attention.");
    await expectTextOnAllPages("overview?tenant=", "2 issues need attention.");
    await expectTextOnAllPages("overview?tenant=", "Tenant acme has 1 issue");
    for (const tenant of ["", "acme"]) {
      for (const [route, text] of screens) await expectTextOnAllPages(`${route}tenant=${tenant}`, text);
    }
    for (const page of pages) {
      await expectText(page, "timers?tenant=acme", "digest");
      await page.getByRole("button", { name: "Pause all…" }).click();
      await page.getByLabel("Reason").fill("move");
      await page.getByRole("button", { name: "Pause all", exact: true }).click();
      await until(async () => (await kron.pauses()).length === 1, "the pause takes effect");
      await expectText(page, "overview?tenant=acme", "Paused until");
      await Promise.all([kron.resumeAll(), kron.tenant("acme").resumeAll()]);
    }
    await kron.shutdown();
    await expectText(pages[0] as Page, "overview?tenant=acme", "Kron isn't running.");
    assert.equal(pageErrors, []);
  } finally {
    await browser.close();
    ui.child.kill("SIGINT");
    server.close();
    await Promise.all([ui.exited(), killApplication(leader), kron.shutdown()]);
  }
});

test.run();
