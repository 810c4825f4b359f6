import type { Mutant } from "./mutant.ts";

const file = "src/core/time/calendar.ts";

/** Bugs in calendar intervals. */
export const calendar: readonly Mutant[] = [
  {
    bug: "an array is parsed as a calendar interval",
    file,
    from: 'typeof value === "string"',
    to: "true",
    killedBy: ["core/time/calendar", "parses whole units"],
  },
];
