/** Parses the times that users type in filters: instants, dates, and relative times. */

import { describe } from "../../primitives/describe.ts";
import { optionError } from "../options/option-parser.ts";
import { parseDuration } from "./duration.ts";
import { parseInstant, parseLocalSecond } from "./instant.ts";
import { dayMs } from "./units.ts";
import type { Zone } from "./zone.ts";

/** The reference point for relative times, and the zone in which days start. */
export interface TimeContext {
  readonly nowMs: number;
  readonly zone: Pick<Zone, "offsetMs">;
}

/**
 * Parses an instant, a date, or a duration ago into epoch milliseconds: `2026-11-24T07:00:00Z`, `2026-11-24`, `today`,
 * `yesterday`, `15m`. A date means its start, and a time without an offset is in the context's zone. With `isAfter`,
 * returns the first instant after that time or date instead. Throws `KRON_OPTION_INVALID`.
 */
export function parseMoment(text: string, label: string, context: TimeContext, isAfter = false): number {
  try {
    const day = dayOf(text, label, context);
    if (day !== undefined) return firstInstantAt((day + (isAfter ? 1 : 0)) * dayMs, context.zone);
    return parseTime(text, label, context) + (isAfter ? 1 : 0);
  } catch {
    // We can't tell which form the user intended, so describe them all.
    const expected = `an instant such as "2026-11-24T07:00:00Z", or a relative time such as "15m"`;
    const hint = 'You can also use a date: "2026-11-24", "today", or "yesterday"';
    throw optionError(label, `Expected ${label} to be ${expected}, got ${describe(text)}`, hint);
  }
}

/**
 * Like `parseMoment`, for requests without a time zone, so days start in UTC. A number is taken as epoch milliseconds.
 */
export function parseUtcMoment(time: string | number, label: string, nowMs: number, isAfter = false): number {
  if (typeof time === "number") return parseInstant(time, label) + (isAfter ? 1 : 0);
  return parseMoment(time, label, { nowMs, zone: utc }, isAfter);
}

const utc = { offsetMs: () => 0 };

function parseTime(text: string, label: string, { nowMs, zone }: TimeContext): number {
  if (parseLocalSecond(text, label) !== undefined) return firstInstantAt(parseInstant(`${text}Z`, label), zone);
  // Reject a string of digits, since it could be either an instant or a duration.
  return /^\d{4}-|^\d+$/.test(text) ? parseInstant(text, label) : nowMs - parseDuration(text, label);
}

/** Returns the day number for a date, `today`, or `yesterday`, or undefined for anything else. */
function dayOf(text: string, label: string, context: TimeContext): number | undefined {
  if (/^\d{4}-\d{2}-\d{2}$/.test(text)) return parseInstant(`${text}T00:00Z`, label) / dayMs;
  const daysAgo = ["today", "yesterday"].indexOf(text.toLowerCase());
  if (daysAgo < 0) return undefined;
  return Math.floor((context.nowMs + context.zone.offsetMs(context.nowMs)) / dayMs) - daysAgo;
}

/** Returns when a zone's clocks first reach a local time. The offset may change just then, so we try both. */
function firstInstantAt(localMs: number, zone: TimeContext["zone"]): number {
  const instants = [localMs - dayMs, localMs + dayMs].map((nearMs) => localMs - zone.offsetMs(nearMs));
  return Math.min(...instants.filter((ms) => ms + zone.offsetMs(ms) >= localMs));
}
