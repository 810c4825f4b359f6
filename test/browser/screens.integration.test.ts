/**
 * The dashboard in Chromium, against a real Kron instance (`shop.ts`). The tests share one browser and one shop, and
 * depend on their order. A test also fails if the page throws, violates its Content-Security-Policy, or contacts
 * another server.
 */

import { join } from "node:path";
import type { Browser, Locator, Page, Request } from "playwright-core";
import * as assert from "uvu/assert";
import { chromiumPath, startChromium } from "../../scripts/harness/chromium.ts";
import { until } from "../../scripts/harness/deadline.ts";
import type { FailureList, ProcessList } from "../../src/contract/results/dashboard-views.ts";
import { KronProcess, kronAsync } from "../bin/kron-process.ts";
import { ServerRig } from "../client/server-rig.ts";
import { send } from "../server/http/http-rig.ts";
import { search } from "../support/inspect.ts";
import { createKron, freshDirectory, noop, removeDirectories } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { PageRig } from "./page-rig.ts";
import { Shop } from "./shop.ts";

const browserSuite = suite("dashboard in a browser", 240_000);
const test = (name: string, body: () => Promise<void>): void =>
  chromiumPath === undefined
    ? browserSuite.skip(name, "Chromium is not installed")
    : browserSuite(name, async () => {
        await body();
        assert.equal(pageRig.errors.splice(0), []);
      });

const shop = new Shop();
let browser: Browser;
let pageRig: PageRig;
let page: Page;

if (chromiumPath !== undefined) {
  browserSuite.before(async () => {
    [browser] = await Promise.all([startChromium(), shop.open().then(() => shop.grow(1_000))]);
    pageRig = await PageRig.create(browser, "no-preference");
    page = pageRig.page;
  });
  browserSuite.after(async () => {
    await browser.close();
    await shop.close();
    removeDirectories();
  });
}

const screens: readonly (readonly [route: string, ...texts: string[]])[] = [
  [
    "overview",
    "4 issues need attention. 1 of 4 queues and 999 of 1,000 timers are healthy.",
    "stock-import failed",
    "4 dead invoice-pdf jobs",
    "No process can run erp-order",
    "Last 24 hours",
    "renew:* timers are due in the same minute",
    "Clocks go back from 03:00 to 02:00. stock-import runs once.",
  ],
  [
    "timeline",
    "12 runs failed and 3 runs were missed",
    "Needs attention",
    "Kron was down",
    "02–03 repeats (DST)",
    "Mon 16:05 →",
    "renew:*",
  ],
  ["timers", "1,000 timers. 1 dead, 1 running, 1 paused.", "Monday to Saturday at 06:30", "Every 15 minutes"],
  ["failures", "(3 distinct errors). 3 are unresolved.", "price-sync has since recovered, but stock-import hasn't."],
  [
    "timer/stock-import",
    "Every day at 02:00, Berlin time. Failed last night.",
    "3 attempts, 4 min and 8 min apart",
    "repeated hour (DST), runs once",
  ],
  ["run/stock-import", "3 of 3 used", "same error on all 3 attempts", "kron job retry stock-import@"],
  ["search?q=4711", "1 job mentions 4711", "order-shipped", "mailbox unavailable"],
  ["processes", "1 process, healthy.", "Kron started at 04:47"],
  ["cron", "Every day at 02:30, Berlin time", "02:30 does not exist; there is one run at 03:00 instead"],
  ["timer/nobody", "Not found"],
  ["now?tenant=new", "No jobs or timers yet."],
];

for (const [route, ...texts] of screens) {
  test(`#/${route} shows the expected content, fits 360 pixels, and passes axe-core in both themes`, async () => {
    await open(route);
    for (const text of texts) await pageRig.waitForText(text);
    await pageRig.assertAccessible();
    await page.emulateMedia({ colorScheme: "dark" });
    await page.setViewportSize({ width: 360, height: 720 });
    await until(() => page.evaluate<boolean>("document.documentElement.scrollWidth <= 360"), "the page fits");
    await pageRig.assertAccessible();
    await page.emulateMedia({ colorScheme: "light" });
    await page.setViewportSize({ width: 1_280, height: 720 });
  });
}

test("shows unresponsive workers and cluster nodes", async () => {
  const node = { address: "10.0.0.1:7380", http: "", isUp: true, term: 2, match: 9, lag: 0, clockOffsetMs: 0 };
  const json: ProcessList = {
    processes: [
      {
        kind: "worker",
        name: "worker-2",
        state: "unresponsive",
        tasks: ["mail"],
        runningCount: 0,
        unresponsiveSinceMs: shop.clock.nowMs() - 23 * 60_000,
      },
    ],
    processCount: 1,
    countsByState: { unresponsive: 1 },
    starts: [],
    losses: [],
    unservedQueues: [],
    cluster: {
      nodeId: 1,
      leaderId: 1,
      term: 2,
      commitIndex: 9,
      appliedIndex: 9,
      nodes: [
        { ...node, id: 1, name: "east", role: "leader", health: "ok" },
        { ...node, id: 2, role: "voter", health: "behind", lag: 1_000_000, clockOffsetMs: -40 },
      ],
    },
  };
  // Stub the response, because a real cluster is slow to start.
  await page.route(/call=process\.list/, (route) => route.fulfill({ json }));
  await open("processes");
  for (const text of [
    "1 process: 1 unresponsive. 2-node cluster led by node east. 1 node isn't ready.",
    "unresponsive for 23 min",
    "-40ms",
    "1,000,000",
  ])
    await pageRig.waitForText(text);
  await pageRig.assertAccessible();
  await page.unrouteAll();
});

test("counts errors from before the last 24 hours separately", async () => {
  const atMs = shop.clock.nowMs();
  const fromMs = atMs - 24 * 3_600_000;
  const groups = [atMs, fromMs - 1, fromMs - 2].map((lastAtMs) => ({
    ...{ key: String(lastAtMs), parts: ["no space"], errorName: "Error", count: 1, firstAtMs: lastAtMs, lastAtMs },
    ...{ counts: [Number(lastAtMs === atMs)], timerGroups: [], timerGroupCount: 0, openCount: 1, openIds: [] },
  }));
  const json: FailureList = { atMs, fromMs, isComplete: true, count: 1, groupCount: 3, groups };
  await page.route(/call=failure\.list/, (route) => route.fulfill({ json }));
  await open("failures");
  await pageRig.waitForText("1 run failed");
  const text = (await page.locator("main").textContent()) ?? "";
  await page.unrouteAll();
  assert.match(text, "(1 distinct error). The error is unresolved. 2 earlier errors are still unresolved.");
});

test("links to a failure group by its fingerprint", async () => {
  const atMs = shop.clock.nowMs();
  const group = {
    ...{ key: "3fa94c07be12", parts: ["🔥"], errorName: "Error", count: 1, firstAtMs: atMs, lastAtMs: atMs },
    ...{ counts: [1], timerGroups: [], timerGroupCount: 0, openCount: 1, openIds: [] },
  };
  const json: FailureList = { atMs, fromMs: atMs - 1, isComplete: true, count: 1, groupCount: 1, groups: [group] };
  await page.route(/call=failure\.list/, (route) => route.fulfill({ json }));
  await open("failures?zone=UTC");
  const url = await page.getByRole("link", { name: "🔥" }).getAttribute("href");
  await page.unrouteAll();
  assert.match(url ?? "", /fingerprint:3fa94c07be12%20/);
});

test("keeps jobs out of Timers, and elides the middle of a long ID", async () => {
  const id = `order/${"0123456789".repeat(10)}/last`;
  await shop.kron.tenant("jobs").enqueue("erp-order", {}, { id });
  await open("timers?tenant=jobs&q=order");
  await pageRig.waitForText("No timers match this filter.");
  await open(`timer/${encodeURIComponent(id)}?tenant=jobs`);
  await waitForHeading("order/01234567890123456789012345…90123456789/last");
  await shop.kron.tenant("jobs").jobs.cancel(id);
});

test("views, rows, search and timeline marks are all keyboard accessible", async () => {
  await open("overview");
  // The previous screen stays up while the next one loads, so wait for the title rather than for text that both might
  // have.
  await page.keyboard.press("4");
  await waitForTitle("Timers");
  for (const key of ["j", "j", "k", "Enter"]) await page.keyboard.press(key);
  await waitForTitle("stock-import");
  await page.keyboard.press("5");
  await waitForTitle("Timeline");
  await page.getByText("Still loading…").waitFor({ state: "detached" });
  await link("price-sync").focus();
  await page.keyboard.press("Shift+ArrowLeft");
  await pageRig.waitForText("2 runs missed");
  await page.keyboard.press("Shift+ArrowLeft");
  await page
    .getByRole("status")
    .getByText(/6 runs failed, 01:45 to 03:0\d\. connect ETIMEDOUT/)
    .waitFor({ state: "attached" });
  await page.keyboard.press("Enter");
  await waitForHeading("6 runs match");
  await page.keyboard.press("/");
  await page.keyboard.type("is:missed feed\n");
  await waitForHeading("1 run matches");
  await link("marketplace-feed").waitFor();
});

test("the URL stores the time zone and filters, and Back restores the scroll position and focus", async () => {
  await open("timers");
  await page.getByLabel("Time zone").selectOption("UTC");
  await pageRig.waitForText("Every day at 02:00, Berlin time");
  await page.getByLabel("Filter by ID").fill("renew:");
  await pageRig.waitForText("987 match the filter");
  await link("Next 100 of 987").click();
  await link("First page").waitFor();
  const row = page.locator("tbody a").nth(80);
  const id = (await row.textContent()) ?? "";
  await row.scrollIntoViewIfNeeded();
  const [address, top] = [page.url(), await page.evaluate("scrollY")];
  assert.match(address, /#\/timers\?zone=UTC&q=renew:&after=/);
  await row.click();
  await waitForHeading(id);
  await pageRig.waitForText("22:00");
  await page.goBack();
  await waitForHeading("Timers");
  assert.equal(
    [page.url(), await page.evaluate("scrollY"), await page.locator(":focus").textContent()],
    [address, top, id],
  );
});

test("the chosen theme survives a reload", async () => {
  const background = () => page.evaluate("getComputedStyle(document.documentElement).backgroundColor");
  await button("Toggle theme").click();
  await page.reload();
  await waitForHeading("Timers");
  assert.is(await background(), "rgb(17, 19, 20)");
  await button("Toggle theme").click();
  assert.is(await background(), "rgb(251, 251, 250)");
});

test("the cron editor highlights the invalid part of an expression", async () => {
  await open("cron?in=America/New_York");
  await page.getByLabel("Cron expression").fill("0 25 * * *");
  assert.is(await page.locator("mark").textContent(), "25");
  await page.getByLabel("Cron expression").fill("0 9 * * MON-FRI");
  await waitForHeading("Monday to Friday at 09:00, New York time");
  await pageRig.waitForText("Mon, Oct 26");
  await page.waitForURL(/cron=0%209/);
});

test("renders IDs, payloads, errors and log lines as text, never as HTML", async () => {
  const markup = `<img src=x onerror="document.title='broken'">`;
  const id = "<b>#?%&מחר";
  await shop.kron.schedule(id, { cron: "0 0 1 1 *", retry: false, payload: { markup } }, ({ log }) => {
    log.info(markup);
    throw new Error(markup);
  });
  await shop.kron.timers.trigger(id);
  await shop.clock.advance("1s");
  for (const route of ["overview", "failures", "search?q=onerror", `run/${encodeURIComponent(id)}`]) {
    await open(route);
    await pageRig.waitForText(markup);
    assert.is(await page.locator("main img, main h1 b").count(), 0);
  }
  await page.getByRole("navigation", { name: "Breadcrumb" }).getByRole("link", { name: "מחר" }).click();
  await confirm("Cancel…", "Cancel timer");
  await page.getByText("Cancelled.", { exact: true }).waitFor();
});

test("holds back new rows while the pointer is over the list, and reuses existing row elements", async () => {
  await open("timers?q=s");
  const row = await page.locator("tbody tr").nth(3).elementHandle();
  await row?.hover();
  await shop.kron.schedule("soon", { after: "30s" }, noop);
  await button("1 new").waitFor();
  assert.is(await link("soon").count(), 0);
  await button("1 new").click();
  await link("soon").waitFor();
  assert.is(await row?.evaluate((element) => element.isConnected), true);
  await shop.kron.timers.cancel("soon");
});

test("pauses, resumes and triggers a timer, then cancels its job", async () => {
  await open("timer/vacuum");
  await confirm("Pause…", "Pause");
  await pageRig.waitForText("Paused by ada at");
  await confirm("Resume…", "Resume");
  await button("Run now").click();
  await page.getByRole("status").getByRole("link", { name: "View job" }).click();
  await waitForBadge("running");
  await pageRig.waitForText("manual, by ada");
  await confirm("Cancel job…", "Cancel job");
  await shop.clock.advance("6s");
  await waitForBadge("cancelled");
  assert.is((await shop.kron.timers.get("vacuum"))?.state, "scheduled");
});

test("previews the effect of pausing and resuming everything", async () => {
  await open("overview");
  await button("Pause all…").click();
  const { dueCount } = await shop.kron.pauseAll({ until: "2026-10-24T10:41:00+02:00", dryRun: true });
  await pageRig.waitForText(`${dueCount} runs will be due by 10:41. 4 will be missed.`);
  await pageRig.assertAccessible();
  await page.getByLabel("Until resumed").check();
  await pageRig.waitForText("will be due within an hour.");
  await page.getByLabel("Until 10:41").check();
  await page.getByLabel("Reason").fill("Warehouse migration");
  await button("Pause all").click();
  await waitForHeading("Paused until 10:41.");
  await pageRig.waitForText("Warehouse migration.");
  await shop.clock.advance("5m");
  await button("Resume…").click();
  await pageRig.waitForText(`${dueCount - 5} runs are due.`);
  await button("Resume").click();
  await button("Pause all…").waitFor();
  assert.equal(await shop.kron.pauses(), []);
});

test("retries a failure group", async () => {
  await open("failures");
  const group = page.getByRole("listitem").filter({ hasText: "vatId" });
  shop.isFixed = true;
  await confirm("Retry 4 jobs…", "Retry 4 jobs");
  await pageRig.waitForText("Queued 4 jobs");
  await shop.clock.advance("5s");
  await group.getByText("Nothing left to retry.").waitFor();
});

test("resubmitting a payload after a lost response reuses the request ID", async () => {
  const requestIds: string[] = [];
  await page.route(/call=job\.update/, (route) => {
    requestIds.push(route.request().postDataJSON().requestId);
    // The page resends a request that's cut off, but not one that a proxy refuses.
    return route.fulfill({ status: 408 });
  });
  await open("search?q=4711");
  await page.locator("main li a").click();
  await button("Edit payload and run…").click();
  for (const [index, payload] of ["1", "1", "2"].entries()) {
    await page.getByLabel("Payload (JSON)").fill(payload);
    await button("Run").click();
    await until(() => requestIds.length > index, "the request");
  }
  await page.unrouteAll();
  assert.equal([requestIds[1] === requestIds[0], requestIds[2] === requestIds[0]], [true, false]);
});

test("reruns with a different payload, and rejects invalid JSON in the dialog", async () => {
  await open("search?q=4711");
  await page.locator("main li a").click();
  await button("Edit payload and run…").click();
  await page.getByLabel("Payload (JSON)").fill("{");
  await button("Run").click();
  await page.getByRole("alert").getByText("JSON").waitFor();
  await page.getByLabel("Payload (JSON)").fill('{ "to": "ada@mail.example" }');
  await pageRig.confirm("Run");
  await shop.clock.advance("1s");
  await waitForBadge("completed");
  assert.is((await search(shop.kron, "ada@mail.example succeeded")).items.length, 1);
  await button("Copy").click();
  await button("Copied").waitFor();
});

test("search counts reruns as runs, not jobs", async () => {
  const [job] = (await shop.kron.jobs.list({ state: "completed", query: "ada@mail.example" })).items;
  assert.ok(job?.task);
  await shop.kron.enqueue(job.task, job.payload, { id: job.id, unique: "waiting" });
  await shop.clock.advance("1s");
  await open("search?q=ada@mail.example");
  await waitForHeading("2 runs mention");
});

test("keeps its data and disables actions while disconnected", async () => {
  await open("timer/vacuum");
  await shop.unplug();
  await pageRig.waitForText("Offline since 09:4");
  await waitForHeading("vacuum");
  assert.ok(await button("Run now").isDisabled());
  await pageRig.assertAccessible();
  await shop.listen();
  await page.getByText("Live", { exact: true }).waitFor();
  assert.ok(await button("Run now").isEnabled());
});

test("says that the status is unknown while offline or stale, and keeps the rest live if one section fails", async () => {
  await open("overview");
  await waitForHeading("need attention");
  await shop.unplug();
  await waitForHeading("Status unknown.");
  assert.ok(await button("Retry…").first().isDisabled());
  await shop.listen();
  await waitForHeading("need attention");
  const json = { error: { code: "KRON_LIMIT_REACHED", message: "Too busy" } };
  await page.route(/call=(health|process\.list)/, (route) => route.fulfill({ status: 429, json }));
  await pageRig.waitForText("Couldn't load health.");
  await pageRig.waitForText("Couldn't load processes.");
  await shop.clock.advance("40s");
  await waitForHeading("Status unknown.");
  assert.ok(await button("Retry…").first().isDisabled());
  await pageRig.assertAccessible();
  await page.unrouteAll();
  await waitForHeading("need attention");
  assert.ok(await button("Retry…").first().isEnabled());
});

test("the activity chart switches ranges, and shows a bucket's values from the keyboard", async () => {
  await open("overview");
  await link("24 hours").click();
  const chart = page.getByRole("figure");
  await chart.getByText(/^\d+ in the last 24 hours, \d+ dead$/).waitFor();
  await chart.focus();
  // From 09:45 back to 04:15, when Kron was down.
  for (let count = 0; count < 23; count++) await page.keyboard.press("ArrowLeft");
  await chart.getByText("No data on Sat 04:15–04:30").first().waitFor();
});

test("a search doesn't present one page as the total", async () => {
  await open("search?q=task:mail");
  await waitForHeading("At least 50 runs match");
});

test("a hidden tab closes its stream and reopens it when shown", async () => {
  const show = (isShown: boolean) =>
    page.evaluate(`Object.defineProperty(document, "hidden", { value: ${!isShown}, configurable: true });
      document.dispatchEvent(new Event("visibilitychange"))`);
  const isPulse = (request: Request): boolean => request.url().endsWith("?pulse");
  await Promise.all([page.waitForEvent("requestfailed", isPulse), show(false)]);
  await Promise.all([page.waitForRequest(isPulse), show(true)]);
});

test("a reader gets no action buttons, and an anonymous visitor sees only the login", async () => {
  shop.access = "reader";
  await page.reload();
  for (const route of ["overview", "failures", "timer/stock-import", "run/stock-import"]) {
    await open(route);
    assert.equal(await page.getByRole("button", { name: /Run|Retry|Edit|Pause|Cancel|Dismiss/ }).allInnerTexts(), []);
  }
  shop.access = false;
  await page.reload();
  await waitForHeading("Log in to Kron");
  await pageRig.assertAccessible();
  shop.access = { role: "operator", name: "ada" };
  await button("Reload").click();
  await waitForHeading("stock-import@");
});

test("shows the login after a logout, even if the stream is open and the app responds with a redirect", async () => {
  const isCall = ({ search }: URL): boolean => search !== "";
  let isLoggedOut = true;
  await page.route(isCall, (route) =>
    isLoggedOut ? route.fulfill({ status: 302, headers: { location: "/login" } }) : route.fallback(),
  );
  try {
    await page.goto(`${shop.url}#/timers`);
    await waitForHeading("Log in to Kron");
    // Stay logged out until the click navigates. Otherwise a background call could succeed and remove the button.
    page.once("framenavigated", () => {
      isLoggedOut = false;
    });
    await button("Reload").click();
    await waitForHeading("Timers");
  } finally {
    await page.unroute(isCall);
  }
});

test("a user finds last night's failure among 1,000 timers, diagnoses it and reruns it", async () => {
  await diagnoseAndRetryFailure();
});

test("the same flow works a night later with 100,000 timers", async () => {
  await shop.failAgain();
  await shop.grow(100_000);
  await open("timers");
  await pageRig.waitForText(" timers. 1 dead");
  await diagnoseAndRetryFailure();
});

test("kron ui requires its login link, and shows data from disk while Kron isn't running", async () => {
  const dataDir = freshDirectory();
  const kron = createKron({ dataDir });
  await kron.schedule("report", { cron: "0 3 1 1 *" }, noop);
  await kron.start();
  await kron.shutdown();
  const ui = new KronProcess(["ui", "--data-dir", dataDir, "--allow-changes"]);
  const url = new URL((await ui.waitForStdout(/Dashboard: (\S+)\n/)) ?? "");
  await page.goto(url.origin);
  await pageRig.waitForText("Each link works only once.");
  await page.goto(url.href);
  await waitForHeading("Kron isn't running.");
  assert.is(page.url(), `${url.origin}/#/overview`);
  assert.ok(await button("Pause all…").isDisabled());
  await page.reload();
  await link("Timers").click();
  await link("report").waitFor();
  ui.child.kill("SIGINT");
  await ui.exited();
});

test("a server prompts for a token, then opens the requested screen", async () => {
  const rig = new ServerRig();
  try {
    await rig.start();
    const created = await kronAsync([
      "token",
      "create",
      "ada",
      "--role",
      "reader",
      "--json",
      "--data-dir",
      join(rig.directory, "data"),
    ]);
    const { token } = JSON.parse(created.stdout);
    const port = Number(rig.address.split(":")[1]);
    await until(async () => (await send(port, "GET", "/v1/timers", { token })).status === 200, "the token is loaded");
    await page.goto(`http://127.0.0.1:${port}/ui#/processes`);
    await page.getByLabel("Token").fill("wrong");
    await button("Log in").click();
    await pageRig.waitForText("This token is unknown, expired, or revoked.");
    await pageRig.assertAccessible();
    await page.getByLabel("Token").fill(token);
    await button("Log in").click();
    await waitForHeading("Processes");
    await button("Log out").click();
    await waitForHeading("Log in to Kron");
    assert.is(await page.evaluate("localStorage.length"), 0);
  } finally {
    await rig.dispose();
  }
});

browserSuite.run();

async function diagnoseAndRetryFailure(): Promise<void> {
  const importCount = shop.imported.length;
  await open("timeline");
  await page
    .getByRole("list")
    .filter({ has: link("erp-order") })
    .getByRole("link", { name: "stock-import" })
    .waitFor();
  await page.getByRole("link", { name: /^Overview/ }).click();
  const item = page.getByRole("listitem").filter({ hasText: "stock-import failed" });
  await item.getByRole("link", { name: "stock-import failed" }).click();
  await waitForHeading("stock-import@");
  for (const text of ["connect ETIMEDOUT 10.20.0.14:22", "price-sync recovered at 03:15", "connecting to the supplier"])
    await pageRig.waitForText(text);
  await page.goBack();
  await item.getByRole("button", { name: "Retry…" }).click();
  await pageRig.confirm("Retry 1 job");
  await shop.clock.advance("17m");
  assert.equal(shop.imported.slice(importCount), [{ supplier: "nord", mode: "full" }]);
  await page.getByRole("heading", { level: 1 }).click();
  await item.waitFor({ state: "detached" });
}

function open(route: string): Promise<void> {
  return pageRig.open(`${shop.url}#/${route}`);
}

function waitForHeading(name: string): Promise<void> {
  return page.getByRole("heading", { name }).first().waitFor();
}

function waitForBadge(state: string): Promise<void> {
  return page.locator(".badge").getByText(state).waitFor();
}

function waitForTitle(name: string): Promise<void> {
  return page.getByRole("heading", { level: 1, name, exact: true }).waitFor();
}

function button(name: string): Locator {
  return page.getByRole("button", { name, exact: true });
}

function link(name: string): Locator {
  return page.getByRole("link", { name, exact: true });
}

/** Opens a dialog, confirms it, and waits for it to close. */
async function confirm(opener: string, confirmLabel: string): Promise<void> {
  await button(opener).click();
  await button(confirmLabel).click();
  await page.getByRole("dialog").waitFor({ state: "detached" });
}
