/** Times on the command line: the zone in which they are shown, their text, and times that users type. */

import type { HistoryGaps } from "../../src/core/model/history.ts";
import { pauseText } from "../../src/core/state/pauses.ts";
import { formatInstant } from "../../src/core/time/instant.ts";
import { type Present, parseMoment } from "../../src/core/time/moment.ts";
import type { Zone, Zones } from "../../src/core/time/zone.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { dependsOnZone, localZoneName, systemZones } from "../../src/system/zone-source.ts";
import { durationText } from "../../src/text/format.ts";
import type { Provenance } from "../connect/connect.ts";
import type { CommandContext } from "../context.ts";
import { printable } from "./printable.ts";

/** A zone with the usual names of its times. */
export interface DisplayZone extends Zone {
  /** `CET`, `CEST`, `UTC`, or the offset if there is no usual name: `+09:00`. It may change when clocks change. */
  label(ms: number): string;
}

/** `2026-11-24 07:00:00 CET`, with milliseconds if there are any and `precise` is set. */
export function localTime(ms: number, zone: DisplayZone, precise = false): string {
  return `${clockTime(ms, zone, precise)} ${zone.label(ms)}`;
}

/** `2026-11-24 07:00:00 +01:00`: the same for programs, with the offset. */
export function localTimeJson(ms: number, zone: Zone, precise = false): string {
  return `${clockTime(ms, zone, precise)} ${offsetText(zone.offsetMs(ms))}`;
}

function clockTime(ms: number, zone: Zone, precise: boolean): string {
  const text = formatInstant(ms + zone.offsetMs(ms));
  const fraction = precise && ms % 1_000 !== 0 ? text.slice(19, 23) : "";
  return `${text.slice(0, 10)} ${text.slice(11, 19)}${fraction}`;
}

/** `+01:00`; with seconds only for historical offsets that have some. */
export function offsetText(offsetMs: number): string {
  const seconds = Math.round(Math.abs(offsetMs) / 1_000);
  const parts = [Math.floor(seconds / 3_600), Math.floor(seconds / 60) % 60];
  if (seconds % 60 !== 0) parts.push(seconds % 60);
  return (offsetMs < 0 ? "-" : "+") + parts.map((part) => String(part).padStart(2, "0")).join(":");
}

/** The distance between two instants, in its two largest units: `in 3h 12m`, `5m ago`, `now`. */
export function relativeTime(ms: number, nowMs: number, { ahead = "in ", past = " ago" } = {}): string {
  const distance = durationText(Math.abs(ms - nowMs));
  if (distance === "0s") return "now";
  return ms > nowMs ? ahead + distance : distance + past;
}

/** Local time and distance together: `2026-11-24 07:00:00 CET  in 3h 12m`. */
export function fullTime(ms: number, zone: DisplayZone, nowMs: number, precise = false): string {
  return `${localTime(ms, zone, precise)}  ${relativeTime(ms, nowMs)}`;
}

/** The same within a sentence: `2026-11-24 07:00:00 CET (in 3h 12m)`. */
export function timeInText(ms: number, zone: DisplayZone, nowMs: number): string {
  return `${localTime(ms, zone)} (${relativeTime(ms, nowMs)})`;
}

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

/** As `parseMoment`, with days in the zone of shown times. */
export function readMoment(text: string, option: string, context: CommandContext, isAfter = false): number {
  return parseMoment(text, option, presentOf(context), isAfter);
}

/** The time and the zone by which typed times are read. The zone is looked up only if a day is typed. */
export function presentOf(context: CommandContext): Present {
  return { nowMs: context.nowMs(), zone: { offsetMs: (atMs) => displayZone(context).offsetMs(atMs) } };
}

/** Prints a note for each pause, as no run begins meanwhile. */
export function notePauses(context: CommandContext, { runtime: { pauses = [] } }: Provenance): void {
  if (context.output.options.isJson) return;
  const time = (ms: number): string => timeInText(ms, displayZone(context), context.nowMs());
  for (const pause of pauses) context.output.message(`note: ${printable(pauseText(pause, time))}`);
}

/** Explains on standard error why a query may not have found every run. */
export function noteHistoryGaps(context: CommandContext, { runtime }: Provenance, gaps: HistoryGaps): void {
  // For files, `Provenance.report` does this.
  if (gaps.isDamaged && runtime.via === "socket") warnOfDamagedHistory(context);
  if (!context.output.options.isJson) notePrunedHistory(context, gaps);
}

/** Also prints with `--json`, since not every command has a field for this. */
export function warnOfDamagedHistory({ output }: CommandContext): void {
  output.message("warning: some history is damaged or missing, so results may be incomplete\nhint: run `kron doctor`");
}

/** Prints nothing unless the query reached into pruned history. */
export function notePrunedHistory(context: CommandContext, { prunedUntilMs }: HistoryGaps): void {
  if (prunedUntilMs === undefined) return;
  const time = localTime(prunedUntilMs, displayZone(context));
  context.output.message(`note: runs that finished up to ${time} may have been pruned; see the \`history\` option`);
}

/** The JSON fields for the gaps of a query. */
export function historyGapsJson({ prunedUntilMs, isDamaged }: HistoryGaps): object {
  return { prunedUntilMs, isDamaged: isDamaged === true };
}
