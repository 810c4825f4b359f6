/**
 * Instants as whole milliseconds since 1970-01-01T00:00Z.
 *
 * Texts are RFC 3339 with an offset. A text without one would mean another instant on another machine, so it is
 * refused. The parser of `Date` is not used, as it guesses.
 */

import { assert } from "../../primitives/assert.ts";
import { describe } from "../../primitives/describe.ts";
import type { KronError } from "../../primitives/errors.ts";
import { optionError } from "../options/option-parser.ts";
import { dayMs } from "./units.ts";

/** 0000-01-01T00:00:00.000Z, the earliest instant that is accepted. */
export const instantMsMin = -62_167_219_200_000;
/** 9999-12-31T23:59:59.999Z, the latest instant that is accepted. */
export const instantMsMax = 253_402_300_799_999;

/** How far `Date` reaches, and with it `formatInstant`. */
const formattedMsMax = 100_000_000 * dayMs;

const instantPattern =
  /^(\d{4})-(\d{2})-(\d{2})[Tt ](\d{2}):(\d{2})(?::(\d{2})(?:[.,](\d{1,9}))?)?(?:([Zz])|([+-])(\d{2})(?::?(\d{2}))?)?$/;

/**
 * Milliseconds since 1970-01-01T00:00Z of a number, an RFC 3339 text, or a `Date` (anything with `getTime`).
 *
 * Seconds are optional; the offset is `Z`, `+02:00`, `+0200` or `+02`; digits beyond milliseconds are dropped. `what`
 * names the option. Throws `KRON_OPTION_INVALID` for anything else, such as leap seconds and years outside 0 to 9999.
 */
export function parseInstant(value: string | number | { getTime(): number }, what: string): number {
  if (typeof value === "string") return checkRange(parseText(value, what), value, what);
  if (typeof value === "number") return checkNumber(value, value, what);
  return checkNumber(timeOf(value, what), value, what);
}

/**
 * An instant as `Date.prototype.toISOString` gives it: `2026-03-29T01:00:00.000Z`. `ms` is whole and within ±8.64e15.
 */
export function formatInstant(ms: number): string {
  assert(Number.isInteger(ms) && Math.abs(ms) <= formattedMsMax, "an instant is whole and within the range of Date");
  const days = Math.floor(ms / dayMs);
  const time = ms - days * dayMs;
  const { year, month, day } = dateOfDay(days);
  const date = `${yearText(year)}-${padded(month, 2)}-${padded(day, 2)}`;
  const hour = Math.floor(time / 3_600_000);
  const minute = Math.floor(time / 60_000) % 60;
  const second = Math.floor(time / 1_000) % 60;
  return `${date}T${padded(hour, 2)}:${padded(minute, 2)}:${padded(second, 2)}.${padded(time % 1_000, 3)}Z`;
}

function timeOf(value: unknown, what: string): unknown {
  if (typeof value === "object" && value !== null && "getTime" in value && typeof value.getTime === "function")
    return value.getTime();
  throw invalid(value, what, "it must be a string, a number or a Date");
}

function checkNumber(ms: unknown, value: unknown, what: string): number {
  if (typeof ms !== "number" || Number.isNaN(ms)) throw invalid(value, what, "it holds no time");
  // Infinite values are refused by the range check.
  if (Number.isFinite(ms) && !Number.isInteger(ms)) throw invalid(value, what, "milliseconds must be whole");
  return checkRange(ms, value, what);
}

function checkRange(ms: number, value: unknown, what: string): number {
  if (ms < instantMsMin || ms > instantMsMax) throw invalid(value, what, "it lies outside the years 0 to 9999");
  // Turns -0 into 0.
  return ms + 0;
}

function parseText(text: string, what: string): number {
  const match = instantPattern.exec(text);
  if (match === null) throw invalid(text, what, whyUnread(text));
  const field = (index: number): number => Number(match[index] ?? 0);
  const year = field(1);
  const month = field(2);
  const day = field(3);
  if (month < 1 || month > 12) throw invalid(text, what, `there is no month ${month}`);
  if (day < 1 || day > daysInMonth(year, month)) throw invalid(text, what, `${year}-${month} has no day ${day}`);
  const hour = field(4);
  const minute = field(5);
  const second = field(6);
  if (hour > 23) throw invalid(text, what, "hours go from 00 to 23");
  if (minute > 59) throw invalid(text, what, "minutes go from 00 to 59");
  if (second > 59) throw invalid(text, what, "seconds go from 00 to 59; leap seconds are not counted");
  const { 7: fraction = "", 8: utc, 9: sign } = match;
  if (utc === undefined && sign === undefined) throw invalid(text, what, "it has no offset");
  const offsetHour = field(10);
  const offsetMinute = field(11);
  if (offsetHour > 23 || offsetMinute > 59) throw invalid(text, what, "offsets go from -23:59 to +23:59");
  const offsetMinutes = (sign === "-" ? -1 : 1) * (offsetHour * 60 + offsetMinute);
  const milliseconds = Number(fraction.slice(0, 3).padEnd(3, "0"));
  const minutes = hour * 60 + minute - offsetMinutes;
  return dayOfDate(year, month, day) * dayMs + minutes * 60_000 + second * 1_000 + milliseconds;
}

/** The most likely reason why a string cannot be read. */
function whyUnread(text: string): string {
  if (text.endsWith("]")) return "a zone in brackets is not read; give the offset alone";
  if (/^[+-]\d{6}-/.test(text)) return "it lies outside the years 0 to 9999";
  if (/^\d{4}-\d{2}-\d{2}$/.test(text)) return "a date alone is not an instant";
  if (/^\d+$/.test(text)) return "digits alone are not an instant";
  return "it does not have this form";
}

function invalid(value: unknown, what: string, why: string): KronError {
  return optionError(
    what,
    `Expected ${what} to be an instant such as "2026-03-29T09:30:00+02:00", got ${describe(value)}: ${why}`,
    'Write date, time and offset, as in "2026-03-29T07:30:00Z". In code, a Date or milliseconds since 1970 work, too',
  );
}

function yearText(year: number): string {
  if (year >= 0 && year <= 9999) return padded(year, 4);
  return (year < 0 ? "-" : "+") + padded(Math.abs(year), 6);
}

function padded(value: number, width: number): string {
  return String(value).padStart(width, "0");
}

// Calendar arithmetic (proleptic Gregorian) in whole numbers, without `Date`.
//
// A *day* is the count of days since 1970-01-01, negative before it. A *month number* is `year * 12 + month - 1`. A
// *local second* counts the seconds of a wall clock since it showed 1970-01-01T00:00:00, in any zone.
//
// Years are counted from March, so that the leap day ends the year; 400 years have 146,097 days.

/** Seconds in a civil day; civil days know no leap seconds. */
export const secondsPerDay = 86_400;

/** A date of the proleptic Gregorian calendar. */
export interface CivilDate {
  readonly year: number;
  /** 1 to 12. */
  readonly month: number;
  /** 1 to 31. */
  readonly day: number;
}

const daysPer400Years = 146_097;
/** Days from 0000-03-01 to 1970-01-01. */
const daysToEpoch = 719_468;

/** Days from 1970-01-01 to a date, for any year. `month` may be 13, and `dayOfMonth` lie outside its month. */
export function dayOfDate(year: number, month: number, dayOfMonth: number): number {
  const marchYear = month > 2 ? year : year - 1;
  const era = Math.floor(marchYear / 400);
  const yearOfEra = marchYear - era * 400;
  const monthFromMarch = month > 2 ? month - 3 : month + 9;
  const dayOfYear = Math.floor((153 * monthFromMarch + 2) / 5) + dayOfMonth - 1;
  const dayOfEra = yearOfEra * 365 + Math.floor(yearOfEra / 4) - Math.floor(yearOfEra / 100) + dayOfYear;
  return era * daysPer400Years + dayOfEra - daysToEpoch;
}

/** The date of a day. */
export function dateOfDay(day: number): CivilDate {
  const month = monthOfDay(day);
  return { year: Math.floor(month / 12), month: (((month % 12) + 12) % 12) + 1, day: day - firstDayOfMonth(month) + 1 };
}

/** The month number (`year * 12 + month - 1`) that holds a day; allocates nothing. */
export function monthOfDay(day: number): number {
  const shifted = day + daysToEpoch;
  const era = Math.floor(shifted / daysPer400Years);
  const dayOfEra = shifted - era * daysPer400Years;
  const leapDays = Math.floor(dayOfEra / 1460) - Math.floor(dayOfEra / 36_524) + Math.floor(dayOfEra / 146_096);
  const yearOfEra = Math.floor((dayOfEra - leapDays) / 365);
  const dayOfYear = dayOfEra - (365 * yearOfEra + Math.floor(yearOfEra / 4) - Math.floor(yearOfEra / 100));
  const monthFromMarch = Math.floor((5 * dayOfYear + 2) / 153);
  // March of year y is month number y * 12 + 2.
  return (era * 400 + yearOfEra) * 12 + 2 + monthFromMarch;
}

/** The first day of a month number. */
export function firstDayOfMonth(month: number): number {
  const year = Math.floor(month / 12);
  return dayOfDate(year, month - year * 12 + 1, 1);
}

/** Days in a month, `month` from 1 to 12. */
export function daysInMonth(year: number, month: number): number {
  return dayOfDate(year, month + 1, 1) - dayOfDate(year, month, 1);
}

/** Day of the week, 0 for Sunday to 6 for Saturday. */
export function weekdayOfDay(day: number): number {
  // 1970-01-01 was a Thursday.
  return (((day + 4) % 7) + 7) % 7;
}
