/** Two named operators act on the same jobs in Chromium, and the screen is compared with the engine. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import type { Browser } from "playwright-core";
import { chromiumPath, startChromium } from "../../scripts/harness/chromium.ts";
import { NonRetriableError, type RunContext } from "../../src/index.ts";
import { dashboard } from "../../src/ui.ts";
import { deploy, type Mode, skipReasonOf } from "../support/modes.ts";
import { untilWaiting } from "../support/refund-task.ts";
import { suite } from "../support/suite.ts";
import { PageRig } from "./page-rig.ts";

const test = suite("two operators", 240_000);
const chromiumMissing = chromiumPath === undefined ? "Chromium is not installed" : undefined;

let browser: Browser | undefined;
test.after(() => browser?.close());

async function openShop(mode: Mode) {
  const { kron, close } = await deploy(mode);
  const servers = ["ada", "bob"].map((name) =>
    createServer(dashboard(kron, { authorize: () => ({ name, role: "operator" }) })).listen(0, "127.0.0.1"),
  );
  await Promise.all(servers.map((server) => once(server, "listening")));
  browser ??= await startChromium();
  const [ada, bob] = [await PageRig.create(browser), await PageRig.create(browser)];
  const ports = servers.map((server) => (server.address() as AddressInfo).port);
  const urlOf = (rig: PageRig) => `http://127.0.0.1:${ports[rig === ada ? 0 : 1]}/#/`;

  return {
    ...{ kron, ada, bob },
    open: (rig: PageRig, path: string) => rig.open(urlOf(rig) + path),
    async [Symbol.asyncDispose](): Promise<void> {
      for (const { page } of [ada, bob]) await page.close();
      for (const server of servers) server.close().closeAllConnections();
      await close();
      assert.deepEqual([...ada.errors, ...bob.errors], []);
    },
  };
}

for (const mode of ["server", "postgres follower"] as const) {
  test.skipRest(chromiumMissing ?? skipReasonOf(mode));

  test(`${mode}: a timer's dead job is repaired once, and says by whom`, async () => {
    await using shop = await openShop(mode);
    const { kron, ada, bob } = shop;
    const effects: unknown[] = [];
    const order = kron.task("order", async ({ payload, step, waitFor }: RunContext) => {
      await step("charge", () => void effects.push("charge"));
      await step("label", () => (payload === "nowhere" ? Promise.reject(new NonRetriableError("No address")) : 1));
      const approval = await waitFor("approval", { timeout: "1d" });
      await step("ship", () => void effects.push(payload, approval));
    });
    await order.schedule("yearly", { cron: "0 0 1 1 *", payload: "nowhere" });

    // The run is created, but the response is lost.
    await shop.open(ada, "timer/yearly");
    await ada.page.route(/call=timer\.trigger/, (route) => route.fetch().then(() => route.abort()), { times: 1 });
    await ada.button("Run now").click();
    await ada.waitForText(/Failed .*No address/);
    const { items } = await order.jobs.list();
    const id = items[0]?.id as string;
    assert.strictEqual(items.length, 1);

    for (const rig of [ada, bob]) {
      await shop.open(rig, `job/${encodeURIComponent(id)}`);
      await rig.button("Edit payload and run…").click();
      await rig.page.getByLabel("Payload (JSON)").fill(rig === ada ? '"Paris"' : '"Rome"');
      await rig.page.getByLabel("Step", { exact: true }).selectOption("label");
    }
    await ada.confirm("Run");
    await bob.button("Run").click();
    await bob.waitForText(/This job is no longer dead.*Retried by .?ada/);
    assert.strictEqual(await bob.button("Run").getAttribute("aria-disabled"), "true");
    await bob.page.keyboard.press("Escape");

    await untilWaiting(kron.jobs, id);
    await bob.button("Send signal…").click();
    await bob.page.getByLabel("Value (JSON)").fill("1234567890123456789.0");
    await bob.button("Send signal").click();
    await bob.page.getByRole("alert").getByText("$int64").waitFor();
    await bob.page.getByLabel("Value (JSON)").fill('{"$int64":"1234567890123456789"}');
    await bob.confirm("Send signal");

    await kron.jobs.finished(id);
    assert.deepEqual(effects, ["charge", "Paris", 1_234_567_890_123_456_789n]);
    assert.deepEqual(
      (await kron.jobs.get(id))?.changes?.map(({ action, by }) => `${action} ${by}`),
      ["edited ada", "retried ada", "signaled bob"],
    );
    for (const text of [/Edited by .?ada.?: payload/, /Retried by .?ada/, /Signaled by .?bob/])
      await ada.waitForText(text);
  });
}

test.run();
