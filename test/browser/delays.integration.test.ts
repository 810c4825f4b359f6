/** Every screen gives the engine's reason why something isn't running, in the viewer's zone. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { equal, is, not, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { Client } from "../../src/client.ts";
import { describeDelay } from "../../src/core/views/delay-text.ts";
import type { Delay, KronOptions, RunContext } from "../../src/index.ts";
import { adminToken, ServerRig } from "../client/server-rig.ts";
import { Stores } from "../postgres/stores.ts";
import { createKron, freshDirectory, noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { inBrowser } from "./browser-suite.ts";
import { DashboardApp } from "./dashboard-app.ts";
import type { PageRig } from "./page-rig.ts";

const delaysSuite = suite("why something isn't running, on screen", 240_000);
const stores = new Stores(delaysSuite);
const test = inBrowser(delaysSuite);

const hang = ({ signal }: RunContext): Promise<unknown> => once(signal, "abort");
const inBerlin = new Intl.DateTimeFormat("en-GB", { timeZone: "Europe/Berlin", timeStyle: "short" });

/** Waits for the page to show each of the engine's delays. It may put a day before a time. */
async function expectDelays(rig: PageRig, delays: readonly Delay[] | undefined): Promise<void> {
  ok(delays?.length);
  for (const delay of delays) {
    const text = RegExp.escape(describeDelay(delay, (atMs) => `DAY${inBerlin.format(atMs)}`));
    await rig.waitForText(new RegExp(text.replace("DAY", "(tomorrow )?"), "i"));
  }
}

async function checkApp(rig: PageRig, storage: KronOptions): Promise<void> {
  await using previous = createKron({ dataDir: undefined, ...storage });
  await previous.schedule("report", { every: "1h" }, noop);
  await previous.start();
  await previous.shutdown();

  await using app = new DashboardApp({ ...storage, concurrency: 4 });
  const { kron } = app;
  const media = kron.queue("media", { concurrency: 20 });
  for (const task of ["resize", "encode"]) kron.task(task, { queue: "media" }, hang);
  await app.start();
  await media.pause({ task: "encode", for: "1h", reason: "bad codec" });
  await kron.enqueueMany([1, 2, 3, 4, 5].map((number) => ({ task: "resize", id: `resize:${number}` })));
  await kron.enqueue("encode", null, { id: "video" });
  await until(async () => (await media.status()).running === 4, "the slots are full");

  const { delays } = (await kron.jobs.get("video")) ?? {};
  equal(delays?.slice(1), [{ kind: "concurrency", scope: "process", limit: 4, setBy: "code" }]);
  await rig.open(app.urlOf("job/video"));
  await expectDelays(rig, delays);

  await rig.open(app.urlOf("queue/media"));
  await rig.waitForText("1 task paused");
  await rig.page.getByRole("listitem").filter({ hasText: "Shared slots" }).getByText("4 of 4").waitFor();
  not.match(await rig.page.locator("main").innerText(), "20 slots");

  await rig.open(app.urlOf("overview"));
  await expectDelays(rig, delays?.slice(0, 1));

  await rig.open(app.urlOf("timer/report"));
  await rig.waitForText("No longer in the code");
  not.match(await rig.page.locator("main").innerText(), /Next runs|Run now/i);
  await rig.button("Remove…").click();
  await rig.confirm("Remove timer");
  await rig.waitForText("No timers.");
  is(await kron.timers.get("report"), undefined);
}

test("in a directory", (rig) => checkApp(rig, { dataDir: freshDirectory() }));

test("a server names the worker that it lost, with one verdict on every screen", async (rig) => {
  const server = new ServerRig();
  await server.start();
  const url = `http://${server.address}`;
  const client = new Client(url, { token: adminToken });
  const program = `
    import { Worker } from ${JSON.stringify(import.meta.resolve("../../src/client.js"))};
    const worker = new Worker("${url}", { token: "${adminToken}", id: "mailer", lease: "2s" });
    worker.task("mail", () => undefined);
    await worker.run();`;
  const worker = spawn(process.execPath, ["--input-type=module", "--eval", program], { stdio: "ignore" });
  const queue = client.queue("mail");
  try {
    await rig.page.goto(`${url}/ui#/queues`);
    await rig.page.getByLabel("Token").fill(adminToken);
    await rig.button("Log in").click();
    await until(async () => (await queue.status()).processCount === 1, "the worker has registered");
    worker.kill("SIGKILL");
    await until(async () => (await queue.status()).processCount === 0, "the worker is lost");
    await client.enqueue("mail", null, { id: "welcome" });

    const { delays } = await queue.status();
    equal(delays, [{ kind: "noProcess", task: "mail", lostWorker: "mailer" }]);
    equal((await client.jobs.get("welcome"))?.delays, delays);
    for (const route of ["job/welcome", "queue/mail", "overview"]) {
      await rig.open(`${url}/ui#/${route}`);
      await expectDelays(rig, delays);
    }
    await rig.waitForText("1 queue has no process.");
  } finally {
    worker.kill("SIGKILL");
    await client.close();
    await server.dispose();
  }
});

delaysSuite.skipRest(postgresMissing);

test("on PostgreSQL", (rig) => checkApp(rig, { store: { url: stores.url, schema: "delays", lease: "1h" } }));

delaysSuite.run();
