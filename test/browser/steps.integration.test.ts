/** Checks a waiting job's page in Chromium. */

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { equal, is } from "uvu/assert";
import { chromiumPath, startChromium } from "../../scripts/harness/chromium.ts";
import { type DashboardAccess, dashboard } from "../../src/ui.ts";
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

test.run();
