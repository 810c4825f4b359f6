/**
 * UTC offsets from Node's time zone data (ICU, via `Intl`).
 *
 * A formatter costs about 80 KB and 0.07 ms to create. We cache only the latest, because `core/time/zone.ts` queries
 * one zone many times in a row and caches the results.
 */

import { type OffsetSource, Zones } from "../core/time/zone.ts";
import { KronError } from "../primitives/errors.ts";
import { didYouMean } from "../primitives/suggest.ts";

/** IANA names are far shorter than this. Longer strings are rejected before they reach `Intl`. */
const maxZoneNameLength = 64;

/** `Intl` never changes a zone's ID, so it lists these under names that IANA has since replaced. */
const currentNames: ReadonlyMap<string, string> = new Map([
  ["Africa/Asmera", "Africa/Asmara"],
  ["America/Coral_Harbour", "America/Atikokan"],
  ["America/Godthab", "America/Nuuk"],
  ["Asia/Calcutta", "Asia/Kolkata"],
  ["Asia/Katmandu", "Asia/Kathmandu"],
  ["Asia/Rangoon", "Asia/Yangon"],
  ["Asia/Saigon", "Asia/Ho_Chi_Minh"],
  ["Atlantic/Faeroe", "Atlantic/Faroe"],
  ["Europe/Kiev", "Europe/Kyiv"],
  ["Pacific/Enderbury", "Pacific/Kanton"],
  ["Pacific/Ponape", "Pacific/Pohnpei"],
  ["Pacific/Truk", "Pacific/Chuuk"],
]);

/** Returns `Asia/Kolkata` for `Asia/Calcutta`, and any current name as it is. */
export function currentZoneName(name: string): string {
  return currentNames.get(name) ?? name;
}

/** Lists the zones to choose from: UTC, and then the rest in alphabetical order. */
export function listZoneNames(): string[] {
  return ["UTC", ...Intl.supportedValuesOf("timeZone").map(currentZoneName).sort()];
}

/** Returns the time zones that this Node.js build supports. */
export function systemZones(): Zones {
  return new Zones(intlOffsetSource());
}

/** Returns the machine's time zone. */
export function localZoneName(): string {
  // Node returns undefined or "Etc/Unknown" if TZ is empty or unrecognized.
  const { timeZone = "UTC" } = Intl.DateTimeFormat().resolvedOptions() as { readonly timeZone?: string };
  return timeZone === "Etc/Unknown" ? "UTC" : timeZone;
}

/** Whether a cron expression restricts hours or days, so that its time zone matters. */
export function dependsOnZone(expression: string): boolean {
  return !/^\s*@(every|reboot|hourly)|(\s+[*?]){4}\s*$/.test(expression);
}

/** Returns an `OffsetSource` backed by `Intl`. Which zones it knows depends on Node's ICU data. */
export function intlOffsetSource(): OffsetSource {
  let latestName: string | undefined;
  let latest: Intl.DateTimeFormat | undefined;

  const formatter = (zone: string, label = "timezone"): Intl.DateTimeFormat => {
    if (latest === undefined || latestName !== zone) {
      latest = createFormatter(zone, label);
      latestName = zone;
    }
    return latest;
  };

  return {
    offsetMs: (zone, atMs) => parseOffsetMs(formatter(zone).format(atMs)),
    canonicalName: (zone, label) => formatter(zone, label).resolvedOptions().timeZone,
  };
}

function createFormatter(zone: string, label: string): Intl.DateTimeFormat {
  // `Intl` accepts "+02:00", but an offset is no time zone: it would ignore daylight saving time.
  const plausible = zone.length > 0 && zone.length <= maxZoneNameLength && !/^[+-]/.test(zone);
  if (plausible) {
    try {
      // Formatting only the seconds is a third faster than formatting the default date.
      return new Intl.DateTimeFormat("en-US", { timeZone: zone, timeZoneName: "longOffset", second: "numeric" });
    } catch {
      // Unknown zone. The error below is clearer than the RangeError.
    }
  }

  throw new KronError("KRON_ZONE_INVALID", `Expected ${label} to be an IANA time zone, got ${quoted(zone)}`, {
    hint: hintFor(zone),
    details: { zone: zone.slice(0, maxZoneNameLength) },
  });
}

function quoted(text: string): string {
  return JSON.stringify(text.length > maxZoneNameLength ? `${text.slice(0, maxZoneNameLength)}…` : text);
}

function hintFor(zone: string): string {
  const names = listZoneNames();
  const city = `/${zone.toLowerCase().replaceAll(" ", "_")}`;
  const cityMatch = names.find((name) => name.toLowerCase().endsWith(city));
  if (cityMatch !== undefined) return `Did you mean ${JSON.stringify(cityMatch)}?`;
  return didYouMean(zone, names, JSON.stringify) ?? 'Use a name such as "Europe/Riga" or "UTC"';
}

/** Parses the offset in a string like `30 GMT-00:44:30`. A bare `GMT` means zero. */
function parseOffsetMs(text: string): number {
  const at = text.lastIndexOf("GMT") + 3;
  if (at >= text.length) return 0;

  const [hours = "0", minutes = "0", seconds = "0"] = text.slice(at + 1).split(":");
  const magnitude = (Number(hours) * 3600 + Number(minutes) * 60 + Number(seconds)) * 1000;
  return text[at] === "-" ? -magnitude : magnitude;
}
