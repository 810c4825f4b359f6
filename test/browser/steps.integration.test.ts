/** Checks the pages of jobs with steps in Chromium. */

import { EventEmitter, once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { equal, is, match } from "uvu/assert";
import { chromiumPath, startChromium } from "../../scripts/harness/chromium.ts";
import { NonRetriableError, type RunContext } from "../../src/index.ts";
import { type DashboardAccess, dashboard } from "../../src/ui.ts";
import { addLateStep } from "../handler/steps/order-handler.ts";
import { defineAlbum } from "../support/album-task.ts";
import { defineRefund, untilWaiting } from "../support/refund-task.ts";
import { createKron, freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { PageRig } from "./page-rig.ts";

const test = suite("steps on the dashboard", 120_000);
test.skipRest(chromiumPath === undefined ? "Chromium is not installed" : undefined);

test("only an operator of a job's tenant can send its signal, and Run now warns of the timeout", async () => {
  await using kron = createKron({ dataDir: freshDirectory() });
  defineRefund(kron);
  await kron.start();
  const acme = kron.tenant("acme");
  for (const id of ["a", "b"]) {
    await acme.enqueueMany([{ task: "refund", id }]);
    await untilWaiting(acme.jobs, id);
  }

  let access: DashboardAccess = { role: "reader", tenant: "acme" };
  const authorize = ({ headers }: { headers: Record<string, unknown> }): DashboardAccess =>
    headers["x-access"] === undefined ? access : JSON.parse(String(headers["x-access"]));
  await using server = createServer(dashboard(kron, { authorize })).listen(0, "127.0.0.1");
  await once(server, "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/#/job`;
  await using browser = await startChromium();
  const rig = await PageRig.create(browser);
  const { page } = rig;

  await rig.open(`${url}/a`);
  equal(await page.getByRole("list", { name: "Steps" }).locator("bdi").allInnerTexts(), ["ask", "approval"]);
  is(await rig.button("Send signal…").count(), 0);

  access = { role: "operator", tenant: "acme" };
  await page.reload();
  await rig.button("Send signal…").waitFor();
  await rig.assertUsable();
  await rig.button("Send signal…").click();
  await page.getByLabel("Value (JSON)").fill('{"by":"ada"}');
  const [request] = await Promise.all([page.waitForRequest(/job\.signal/), rig.confirm("Send signal")]);
  equal((await acme.jobs.finished("a")).result, { by: "ada" });

  for (const [other, code] of [
    [{ role: "reader", tenant: "acme" }, "KRON_FORBIDDEN"],
    [{ role: "operator", tenant: "globex" }, "KRON_JOB_NOT_FOUND"],
  ]) {
    const headers = { ...request.headers(), "x-access": JSON.stringify(other) };
    const response = await page.request.post(request.url(), { headers, data: { id: "b", name: "approval" } });
    is((await response.json()).error.code, code);
  }

  await rig.open(`${url}/b`);
  await rig.button("Run now…").click();
  await rig.confirm("Time out and run");
  is((await acme.jobs.finished("b")).result, "expired");
  equal(rig.errors, []);
});

test("a parent links to its failed children, and a child to its parent, without which it needs Retry anyway", async () => {
  await using shop = await openShop();
  const { rig, kron } = shop;
  const { page } = rig;
  const { failedId, finish } = await defineAlbum(kron)("summer album");

  await shop.open("job/summer album");
  equal(await shop.timeline(), ["resize 2 of 3 children finished, 1 failed"]);
  is(await page.getByText(/until|Run now/).count(), 0);
  await rig.assertUsable();
  await rig.button("resize").click();
  await rig.link("#1 dead").click();
  match(String(await rig.link("summer album").getAttribute("href")), /^#\/job\/summer%20album$/);

  await finish();
  await rig.button("Retry…").click();
  await rig.link("View the parent").waitFor();
  is(await rig.button("Retry job").isDisabled(), true);
  await page.getByRole("radio", { name: "Retry anyway" }).check();
  await rig.confirm("Retry job");
  is((await kron.jobs.finished(failedId)).result, "resized");
  equal(rig.errors, []);
});

test("Retry says what it skips, and resumes, goes back to a step, or starts over", async () => {
  await using shop = await openShop();
  const { rig, calls } = shop;
  const { page } = rig;
  await shop.addDeadOrder("a");

  await shop.open("job/a");
  await rig.waitForText('In step "ship".');
  const failed = "ship Failed: No such address";
  equal(await shop.timeline(), ["reserve Completed", "charge Completed", failed]);

  for (const [choice, text, expected] of [
    ["Resume", 'Skips "reserve" and "charge".', ["ship"]],
    ["From a step", 'Skips "reserve". Runs "charge" again', ["charge", "ship"]],
    ["Start over", "Runs every step again", ["reserve", "charge", "ship"]],
  ] as const) {
    calls.length = 0;
    await rig.button("Retry…").click();
    is(await page.getByRole("radio", { name: "Resume" }).isChecked(), true);
    if (choice === "From a step") await page.getByLabel("Step", { exact: true }).selectOption("charge");
    else await page.getByRole("radio", { name: choice }).check();
    await rig.waitForText(text);
    if (choice === "From a step") await rig.assertUsable();

    await rig.confirm("Retry job");
    await shop.kron.jobs.finished("a");
    equal(calls, expected);
    await page.reload();
    if (choice === "From a step")
      equal((await shop.timeline()).slice(-3), ["charge Restarted from here", "charge Completed", failed]);
  }
  equal((await shop.timeline()).slice(-4), ["All steps Started over", "reserve Completed", "charge Completed", failed]);

  await shop.open("queue/order?state=dead");
  await rig.waitForText('Step "ship": No such address');
  equal(rig.errors, []);
});

test("an edit has to say where to start, and only an operator of the job's tenant can make it", async () => {
  await using shop = await openShop();
  const { rig, calls } = shop;
  const { page } = rig;
  await shop.addDeadOrder("a");
  await shop.addDeadOrder("b");
  calls.length = 0;

  await shop.open("job/a");
  await rig.button("Edit payload and run…").click();
  await page.getByLabel("Payload (JSON)").fill('{"address":"1 Main St"}');
  is(await rig.button("Run").getAttribute("aria-disabled"), "true");
  await page.getByLabel("Step", { exact: true }).selectOption("reserve");
  await rig.assertUsable();
  const [request] = await Promise.all([page.waitForRequest(/job\.update/), rig.confirm("Run")]);
  is((await shop.kron.jobs.finished("a")).result, "1 Main St");
  equal(calls, ["reserve", "charge", "ship"]);

  const edit = { ...request.postDataJSON(), id: "b", requestId: undefined };
  const retry = { action: "retry", ids: ["b"], startOver: true };
  for (const [call, access, data, code] of [
    ["job.update", { role: "reader" }, edit, "KRON_FORBIDDEN"],
    ["job.change", { role: "reader" }, retry, "KRON_FORBIDDEN"],
    ["job.update", { role: "operator", tenant: "globex" }, edit, "KRON_JOB_NOT_FOUND"],
    ["job.update", { role: "operator" }, { id: "b", options: { payload: {}, startOver: true } }, "KRON_OPTION_INVALID"],
  ] as const) {
    const headers = { ...request.headers(), "x-access": JSON.stringify(access) };
    const response = await page.request.post(request.url().replace("job.update", call), { headers, data });
    is((await response.json()).error.code, code);
  }
  equal((await shop.kron.jobs.get("b"))?.steps, ["reserve", "charge"]);

  // An edit that wasn't followed by a retry isn't in the history.
  await shop.kron.jobs.update("b", { payload: { address: "2 Main St" } }, { from: "charge" });
  await shop.open("job/b");
  await rig.button("Retry…").click();
  await page.getByText('Skips "reserve".', { exact: true }).waitFor();
  equal(rig.errors, []);
});

test("a bulk retry skips a job that would only replay a failure, and links to the retry that works", async () => {
  await using shop = await openShop();
  const { rig, calls } = shop;
  const { page } = rig;
  await shop.addDeadOrder("a");
  await shop.addDeadOrder("b");
  await shop.addDeadOrder("refunded", { refunds: true });

  await shop.open("queue/order?state=dead");
  await page.getByLabel("Select this page").check();
  await rig.button("Retry…").click();
  await rig.waitForText("Skips 1 job, because it would only replay");
  await rig.assertUsable();
  const href = await page.getByRole("dialog").getByRole("link", { name: "refunded" }).getAttribute("href");
  await rig.confirm("Retry 2 jobs");
  match(await page.locator(".result:focus").innerText(), "Queued 2 jobs. Skipped 1 job");
  await Promise.all(["a", "b"].map((id) => shop.kron.jobs.finished(id)));

  calls.length = 0;
  await shop.open(String(href).replace(/^.*#\//, ""));
  await rig.button("Retry…").click();
  await rig.waitForText('already handled the failure of "ship"');
  is(await page.getByRole("radio", { name: "Resume" }).count(), 0);
  await page.getByRole("radio", { name: "From a step" }).check();
  is(await rig.button("Retry job").getAttribute("aria-disabled"), "true");
  await page.getByLabel("Step", { exact: true }).selectOption("charge");
  await rig.confirm("Retry job");
  await shop.kron.jobs.finished("refunded");
  equal(calls, ["charge", "ship", "refund"]);
  equal(rig.errors, []);
});

test("a held job says why and what to do, until its code does that", async () => {
  await using shop = await openShop();
  const { kron, rig } = shop;
  let release = 1;
  kron.task("plan", async ({ step, sleep, isPast }) => {
    if (release === 2 || (release === 3 && !isPast("reserve"))) await step("reserve", () => undefined);
    await sleep("nap", "1h");
  });
  await kron.enqueue("plan", null, { id: "a" });
  await untilWaiting(kron.jobs, "a");
  release = 2;
  await kron.jobs.promote("a");

  await shop.open("job/a");
  await rig.waitForText('Held at "reserve"');
  await rig.waitForText(String((await kron.jobs.get("a"))?.hold?.message));
  await shop.open("queue/plan?state=scheduled");
  await rig.waitForText('Held at "reserve"');

  release = 3;
  await shop.open("job/a");
  await rig.button("Check again").click();
  is((await kron.jobs.finished("a")).state, "completed");
  await rig.waitForText(/Completed at/);
  is(await rig.page.getByText("Held").count(), 0);
});

test("a held job can be released", async () => {
  await using shop = await openShop();
  const { kron, rig } = shop;
  await kron.task("late", addLateStep).enqueue(null, { id: "a" });

  await shop.open("job/a");
  await rig.waitForText('Held at "added"');
  await rig.button("Release…").click();
  await rig.confirm("Release job");
  is((await kron.jobs.finished("a")).state, "completed");
  equal(rig.errors, []);
});

test("the waterfall shows what jobs.steps does, live and finished, with results as text", async () => {
  await using shop = await openShop();
  const { kron, rig } = shop;
  const { page } = rig;
  const markup = "<img src=x onerror=alert(1)>\nSecond line";
  const model = new EventEmitter();
  const options = { keepStepResults: true, retry: { base: 1 } };
  kron.task(
    "agent",
    options,
    async ({ cursor: turn = 1, attempt, step, sleep, nextRound }: RunContext<unknown, number>) => {
      if (turn === 2) return step("answer", async () => (await once(model, "answer"))[0]);
      await step("search", () => (attempt === 1 ? Promise.reject(new Error("429")) : { hits: 3 }));
      await sleep("nap", "30d");
      return nextRound(2);
    },
  );
  await kron.enqueue("agent", null, { id: "a" });
  await untilWaiting(kron.jobs, "a");
  await kron.jobs.promote("a");

  await shop.open("job/a");
  await rig.waitForText(/^Running$/);
  equal(await shop.timeline(), ["search Completed on try 2", "nap Slept", "answer Running"]);
  equal(await page.locator(".round").allInnerTexts(), ["Round 1", "Round 2"]);
  await rig.button("search").click();
  await rig.waitForText("Error: 429");

  await rig.button("answer").click();
  model.emit("answer", markup);
  await page.locator(".step-details pre").nth(1).waitFor();
  const { steps } = await kron.jobs.steps("a");
  equal(await page.locator(".step-details pre").allInnerTexts(), [JSON.stringify(steps[0]?.result, null, 2), markup]);
  is(await page.locator("main img").count(), 0);
  await rig.assertUsable();
  equal(rig.errors, []);
});

test("thousands of steps fold into groups, and the one with a problem can be found", async () => {
  await using shop = await openShop();
  const { kron, rig } = shop;
  const { page } = rig;
  kron.task("import", async ({ step }) => {
    const row = (n: number) =>
      step(`row-${n}`, () => (n === 1_234 ? Promise.reject(new NonRetriableError("Bad row")) : n));
    await Promise.allSettled(Array.from({ length: 3_000 }, (_, n) => row(n)));
    await step("report", () => undefined);
  });
  await kron.enqueue("import", null, { id: "a" });
  await kron.jobs.finished("a");

  await shop.open("job/a");
  is(await page.locator(".step").count(), 13);
  await rig.button("Steps 1–250").click();
  await rig.button("Steps 11–20").click();
  is(await page.locator(".step:not(.group)").count(), 10);
  await rig.assertUsable();

  await rig.button("Problems").click();
  equal(await shop.timeline(), ["row-1234 Failed: Bad row"]);
  await rig.button("All").click();
  await page.getByLabel("Find a step").fill("row-2999");
  equal(await shop.timeline(), ["row-2999 Completed"]);
  equal(rig.errors, []);
});

interface Order {
  readonly address?: string;
  readonly refunds?: boolean;
}

/** Serves a shop whose orders can't ship without an address. `calls` lists the steps that have run. */
async function openShop() {
  const kron = createKron({ dataDir: freshDirectory() });
  const calls: string[] = [];
  kron.task("order", { retry: false }, async ({ payload, step }: RunContext<Order>) => {
    const record = (name: string): void => void calls.push(name);
    const address = await step("reserve", () => {
      record("reserve");
      return payload.address;
    });
    await step("charge", () => record("charge"));

    try {
      await step("ship", () => {
        record("ship");
        if (address === undefined) throw new NonRetriableError("No such address");
      });
    } catch (error) {
      if (payload.refunds) await step("refund", () => record("refund"));
      throw error;
    }
    return address;
  });
  await kron.start();

  const authorize = ({ headers }: { headers: Record<string, unknown> }): DashboardAccess =>
    JSON.parse(String(headers["x-access"] ?? '{"role":"operator"}'));
  const server = createServer(dashboard(kron, { authorize })).listen(0, "127.0.0.1");
  await once(server, "listening");
  const browser = await startChromium();
  const rig = await PageRig.create(browser);

  return {
    kron,
    rig,
    calls,
    open: (path: string) => rig.open(`http://127.0.0.1:${(server.address() as AddressInfo).port}/#/${path}`),
    async addDeadOrder(id: string, order: Order = {}): Promise<void> {
      await kron.enqueue("order", order, { id });
      is((await kron.jobs.finished(id)).state, "dead");
    },
    async timeline(): Promise<string[]> {
      const list = rig.page.getByRole("list", { name: "Steps" });
      await list.waitFor();
      const texts = await list.locator(".outcome").allTextContents();
      return (await list.locator("bdi").allInnerTexts()).map((name, index) => `${name} ${texts[index]}`);
    },
    async [Symbol.asyncDispose](): Promise<void> {
      for (const resource of [browser, server, kron]) await resource[Symbol.asyncDispose]();
    },
  };
}

test.run();
