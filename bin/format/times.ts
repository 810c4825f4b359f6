/** Formats and parses times in the CLI's display time zone. */

import type { HistoryGaps } from "../../src/core/model/runs/history.ts";
import { formatPause } from "../../src/core/state/queues/pauses.ts";
import { formatInstant } from "../../src/core/time/instant.ts";
import { parseMoment, type TimeContext } from "../../src/core/time/moment.ts";
import type { Zone, Zones } from "../../src/core/time/zone.ts";
import { rejectZoneAbbreviation } from "../../src/core/time/zone-abbreviations.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { dependsOnZone, localZoneName, systemZones } from "../../src/system/zone-source.ts";
import { formatShortDuration } from "../../src/text/format.ts";
import type { Provenance } from "../connect/connect.ts";
import { warnOfDamagedHistory } from "../connect/notes.ts";
import type { CommandContext } from "../context.ts";
import { printable } from "./printable.ts";

/** A time zone that also knows its abbreviations. */
export interface DisplayZone extends Zone {
  /** The abbreviation in effect at `ms`, such as `CET` or `CEST`, or an offset such as `+09:00` if there is none. */
  label(ms: number): string;
}

/** For example, `2026-11-24 07:00:00 CET`. With `precise`, includes nonzero milliseconds. */
export function formatLocalTime(ms: number, zone: DisplayZone, { precise = false } = {}): string {
  return `${clockTime(ms, zone, precise)} ${zone.label(ms)}`;
}

/** Like `formatLocalTime`, but with a numeric offset for JSON output: `2026-11-24 07:00:00 +01:00`. */
export function formatLocalTimeWithOffset(ms: number, zone: Zone, { precise = false } = {}): string {
  return `${clockTime(ms, zone, precise)} ${formatOffset(zone.offsetMs(ms))}`;
}

function clockTime(ms: number, zone: Zone, precise: boolean): string {
  const text = formatInstant(ms + zone.offsetMs(ms));
  const fraction = precise && ms % 1_000 !== 0 ? text.slice(19, 23) : "";
  return `${text.slice(0, 10)} ${text.slice(11, 19)}${fraction}`;
}

/** For example, `+01:00`. Includes seconds only for historical offsets that have them. */
export function formatOffset(offsetMs: number): string {
  const seconds = Math.round(Math.abs(offsetMs) / 1_000);
  const parts = [Math.floor(seconds / 3_600), Math.floor(seconds / 60) % 60];
  if (seconds % 60 !== 0) parts.push(seconds % 60);
  return (offsetMs < 0 ? "-" : "+") + parts.map((part) => String(part).padStart(2, "0")).join(":");
}

/** Formats a time relative to `nowMs` in its two largest units: `in 3h 12m`, `5m ago` or `now`. */
export function formatRelativeTime(ms: number, nowMs: number, { ahead = "in ", past = " ago" } = {}): string {
  const distance = formatShortDuration(Math.abs(ms - nowMs));
  if (distance === "0s") return "now";
  return ms > nowMs ? ahead + distance : distance + past;
}

/** Formats both the local and relative time: `2026-11-24 07:00:00 CET  in 3h 12m`. */
export function formatFullTime(ms: number, zone: DisplayZone, nowMs: number, { precise = false } = {}): string {
  return `${formatLocalTime(ms, zone, { precise })}  ${formatRelativeTime(ms, nowMs)}`;
}

/** Like `formatFullTime`, for use in a sentence: `2026-11-24 07:00:00 CET (in 3h 12m)`. */
export function formatTimeInline(ms: number, zone: DisplayZone, nowMs: number): string {
  return `${formatLocalTime(ms, zone)} (${formatRelativeTime(ms, nowMs)})`;
}

/**
 * Throws `KRON_ZONE_INVALID` if `name` isn't a time zone, or is an abbreviation. `source` names the flag or environment
 * variable in the error.
 */
export function checkZone(name: string, source: string): void {
  systemZones().get(name, source);
  rejectZoneAbbreviation(name, source);
}

/** Warns that `expression` is interpreted in UTC, if no zone was given and the machine isn't on UTC. */
export function warnIfUtc({ zoneName, output }: CommandContext, expression: string): void {
  if (zoneName !== undefined || output.options.isJson || !dependsOnZone(expression)) return;
  const local = localZoneName();
  if (local !== "UTC")
    output.message(`note: the expression is interpreted in UTC; add --tz ${local} to use local time`);
}

/** ICU only has a zone's abbreviation in the locales of countries that use it. The first match wins. */
const locales = ["en-US", "en-GB", "en-AU", "en-IN", "en-ZA"] as const;
const namePattern = /^[A-Z]{3,5}$/;

/** Returns the zone to display times in: the requested one, or else the machine's. Throws `KRON_ZONE_INVALID`. */
export function displayZone(context: CommandContext): DisplayZone {
  return withZoneLabels(zoneOf(context, systemZones()));
}

function zoneOf({ zoneName }: CommandContext, zones: Zones): Zone {
  if (zoneName !== undefined) return zones.get(zoneName);
  try {
    return zones.get(localZoneName());
  } catch (error) {
    // Fall back to UTC if Node.js doesn't recognize the machine's zone.
    if (error instanceof KronError) return zones.get("UTC");
    throw error;
  }
}

/** Adds abbreviations to `zone`, cached for each period between clock changes. */
export function withZoneLabels(zone: Zone): DisplayZone {
  const labels = new Map<number, string>();
  return {
    name: zone.name,
    offsetMs: (atMs) => zone.offsetMs(atMs),
    spanAt: (second) => zone.spanAt(second),
    label(ms) {
      const { start } = zone.spanAt(Math.floor(ms / 1_000));
      const cached = labels.get(start);
      if (cached !== undefined) return cached;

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
  return formatOffset(offsetMs);
}

/** Like `parseMoment`, with dates interpreted in the display zone. */
export function parseTimeOption(
  text: string,
  option: string,
  context: CommandContext,
  { isAfter = false } = {},
): number {
  return parseMoment(text, option, timeParsingContext(context), isAfter);
}

/** The current time and zone for parsing user input. The zone is loaded lazily, since only dates need it. */
export function timeParsingContext(context: CommandContext): TimeContext {
  return { nowMs: context.nowMs(), zone: { offsetMs: (atMs) => displayZone(context).offsetMs(atMs) } };
}

/** Returns a function that formats a time inside a sentence, in the viewer's zone. */
export function timeFormatter(context: CommandContext): (ms: number) => string {
  return (ms) => formatTimeInline(ms, displayZone(context), context.nowMs());
}

/** Prints a note for each active pause, to explain why nothing is starting. */
export function reportPauses(context: CommandContext, { runtime: { pauses = [] } }: Provenance): void {
  if (context.output.options.isJson) return;
  const time = timeFormatter(context);
  for (const pause of pauses) context.output.message(`note: ${printable(formatPause(pause, time))}`);
}

/** Explains on standard error why a query may not have found every run. */
export function reportHistoryGaps(context: CommandContext, { runtime }: Provenance, gaps: HistoryGaps): void {
  // For files, `Provenance.report` does this.
  if (gaps.isDamaged && runtime.via === "socket") warnOfDamagedHistory(context);
  if (!context.output.options.isJson) reportPrunedHistory(context, gaps);
}

/** Prints nothing unless the query reached into pruned history. */
export function reportPrunedHistory(context: CommandContext, { prunedUntilMs }: HistoryGaps): void {
  if (prunedUntilMs === undefined) return;
  const time = formatLocalTime(prunedUntilMs, displayZone(context));
  context.output.message(`note: runs that finished up to ${time} may have been pruned; see the \`history\` option`);
}

/** The JSON fields that describe gaps in a query's history. */
export function historyGapsJson({ prunedUntilMs, isDamaged }: HistoryGaps): object {
  return { prunedUntilMs, isDamaged: isDamaged === true };
}
