/** The cron expression parser. See `docs/reference/cron.md` for the grammar. */

import { BitSet } from "../../primitives/bit-set.ts";
import { KronError } from "../../primitives/errors.ts";
import { stableHash } from "../../primitives/hash.ts";
import { didYouMean } from "../../primitives/suggest.ts";
import { loadCronParser } from "./load-cron-packages.cts";

/** The earliest year that a schedule can specify or reach. */
export const minYear = 1970;
/** The latest year that a schedule can specify or reach. */
export const maxYear = 9999;

/** Listing every second, minute, and hour takes about 400 characters. */
const maxExpressionLength = 1000;

const zonePattern = /^(?:(?:[A-Z]{4,}|Etc|US)\/[A-Z]\S*|UTC|GMT|[A-Z]{1,2}[SD]T)$/i;

const nicknames: ReadonlyMap<string, string> = new Map([
  ["@yearly", "0 0 1 1 *"],
  ["@annually", "0 0 1 1 *"],
  ["@monthly", "0 0 1 * *"],
  ["@weekly", "0 0 * * 0"],
  ["@weekdays", "0 0 * * 1-5"],
  ["@weekends", "0 0 * * 0,6"],
  ["@daily", "0 0 * * *"],
  ["@midnight", "0 0 * * *"],
  ["@hourly", "0 * * * *"],
  ["@every_minute", "* * * * *"],
  ["@minutely", "* * * * *"],
  ["@secondly", "* * * * * *"],
]);

/** A parsed expression: either its fields, or `@reboot`, which has no due times. */
export type ParsedCron =
  | { readonly kind: "reboot" }
  /** `dates` locates the date fields, from the day of the month to the end of the expression. */
  | { readonly kind: "fields"; readonly fields: CronFields; readonly dates: CronLocation };

/**
 * Parses a cron expression, using `hashSeed` to resolve `H`. Doesn't check that any date matches. Throws
 * `KRON_CRON_INVALID` with `details: { field, offset, length }`.
 */
export function parseCron(expression: string, hashSeed: number): ParsedCron {
  const { length } = expression;
  if (length > maxExpressionLength) {
    const location = { offset: maxExpressionLength, length: length - maxExpressionLength };
    throw cronError(expression, location, `Expected at most ${maxExpressionLength} characters, got ${length}`);
  }

  const words = splitWords(expression);
  rejectOtherSyntax(expression, words);
  rejectTrailingZone(expression, words);
  if (words.length > 5) rejectSpacedList(expression);
  const nickname = words[0];
  if (nickname?.text.startsWith("@") !== true) return parseFields(expression, words, hashSeed);

  const location = { offset: nickname.offset, length: nickname.text.length };
  if (nickname.text === "@every") {
    const hint = `Use the every option instead, as in every: ${quoteAscii(words[1]?.text ?? "5m")}, or --every on the command line`;
    throw cronError(expression, location, "Expected times of day, got an interval", hint);
  }

  if (words.length > 1) {
    throw cronError(expression, location, `Expected ${quoteAscii(nickname.text)} alone, got ${words.length} words`);
  }

  if (nickname.text === "@reboot") return { kind: "reboot" };
  const expansion = nicknames.get(nickname.text);
  if (expansion !== undefined) return parseFields(expansion, splitWords(expansion), hashSeed);

  const names = [...nicknames.keys(), "@reboot"];
  const hint = didYouMean(nickname.text, names) ?? `Valid nicknames: ${names.join(", ")}`;
  throw cronError(expression, location, `Expected a nickname such as @daily, got ${quoteAscii(nickname.text)}`, hint);
}

/**
 * Rejects a new expression that other schedulers would read differently. Stored ones keep their meaning. Throws
 * `KRON_CRON_INVALID`.
 */
export function rejectAmbiguousCron(expression: string): void {
  const words = splitWords(expression);
  rejectMisplacedQuestionMark(expression, words);
  rejectOpenWeekdayStep(expression, words);
}

/** Recognizes what people paste from elsewhere. Read as fields, it would be blamed on the wrong one. */
function rejectOtherSyntax(expression: string, words: readonly Word[]): void {
  const dash = expression.search(/[\u2010-\u2015\u2212]/);
  if (dash >= 0) {
    const hint = "Replace it with -. Word processors and web pages often change that";
    throw cronError(expression, { offset: dash, length: 1 }, `Expected a hyphen, got "${expression[dash]}"`, hint);
  }

  const { text: first = "", offset = 0 } = words[0] ?? {};
  if (/^(?:CRON_)?TZ=/i.test(first)) throw zoneError(expression, { text: first, offset });

  const clock = words.find(({ text }) => /^[\d*,./]+:[\d*,./]+(?::[\d*,./]+)?$/.test(text));
  if (clock !== undefined) {
    const hint = 'Give the minute and the hour as separate fields: "0 3 * * *" is systemd\'s "*-*-* 03:00:00"';
    const location = { offset: clock.offset, length: clock.text.length };
    throw cronError(expression, location, `Expected cron fields, got the time ${quoteAscii(clock.text)}`, hint);
  }

  // In a crontab, the command follows the fifth field. A word that starts like a weekday is more likely a typo.
  const sixth = words[5];
  const isCommand = /^(?:[/~$.]\D|(?!su[n\W]|mo|tu|we|th|fr|sa)[a-z][a-z\d])/.test(sixth?.text ?? "");
  if (sixth !== undefined && isCommand && !zonePattern.test(sixth.text)) {
    const hint = "Keep only the first five fields. To import a crontab, run `kron import crontab`";
    const location = { offset: sixth.offset, length: expression.trimEnd().length - sixth.offset };
    throw cronError(expression, location, "Expected only a schedule, got a command after it", hint);
  }
}

/** Sidekiq's schedulers take a zone after the expression. No valid field looks like one. */
function rejectTrailingZone(expression: string, words: readonly Word[]): void {
  const { text = "", offset = 0 } = words.at(-1) ?? {};
  if (words.length < 2 || !zonePattern.test(text)) return;
  throw zoneError(expression, { text, offset });
}

function zoneError(expression: string, { text, offset }: Word): KronError {
  const message = `A cron expression can't include a time zone, got ${quoteAscii(text)}`;
  const hint = "Put the zone in the timezone option instead, or in --tz on the command line";
  return cronError(expression, { offset, length: text.length }, message, hint);
}

/** A space starts the next field, so the error would otherwise be about the wrong one. */
function rejectSpacedList(expression: string): void {
  const match = /(?<=\S)(?:,\s+|\s+,\s*)(?=\S)/.exec(expression);
  if (match === null) return;

  const location = { offset: match.index, length: match[0].length };
  throw cronError(expression, location, "Unexpected space beside a comma", "Write a list without spaces, as in 1,15");
}

/** AWS's six fields end with the year, and one of its day fields is always `?`, which lands on our hour or month. */
function rejectMisplacedQuestionMark(expression: string, words: readonly Word[]): void {
  const fields = words.length === 5 ? parserFields.slice(1) : parserFields;
  for (const [at, field] of fields.entries()) {
    const { text = "", offset = 0 } = words[at] ?? {};
    if (field === "dayOfMonth" || field === "dayOfWeek" || !text.includes("?")) continue;

    const hint =
      words.length === 6 && (field === "hour" || field === "month")
        ? "With six fields, the first is the second. For an AWS expression, remove the year, and write weekdays by name"
        : "Use * for every value";
    const location = { field, offset: offset + text.indexOf("?"), length: 1 };
    throw cronError(expression, location, `Invalid ${field} field: only the day fields accept "?"`, hint);
  }
}

/** In a step such as `1/2`, cron-parser includes Sunday, and Kron doesn't. */
function rejectOpenWeekdayStep(expression: string, words: readonly Word[]): void {
  const { text, offset } = words[words.length === 5 ? 4 : 5] ?? { text: "", offset: 0 };
  const open = /(?<![\w/-])(?!0+\/|SUN\/)(\w+)\/(\d+)/i.exec(text);
  if (open === null || /^H/i.test(open[0])) return;

  const [match, from, step] = open;
  const hint = `Use ${from}-SAT/${step}, or ${from}-7/${step} to include Sunday as cron-parser does`;
  const location = { field: "dayOfWeek", offset: offset + open.index, length: match.length } as const;
  throw cronError(
    expression,
    location,
    `Invalid day-of-week field: expected a range with an explicit end, got ${quoteAscii(match)}`,
    hint,
  );
}

function splitWords(expression: string): Word[] {
  return [...expression.matchAll(/\S+/g)].map((match) => ({ text: match[0], offset: match.index }));
}

function parseFields(expression: string, words: readonly Word[], hashSeed: number): ParsedCron {
  if (words.length < 5 || words.length > 7) throw fieldCountError(expression, words);

  const absent: Word = { text: "0", offset: 0 };
  const [second = absent, minute = absent, hour = absent, monthDay = absent, month = absent, weekDay = absent] =
    words.length === 5 ? [absent, ...words] : words;
  const year = words[6] ?? { text: "*", offset: 0 };
  const field = (word: Word, name: CronFieldName): CronField => new CronField(expression, word, name, hashSeed);
  const hasPlus = weekDay.text.startsWith("+");
  const plainWeekDay = hasPlus ? { text: weekDay.text.slice(1), offset: weekDay.offset + 1 } : weekDay;

  const fields: CronFields = {
    seconds: field(second, "second").numbers(),
    minutes: field(minute, "minute").numbers(),
    hours: field(hour, "hour").numbers(),
    monthDays: field(monthDay, "dayOfMonth").monthDays(),
    months: field(month, "month").numbers(),
    weekDays: field(plainWeekDay, "dayOfWeek").weekDays(hasPlus),
    years: field(year, "year").years(),
    wildcard: /^[*?]/.test(minute.text) || /^[*?]/.test(hour.text),
  };

  const { offset } = monthDay;
  return { kind: "fields", fields, dates: { field: "dayOfMonth", offset, length: expression.length - offset } };
}

function fieldCountError(expression: string, words: readonly Word[]): Error {
  const texts = words.map(({ text }) => text);
  // cron-parser pads a short expression with leading `*` fields.
  const full = ["*", "*", "*", "*", "*"].slice(texts.length).concat(texts).join(" ");
  const hint =
    texts.length > 0 && texts.length < 5
      ? `The fields are minute, hour, day of month, month, and day of week. cron-parser reads this as ${quoteAscii(full)}`
      : "The fields are: [second] minute hour day-of-month month day-of-week [year]";
  const location = { offset: 0, length: Math.max(expression.length, 1) };
  return cronError(expression, location, `Expected 5, 6, or 7 fields, got ${texts.length}`, hint);
}

// Field parsing.
//
// cron-parser handles numbers, names, ranges, steps, `?`, `L`, and `#`. Kron adds `W`, `L-n`, `LW`, `d#L`, `+`,
// wraparound ranges, years, and `H`, whose values must never change. Items are parsed one at a time so that errors can
// point at them, and cached because many schedules share them.

const maxQuotedLength = 80;
/** `L-30` is the 1st of a 31-day month, so anything larger would never match. */
const maxFromLast = 30;
const maxCachedItems = 1000;

/** A field's name in messages, and its valid range. */
interface Grammar {
  readonly title: string;
  readonly min: number;
  readonly max: number;
  readonly names?: readonly string[];
  /** The hint for an item that's invalid even though each of its parts is valid. */
  readonly hint?: string;
}

const months = ["JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"];
const weekdays = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];
const monthDayHint = "Use L for the last day, L-2 for two days before that, or 15W or LW for the nearest weekday";
const weekDayHint = "Use 5L or FRI#L for the last Friday, FRI#2 for the second Friday, or 6 or SAT for Saturday";
const grammars: Readonly<Record<CronFieldName, Grammar>> = {
  second: { title: "second", min: 0, max: 59 },
  minute: { title: "minute", min: 0, max: 59 },
  hour: { title: "hour", min: 0, max: 23 },
  dayOfMonth: { title: "day-of-month", min: 1, max: 31, hint: monthDayHint },
  month: { title: "month", min: 1, max: 12, names: months },
  dayOfWeek: { title: "day-of-week", min: 0, max: 7, names: weekdays, hint: weekDayHint },
  year: { title: "year", min: minYear, max: maxYear, hint: "Put the earlier year first" },
};

/** The fields that cron-parser supports, in its order. */
const parserFields = ["second", "minute", "hour", "dayOfMonth", "month", "dayOfWeek"] as const;
const atom = `(?:\\d{1,4}|${[...months, ...weekdays].join("|")})`;
/** Only items that match this are passed to cron-parser, which would otherwise read `JANFEB` as December. */
const parserItem = new RegExp(`^(?:L|(?:[*?]|${atom}(?:-${atom})?)(?:/\\d{1,4})?|${atom}(?:L|#\\d))$`, "i");

/** A token in an expression, with its offset. */
export interface Word {
  readonly text: string;
  readonly offset: number;
}

/** A location in an expression, in UTF-16 code units. */
export interface CronLocation {
  /** Absent if the location refers to the whole expression. */
  readonly field?: CronFieldName;
  readonly offset: number;
  readonly length: number;
}

/** Creates a `KRON_CRON_INVALID` error. `location` points at the invalid part. */
export function cronError(expression: string, location: CronLocation, message: string, hint?: string): KronError {
  return new KronError("KRON_CRON_INVALID", `${message} in cron expression ${quoteAscii(expression)}`, {
    ...(hint === undefined ? {} : { hint }),
    details: { ...location },
  });
}

/** Quotes a string for a terminal, truncating it and escaping everything but printable ASCII and dashes. */
export function quoteAscii(text: string): string {
  const truncated = text.length > maxQuotedLength ? `${text.slice(0, maxQuotedLength)}...` : text;
  return JSON.stringify(truncated).replace(
    /[^ -~\u2010-\u2015\u2212]/g,
    (letter) => `\\u${letter.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}

/** Parses one field. Call the method for its kind. They all throw `KRON_CRON_INVALID`. */
class CronField {
  /** Whether the field starts with `*` or `?`. */
  readonly isStar: boolean;
  readonly #expression: string;
  readonly #name: CronFieldName;
  readonly #hashSeed: number;
  readonly #items: readonly Word[];

  constructor(expression: string, { text, offset }: Word, name: CronFieldName, hashSeed: number) {
    this.isStar = /^[*?]/.test(text);
    this.#expression = expression;
    this.#name = name;
    this.#hashSeed = hashSeed;

    let at = offset;
    this.#items = text.split(",").map((item) => {
      at += item.length + 1;
      return { text: item, offset: at - item.length - 1 };
    });
  }

  /** Parses a plain numeric field. */
  numbers(): BitSet {
    return BitSet.of(this.#items.flatMap((item) => this.#parseItem(item).values.map(Number)));
  }

  /** Parses the day-of-month field. */
  monthDays(): MonthDays {
    const days: number[] = [];
    const fromLast: number[] = [];
    const nearWeekdays: number[] = [];
    let lastWeekday = false;

    for (const item of this.#items) {
      const [, back = 0, near = ""] = /^L-(\d{1,4})$|^(\d{1,4})W$/i.exec(item.text) ?? [];
      if (/^LW$/i.test(item.text)) lastWeekday = true;
      else if (Number(back) >= 1 && Number(back) <= maxFromLast) fromLast.push(Number(back));
      else if (this.#valueOf(near) !== undefined) nearWeekdays.push(Number(near));
      else {
        for (const value of this.#parseItem(item).values) {
          if (value === "L") fromLast.push(0);
          else days.push(Number(value));
        }
      }
    }

    const sets = { days: BitSet.of(days), fromLast: BitSet.of(fromLast), nearWeekdays: BitSet.of(nearWeekdays) };
    return { ...sets, lastWeekday, star: this.isStar };
  }

  /** Parses the day-of-week field, whose `+` prefix has already been removed. */
  weekDays(plus: boolean): WeekDays {
    const days: number[] = [];
    const nth: number[] = [];
    const last: number[] = [];

    for (const item of this.#items) {
      const { values, week } = this.#parseItem({ ...item, text: item.text.replace(/#L$/i, "L") });
      for (const value of values) {
        const day = Number.parseInt(String(value), 10) % 7;
        if (typeof value === "string") last.push(day);
        else if (week > 0) nth.push(week * 7 + day);
        else days.push(day);
      }
    }

    return { days: BitSet.of(days), nth: BitSet.of(nth), last: BitSet.of(last), star: this.isStar, plus };
  }

  /** Parses the year field, which cron-parser doesn't support. */
  years(): YearRange[] {
    return this.#items.map((item) => {
      const [range, step] = splitStep(item.text);
      const [from, to = step === undefined ? from : maxYear] =
        range === "*" ? [minYear, maxYear] : this.#endpointsOf(range);
      if (from === undefined || to === undefined || to < from || !this.#isStep(step)) throw this.#invalidItem(item);
      return { from, to, step: Number(step ?? 1) };
    });
  }

  #parseItem(item: Word): ParsedItem {
    const cached = itemCache.get(`${this.#name} ${item.text}`);
    if (cached !== undefined) return cached;

    const [range, step] = splitStep(item.text);
    const isHash = /^H/i.test(range);
    let parsedItem: ParsedItem | undefined;
    if (!this.#isStep(step)) throw this.#invalidItem(item);
    if (isHash) parsedItem = this.#hashed(range, step);
    else parsedItem = this.#wrapAround(range, step) ?? parseWithLibrary(this.#name, item.text);
    if (parsedItem === undefined) throw this.#invalidItem(item);
    return isHash ? parsedItem : cacheItem(`${this.#name} ${item.text}`, parsedItem);
  }

  /** Resolves `H`, `H(0-29)`, `H/15`, or `H(0-29)/10`. The seed picks the value, or the starting point of the step. */
  #hashed(range: string, step: string | undefined): ParsedItem | undefined {
    const { min } = grammars[this.#name];
    // Every month has a day 28.
    const fullRange = [min, this.#name === "dayOfMonth" ? 28 : min + this.#size - 1] as const;
    const [from, to] = range.length === 1 ? fullRange : this.#endpointsOf(/^H\((.+)\)$/i.exec(range)?.[1] ?? "");
    if (from === undefined || to === undefined) return undefined;

    const until = to < from ? to + this.#size : to;
    const hash = stableHash(this.#name, this.#hashSeed);
    const first = from + (hash % Math.min(Number(step ?? Number.POSITIVE_INFINITY), until - from + 1));
    return this.#expand(first, step === undefined ? first : until, Number(step ?? 1));
  }

  /**
   * Expands a range that wraps around the end of the field, or an open-ended day-of-week step. Returns undefined for
   * anything else.
   */
  #wrapAround(range: string, step: string | undefined): ParsedItem | undefined {
    const [from, to] = this.#endpointsOf(range);
    if (from === undefined) return undefined;
    if (to !== undefined && to < from) return this.#expand(from, to + this.#size, Number(step ?? 1));
    // cron-parser continues to day 7, so 1/2 would include Sunday.
    const isOpenWeek = this.#name === "dayOfWeek" && to === undefined && step !== undefined;
    return isOpenWeek ? this.#expand(from, Math.max(from, 6), Number(step)) : undefined;
  }

  #expand(from: number, until: number, step: number): ParsedItem {
    const { min } = grammars[this.#name];
    const values: number[] = [];
    for (let value = from; value <= until; value += step) values.push(min + ((value - min) % this.#size));
    return { values, week: 0 };
  }

  /** Returns the endpoints of `a-b`, or just `a`. Returns an empty array if either is invalid. */
  #endpointsOf(range: string): readonly (number | undefined)[] {
    const [, from = "", to] = /^(\w+)(?:-(\w+))?$/.exec(range) ?? [];
    const ends = (to === undefined ? [from] : [from, to]).map((text) => this.#valueOf(text));
    return ends.includes(undefined) ? [] : ends;
  }

  /** Returns the value of a number or name, or undefined if it isn't valid in this field. */
  #valueOf(text: string): number | undefined {
    const { min, max } = grammars[this.#name];
    const number = /^\d{1,4}$/.test(text) ? Number(text) : undefined;
    if (this.#name === "year") return number !== undefined && number >= min && number <= max ? number : undefined;
    const value = parseWithLibrary(this.#name, text)?.values[0];
    return typeof value === "number" ? (number ?? value) : undefined;
  }

  /** How many distinct values the field has. Weekday 7 is the same as 0. */
  get #size(): number {
    const { min, max } = grammars[this.#name];
    return this.#name === "dayOfWeek" ? 7 : max - min + 1;
  }

  #isStep(text: string | undefined): boolean {
    return text === undefined || (/^\d{1,4}$/.test(text) && Number(text) >= 1 && Number(text) <= this.#size);
  }

  /**
   * Creates the error for an invalid item. It points at the first part that's invalid on its own, or else at the whole
   * item.
   */
  #invalidItem({ text, offset }: Word): KronError {
    const { title, min, max, names, hint } = grammars[this.#name];
    const pieces = text.split(/([-/#])/);
    const isInvalid = (part: string, index: number): boolean => {
      const sign = pieces[index - 1];
      if (index % 2 === 1) return false;
      if (sign === "/") return !this.#isStep(part);
      if (sign === "#") return !/^[1-5L]$/i.test(part);
      return this.#valueOf(part) === undefined && !/^(?:[*?HL]|\w+[LW])$/i.test(part);
    };

    const invalidAt = pieces.findIndex(isInvalid);
    const start = pieces.slice(0, Math.max(invalidAt, 0)).join("").length;
    const sign = pieces[invalidAt - 1];

    let expected = `${title} from ${min} to ${max}${names === undefined ? "" : ` or ${names[0]} to ${names.at(-1)}`}`;
    if (sign === "/") expected = `a step from 1 to ${this.#size}`;
    else if (sign === "#") expected = "L or a week from 1 to 5";
    const got = start < text.length ? quoteAscii(text.slice(start)) : "nothing";

    const word = pieces[invalidAt] ?? "";
    const suggestion = didYouMean(word, names ?? []) ?? didYouMean(word.slice(0, 3), names ?? []);
    const location = { field: this.#name, offset: offset + start, length: Math.max(text.length - start, 1) };
    const message = `Invalid ${title} field: expected ${expected}, got ${got}`;
    return cronError(this.#expression, location, message, invalidAt < 0 ? hint : suggestion);
  }
}

/** Splits `range/step`. The step is optional. */
function splitStep(item: string): [range: string, step: string | undefined] {
  const slash = item.indexOf("/");
  return slash < 0 ? [item, undefined] : [item.slice(0, slash), item.slice(slash + 1)];
}

/** A parsed item. Its values are numbers, or strings such as `L` and `5L`, as in cron-parser. */
interface ParsedItem {
  readonly values: readonly (number | string)[];
  /** The `2` in `MON#2`, or 0 if there's none. */
  readonly week: number;
}

const itemCache = new Map<string, ParsedItem>();

/**
 * Parses an item with cron-parser, or returns undefined if it's invalid. The fixed date and seed make the result
 * deterministic.
 */
function parseWithLibrary(name: CronFieldName, text: string): ParsedItem | undefined {
  if (!parserItem.test(text)) return undefined;

  // cron-parser doesn't accept `05L`.
  const item = text.toUpperCase().replace(/^0+(?=\d)/, "");
  const key = `${name} ${item}`;
  const cached = itemCache.get(key);
  if (cached !== undefined) return cached;

  const expression = parserFields.map((field) => (field === name ? item : "*")).join(" ");
  const { CronExpressionParser } = loadCronParser();
  try {
    const { fields } = CronExpressionParser.parse(expression, { currentDate: 0, tz: "UTC", hashSeed: "kron" });
    const { values } = fields[name as (typeof parserFields)[number]];
    return cacheItem(key, { values, week: name === "dayOfWeek" ? fields.dayOfWeek.nthDay : 0 });
  } catch {
    // The caller reports the error.
    return undefined;
  }
}

function cacheItem(key: string, parsedItem: ParsedItem): ParsedItem {
  if (itemCache.size >= maxCachedItems) itemCache.clear();
  itemCache.set(key, parsedItem);
  return parsedItem;
}

// A parsed expression consists of sets of numbers and the special day rules. Time zones aren't involved.

/** The field names, in the order of a seven-field expression. */
type CronFieldName = "second" | "minute" | "hour" | "dayOfMonth" | "month" | "dayOfWeek" | "year";

/** The day-of-month field. A day never matches in a month that's too short for it. */
export interface MonthDays {
  /** 1 to 31. */
  readonly days: BitSet;
  /** Offsets from the last day: n for `L-n`, and 0 for `L`. */
  readonly fromLast: BitSet;
  /** The n in each `nW`, from 1 to 31: the weekday (Monday to Friday) nearest to day n in the same month. */
  readonly nearWeekdays: BitSet;
  /** `LW`: the last weekday (Monday to Friday) of the month. */
  readonly lastWeekday: boolean;
  /** Whether the field starts with `*` or `?`, and so counts as unrestricted. */
  readonly star: boolean;
}

/** The day-of-week field, where 0 is Sunday. */
export interface WeekDays {
  readonly days: BitSet;
  /** Each `d#n`, the nth such day of the month, encoded as n * 7 + d. n is 1 to 5. */
  readonly nth: BitSet;
  /** `dL`, `d#L`: the last such day of the month. */
  readonly last: BitSet;
  readonly star: boolean;
  /** Whether the field has a `+` prefix, which requires both day fields to match. */
  readonly plus: boolean;
}

/** One range in the year field: `from`, `from + step`, and so on up to `to`. */
export interface YearRange {
  readonly from: number;
  readonly to: number;
  readonly step: number;
}

export interface CronFields {
  readonly seconds: BitSet;
  readonly minutes: BitSet;
  readonly hours: BitSet;
  readonly monthDays: MonthDays;
  /** 1 to 12. */
  readonly months: BitSet;
  readonly weekDays: WeekDays;
  /** Unordered, and possibly overlapping. */
  readonly years: readonly YearRange[];
  /**
   * Whether the minute or hour field starts with `*` or `?`, which makes it an interval rather than a fixed time of
   * day.
   */
  readonly wildcard: boolean;
}

/** Returns a string that's equal for two expressions only if they mean the same thing once `H` is resolved. */
export function fieldsKey(fields: CronFields): string {
  const { monthDays, weekDays } = fields;
  const flags = [fields.wildcard, monthDays.lastWeekday, monthDays.star, weekDays.star, weekDays.plus];
  const sets = [fields.seconds, fields.minutes, fields.hours, fields.months, monthDays.days, monthDays.fromLast];
  sets.push(monthDays.nearWeekdays, weekDays.days, weekDays.nth, weekDays.last);
  const years = fields.years.map((range) => `${range.from}-${range.to}/${range.step}`);
  return [...sets.map((set) => set.key()), flags.map(Number).join(""), ...years].join(" ");
}

/** Returns the first matching year at or after `year`, or Infinity. */
export function nextYear(years: readonly YearRange[], year: number): number {
  let found = Number.POSITIVE_INFINITY;
  for (const { from, to, step } of years) {
    const candidate = year <= from ? from : from + Math.ceil((year - from) / step) * step;
    if (candidate <= to && candidate < found) found = candidate;
  }
  return found;
}

/** Returns the last matching year at or before `year`, or -Infinity. */
export function prevYear(years: readonly YearRange[], year: number): number {
  let found = Number.NEGATIVE_INFINITY;
  for (const { from, to, step } of years) {
    const candidate = from + Math.floor((Math.min(year, to) - from) / step) * step;
    if (candidate >= from && candidate > found) found = candidate;
  }
  return found;
}
