/**
 * UTC offsets from the time zone data in Node (ICU, through `Intl`).
 *
 * A formatter takes some 80 KB and 0.07 ms to create. Only the latest is kept, as `core/time/zone.ts` asks for one zone many times in
 * a row, and then never again.
 */

import { type OffsetSource, Zones } from "../core/time/zone.ts";
import { KronError } from "../primitives/errors.ts";
import { didYouMean } from "../primitives/suggest.ts";

/** IANA names are far shorter; longer text is refused before `Intl` sees it. */
const zoneNameCharactersMax = 64;

/** The time zones that this Node knows. */
export function systemZones(): Zones {
  return new Zones(intlOffsetSource());
}

/** The time zone of this machine. */
export function localZoneName(): string {
  // Node returns none, or "Etc/Unknown", if TZ is empty or has an unknown name.
  const { timeZone = "UTC" } = Intl.DateTimeFormat().resolvedOptions() as { readonly timeZone?: string };
  return timeZone === "Etc/Unknown" ? "UTC" : timeZone;
}

/** Whether it matters in which zone a cron expression is read: it names hours or days. */
export function dependsOnZone(expression: string): boolean {
  return !/^\s*@(every|reboot|hourly)|(\s+[*?]){4}\s*$/.test(expression);
}

/** An offset source over `Intl`. The known zones depend on the ICU data of this Node. */
export function intlOffsetSource(): OffsetSource {
  let latestName: string | undefined;
  let latest: Intl.DateTimeFormat | undefined;

  const formatter = (zone: string, what = "timezone"): Intl.DateTimeFormat => {
    if (latest === undefined || latestName !== zone) {
      latest = makeFormatter(zone, what);
      latestName = zone;
    }
    return latest;
  };

  return {
    offsetMs: (zone, atMs) => readOffsetMs(formatter(zone).format(atMs)),
    canonicalName: (zone, what) => formatter(zone, what).resolvedOptions().timeZone,
  };
}

function makeFormatter(zone: string, what: string): Intl.DateTimeFormat {
  // Only some versions of Node accept "+02:00", and a schedule must mean the same on all.
  const plausible = zone.length > 0 && zone.length <= zoneNameCharactersMax && !/^[+-]/.test(zone);
  if (plausible) {
    try {
      // With the second alone, formatting takes two thirds of the time that it takes with the date.
      return new Intl.DateTimeFormat("en-US", { timeZone: zone, timeZoneName: "longOffset", second: "numeric" });
    } catch {
      // Not a zone: the error below is clearer than the RangeError.
    }
  }
  throw new KronError("KRON_ZONE_INVALID", `Expected ${what} to be an IANA time zone, got ${quoted(zone)}`, {
    hint: hintFor(zone),
    details: { zone: zone.slice(0, zoneNameCharactersMax) },
  });
}

function quoted(text: string): string {
  return JSON.stringify(text.length > zoneNameCharactersMax ? `${text.slice(0, zoneNameCharactersMax)}…` : text);
}

function hintFor(zone: string): string {
  const names = ["UTC", ...Intl.supportedValuesOf("timeZone")];
  const city = `/${zone.toLowerCase().replaceAll(" ", "_")}`;
  const inCity = names.find((name) => name.toLowerCase().endsWith(city));
  if (inCity !== undefined) return `Did you mean ${JSON.stringify(inCity)}?`;
  return didYouMean(zone, names, JSON.stringify) ?? 'Use a name such as "Europe/Riga" or "UTC"';
}

/** Reads the end of `30 GMT-00:44:30`; a plain `GMT` is zero. */
function readOffsetMs(text: string): number {
  const at = text.lastIndexOf("GMT") + 3;
  if (at >= text.length) return 0;
  const [hours = "0", minutes = "0", seconds = "0"] = text.slice(at + 1).split(":");
  const magnitude = (Number(hours) * 3600 + Number(minutes) * 60 + Number(seconds)) * 1000;
  return text[at] === "-" ? -magnitude : magnitude;
}
