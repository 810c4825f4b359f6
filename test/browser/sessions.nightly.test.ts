/** Logging in always gets an answer, and a page never passes off old or someone else's data as current. */

import { join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { Worker } from "../../src/client.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { adminToken, ServerRig, silent } from "../client/server-rig.ts";
import { token as clusterToken, startCluster } from "../cluster/server-cluster.ts";
import { send } from "../server/http/http-rig.ts";
import { freshDirectory, noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { inBrowser } from "./browser-suite.ts";
import { DashboardApp } from "./dashboard-app.ts";
import type { PageRig } from "./page-rig.ts";

const sessionsSuite = suite("dashboard sessions", 180_000);
const test = inBrowser(sessionsSuite);

async function createToken(server: ServerRig, name: string, ...flags: readonly string[]): Promise<string> {
  const dataDir = join(server.directory, "data");
  const { token } = JSON.parse(
    (await kronAsync(["token", "create", name, ...flags, "--json", "--data-dir", dataDir])).stdout,
  );
  const port = Number(server.address.split(":")[1]);
  await until(async () => (await send(port, "GET", "/v1/timers", { token })).status !== 401, "the token is loaded");
  return token;
}

async function logIn(rig: PageRig, token: string): Promise<void> {
  await rig.page.getByLabel("Token").fill(token);
  await rig.button("Log in").click();
}

test("a login that fails says why, and a second window follows one that succeeds", async (rig) => {
  const server = new ServerRig();
  try {
    await server.start();
    const workerToken = await createToken(server, "robot", "--role", "worker");
    const acmeToken = await createToken(server, "ada", "--role", "reader", "--tenant", "acme");
    const rootToken = await createToken(server, "root", "--role", "admin");
    const url = `http://${server.address}/ui`;
    await rig.page.goto(`${url}#/queues?tenant=globex`);

    await logIn(rig, "wrong");
    await rig.waitForText("unknown, expired, or revoked");
    await logIn(rig, workerToken);
    await rig.waitForText("This token has the worker role");
    await logIn(rig, acmeToken);
    await rig.waitForText(`You don't have access to tenant "globex"`);
    await rig.link("Go to your own Overview").click();
    await rig.link("Kron acme").waitFor();

    const [second] = await Promise.all([
      rig.page.waitForEvent("popup"),
      rig.page.evaluate(`void window.open("${url}")`),
    ]);
    await second.getByRole("link", { name: "Kron acme" }).waitFor();
    await rig.button("Log out").click();
    await second.getByLabel("Token").waitFor();
    await logIn(rig, rootToken);
    await second.getByRole("button", { name: "Pause all…" }).waitFor();

    await rig.button("Log out").click();
    await rig.page.getByLabel("Token").waitFor();
    await server.stop();
    await logIn(rig, rootToken);
    await rig.waitForText("No response from Kron");
  } finally {
    await server.dispose();
  }
});

test("a tenant gets back from another tenant's link, can't edit a shared queue, and hears that its token is gone", async (rig) => {
  const server = new ServerRig();
  await server.start();
  const worker = new Worker(server.address, { token: adminToken, logger: silent });
  worker.task("mail", noop);
  try {
    await worker.runOnce({ wait: 0 });
    const url = `http://${server.address}/ui`;
    await rig.page.goto(`${url}#/queue/mail`);
    await logIn(rig, await createToken(server, "ada", "--role", "operator", "--tenant", "acme"));
    await rig.button("Pause…").waitFor();
    assert.is(await rig.button("Edit limits…").count(), 0);

    await rig.page.goto(`${url}#/queues?tenant=globex`);
    await rig.page.getByRole("banner").waitFor({ state: "detached" });
    await rig.waitForText(`You don't have access to tenant "globex"`);
    await rig.link("Back to Overview").click();
    await rig.waitForText("Live");

    await kronAsync(["token", "revoke", "ada", "--data-dir", join(server.directory, "data")]);
    await rig.page.getByLabel("Token").waitFor();
    await rig.page.evaluate("dispatchEvent(new Event('online'))");
    await rig.page.waitForLoadState("networkidle");
    await rig.waitForText("unknown, expired, or revoked");
  } finally {
    await worker.shutdown({ drain: 0 });
    await server.dispose();
  }
});

test("a page follows when the app logs someone else in", async (rig) => {
  await using app = new DashboardApp({ dataDir: freshDirectory() });
  await app.start();
  await rig.open(app.urlOf("timers?tenant=acme"));
  await rig.button("Pause all…").waitFor();

  app.access = { role: "reader", tenant: "acme" };
  await rig.link("Kron acme").waitFor();
  assert.is(await rig.button("Pause all…").count(), 0);
});

test("without a leader, nothing says healthy or live, and nothing can be changed", async (rig) => {
  const nodes = await startCluster();
  const [survivor, ...others] = nodes;
  assert.ok(survivor);
  const worker = new Worker(survivor.url, { token: clusterToken, logger: silent });
  worker.task("mail", noop);

  try {
    void worker.run();
    await rig.page.goto(`${survivor.url}/ui#/queues`);
    await logIn(rig, clusterToken);
    await rig.waitForText("1 queue, healthy.");

    await Promise.all(others.map((node) => node.kill()));
    await rig.waitForText("No leader.");
    for (const route of ["queues", "queue/mail", "overview", "processes"]) {
      if (route !== "queues") await rig.open(`${survivor.url}/ui#/${route}`);
      assert.not.match(await rig.page.locator("body").innerText(), /\bhealthy|\bLive\b|No issues/i, route);
    }
    assert.ok(await rig.button("Pause all…").isDisabled());
  } finally {
    await worker.shutdown({ drain: 0 });
    await Promise.all(nodes.map((node) => node.kill()));
  }
});

sessionsSuite.run();
