/**
 * Cron schedules: an expression, a zone and a daylight-saving policy, compiled for next, previous and count.
 *
 * `docs/guide/cron.md` is the reference. The parts: `cron-parse` (grammar and sets), `cron-clock` (a wall clock
 * without changes), the search below (gaps and overlaps of a zone).
 */

import { assert } from "../../primitives/assert.ts";
import type { BitSet } from "../../primitives/bit-set.ts";
import { CronClock, DayRule, hasAnyDay, needsBothDays } from "./cron-clock.ts";
import {
  type CronFields,
  cronError,
  fieldsKey,
  type MonthDays,
  type ParsedCron,
  parseCron,
  type WeekDays,
  type YearRange,
  yearMax,
  yearMin,
} from "./cron-parse.ts";
import { secondsPerDay } from "./instant.ts";
import type { Zone, ZoneSpan } from "./zone.ts";

/**
 * What becomes of due times when clocks change.
 *
 * - `vixie`: a job with `*` in minute or hour is a wildcard job, any other a fixed one, each as below.
 * - `fixed`: due times in a gap are made up once, at its end; in an overlap only the first pass is due.
 * - `wildcard`: due times in a gap are left out; in an overlap both passes are due.
 * - `skip`: due times in a gap are left out; in an overlap only the first pass is due.
 */
export type DstPolicy = "vixie" | "fixed" | "wildcard" | "skip";

/** Whether a day must match one day field, if both are restricted, or always both. */
export type DayMatch = "or" | "and";

/** How to read an expression. */
export interface CronOptions {
  readonly zone: Zone;
  /** Default `vixie`. */
  readonly dst?: DstPolicy;
  /** Default `or`. */
  readonly dayMatch?: DayMatch;
  /** Determines the value of `H`, for instance `stableHash(timerId)`; default 0. */
  readonly hashSeed?: number;
}

/** A compiled schedule. Safe to share between timers. Instants are milliseconds since 1970-01-01T00:00Z. */
export interface Cron {
  /** The expression as given. */
  readonly expression: string;
  /** Whether this is `@reboot`, which is due when Kron starts and at no instant. */
  readonly isReboot: boolean;
  /** The first due time strictly after an instant; undefined when there is none before the year 10000. */
  next(afterMs: number): number | undefined;
  /** The last due time strictly before an instant; undefined when there is none since 1970. */
  prev(beforeMs: number): number | undefined;
  /** How many due times lie in (afterMs, untilMs]; quick for years of `* * * * * *`. */
  count(afterMs: number, untilMs: number): number;
  /** Whether an instant is a due time. */
  matches(atMs: number): boolean;
  /** The schedule in plain English, with the rule for the day fields and for clock changes where they matter. */
  describe(): string;
}

const rules: Record<Exclude<DstPolicy, "vixie">, DstRule> = {
  fixed: { makesUp: true, repeats: false },
  wildcard: { makesUp: false, repeats: true },
  skip: { makesUp: false, repeats: false },
};

/**
 * Compiles a cron expression. Throws KRON_CRON_INVALID, with `details: { field, offset, length }`, if it is wrong or
 * names no date that exists.
 */
export function compileCron(expression: string, options: CronOptions): Cron {
  const parsed = parseCron(expression, options.hashSeed ?? 0);
  if (parsed.kind === "fields") return new FieldsCron(expression, parsed, options);
  return {
    expression,
    isReboot: true,
    next: () => undefined,
    prev: () => undefined,
    count: () => 0,
    matches: () => false,
    describe: () => "Once each time Kron starts.",
  };
}

type ParsedFields = Extract<ParsedCron, { kind: "fields" }>;

class FieldsCron implements Cron {
  readonly expression: string;
  readonly isReboot = false;
  readonly #fields: CronFields;
  readonly #clock: CronClock;
  readonly #zone: Zone;
  readonly #rule: DstRule;
  readonly #dayMatch: DayMatch;

  constructor(expression: string, { fields, dates }: ParsedFields, options: CronOptions) {
    const { zone, dst = "vixie", dayMatch = "or" } = options;
    const days = new DayRule(fields, dayMatch);
    if (!hasAnyDay(fields, days)) {
      const hint = "Check the day against the months, weekdays and years: 30 February never comes";
      throw cronError(expression, dates, `Expected a date that exists, got none from ${yearMin} to ${yearMax}`, hint);
    }
    this.expression = expression;
    this.#fields = fields;
    this.#clock = new CronClock(fields, days);
    this.#zone = zone;
    this.#rule = ruleFor(dst, fields);
    this.#dayMatch = dayMatch;
  }

  next(afterMs: number): number | undefined {
    const due = nextDue(this.#clock, this.#zone, this.#rule, Math.floor(afterMs / 1000) + 1);
    return due === undefined ? undefined : due * 1000;
  }

  prev(beforeMs: number): number | undefined {
    const due = prevDue(this.#clock, this.#zone, this.#rule, Math.ceil(beforeMs / 1000) - 1);
    return due === undefined ? undefined : due * 1000;
  }

  count(afterMs: number, untilMs: number): number {
    const from = Math.floor(afterMs / 1000) + 1;
    return countDue(this.#clock, this.#zone, this.#rule, from, Math.floor(untilMs / 1000) + 1);
  }

  matches(atMs: number): boolean {
    return this.next(atMs - 1) === atMs;
  }

  describe(): string {
    return describeFields(this.#fields, this.#zone.name, this.#rule, this.#dayMatch);
  }
}

function ruleFor(dst: DstPolicy, fields: CronFields): DstRule {
  if (dst !== "vixie") return rules[dst];
  return fields.wildcard ? rules.wildcard : rules.fixed;
}

/** More times of day are not listed one by one. */
const timesListedMax = 4;
/** Longer runs of numbers are shortened to their ends. */
const runListedMax = 3;

const weekdays = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];
const months = "January February March April May June July August September October November December".split(" ");
const everyDay = "every day";
const ordinals = ["first", "second", "third", "fourth", "fifth"];

/** One or two sentences: when, in which zone, how the day fields combine, what happens when clocks change. */
function describeFields(fields: CronFields, zone: string, rule: DstRule, dayMatch: "or" | "and"): string {
  const parts = [times(fields), days(fields, dayMatch), monthsAndYears(fields)].filter((part) => part !== "");
  const sentence = `${capital(parts.join(" "))}, in time zone ${zone}.`;
  return zone === "UTC" ? sentence : `${sentence} ${clockChanges(rule)}`;
}

function times({ seconds, minutes, hours }: CronFields): string {
  if (seconds.size * minutes.size * hours.size <= timesListedMax) {
    const withSeconds = seconds.size > 1 || !seconds.has(0);
    const listed = hours
      .values()
      .flatMap((hour) =>
        minutes
          .values()
          .flatMap((minute) =>
            seconds.values().map((second) => clock(withSeconds ? [hour, minute, second] : [hour, minute])),
          ),
      );
    return `at ${inWords(listed, "and")}`;
  }
  const units: string[] = [];
  if (seconds.size > 1 || !seconds.has(0)) units.push(pace(seconds, 60, "second"));
  if (units[0] !== "every second" || minutes.size < 60) units.push(pace(minutes, 60, "minute"));
  if (hours.size < 24) units.push(pace(hours, 24, "hour"));
  else if (units.at(-1)?.startsWith("every") !== true) units.push("every hour");
  const text = units.join(" of ");
  return text.startsWith("every") ? text : `at ${text}`;
}

/** `every minute`, `every 5 minutes`, or the numbers. */
function pace(set: BitSet, size: number, unit: string): string {
  if (set.size === size) return `every ${unit}`;
  const step = size / set.size;
  const isEven = set.size > 1 && set.values().every((value, index) => value === index * step);
  return isEven ? `every ${step} ${unit}s` : `${unit}${set.size === 1 ? "" : "s"} ${numbers(set)}`;
}

function days(fields: CronFields, dayMatch: "or" | "and"): string {
  const { monthDays, weekDays } = fields;
  const allMonthDays = monthDays.days.size === 31;
  const allWeekDays = weekDays.days.size === 7;
  const both = needsBothDays(fields, dayMatch);
  if (allMonthDays && allWeekDays) return everyDay;
  if (!both && (allMonthDays || allWeekDays)) return everyDay;
  if (allMonthDays) return `on ${weekDayWords(weekDays)}`;
  if (allWeekDays) return `on ${monthDayWords(monthDays)}`;
  if (both)
    return `on ${monthDayWords(monthDays)}, but only if that is ${weekDayWords(weekDays)} (both day fields must match)`;
  return `on ${monthDayWords(monthDays)}, and also on ${weekDayWords(weekDays)} (either day field may match)`;
}

function monthDayWords({ days, fromLast, nearWeekdays, lastWeekday }: MonthDays): string {
  const words = days.size === 0 ? [] : [`day${days.size === 1 ? "" : "s"} ${numbers(days)} of the month`];
  for (const back of fromLast.values()) words.push(back === 0 ? "the last day of the month" : daysBefore(back));
  for (const day of nearWeekdays.values()) words.push(`the weekday nearest to day ${day} of the month`);
  if (lastWeekday) words.push("the last weekday of the month");
  return inWords(words, "or");
}

function daysBefore(back: number): string {
  return `${back === 1 ? "one day" : `${back} days`} before the last day of the month`;
}

function weekDayWords({ days, nth, last }: WeekDays): string {
  const words = weekdays.filter((_, day) => days.has(day));
  for (const value of nth.values()) {
    words.push(`the ${ordinals[Math.floor(value / 7) - 1]} ${weekdays[value % 7]} of the month`);
  }
  for (const day of last.values()) words.push(`the last ${weekdays[day]} of the month`);
  return inWords(words, "or");
}

function monthsAndYears(fields: CronFields): string {
  const words: string[] = [];
  const named = months.filter((_, index) => fields.months.has(index + 1));
  if (named.length < 12) words.push(`in ${inWords(named, "and")}`);
  const everyYear = fields.years.some(({ from, to, step }) => from === yearMin && to === yearMax && step === 1);
  if (!everyYear) words.push(`in ${inWords(fields.years.map(yearWords), "and")}`);
  return words.join(" ");
}

function yearWords({ from, to, step }: YearRange): string {
  if (from === to) return `${from}`;
  return step === 1 ? `${from} to ${to}` : `every ${step} years from ${from} to ${to}`;
}

function clockChanges({ makesUp, repeats }: DstRule): string {
  const gap = makesUp ? "times that they skip run once, right after" : "times that they skip are left out";
  const overlap = repeats ? "times that they repeat run both times" : "times that they repeat run the first time only";
  return `When clocks change, ${gap}, and ${overlap}.`;
}

/** `1, 2 and 15`; runs of four or more as `1 to 5`. */
function numbers(set: BitSet): string {
  const words: string[] = [];
  for (let first = set.next(0); first >= 0; ) {
    let end = first;
    while (set.has(end + 1)) end += 1;
    if (end - first >= runListedMax) words.push(`${first} to ${end}`);
    else for (let value = first; value <= end; value += 1) words.push(`${value}`);
    first = set.next(end + 1);
  }
  return inWords(words, "and");
}

function inWords(words: readonly string[], joint: "and" | "or"): string {
  if (words.length < 2) return words.join("");
  return `${words.slice(0, -1).join(", ")} ${joint} ${words.at(-1)}`;
}

function clock(parts: readonly number[]): string {
  return parts.map((part) => String(part).padStart(2, "0")).join(":");
}

function capital(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

// A cron expression in a time zone: which instants are due, under a stated daylight-saving rule.
//
// The search walks the zone's spans of constant offset. Within a span wall time and UTC run together, so the
// question is one for `CronClock`; what is left is what happens between two spans:
//
//     gap      clocks jump ahead: local seconds [reached, start + offset) are never shown
//     overlap  clocks go back:    local seconds [start + offset, reached) are shown a second time
//
// A rule answers both: whether due times of a gap are made up, once, at its end; and whether an overlap is
// due again. Everything is in whole seconds; nothing here allocates.

/** How due times are handled when clocks change. */
interface DstRule {
  /** Due times inside a gap are made up once, at its end. */
  readonly makesUp: boolean;
  /** Whether due times inside an overlap come in both passes, or only in the first. */
  readonly repeats: boolean;
}

// Instants are cut to these, so that no zone is asked about years it has no rules for.
const secondMin = -62_135_596_800; // 0001-01-01T00:00Z
const secondMax = 253_402_300_800; // 10000-01-01T00:00Z
/** More than the difference between any two clocks on Earth, so a jump by local time cannot skip an instant. */
const clockSpread = 2 * secondsPerDay;
/**
 * A search visits about two spans for each due time that falls into a gap. After some 100 of those in a row, we conclude that the schedule
 * is never due, rather than probing 8,000 years of offsets.
 */
const maxSpansPerSearch = 200;

/** The first due second at or after `from`, or undefined when there is none before the year 10000. */
function nextDue(clock: CronClock, zone: Zone, rule: DstRule, from: number): number | undefined {
  if (from > secondMax) return undefined;
  const first = Math.max(from, secondMin);
  let span = zone.spanAt(first);
  let low = first + span.offset;
  for (let visited = 0; visited < maxSpansPerSearch; visited++) {
    if (rule.makesUp && span.start >= first && missesDue(clock, span)) return span.start;
    const due = clock.next(rule.repeats ? low : Math.max(low, span.reached));
    if (due < span.end + span.offset) return due - span.offset;
    // Near `first`, an overlap may repeat earlier local seconds, so no span is skipped. Later, an overlap only repeats
    // local seconds that this search has seen.
    const near = span.start < first + clockSpread;
    if (!near && due === Number.POSITIVE_INFINITY) return undefined;
    span = zone.spanAt(near ? span.end : Math.max(span.end, due - clockSpread));
    low = span.start + span.offset;
  }
  return undefined;
}

/** The last due second at or before `from`, or undefined when there is none since 1970. */
function prevDue(clock: CronClock, zone: Zone, rule: DstRule, from: number): number | undefined {
  if (from < secondMin) return undefined;
  const last = Math.min(from, secondMax);
  let span = zone.spanAt(last);
  let high = last + span.offset;
  for (let visited = 0; visited < maxSpansPerSearch; visited++) {
    const due = clock.prev(high);
    const shown = span.start + span.offset;
    if (due >= (rule.repeats ? shown : Math.max(shown, span.reached))) return due - span.offset;
    if (rule.makesUp && missesDue(clock, span)) return span.start;
    const near = span.end > last - clockSpread;
    if (!near && due === Number.NEGATIVE_INFINITY) return undefined;
    span = zone.spanAt(near ? span.start - 1 : Math.min(span.start - 1, due + clockSpread));
    high = span.end - 1 + span.offset;
  }
  return undefined;
}

/** How many due seconds lie in [from, until). */
function countDue(clock: CronClock, zone: Zone, rule: DstRule, from: number, until: number): number {
  const last = Math.min(until, secondMax);
  let count = 0;
  let at = Math.max(from, secondMin);
  while (at < last) {
    const span = zone.spanAt(at);
    const end = Math.min(span.end, last);
    const low = at + span.offset;
    count += clock.count(rule.repeats ? low : Math.max(low, span.reached), end + span.offset);
    // If the end of the gap is a due time anyway, it counts once.
    const madeUp = rule.makesUp && span.start === at && missesDue(clock, span) && !clock.isDue(low);
    if (madeUp) count += 1;
    assert(end > at, "a span ends after any second it holds");
    at = end;
  }
  return count;
}

/** Whether the gap before a span, if there is one, holds a due time. */
function missesDue(clock: CronClock, span: ZoneSpan): boolean {
  const shown = span.start + span.offset;
  return span.reached < shown && clock.next(span.reached) < shown;
}

/** Maximum number of shared schedules. The oldest is dropped first, and still works where it is in use. */
const sharedMax = 10_000;

/** Shares compiled schedules between timers with equal expressions, zones and policies. */
export class Crons {
  readonly #shared = new Map<string, Cron>();

  /** As `compileCron`, but parses each expression once. */
  get(expression: string, options: CronOptions): Cron {
    const { zone, dst = "vixie", dayMatch = "or", hashSeed = 0 } = options;
    const situation = `${zone.name}\n${dst}\n${dayMatch}\n${expression}`;
    // `H` has another value for each timer, so these schedules are shared by their resolved fields.
    const key = mayHoldHash(expression) ? `${situation}\n${resolvedKey(expression, hashSeed)}` : situation;
    const known = this.#shared.get(key);
    if (known !== undefined) return known;
    const cron = compileCron(expression, options);
    this.#shared.set(key, cron);
    for (const oldest of this.#shared.keys()) {
      if (this.#shared.size <= sharedMax) break;
      this.#shared.delete(oldest);
    }
    return cron;
  }

  /** How many schedules are shared now. */
  get size(): number {
    return this.#shared.size;
  }
}

/** Whether the schedule contains `H`, and so depends on the timer. The H of THU does not count. */
export function mayHoldHash(expression: string): boolean {
  return /(?:^|[ \t,+])[Hh]/.test(expression);
}

function resolvedKey(expression: string, hashSeed: number): string {
  const parsed = parseCron(expression, hashSeed);
  assert(parsed.kind === "fields", "an expression with H has fields");
  return fieldsKey(parsed.fields);
}
