import { equal } from "uvu/assert";
import { suite } from "../../support/suite.ts";
import { Releases, type When } from "./releases.ts";

const test = suite("a cron timer in a new zone");
const tokyo = "Asia/Tokyo";
const rome = "Europe/Rome";

/** Starts in the first zone, and moves to each of the others after `wait`. Returns what has run 40 hours later. */
async function sentAcross(zones: readonly string[], wait: string, options: When = daily, finish?: typeof verify) {
  await using app = new Releases();
  const kron = await app.deploy(undefined, "0s");
  for (const [index, timezone] of zones.entries()) {
    await kron.schedule("report", { ...options, task: "send", timezone });
    if (index === 0) await app.clock.advance(wait);
  }

  await app.clock.advance("40h");
  await finish?.(app);
  return app.sent.map((job) => job.replace("report 01-", ""));
}

const daily = { cron: "0 2 * * *" };
const verify = (app: Releases) => app.verify();

test("moving west doesn't repeat a day", async () => {
  equal(await sentAcross([tokyo, rome], "18h"), ["01T17:00", "03T01:00"]);
});

test.slow("moving east doesn't skip one", async () => {
  equal(await sentAcross([rome, tokyo], "18h", daily, verify), ["01T01:00", "01T17:00", "02T17:00"]);
});

test.slow("it keeps its place through several moves in a row", async () => {
  equal(await sentAcross([tokyo, rome, "UTC", tokyo], "18h", daily, verify), ["01T17:00", "02T17:00"]);
});

test.slow("it keeps its count of runs, with or without a local start", async () => {
  for (const starts of [undefined, "2027-01-01T00:00"]) {
    const options = { cron: "0 2 * * *", times: 2, ...(starts && { starts }) };
    equal(await sentAcross([rome, tokyo], "18h", options, verify), ["01T01:00", "01T17:00"]);
  }
});

test.slow("a new timer has no place to keep, and runs nothing from before it existed", async () => {
  equal(await sentAcross([rome, tokyo], "1m"), ["01T17:00"]);
  equal(await sentAcross([tokyo, rome], "1m"), ["01T01:00", "02T01:00"]);
  equal(await sentAcross(["UTC", rome], "90m"), ["01T01:00", "02T01:00"]);
});

test.slow("an expression that follows the clock, such as an hourly one, carries on without a gap", async () => {
  const sent = await sentAcross([tokyo, rome], "90m", { cron: "0 * * * *" });
  equal(sent.slice(0, 3), ["01T01:00", "01T02:00", "01T03:00"]);
});

test.run();
