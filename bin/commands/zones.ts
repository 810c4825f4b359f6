/** The time zone in which a command shows times, and its names. */

import { KronError } from "../../src/core/errors.ts";
import type { Zone, Zones } from "../../src/core/time/zone.ts";
import { dependsOnZone, localZoneName, systemZones } from "../../src/system/zone-source.ts";
import type { CommandContext } from "../context.ts";
import { type DisplayZone, offsetText } from "../text/times.ts";

/** Throws `KRON_ZONE_INVALID`, with the name of the flag or variable `what`, unless there is a zone `name`. */
export function checkZone(name: string, what: string): void {
  systemZones().get(name, what);
}

/** Says that `expression` was read in UTC, if no zone was given and this machine has another one. */
export function noteUtc({ zoneName, output }: CommandContext, expression: string): void {
  if (zoneName !== undefined || output.options.isJson || !dependsOnZone(expression)) return;
  const local = localZoneName();
  if (local !== "UTC")
    output.message(`note: the expression is read in UTC; for the time of this machine add --tz ${local}`);
}

/** ICU only knows the short name of a zone in the English of a country that uses it. The first locale with a name counts. */
const locales = ["en-US", "en-GB", "en-AU", "en-IN", "en-ZA"] as const;
const namePattern = /^[A-Z]{3,5}$/;

/** The zone for shown times: the requested one, or that of this machine. Throws `KRON_ZONE_INVALID`. */
export function displayZone(context: CommandContext, zones = systemZones()): DisplayZone {
  return labelledZone(zoneOf(context, zones));
}

function zoneOf({ zoneName }: CommandContext, zones: Zones): Zone {
  if (zoneName !== undefined) return zones.get(zoneName);
  try {
    return zones.get(localZoneName());
  } catch (error) {
    // The machine may have a zone that Node does not know. Then UTC is used.
    if (error instanceof KronError) return zones.get("UTC");
    throw error;
  }
}

/** `zone` with its names, which are looked up once for each span of time. */
export function labelledZone(zone: Zone): DisplayZone {
  const labels = new Map<number, string>();
  return {
    name: zone.name,
    offsetMs: (atMs) => zone.offsetMs(atMs),
    spanAt: (second) => zone.spanAt(second),
    label(ms) {
      const { start } = zone.spanAt(Math.floor(ms / 1_000));
      const known = labels.get(start);
      if (known !== undefined) return known;
      const label = labelOf(zone, ms);
      labels.set(start, label);
      return label;
    },
  };
}

function labelOf(zone: Zone, ms: number): string {
  const offsetMs = zone.offsetMs(ms);
  if (zone.name === "UTC") return "UTC";
  for (const locale of locales) {
    const format = new Intl.DateTimeFormat(locale, { timeZone: zone.name, timeZoneName: "short" });
    const name = format.formatToParts(ms).find(({ type }) => type === "timeZoneName")?.value ?? "";
    if (namePattern.test(name)) return name;
  }
  return offsetText(offsetMs);
}
