/**
 * A brute-force cron oracle. It visits every local minute in a range, maps each to its instants using the zone's
 * offsets, and applies the DST policy literally.
 */

import type { DstPolicy } from "../../../src/core/time/cron.ts";
import type { Zone } from "../../../src/core/time/zone.ts";

const minuteMs = 60_000;
const dayMs = 86_400_000;

/** The calendar fields of one local minute. */
export interface LocalMinute {
  readonly year: number;
  readonly month: number;
  readonly day: number;
  readonly weekday: number;
  readonly hour: number;
  readonly minute: number;
}

/** Returns the sorted due times in [fromMs, untilMs). The zone's offsets must be whole minutes in that range. */
export function dueByBruteForce(
  isDue: (local: LocalMinute) => boolean,
  zone: Zone,
  policy: Exclude<DstPolicy, "vixie">,
  fromMs: number,
  untilMs: number,
): number[] {
  const due = new Set<number>();
  for (let localMs = fromMs - 2 * dayMs; localMs < untilMs + 2 * dayMs; localMs += minuteMs) {
    if (!isDue(localMinute(localMs))) continue;
    const instants = instantsForLocalTime(localMs, zone);
    if (instants.length === 0 && policy === "fixed") due.add(endOfGap(localMs, zone));
    if (policy === "wildcard") for (const instant of instants) due.add(instant);
    else if (instants[0] !== undefined) due.add(instants[0]);
  }
  return [...due].filter((instant) => instant >= fromMs && instant < untilMs).sort((a, b) => a - b);
}

function localMinute(localMs: number): LocalMinute {
  const date = new Date(localMs);
  return {
    year: date.getUTCFullYear(),
    month: date.getUTCMonth() + 1,
    day: date.getUTCDate(),
    weekday: date.getUTCDay(),
    hour: date.getUTCHours(),
    minute: date.getUTCMinutes(),
  };
}

function instantsForLocalTime(localMs: number, zone: Zone): number[] {
  const offsets = new Set([zone.offsetMs(localMs - 1.5 * dayMs), zone.offsetMs(localMs + 1.5 * dayMs)]);
  // If two transitions are close together, the offset between them is a candidate too.
  for (let hours = -30; hours <= 30; hours += 6) offsets.add(zone.offsetMs(localMs + hours * 3_600_000));
  const instants = [...offsets].map((offset) => localMs - offset).filter((at) => at + zone.offsetMs(at) === localMs);
  return instants.sort((a, b) => a - b);
}

/** Returns the first instant after the gap that contains the nonexistent local time `localMs`. */
function endOfGap(localMs: number, zone: Zone): number {
  let before = localMs - 2 * dayMs;
  let after = localMs + 2 * dayMs;
  while (after - before > 1000) {
    const middle = Math.floor((before + after) / 2000) * 1000;
    if (middle + zone.offsetMs(middle) < localMs) before = middle;
    else after = middle;
  }
  return after;
}
