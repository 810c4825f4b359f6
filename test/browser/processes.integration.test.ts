/** The Processes screen in Chromium, while real processes die. */

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { equal } from "uvu/assert";
import { chromiumPath, startChromium } from "../../scripts/harness/chromium.ts";
import { until } from "../../scripts/harness/deadline.ts";
import { internalsOf } from "../../src/app/kron-internals.ts";
import { dashboard } from "../../src/ui.ts";
import { NamedApps, stopProcess } from "../support/named-apps.ts";
import { createKron, freshDirectory } from "../support/runtimes.ts";
import { startSharing } from "../support/share-directory.ts";
import { suite } from "../support/suite.ts";
import { PageRig } from "./page-rig.ts";

const test = suite("the Processes screen", 240_000);

test.skipRest(chromiumPath === undefined ? "Chromium is not installed" : undefined);

test("shows what the engine knows about each process, or that it doesn't know", async () => {
  using apps = new NamedApps();
  const dataDir = freshDirectory();
  const first = await apps.start("first", { dataDir });
  await using kron = createKron({ dataDir, runQueues: ["mail"] });
  for (const task of ["mail", "video"]) kron.task(task, () => undefined);
  await startSharing(kron);
  await kron.enqueue("mail");

  const server = createServer(dashboard(kron, { authorize: () => "operator" })).listen(0, "127.0.0.1");
  const [browser] = await Promise.all([startChromium(), once(server, "listening")]);
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  try {
    const rig = await PageRig.create(browser);
    rig.page.setDefaultTimeout(45_000);
    const shown = async (): Promise<string[]> => {
      const rows = await rig.page.getByRole("table", { name: "Processes" }).locator("tbody tr").allInnerTexts();
      return rows.map((row) => `${/\S+ on \S+/.exec(row)} ${/ready|lost|unresponsive|unknown/.exec(row)}`);
    };
    const expectScreen = async (summary: string): Promise<void> => {
      await rig.waitForText(summary);
      const { processes } = await internalsOf(kron).execute("process.list", {}, null);
      const expected = processes.map(({ name, state }) => `${name} ${state}`).sort();
      await until(async () => `${(await shown()).sort()}` === `${expected}`, `the rows are ${expected}`);
    };

    await rig.open(`${origin}/#/processes`);
    await expectScreen("2 processes, all healthy.");

    await stopProcess(first, "SIGKILL");
    await expectScreen("2 processes: 1 ready, 1 lost. No process runs queue video.");
    await rig.assertUsable();

    const second = await apps.start("second", { dataDir });
    await expectScreen("3 processes: 2 ready, 1 lost.");
    await rig.page.getByRole("row", { name: "first" }).hover();
    second.kill("SIGSTOP");
    await expectScreen("3 processes: 1 ready, 2 lost.");

    await rig.open(`${origin}/#/overview`);
    for (const name of ["first", "second"]) await rig.waitForText(new RegExp(`${name} on .* was lost`));

    await rig.open(`${origin}/#/processes`);
    server.close().closeAllConnections();
    await rig.waitForText("Status unknown.");
    equal(
      (await shown()).filter((row) => row.endsWith("ready")),
      [],
    );
    equal(rig.errors, []);
  } finally {
    await browser.close();
    server.close().closeAllConnections();
  }
});

test.run();
