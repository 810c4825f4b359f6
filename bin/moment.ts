/** Reads times in the past from the command line. */

import { parseDuration } from "../src/core/time/duration.ts";
import { parseInstant } from "../src/core/time/instant.ts";
import { displayZone } from "./commands/zones.ts";
import type { CommandContext } from "./context.ts";
import { CommandError, ExitCode } from "./exit-codes.ts";
import { shortened } from "./text/printable.ts";

const dayMs = 86_400_000;

/**
 * An instant, a day, or how long ago: `2026-11-24T07:00:00Z`, `2026-11-24`, `15m`. A day begins at midnight in the zone of shown times.
 * With `isAfter` the result is the first instant after it. Throws a `CommandError`.
 */
export function readMoment(text: string, option: string, context: CommandContext, isAfter = false): number {
  try {
    if (/^\d{4}-\d{2}-\d{2}$/.test(text))
      return startOfDay(parseInstant(`${text}T00:00Z`, option) + (isAfter ? dayMs : 0), context);
    // A number alone is refused, as it could be an instant as well as a duration.
    const ms = /^\d{4}-|^\d+$/.test(text) ? parseInstant(text, option) : context.nowMs() - parseDuration(text, option);
    return isAfter ? ms + 1 : ms;
  } catch {
    // The user may have meant either.
    const expected = `an instant such as "2026-11-24T07:00:00Z", or how long ago it was, such as "15m"`;
    throw new CommandError(ExitCode.USAGE, `Expected ${option} to be ${expected}, got "${shortened(text, 60)}"`);
  }
}

/** The first instant at which the clocks show that day. They may change at its midnight, so both offsets are tried. */
function startOfDay(localMs: number, context: CommandContext): number {
  const zone = displayZone(context);
  const instants = [localMs - dayMs, localMs + dayMs].map((nearMs) => localMs - zone.offsetMs(nearMs));
  return Math.min(...instants.filter((ms) => ms + zone.offsetMs(ms) >= localMs));
}
