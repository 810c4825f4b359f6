import assert from "node:assert/strict";
import { CronCache } from "../../../src/core/time/cron.ts";
import { Zones } from "../../../src/core/time/zone.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { suite } from "../../support/suite.ts";

const test = suite("cron cache");
const zones = new Zones({ canonicalName: (name) => name, offsetMs: () => 0 });
const zone = zones.get("UTC");
const otherZone = zones.get("Other");

test("shares instances with the same expression, zone, and policies", () => {
  const crons = new CronCache();
  const cron = crons.get("*/5 * * * THU", { zone });
  assert.strictEqual(crons.get("*/5 * * * THU", { zone, dst: "vixie", dayMatch: "or", hashSeed: 7 }), cron);
  assert.notStrictEqual(crons.get("*/5 * * * THU", { zone: otherZone }), cron);
  assert.notStrictEqual(crons.get("*/5 * * * THU", { zone, dst: "skip" }), cron);
  assert.notStrictEqual(crons.get("*/5 * * * THU", { zone, dayMatch: "and" }), cron);
  assert.strictEqual(crons.get("@reboot", { zone }), crons.get("@reboot", { zone }));
  assert.strictEqual(crons.size, 5);
});

test.slow("caches H expressions by their resolved values", () => {
  const crons = new CronCache();
  for (let hashSeed = 0; hashSeed < 5000; hashSeed += 1) {
    const cron = crons.get("h * * * *", { zone, hashSeed });
    assert.strictEqual(cron.expression, "h * * * *");
    assert.strictEqual(crons.get("h * * * *", { zone, hashSeed }), cron);
  }
  assert.strictEqual(crons.size, 60);
});

test.slow("caches at most 10,000 expressions", () => {
  const crons = new CronCache();
  const first = crons.get("0 0 0 1 1 * 1970", { zone });
  for (let index = 0; index < 10_000; index += 1) {
    crons.get(`0 ${index % 60} ${Math.floor(index / 60) % 24} ${1 + Math.floor(index / 1440)} 1 *`, { zone });
  }
  assert.strictEqual(crons.size, 10_000);
  assert.notStrictEqual(crons.get("0 0 0 1 1 * 1970", { zone }), first);
  assert.strictEqual(first.next(-1), 0);
});

test("doesn't cache invalid expressions", () => {
  const crons = new CronCache();
  const isInvalid = (error: unknown): boolean => isKronError(error, "KRON_CRON_INVALID");
  assert.throws(() => crons.get("61 * * * *", { zone }), isInvalid);
  assert.throws(() => crons.get("H 0 30 2 *", { zone }), isInvalid);
  assert.throws(() => crons.get("@Hourly", { zone }), isInvalid);
  assert.throws(() => crons.get("* * * * H,@", { zone }), isInvalid);
  assert.strictEqual(crons.size, 0);
});

test.run();
