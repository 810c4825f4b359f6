import { equal } from "uvu/assert";
import type { Kron, ScheduleOptions } from "../../../src/index.ts";
import { suite } from "../../support/suite.ts";
import { Releases } from "./releases.ts";

const test = suite("timers after downtime");

async function sentAfter(downtime: string, options: ScheduleOptions): Promise<string[]> {
  await using app = new Releases("2027-04-30T18:00:00Z");
  const declare = (kron: Kron) => kron.schedule("bill", options, app.send);
  await app.deploy(declare, "0s");
  await app.stop(downtime);
  await app.deploy(declare);
  return app.sent;
}

test("the latest due time runs once, however late, until the next one is due", async () => {
  equal(await sentAfter("30d", { cron: "0 0 1 * *" }), ["bill 05-01T00:00"]);
  equal(await sentAfter("40d", { cron: "0 0 1 * *" }), ["bill 06-01T00:00"]);
});

test.slow("so does an interval's, a calendar interval's, and the last one before an end", async () => {
  equal(await sentAfter("10d", { every: "7d" }), ["bill 05-07T18:00"]);
  equal(await sentAfter("9d", { every: "1mo", starts: "2027-05-01T09:00", timezone: "UTC" }), ["bill 05-01T09:00"]);
  equal(await sentAfter("40d", { cron: "0 0 1 * *", ends: "2027-05-15T00:00" }), ["bill 05-01T00:00"]);
});

test.slow('"all" runs every due time, and a cutoff still applies if it was asked for', async () => {
  equal(await sentAfter("40d", { cron: "0 0 1 * *", misfire: "all" }), ["bill 05-01T00:00", "bill 06-01T00:00"]);
  equal(await sentAfter("2d", { cron: "0 0 1 * *", misfire: { within: "1d" } }), []);
});

test.slow("a callback that no process has is downtime too, although Kron keeps running", async () => {
  for (const [misfire, expected] of [
    ["once", ["bill 01-03T02:00"]],
    ["all", ["bill 01-01T02:00", "bill 01-02T02:00", "bill 01-03T02:00"]],
    ["skip", []],
  ] as const) {
    await using app = new Releases();
    const declare = (kron: Kron) => kron.schedule("bill", { cron: "0 2 * * *", misfire }, app.send);
    await app.deploy(declare);

    await app.deploy(undefined, "60h");
    const kron = await app.deploy(declare);
    equal((await kron.timers.get("bill"))?.missedCount, 3 - expected.length, misfire);
    equal(app.sent, expected);
  }
});

test.run();
