import { equal } from "uvu/assert";
import { dayMs, hourMs } from "../../../src/core/time/units.ts";
import { suite } from "../../support/suite.ts";
import { Releases, type When } from "./releases.ts";

const test = suite("a declared timer's `starts`");
const zeroMs = Date.parse("2027-01-01T06:00:00Z");
const startOfDay = (atMs: number): number => atMs - (atMs % dayMs);

/** Deploys once a day, and returns the due times that ran. */
async function sentOver(dayCount: number, optionsAt: (bootMs: number) => When): Promise<string[]> {
  await using app = new Releases(new Date(zeroMs).toISOString());
  for (let day = 0; day < dayCount; day++)
    await app.deploy((kron) => kron.schedule("sync", { ...optionsAt(app.clock.nowMs()), task: "send" }), "1d");

  await app.verify();
  return app.sent.map((job) => job.replace("sync 01-", ""));
}

test.slow("one that's computed at boot counts from the first boot", async () => {
  equal(await sentOver(7, (starts) => ({ every: "3d", starts })), ["04T06:00", "07T06:00"]);
  equal(await sentOver(4, (starts) => ({ every: "3d", starts, timezone: "Europe/Rome" })), ["04T06:00"]);
  equal(await sentOver(3, (bootMs) => ({ cron: "0 8 * * *", starts: bootMs + 36 * hourMs })), ["03T08:00"]);
});

test.slow("one that's rounded down to the day can't keep the timer from coming due", async () => {
  equal(await sentOver(4, (bootMs) => ({ every: "3d", starts: startOfDay(bootMs) })), ["04T00:00"]);
});

test.slow("no new one restarts the count of `times`", async () => {
  for (const startsAt of [(bootMs: number) => bootMs, startOfDay])
    equal((await sentOver(3, (bootMs) => ({ every: "10h", times: 3, starts: startsAt(bootMs) }))).length, 3);
});

test.slow("an edit takes effect, whether it moves the launch or the time of day", async () => {
  const edited = (before: string, after: string) => (bootMs: number) =>
    ({ every: "1d", starts: bootMs === zeroMs ? before : after, timezone: "UTC" }) as const;

  equal(await sentOver(4, edited("2027-01-02T09:00", "2027-01-04T09:00")), ["04T09:00"]);
  equal(await sentOver(2, edited("2027-01-01T09:00", "2027-01-01T10:00")), ["01T09:00", "02T10:00"]);
});

test.slow("a callback that's scheduled after start() on every boot counts as declared", async () => {
  await using app = new Releases();
  for (let day = 0; day < 4; day++) {
    const kron = await app.deploy(undefined, "0s");
    await kron.schedule("sync", { every: "3d", starts: app.clock.nowMs() }, app.send);
    await app.clock.advance("1d");
  }
  equal(app.sent, ["sync 01-04T00:00"]);
});

test("a call at run time starts the series over", async () => {
  await using app = new Releases();
  const kron = await app.deploy(undefined, "0s");
  for (let trial = 0; trial < 2; trial++) {
    await kron.schedule("trial", { task: "send", every: "1h", times: 1, starts: app.clock.nowMs() });
    await app.clock.advance("150m");
  }
  equal(app.sent, ["trial 01-01T01:00", "trial 01-01T03:30"]);
});

test.run();
