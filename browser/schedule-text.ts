/** Schedules and policies in words. The browser reads cron expressions with the code of the runtime. */

import type { CronSpec, ScheduleSpec, TimerDefinition } from "../src/core/model/definition.ts";
import { delayMs } from "../src/core/model/retry.ts";
import { type ClockChange, effectOf, ruleOf, type ZoneChange, zoneChanges } from "../src/core/time/clock-changes.ts";
import { type Cron, Crons } from "../src/core/time/cron.ts";
import { durationMsMax, formatDuration } from "../src/core/time/duration.ts";
import { hourMs, minuteMs } from "../src/core/time/units.ts";
import type { Zone } from "../src/core/time/zone.ts";
import { stableHash } from "../src/primitives/hash.ts";
import { dependsOnZone } from "../src/system/zone-source.ts";
import { cityOf, clockOfLocal, counted, duration, listed, zones } from "./text.ts";

const crons = new Crons();

/** The schedule of the timer `id`, which decides the value of `H`. Throws `KRON_CRON_INVALID` and `KRON_ZONE_INVALID`. */
export function cronOf({ expression, timezone, dst, dayMatch }: CronSpec, id: string): Cron {
  return crons.get(expression, { zone: zones.get(timezone), dst, dayMatch, hashSeed: id === "" ? 0 : stableHash(id) });
}

/** The zone of this name; undefined if the browser does not know it. */
export function knownZone(name: string | null | undefined): Zone | undefined {
  try {
    return name ? zones.get(name) : undefined;
  } catch {
    return undefined;
  }
}

/** The sentences of `kron explain` are exact but long. These replacements shorten the usual ones. */
const shorter: readonly (readonly [RegExp, string])[] = [
  [/(, in time zone .*|\.)$/, ""],
  [/Monday, Tuesday, Wednesday, Thursday(?: or (Friday)|, Friday or (Saturday))/, "Monday to $1$2"],
  [/^At minute 0 of every/, "Every"],
  [/^At minute (\d\d?) of every (hour|\d+ hours)/, "Every $2 at minute $1"],
  [/^(Every .*) every day$/, "$1"],
  [/^(Every \d+ seconds) of every minute$/, "$1"],
  [/^At (\d.*) every day$/, "Every day at $1"],
  [/^At (\d[^a-z]*) on (\w+ to \w+day)$/, "$2 at $1"],
  [/^At (\d[^a-z]*) on (\w+day)$/, "Every $2 at $1"],
];

/** `Every day at 02:00`. It names the zone of the schedule if that matters and is not `viewedZone`. */
export function scheduleWords(schedule: ScheduleSpec, id: string, viewedZone = ""): string {
  if (schedule.kind === "every") return `Every ${exactDuration(schedule.everyMs).replace(/^1 /, "")}`;
  if (schedule.kind !== "cron") return "Once";
  const { expression, timezone } = schedule;
  if (knownZone(timezone) === undefined) return `${expression}, ${timezone}`;
  const words = shorter.reduce((text, [long, short]) => text.replace(long, short), cronOf(schedule, id).describe());
  if (timezone === viewedZone || !dependsOnZone(expression)) return words;
  return `${words}, ${timezone === "UTC" ? "UTC" : `${cityOf(timezone)} time`}`;
}

/** The clock changes in (fromMs, untilMs] that touch due times of a timer. */
export function changesOf(
  schedule: ScheduleSpec | undefined,
  id: string,
  fromMs: number,
  untilMs: number,
): ClockChange[] {
  const zone = schedule?.kind === "cron" ? knownZone(schedule.timezone) : undefined;
  if (schedule?.kind !== "cron" || zone === undefined) return [];
  const inUtc = { ...schedule, zone: zones.get("UTC"), hashSeed: id === "" ? 0 : stableHash(id) };
  return zoneChanges(zone, fromMs, untilMs).flatMap((change) => effectOf(change, schedule.expression, inUtc) ?? []);
}

/** `go back from 03:00 to 02:00`, in the zone that changes. */
export function changeWords({ kind, atMs, offsetBeforeMs, offsetAfterMs }: ZoneChange): string {
  const [before, after] = [offsetBeforeMs, offsetAfterMs].map((offsetMs) => clockOfLocal(atMs + offsetMs));
  return `go ${kind === "gap" ? "forward" : "back"} from ${before} to ${after}`;
}

const overlapWords = {
  delay: "the next one waits for its end",
  skip: "the next one is skipped",
  allow: "the next one starts beside it",
  queue: "each next one waits for its turn",
  replace: "it is stopped, and the next one starts",
} as const;

/** What a timer does when something goes wrong, as answers to questions. */
export function policyWords(definition: TimerDefinition): (readonly [string, string | false])[] {
  const { schedule, timeoutMs, overlap } = definition;
  const isRepeated = schedule.kind === "cron" || schedule.kind === "every";
  return [
    ["It fails", retryWords(definition)],
    ["It hangs", timeoutMs === 0 ? "it has no time limit" : `it is stopped after ${exactDuration(timeoutMs)}`],
    ["Kron was off", misfireWords(definition)],
    ["Still running", isRepeated && overlapWords[overlap]],
    ["Clocks change", schedule.kind === "cron" && clockChangeWords(schedule)],
  ];
}

function retryWords({ retry }: TimerDefinition): string {
  const { maxAttempts, jitter } = retry;
  if (maxAttempts === 1) return "it is not tried again";
  const attempts = maxAttempts <= 4 ? [2, 3, 4].slice(0, maxAttempts - 1) : [2, maxAttempts];
  const delays = [...new Set(attempts.map((attempt) => duration(delayMs({ ...retry, jitter: false }, attempt, 0))))];
  const waits = maxAttempts <= 4 ? listed(delays) : delays.join(" to ");
  return `${counted(maxAttempts, "attempt")}, ${jitter ? "up to " : ""}${waits} apart`;
}

function misfireWords({ misfire: { mode, withinMs, max } }: TimerDefinition): string {
  if (mode === "skip") return "what was due is missed";
  const late = withinMs >= durationMsMax ? "even if it is very late" : `up to ${exactDuration(withinMs)} late`;
  return mode === "once" ? `runs once, ${late}` : `runs for each due time, ${late}, at most ${counted(max, "time")}`;
}

const dstWords = {
  fixed: "runs once, never twice",
  wildcard: "follows the clock, also in a repeated hour",
  skip: "never runs twice; a skipped time is left out",
} as const;

function clockChangeWords({ expression, timezone, dst }: CronSpec): string | false {
  return timezone !== "UTC" && dstWords[ruleOf(expression, dst)];
}

/** A length that somebody has chosen is not rounded. */
function exactDuration(ms: number): string {
  const units = [
    [24 * hourMs, "day"],
    [hourMs, "hour"],
    [minuteMs, "minute"],
    [1_000, "second"],
  ] as const;
  const unit = units.find(([unitMs]) => ms % unitMs === 0);
  return unit === undefined ? formatDuration(ms) : counted(ms / unit[0], unit[1]);
}
