/** What the dashboard says once an app or a worker has been killed, compared with what the engine knows. */

import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { Client } from "../../src/client.ts";
import { KronProcess, kronAsync } from "../bin/kron-process.ts";
import { adminToken, ServerRig } from "../client/server-rig.ts";
import { NamedApps, stopProcess } from "../support/named-apps.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { inBrowser } from "./browser-suite.ts";

const lossesSuite = suite("the dashboard after a kill", 240_000);
const test = inBrowser(lossesSuite);

test("nothing is healthy or running while the app is down, and its loss isn't dated from the restart", async (rig) => {
  using apps = new NamedApps();
  const dataDir = freshDirectory();
  const flags = ["--data-dir", dataDir];
  const app = await apps.start("shop", { dataDir });
  await kronAsync(["enqueue", "video", '"hang"', ...flags]);

  const ui = new KronProcess(["ui", ...flags]);
  try {
    const link = (await ui.waitForStdout(/Dashboard: (\S+)\n/)) ?? "";
    const { origin } = new URL(link);
    await rig.open(link);
    await rig.open(`${origin}/#/queues`);
    await rig.waitForText("all healthy. 1 job is running.");

    await stopProcess(app, "SIGKILL");
    const killedAtMs = Date.now();
    await rig.waitForText("Kron isn't running.");
    for (const route of ["queues", "queue/video"]) {
      if (route !== "queues") await rig.open(`${origin}/#/${route}`);
      assert.not.match(await rig.page.locator("main").innerText(), /\bhealthy|(is|are) running|slots? in use/i, route);
    }

    await apps.start("shop", { dataDir });
    await rig.open(`${origin}/#/processes`);
    await rig.waitForText("was lost");
    const { lost } = JSON.parse((await kronAsync(["runtime", "status", "--json", ...flags])).stdout).runtime;
    assert.ok(lost[0].atMs <= killedAtMs && killedAtMs <= lost[0].noticedAtMs);
  } finally {
    ui.child.kill("SIGINT");
    await ui.exited();
  }
});

test("on a server, a worker that dies young isn't replaced by the one that started beside it", async (rig) => {
  using apps = new NamedApps();
  const server = new ServerRig();
  await server.start();
  const client = new Client(server.address, { token: adminToken });
  try {
    const options = { url: `http://${server.address}`, token: adminToken, lease: "20s" };
    const first = await apps.start("mailer", options);
    await apps.start("mailer", options);
    await rig.page.goto(`http://${server.address}/ui#/processes`);
    await rig.page.getByLabel("Token").fill(adminToken);
    await rig.button("Log in").click();
    await rig.waitForText("3 processes, all healthy.");

    await stopProcess(first, "SIGKILL");
    await until(async () => (await client.workers()).some(({ state }) => state === "lost"), "its lease has ended");
    await rig.waitForText("3 processes: 2 ready, 1 lost.");
  } finally {
    client.close();
    await server.dispose();
  }
});

lossesSuite.run();
