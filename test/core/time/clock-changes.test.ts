import * as assert from "uvu/assert";
import { describeEffect, effectsOf, zoneChanges } from "../../../src/core/time/clock-changes.ts";
import type { DstPolicy } from "../../../src/core/time/cron.ts";
import { systemZones } from "../../../src/system/zone-source.ts";
import { suite } from "../../support/suite.ts";

const test = suite("DST transitions");
const zones = systemZones();
const berlin = zones.get("Europe/Berlin");
const [springMs, fallMs] = [Date.UTC(2026, 2, 29, 1), Date.UTC(2026, 9, 25, 1)];

function describeEffects(expression: string, dst: DstPolicy = "vixie"): (string | undefined)[] {
  return zoneChanges(berlin, springMs - 1, fallMs).map((change) => {
    const schedule = { kind: "cron", expression, timezone: berlin.name, dst, dayMatch: "or" } as const;
    const [effect] = effectsOf([change], { schedule }, { zone: zones.get("UTC"), hashSeed: 0 });
    return effect && describeEffect(effect);
  });
}

test("zoneChanges() excludes the start of the range and includes the end", () => {
  assert.equal(zoneChanges(berlin, springMs, fallMs), [
    { kind: "overlap", atMs: fallMs, offsetBeforeMs: 7_200_000, offsetAfterMs: 3_600_000 },
  ]);
  assert.equal(zoneChanges(berlin, springMs, fallMs - 1), []);
  assert.equal(zoneChanges(zones.get("UTC"), 0, fallMs), []);
});

test("describes the effect of each DST policy", () => {
  assert.equal(describeEffects("30 2 * * *"), [
    "02:30:00 does not exist; there is one run at 03:00:00 instead",
    "02:30:00 occurs twice; it runs the first time only",
  ]);
  assert.equal(describeEffects("*/30 * * * *"), [
    "2 due times starting at 02:00:00 do not exist; they are skipped",
    "2 due times starting at 02:00:00 occur twice; they run both times",
  ]);
  assert.is(describeEffects("30 2 * * *", "skip")[0], "02:30:00 does not exist; it is skipped");
});

test("effectsOf() omits a transition that affects no due time", () => {
  for (const expression of ["0 3 * * *", "59 1 * * *", "@reboot"])
    assert.equal(describeEffects(expression), [undefined, undefined]);
});

test("a calendar interval is only affected on its own days, and until it ends", () => {
  const changesFor = (count: number, endsMs?: number) => {
    const first = Date.UTC(2026, 2, 29, 2, 30) / 1_000;
    const schedule = { kind: "calendar", count, unit: "day", first, timezone: berlin.name } as const;
    const inUtc = { zone: zones.get("UTC"), hashSeed: 0 };
    return effectsOf(zoneChanges(berlin, springMs - 1, fallMs), { schedule, endsMs }, inUtc);
  };
  assert.equal(
    changesFor(14).map(({ effect }) => effect),
    ["shifted", "run once"],
  );
  assert.equal(
    changesFor(28).map(({ effect }) => effect),
    ["shifted"],
  );

  const countUntil = (endsMs?: number) => changesFor(14, endsMs).length;
  const repeatedMs = fallMs - 1_800_000;
  assert.equal([springMs - 1, springMs, repeatedMs - 1, repeatedMs, undefined].map(countUntil), [0, 1, 1, 2, 2]);
});

test.run();
