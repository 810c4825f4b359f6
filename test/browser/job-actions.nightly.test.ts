/** Acts on jobs in Chromium while another operator, or the network, gets in the way, and compares the screen with the engine. */

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import type { Browser } from "playwright-core";
import { equal, is, match, ok } from "uvu/assert";
import { chromiumPath, startChromium } from "../../scripts/harness/chromium.ts";
import { until } from "../../scripts/harness/deadline.ts";
import { NonRetriableError, type RunContext } from "../../src/index.ts";
import { dashboard } from "../../src/ui.ts";
import { deploy, type Mode, skipReasonOf } from "../support/modes.ts";
import { untilWaiting } from "../support/refund-task.ts";
import { suite } from "../support/suite.ts";
import { PageRig } from "./page-rig.ts";

const test = suite("actions on the dashboard", 240_000);
test.skipRest(chromiumPath === undefined ? "Chromium is not installed" : undefined);

let browser: Browser | undefined;
test.after(() => browser?.close());

/** Serves the dashboard to an operator of `tenant`. An order can't ship to "nowhere", and `charges` has each charge's payload. */
async function openShop(mode: Mode = "embedded", tenant?: string) {
  const deployment = await deploy(mode);
  const { kron } = deployment;
  const charges: unknown[] = [];
  const fail = (message: string) => Promise.reject(new NonRetriableError(message));
  kron.task("order", async ({ payload, step, waitFor }: RunContext) => {
    await step("charge", () => void charges.push(payload));
    await step("ship", () => (payload === "nowhere" ? fail("No such address") : undefined));
    if ((await waitFor("delivered", { timeout: "1d" })) === undefined) await waitFor("found", { timeout: "1d" });
  });
  const broken = kron.task("broken", ({ payload }: RunContext) => fail(payload === "slow" ? "timeout" : "Broken"));
  kron.task("parent", async ({ payload, invokeMany, step }: RunContext) => {
    await invokeMany("parts", broken, [{ payload: 1 }, { payload: 2 }, { payload: 3 }]);
    if (payload === "reports") await step("report", () => undefined);
    throw new NonRetriableError("Some parts failed");
  });

  const server = createServer(
    dashboard(kron, { authorize: () => ({ role: "operator", ...(tenant && { tenant }) }) }),
  ).listen(0, "127.0.0.1");
  await once(server, "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/#/`;
  browser ??= await startChromium();
  const rigs: PageRig[] = [];
  const api = tenant === undefined ? kron : kron.tenant(tenant);

  return {
    ...{ kron, charges, jobs: api.jobs },
    async open(path: string): Promise<PageRig> {
      const rig = await PageRig.create(browser as Browser);
      rigs.push(rig);
      await rig.open(url + path);
      return rig;
    },
    async addDead(
      task: string,
      ids: readonly string[],
      options: { payload?: unknown; group?: string; cost?: number } = {},
    ) {
      await api.enqueueMany(ids.map((id) => ({ task, id, ...options })));
      for (const id of ids) is((await api.jobs.finished(id)).state, "dead");
    },
    async [Symbol.asyncDispose](): Promise<void> {
      for (const { page } of rigs) await page.close();
      server.closeAllConnections();
      await server[Symbol.asyncDispose]();
      await deployment.close();
      equal(
        rigs.flatMap(({ errors }) => errors),
        [],
      );
    },
  };
}

async function startEdit(rig: PageRig, payload: string): Promise<void> {
  await rig.button("Edit payload and run…").click();
  await rig.page.getByLabel("Payload (JSON)").fill(JSON.stringify(payload));
  await rig.page.getByLabel("Step", { exact: true }).selectOption("charge");
}

async function refusalOf(rig: PageRig, label: string): Promise<string> {
  await rig.button(label).click();
  return rig.page.getByRole("dialog").getByRole("alert").innerText();
}

const idsOf = (prefix: string, count: number): string[] => Array.from({ length: count }, (_, n) => `${prefix}${n}`);

for (const mode of ["embedded", "postgres follower", "cluster follower"] as const) {
  if (skipReasonOf(mode) !== undefined) continue;

  test(`${mode}: an edit that was left open doesn't undo another operator's repair`, async () => {
    await using shop = await openShop(mode, "acme");
    await shop.addDead("order", ["a"], { payload: "nowhere" });
    const [slow, quick] = [await shop.open("job/a"), await shop.open("job/a")];
    await startEdit(slow, "Paris");
    await startEdit(quick, "Rome");
    await quick.confirm("Run");
    await untilWaiting(shop.jobs, "a");

    match(await refusalOf(slow, "Run"), "This job is no longer dead");
    equal([(await shop.jobs.get("a"))?.payload, shop.charges], ["Rome", ["nowhere", "Rome"]]);
  });
}

test("a cut network leaves an edit undone or whole, and sending it again charges once", async () => {
  await using shop = await openShop();
  await shop.addDead("order", ["a"], { payload: "nowhere" });
  const rig = await shop.open("job/a");
  await startEdit(rig, "Rome");

  await rig.page.route(/call=job\.update/, (route) => route.abort());
  match(await refusalOf(rig, "Run"), "No response");
  await rig.page.unrouteAll();
  const { state, payload, steps } = (await shop.jobs.get("a")) ?? {};
  equal([state, payload, steps], ["dead", "nowhere", ["charge"]]);

  await rig.page.route(/call=job\.update/, (route) => route.fetch().then(() => route.abort()), { times: 1 });
  await rig.confirm("Run");
  await rig.page.getByRole("dialog").waitFor({ state: "detached" });
  await untilWaiting(shop.jobs, "a");
  await rig.button("Send signal…").waitFor();
  equal(shop.charges, ["nowhere", "Rome"]);
});

test("a retry and a signal say why they're refused", async () => {
  await using shop = await openShop();
  await shop.addDead("order", ["a"], { payload: "nowhere" });
  const rig = await shop.open("job/a");
  await rig.button("Retry…").click();
  await shop.jobs.dismiss("a");
  match(await refusalOf(rig, "Retry job"), "no longer dead");

  await shop.kron.enqueue("order", "Rome", { id: "b" });
  await untilWaiting(shop.jobs, "b");
  const other = await shop.open("job/b");
  await other.button("Send signal…").click();
  await shop.jobs.promote("b");
  await until(async () => (await shop.jobs.get("b"))?.waitingFor?.name === "found", "the second wait");
  match(await refusalOf(other, "Send signal"), "The wait has already timed out");
  is(
    (await shop.jobs.steps("b")).steps.some(({ kind }) => kind === "signal"),
    false,
  );
});

test("Edit starts from the current payload, even while an earlier run is shown, and keeps a null", async () => {
  await using shop = await openShop();
  await shop.addDead("broken", ["a"], { payload: "first", cost: 5 });
  await shop.jobs.update("a", { payload: null, cost: 5 });
  await shop.jobs.retry("a");
  await shop.jobs.finished("a");

  const rig = await shop.open("job/a");
  await rig.link("View run").click();
  await rig.waitForText('"first"');
  await rig.button("Edit payload and run…").click();
  is(await rig.page.getByLabel("Payload (JSON)").inputValue(), "null");
  await rig.confirm("Run");
  await shop.jobs.finished("a");
  is((await shop.jobs.get("a"))?.payload, null);
});

test("Failures retries the jobs that it counted, and then has nothing left, even in a paused queue", async () => {
  await using shop = await openShop();
  await shop.addDead("broken", idsOf("old", 3));
  const rig = await shop.open("failures");
  await rig.button("Retry 3 jobs…").click();
  await shop.addDead("broken", idsOf("new", 4));
  await shop.kron.queue("broken").pause();
  await rig.waitForText("Retry 7 jobs…");
  await rig.confirm("Retry 3 jobs");
  equal((await shop.jobs.list({ state: "waiting" })).items.map(({ id }) => id).sort(), idsOf("old", 3));

  await rig.button("Retry 4 jobs…").click();
  await rig.confirm("Retry 4 jobs");
  await rig.waitForText("Nothing left to retry.");
  is(await rig.page.getByRole("button", { name: /^Retry/ }).count(), 0);
});

test("an invalid filter leaves nothing to select, and unticking one of all keeps the rest", async () => {
  await using shop = await openShop();
  const group = 'Bob\'s "best" shop';
  await shop.addDead("broken", idsOf("a", 60), { payload: "slow", group });
  await shop.addDead("broken", ["other"]);
  const rig = await shop.open("job/a0");
  const { page } = rig;
  await rig.link(group).click();
  await page.getByLabel("Select this page").check();
  const filter = await page.getByLabel("Filter jobs").inputValue();
  await page.getByLabel("Filter jobs").fill("error:timeout group: globex");
  await page.getByRole("alert").waitFor();
  is(
    await page
      .getByRole("checkbox")
      .or(page.getByText(/Select all|selected/))
      .count(),
    0,
  );

  await page.getByLabel("Filter jobs").fill(filter);
  await page.getByLabel("Select this page").check();
  await rig.button("Select all 60 matching").click();
  const box = page.getByRole("checkbox").nth(1);
  const spared = String(await box.getAttribute("aria-label")).replace("Select ", "");
  await box.uncheck();
  await rig.button("Dismiss…").click();
  await rig.confirm("Dismiss 59 jobs");
  equal((await shop.jobs.list({ state: "dead" })).items.map(({ id }) => id).sort(), [spared, "other"]);
});

test("Move to front gives the engine's reason in an ordered queue, and for a timer's job", async () => {
  await using shop = await openShop();
  const { kron } = shop;
  kron.task("sync", { ordered: true }, () => undefined);
  await kron.pauseAll();
  await kron.enqueueMany(idsOf("s", 2).map((id) => ({ task: "sync", id, group: "acme" })));
  await kron.schedule("nightly", { task: "broken", every: "1d" });
  await kron.timers.trigger("nightly");

  const rig = await shop.open("job/s1");
  await rig.button("Move to front").click();
  await rig.waitForText(/Nothing changed.*its queue is ordered/);
  is((await shop.jobs.get("s1"))?.priority, 0);

  const list = await shop.open("queue/broken?state=waiting");
  await list.page.getByLabel("Select this page").check();
  await list.button("Move to front…").click();
  await list.waitForText('change its timer, "nightly", instead');
});

test("Cancel says how many dependents will die", async () => {
  await using shop = await openShop();
  await shop.kron.enqueueMany([
    { task: "order", id: "a", after: "1h" },
    { task: "order", id: "b", dependsOn: ["a"] },
    { task: "order", id: "c", dependsOn: ["b"] },
  ]);
  const rig = await shop.open("job/a");
  await rig.button("Cancel job…").click();
  await rig.waitForText("2 other jobs depend on it, and will die without running.");
  await rig.confirm("Cancel job");
  await shop.jobs.finished("c");
  is(await shop.jobs.count({ state: "dead" }), 2);
});

test("Resume says which children it retries, and has no default if it can't help", async () => {
  await using shop = await openShop();
  const id = "0b9c3f0e-7d5a-4c1e-9f43-2a6d8e1b7c55";
  await shop.addDead("parent", [id]);
  const rig = await shop.open(`job/${id}`);
  await rig.button("Retry…").click();
  await rig.waitForText('Retries 3 failed children of "parts".');

  const list = await shop.open("queue/broken?state=dead");
  for (const tail of await list.page.locator(".job-id > :last-child").all()) {
    const [own, cell] = [await tail.boundingBox(), await tail.locator("xpath=ancestor::td").boundingBox()];
    ok(own && cell && own.x + own.width <= cell.x + cell.width, "the end of a child's ID is visible");
  }

  await shop.jobs.dismissMany({ task: "broken" });
  await shop.addDead("parent", ["settled"], { payload: "reports" });
  for (const [parent, warning] of [
    [id, "Resuming won't run 3 failed children"],
    ["settled", "already acted on the failed children"],
  ] as const) {
    const { page } = await shop.open(`job/${parent}`);
    await page.getByRole("button", { name: "Retry…" }).click();
    await page.getByText(warning).waitFor();
    is(
      await page
        .getByRole("radio", { checked: true })
        .or(page.getByText(/^Retries/))
        .count(),
      0,
    );
  }
});

test("a job that completed after a failed attempt shows its result first", async () => {
  await using shop = await openShop();
  shop.kron.task("flaky", { retry: { base: 1 } }, ({ attempt }) =>
    attempt === 1 ? Promise.reject(new Error("Oops")) : "fine",
  );
  await shop.kron.enqueue("flaky", null, { id: "a" });
  await shop.jobs.finished("a");

  const rig = await shop.open("job/a");
  const headings = await rig.page.locator(".columns > :first-child h2").allInnerTexts();
  equal([headings[0], headings.at(-1)], ["Result", "Earlier errors"]);
});

test.run();
