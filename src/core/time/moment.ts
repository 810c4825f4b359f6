/** Times in the past, as people type them. */

import { describe } from "../../primitives/describe.ts";
import { optionError } from "../options/option-parser.ts";
import { parseDuration } from "./duration.ts";
import { parseInstant } from "./instant.ts";
import { dayMs } from "./units.ts";
import type { Zone } from "./zone.ts";

/** The time from which "ago" counts, and the zone in which days begin. */
export interface Present {
  readonly nowMs: number;
  readonly zone: Pick<Zone, "offsetMs">;
}

/**
 * Epoch milliseconds of an instant, a day, or how long ago: `2026-11-24T07:00:00Z`, `2026-11-24`, `today`, `yesterday`, `15m`. A day stands
 * for its first instant. With `isAfter` the result is the first instant after the time or the day. Throws `KRON_OPTION_INVALID`.
 */
export function parseMoment(text: string, what: string, present: Present, isAfter = false): number {
  try {
    const day = dayOf(text, what, present);
    if (day !== undefined) return startOfDay((day + (isAfter ? 1 : 0)) * dayMs, present.zone);
    // A number alone is refused, as it could be an instant as well as a duration.
    const ms = /^\d{4}-|^\d+$/.test(text) ? parseInstant(text, what) : present.nowMs - parseDuration(text, what);
    return isAfter ? ms + 1 : ms;
  } catch {
    // The user may have meant any of them.
    const expected = `an instant such as "2026-11-24T07:00:00Z", or how long ago it was, such as "15m"`;
    const hint = 'A day works too: "2026-11-24", "today", "yesterday"';
    throw optionError(what, `Expected ${what} to be ${expected}, got ${describe(text)}`, hint);
  }
}

/** As `parseMoment`, for a request that names no zone: days begin in UTC. A number is an instant. */
export function parseUtcMoment(time: string | number, what: string, nowMs: number): number {
  return typeof time === "number" ? parseInstant(time, what) : parseMoment(time, what, { nowMs, zone: utc });
}

const utc = { offsetMs: () => 0 };

/** The number of the day that `text` names; undefined if it names none. */
function dayOf(text: string, what: string, present: Present): number | undefined {
  if (/^\d{4}-\d{2}-\d{2}$/.test(text)) return parseInstant(`${text}T00:00Z`, what) / dayMs;
  const daysAgo = ["today", "yesterday"].indexOf(text.toLowerCase());
  if (daysAgo < 0) return undefined;
  return Math.floor((present.nowMs + present.zone.offsetMs(present.nowMs)) / dayMs) - daysAgo;
}

/** The first instant at which the clocks show that day. They may change at its midnight, so both offsets are tried. */
function startOfDay(localMs: number, zone: Present["zone"]): number {
  const instants = [localMs - dayMs, localMs + dayMs].map((nearMs) => localMs - zone.offsetMs(nearMs));
  return Math.min(...instants.filter((ms) => ms + zone.offsetMs(ms) >= localMs));
}
