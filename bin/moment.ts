/** Reads times in the past from the command line. */

import { parseDuration } from "../src/core/time/duration.ts";
import { parseInstant } from "../src/core/time/instant.ts";
import { CommandError, ExitCode } from "./exit-codes.ts";
import { shortened } from "./text/printable.ts";

/** Whether the text is a day without a time. */
export function isDay(text: string): boolean {
  return /^\d{4}-\d{2}-\d{2}$/.test(text);
}

/** An instant, the beginning of a day in UTC, or how long ago: `2026-11-24T07:00:00Z`, `2026-11-24`, `15m`. Throws a `CommandError`. */
export function readMoment(text: string, option: string, nowMs: number): number {
  try {
    if (isDay(text)) return parseInstant(`${text}T00:00Z`, option);
    // A number alone could be an instant as well as a duration.
    return /^\d{4}-|^\d+$/.test(text) ? parseInstant(text, option) : nowMs - parseDuration(text, option);
  } catch {
    // The user may have meant either.
    const expected = `an instant such as "2026-11-24T07:00:00Z", or how long ago it was, such as "15m"`;
    throw new CommandError(ExitCode.USAGE, `Expected ${option} to be ${expected}, got "${shortened(text, 60)}"`);
  }
}
