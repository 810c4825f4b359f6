/**
 * Evaluates a cron expression against a wall clock with no offset changes, in local seconds (see `instant.ts`).
 * `cron.ts` adds time zones. The most recent month is cached, since consecutive queries usually hit the same one.
 */

import { bitCount, lowestBit } from "../../primitives/bit-set.ts";
import { type CronFields, type MonthDays, maxYear, minYear, nextYear, prevYear, type WeekDays } from "./cron-parse.ts";
import { dayOfDate, daysInMonth, firstDayOfMonth, monthOfDay, secondsPerDay, weekdayOfDay } from "./instant.ts";

/** One expression's due times in local time. Immutable, apart from a one-month cache. */
export class CronClock {
  readonly #fields: CronFields;
  readonly #rule: DayRule;
  readonly #firstTime: number;
  readonly #lastTime: number;
  readonly #timesPerDay: number;
  // The cached month: its first day, the first day of the next month, and a mask of its matching days.
  #monthStart = 0;
  #monthEnd = 0;
  #monthMask = 0;

  /** `fields` must match at least one date (see `hasAnyDay`), and `rule` must be built from them. */
  constructor(fields: CronFields, rule: DayRule) {
    const { seconds, minutes, hours } = fields;
    this.#fields = fields;
    this.#rule = rule;
    this.#firstTime = hours.next(0) * 3600 + minutes.next(0) * 60 + seconds.next(0);
    this.#lastTime = hours.prev(23) * 3600 + minutes.prev(59) * 60 + seconds.prev(59);
    this.#timesPerDay = hours.size * minutes.size * seconds.size;
  }

  /** Returns the first due time at or after `from`, or Infinity if there's none before the year 10000. */
  next(from: number): number {
    const day = Math.floor(from / secondsPerDay);
    if (this.#isDue(day)) {
      const time = this.#nextTime(from - day * secondsPerDay);
      if (time >= 0) return day * secondsPerDay + time;
    }
    return this.#nextDay(day + 1) * secondsPerDay + this.#firstTime;
  }

  /** Returns the last due time at or before `from`, or -Infinity if there's none since 1970. */
  prev(from: number): number {
    const day = Math.floor(from / secondsPerDay);
    if (this.#isDue(day)) {
      const time = this.#prevTime(from - day * secondsPerDay);
      if (time >= 0) return day * secondsPerDay + time;
    }
    return this.#prevDay(day - 1) * secondsPerDay + this.#lastTime;
  }

  /** Counts the due times in [from, until), in time proportional to the number of months. */
  count(from: number, until: number): number {
    if (from >= until) return 0;
    const firstDay = Math.floor(from / secondsPerDay);
    const lastDay = Math.floor(until / secondsPerDay);
    const beforeFirst = this.#isDue(firstDay) ? this.#timesBefore(from - firstDay * secondsPerDay) : 0;
    const onLast = this.#isDue(lastDay) ? this.#timesBefore(until - lastDay * secondsPerDay) : 0;
    return this.#dueDays(firstDay, lastDay) * this.#timesPerDay - beforeFirst + onLast;
  }

  /** Whether the local second is a due time. */
  isDue(second: number): boolean {
    return this.next(second) === second;
  }

  #isDue(day: number): boolean {
    if (day < this.#monthStart || day >= this.#monthEnd) this.#enterMonth(monthOfDay(day));
    return ((this.#monthMask >>> (day - this.#monthStart)) & 1) === 1;
  }

  /** Caches a month, and returns the mask of its matching days. */
  #enterMonth(month: number): number {
    const year = Math.floor(month / 12);
    this.#monthStart = firstDayOfMonth(month);
    this.#monthEnd = firstDayOfMonth(month + 1);
    const isMatch = this.#fields.months.has(month - year * 12 + 1) && nextYear(this.#fields.years, year) === year;
    this.#monthMask = isMatch
      ? this.#rule.maskOf(weekdayOfDay(this.#monthStart), this.#monthEnd - this.#monthStart)
      : 0;
    return this.#monthMask;
  }

  #nextDay(from: number): number {
    if (from < this.#monthStart || from >= this.#monthEnd) this.#enterMonth(monthOfDay(from));
    let mask = this.#monthMask & (-1 << (from - this.#monthStart));
    let month = mask === 0 ? monthOfDay(this.#monthStart) : 0;
    while (mask === 0) {
      month = this.#nextMonth(month + 1);
      if (month === Number.POSITIVE_INFINITY) return month;
      mask = this.#enterMonth(month);
    }
    return this.#monthStart + lowestBit(mask);
  }

  #prevDay(from: number): number {
    if (from < this.#monthStart || from >= this.#monthEnd) this.#enterMonth(monthOfDay(from));
    let mask = this.#monthMask & (-1 >>> (31 - (from - this.#monthStart)));
    let month = mask === 0 ? monthOfDay(this.#monthStart) : 0;
    while (mask === 0) {
      month = this.#prevMonth(month - 1);
      if (month === Number.NEGATIVE_INFINITY) return month;
      mask = this.#enterMonth(month);
    }
    return this.#monthStart + 31 - Math.clz32(mask);
  }

  /** Returns the first matching month number at or after `month`, or Infinity. */
  #nextMonth(month: number): number {
    const year = Math.floor(month / 12);
    const matchingYear = nextYear(this.#fields.years, year);
    const inYear = this.#fields.months.next(matchingYear === year ? month - year * 12 + 1 : 1);
    if (inYear >= 0) return matchingYear * 12 + inYear - 1;
    return nextYear(this.#fields.years, year + 1) * 12 + this.#fields.months.next(1) - 1;
  }

  /** Returns the last matching month number at or before `month`, or -Infinity. */
  #prevMonth(month: number): number {
    const year = Math.floor(month / 12);
    const matchingYear = prevYear(this.#fields.years, year);
    const inYear = this.#fields.months.prev(matchingYear === year ? month - year * 12 + 1 : 12);
    if (inYear >= 0) return matchingYear * 12 + inYear - 1;
    return prevYear(this.#fields.years, year - 1) * 12 + this.#fields.months.prev(12) - 1;
  }

  #nextTime(second: number): number {
    const { seconds, minutes, hours } = this.#fields;
    const hour = Math.floor(second / 3600);
    const minute = Math.floor(second / 60) - hour * 60;

    if (hours.has(hour)) {
      if (minutes.has(minute)) {
        const found = seconds.next(second % 60);
        if (found >= 0) return second - (second % 60) + found;
      }
      const found = minutes.next(minute + 1);
      if (found >= 0) return hour * 3600 + found * 60 + seconds.next(0);
    }

    const found = hours.next(hour + 1);
    return found < 0 ? -1 : found * 3600 + minutes.next(0) * 60 + seconds.next(0);
  }

  #prevTime(second: number): number {
    const { seconds, minutes, hours } = this.#fields;
    const hour = Math.floor(second / 3600);
    const minute = Math.floor(second / 60) - hour * 60;

    if (hours.has(hour)) {
      if (minutes.has(minute)) {
        const found = seconds.prev(second % 60);
        if (found >= 0) return second - (second % 60) + found;
      }
      const found = minutes.prev(minute - 1);
      if (found >= 0) return hour * 3600 + found * 60 + seconds.prev(59);
    }

    const found = hours.prev(hour - 1);
    return found < 0 ? -1 : found * 3600 + minutes.prev(59) * 60 + seconds.prev(59);
  }

  /** Counts the due times on a matching day before the given second of that day. */
  #timesBefore(second: number): number {
    const { seconds, minutes, hours } = this.#fields;
    const hour = Math.floor(second / 3600);
    const minute = Math.floor(second / 60) - hour * 60;

    let count = hours.countBelow(hour) * minutes.size * seconds.size;
    if (!hours.has(hour)) return count;
    count += minutes.countBelow(minute) * seconds.size;
    return minutes.has(minute) ? count + seconds.countBelow(second % 60) : count;
  }

  /** Counts the matching days in [from, until). */
  #dueDays(from: number, until: number): number {
    let count = 0;
    let day = this.#nextDay(from);
    while (day < until) {
      const mask = this.#monthMask & (-1 << (day - this.#monthStart));
      const end = this.#monthEnd;
      count += bitCount(end <= until ? mask : mask & ~(-1 << (until - this.#monthStart)));
      if (end >= until) break;
      day = this.#nextDay(end);
    }
    return count;
  }
}

// A month's matching days are represented as a 31-bit mask, where bit 0 is the 1st.
//
// As in Vixie cron, if both day fields are restricted, a day only has to match one of them. It must match both if
// either field starts with `*` or is `?`, or with `+` or `dayMatch: "and"`.

const sunday = 0;
const saturday = 6;
/** The Gregorian calendar, including weekdays, repeats after this many years. */
const calendarCycleYears = 400;

/** Determines which days of a month match. `maskOf` doesn't allocate. */
export class DayRule {
  readonly #monthDays: MonthDays;
  readonly #needsBoth: boolean;
  readonly #plainMonthDays: number;
  readonly #weekDays: WeekDays;
  /** The mask for plain and nth weekdays, indexed by the weekday that the month starts on. */
  readonly #byFirstWeekday: Int32Array;

  constructor(fields: CronFields, dayMatch: "or" | "and") {
    this.#monthDays = fields.monthDays;
    this.#weekDays = fields.weekDays;
    this.#needsBoth = needsBothDays(fields, dayMatch);
    this.#plainMonthDays = fields.monthDays.days.values().reduce((mask, day) => mask | (1 << (day - 1)), 0);
    this.#byFirstWeekday = Int32Array.from({ length: 7 }, (_, first) => weekdayMask(fields.weekDays, first));
  }

  /** Returns the matching days of a month that has `length` days and starts on `firstWeekday`. */
  maskOf(firstWeekday: number, length: number): number {
    const byMonthDay = this.#monthDayMask(firstWeekday, length);
    const byWeekday = this.#weekdayMask(firstWeekday, length);
    const mask = this.#needsBoth ? byMonthDay & byWeekday : byMonthDay | byWeekday;
    return mask & (0x7fffffff >>> (31 - length));
  }

  #monthDayMask(firstWeekday: number, length: number): number {
    const { fromLast, nearWeekdays, lastWeekday } = this.#monthDays;
    let mask = this.#plainMonthDays;
    for (let back = fromLast.next(0); back >= 0 && back < length; back = fromLast.next(back + 1)) {
      mask |= 1 << (length - 1 - back);
    }
    for (let day = nearWeekdays.next(1); day >= 0 && day <= length; day = nearWeekdays.next(day + 1)) {
      mask |= 1 << (nearestWeekday(day, firstWeekday, length) - 1);
    }
    return lastWeekday ? mask | (1 << (nearestWeekday(length, firstWeekday, length) - 1)) : mask;
  }

  #weekdayMask(firstWeekday: number, length: number): number {
    // The table has an entry for each of the seven weekdays.
    let mask = this.#byFirstWeekday[firstWeekday] as number;
    const { last } = this.#weekDays;
    for (let weekday = last.next(0); weekday >= 0; weekday = last.next(weekday + 1)) {
      const back = (firstWeekday + length - 1 - weekday + 7) % 7;
      mask |= 1 << (length - 1 - back);
    }
    return mask;
  }
}

/** Whether a day must match both day fields, rather than either. */
export function needsBothDays(fields: CronFields, dayMatch: "or" | "and"): boolean {
  return dayMatch === "and" || fields.weekDays.plus || fields.monthDays.star || fields.weekDays.star;
}

/** Whether any date from 1970 to 9999 matches. */
export function hasAnyDay(fields: CronFields, rule: DayRule): boolean {
  const consecutive = fields.years.length === 1 && fields.years[0]?.step === 1;
  const yearsToTry = consecutive ? calendarCycleYears : maxYear - minYear + 1;

  let year = nextYear(fields.years, minYear);
  for (let tried = 0; tried < yearsToTry && Number.isFinite(year); tried += 1) {
    for (let month = fields.months.next(1); month >= 0; month = fields.months.next(month + 1)) {
      if (rule.maskOf(weekdayOfDay(dayOfDate(year, month, 1)), daysInMonth(year, month)) !== 0) return true;
    }
    year = nextYear(fields.years, year + 1);
  }
  return false;
}

/** Returns the Monday-to-Friday day nearest to `day` within the same month (Quartz's `W`). */
function nearestWeekday(day: number, firstWeekday: number, length: number): number {
  const weekday = (firstWeekday + day - 1) % 7;
  if (weekday === saturday) return day > 1 ? day - 1 : day + 2;
  if (weekday === sunday) return day < length ? day + 1 : day - 2;
  return day;
}

/** Returns the mask for plain and nth weekdays in a 31-day month that starts on `firstWeekday`. */
function weekdayMask(weekDays: WeekDays, firstWeekday: number): number {
  let mask = 0;
  for (let day = 1; day <= 31; day += 1) {
    const weekday = (firstWeekday + day - 1) % 7;
    const nth = Math.ceil(day / 7);
    if (weekDays.days.has(weekday) || weekDays.nth.has(nth * 7 + weekday)) mask |= 1 << (day - 1);
  }
  return mask;
}
