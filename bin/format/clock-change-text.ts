import { isZoned } from "../../src/core/model/items/definition.ts";
import type { ItemDefinition } from "../../src/core/model/items/item-definition.ts";
import { describeEffect, effectsOf, zoneChanges } from "../../src/core/time/clock-changes.ts";
import { formatInstant } from "../../src/core/time/instant.ts";
import { dayMs } from "../../src/core/time/units.ts";
import { ignoreErrors } from "../../src/primitives/errors.ts";
import { stableHash } from "../../src/primitives/hash.ts";
import { systemZones } from "../../src/system/zone-source.ts";

/** Describes the clock changes that affect a timer within a day of its next run, if this machine knows its zone. */
export function describeClockChanges(
  id: string,
  { schedule, endsMs }: ItemDefinition,
  nextAtMs: number | undefined,
): string[] {
  if (!isZoned(schedule) || nextAtMs === undefined) return [];
  const zones = systemZones();
  const zone = ignoreErrors(() => zones.get(schedule.timezone));
  if (zone === undefined) return [];

  const inUtc = { zone: zones.get("UTC"), hashSeed: stableHash(id) };
  const changes = effectsOf(zoneChanges(zone, nextAtMs - 1, nextAtMs + dayMs), { schedule, endsMs }, inUtc);
  return changes.map((change) => `${formatInstant(change.firstLocalMs).slice(0, 10)} ${describeEffect(change)}`);
}
