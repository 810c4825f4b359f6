import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { chromiumPath, inBerlin, startChromium } from "../../scripts/harness/chromium.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { Kron } from "../../src/index.ts";
import { VirtualClock } from "../../src/testing.ts";
import { dashboard } from "../../src/ui.ts";
import { freshDirectory, noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("calendar intervals on the dashboard", 120_000);

test.skipRest(chromiumPath === undefined ? "Chromium is not installed" : undefined);

test("describes a calendar interval, and a clock change unless the timer ends first", async () => {
  const clock = new VirtualClock("2027-10-30T14:00Z");
  await using kron = new Kron({
    logger: quiet,
    dataDir: freshDirectory(),
    clock,
  });
  const timezone = "Europe/Berlin";
  await kron.schedule("bill", { every: "1mo", starts: "2027-01-31T02:30", ends: "2028-06-30T23:59", timezone }, noop);
  await kron.schedule("promo", { cron: "30 2,20 * * *", ends: "2027-10-30T23:59", timezone }, noop);
  await kron.schedule("lapsed", { cron: "30 * * * *", ends: "2027-10-30T14:30", misfire: "skip" }, noop);
  await kron.start();
  await kron.pauseAll();
  await clock.advance("1h");
  await kron.resumeAll();
  await clock.advance("1m");

  await using server = createServer(dashboard(kron, { authorize: () => "operator" })).listen(0, "127.0.0.1");
  await once(server, "listening");
  await using browser = await startChromium();
  const page = await browser.newPage(inBerlin);

  for (const [route, ...texts] of [
    ["overview", "Clocks go back from 03:00 to 02:00. bill runs once."],
    [
      "timer/bill",
      "Every month on day 31 (or the last day) at 02:30",
      "repeated hour (DST), runs once",
      "2028 at 23:59",
    ],
    ["timer/promo?cron=@monthly", "No upcoming runs."],
    ["timer/lapsed", "Missed a run", "Run now"],
  ] as const) {
    await page.goto(`http://127.0.0.1:${(server.address() as AddressInfo).port}/#/${route}`);
    for (const text of texts) await page.getByText(text).waitFor();
  }

  // A timer that missed its last due time has no job to retry.
  await Promise.all([
    page.waitForResponse((response) => response.url().includes("timer.trigger") && response.ok()),
    page.getByText("Run now").click(),
  ]);
});

test.run();
