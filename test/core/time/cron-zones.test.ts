import assert from "node:assert/strict";
import { type Cron, compileCron } from "../../../src/core/time/cron.ts";
import type { Zone } from "../../../src/core/time/zone.ts";
import { systemZones } from "../../../src/system/zone-source.ts";
import { casesOf } from "../../support/seeded.ts";
import { suite } from "../../support/suite.ts";

const test = suite("cron in every time zone");
const zones = systemZones();
const hourMs = 3_600_000;
const dayMs = 24 * hourMs;
const fromMs = Date.UTC(2015, 0, 1);
const untilMs = Date.UTC(2038, 0, 1);
/** The largest transition since 2015. Most are between 30 minutes and two hours. */
const maxTransitionMs = 3 * hourMs;

/**
 * Counts the due times in [from, until), asserting that they increase, agree with `prev()`, and are at most `maxGapMs`
 * apart.
 */
function checkDueTimes(cron: Cron, zone: Zone, from: number, until: number, maxGapMs: number): number {
  const where = (at: number): string => `${cron.expression} in ${zone.name} at ${new Date(at).toISOString()}`;
  let count = 0;
  let last = cron.prev(from);
  for (let at = cron.next(from - 1); at !== undefined && at < until; at = cron.next(at)) {
    if (at < from || at <= (last ?? -1)) assert.fail(`not after the previous due time: ${where(at)}`);
    if (last !== undefined && at - last > maxGapMs) assert.fail(`gap too large: ${where(at)}`);
    if (cron.prev(at) !== last) assert.fail(`prev(next(t)) is not t: ${where(at)}`);
    last = at;
    count += 1;
  }
  return count;
}

/**
 * Summarizes a zone's transitions in and around the test range. Zones with the same summary have the same due times.
 */
function transitionsOf(zone: Zone): string {
  const changes: string[] = [];
  let second = (fromMs - 100 * dayMs) / 1000;
  while (second < (untilMs + 100 * dayMs) / 1000) {
    const { end, offset } = zone.spanAt(second);
    if (!changes.at(-1)?.endsWith(` ${offset}`)) changes.push(`${second} ${offset}`);
    second = end;
  }
  return changes.join();
}

test.slow("daily, weekly, and quarterly schedules advance without gaps in every zone, 2015 to 2037", () => {
  const all = Intl.supportedValuesOf("timeZone").map((name) => zones.get(name));
  // Deduplicate, since about 300 zones share their transitions with another.
  for (const zone of casesOf(new Map(all.map((zone) => [transitionsOf(zone), zone])).values())) {
    const fixed = compileCron("30 2 * * *", { zone });
    assert.strictEqual(
      checkDueTimes(fixed, zone, fromMs, untilMs, dayMs + maxTransitionMs),
      fixed.count(fromMs - 1, untilMs - 1),
    );
    const midnight = compileCron("0 0 * * *", { zone });
    const midnights = checkDueTimes(midnight, zone, fromMs, untilMs, dayMs + maxTransitionMs);
    // The range has 8,401 days, but a zone's offset can push one midnight past either end.
    assert.ok(Math.abs(midnights - 8401) <= 1, `${zone.name}: ${midnights} midnights`);
    checkDueTimes(compileCron("15 1,3 * * SUN", { zone }), zone, fromMs, untilMs, 7 * dayMs + maxTransitionMs);
    checkDueTimes(compileCron("0 0 L */3 *", { zone }), zone, fromMs, untilMs, 92 * dayMs + maxTransitionMs);
  }
});

test("wildcard schedules keep their interval through every transition in every zone, 2015 to 2037", () => {
  let changes = 0;
  for (const name of Intl.supportedValuesOf("timeZone")) {
    const zone = zones.get(name);
    const hourly = compileCron("0 * * * *", { zone });
    const everyFiveMinutes = compileCron("*/5 * * * *", { zone });
    for (let span = zone.spanAt(fromMs / 1000); span.end < untilMs / 1000; span = zone.spanAt(span.end)) {
      const at = span.end * 1000;
      const shiftMs = zone.offsetMs(at) - span.offset * 1000;
      if (shiftMs === 0) continue;
      changes += 1;
      checkDueTimes(everyFiveMinutes, zone, at - 3 * hourMs, at + 3 * hourMs, 5 * 60_000);
      // A transition of less than an hour changes one hourly interval by at most its own length.
      const hours = checkDueTimes(
        hourly,
        zone,
        at - 6 * hourMs,
        at + 6 * hourMs,
        hourMs + (Math.abs(shiftMs) % hourMs),
      );
      if (shiftMs % hourMs === 0) assert.strictEqual(hours, 12, `${name} ${new Date(at).toISOString()}`);
    }
  }
  assert.ok(changes > 5000, `${changes} changes`);
});

test.run();
