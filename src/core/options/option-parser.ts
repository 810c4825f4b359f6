/**
 * Readers of options from outside. Each returns a checked value or throws with the name of the option.
 *
 * All options follow the same rules, in the API, in configurations and on the command line (`test/option-names.test.ts`):
 * `parseDuration` reads each duration and `readSize` each size. So a name has no unit. A limit has `max` in front.
 */

import { describe, quote } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import { didYouMean } from "../../primitives/suggest.ts";
import { parseDuration } from "../time/duration.ts";

/** An object of options whose values were not checked yet. */
export type RawOptions = Readonly<Record<string, unknown>>;

/** A size: text such as `"512KB"` or `"1.5GB"`, in units of 1,024, or whole bytes. */
export type SizeInput = string | number;

/** Gives the name by which the user knows an option: for `retry.base` that may be `--retry-base`. Messages use this name. */
export type Named = (option: string) => string;

/** The names of options in code and in configurations. */
export const asInCode: Named = (option) => option;

/** The bytes of one MB. */
export const mebi = 1024 * 1024;

/** The time for running attempts at a shutdown. With the default grace it fits into the 30 s that Kubernetes waits. */
export const defaultDrainMs = 10_000;

/** Our names of options, with the names that people try in their place, all in lower case. Most are from other schedulers. */
const otherNames: Readonly<Record<string, readonly string[]>> = {
  after: ["delay", "in"],
  at: ["date", "when"],
  base: ["delay"],
  before: ["until"],
  cron: ["pattern", "expression", "schedule"],
  drain: ["timeout"],
  every: ["interval"],
  id: ["key", "jobid", "jobkey", "singletonkey", "idempotencykey", "deduplication", "timerid"],
  isolate: ["hostmodules"],
  maxattempts: ["attempts", "retries"],
  maxdelay: ["cap", "max"],
  maxheap: ["resourcelimits"],
  maxrunsperthread: ["maxrunsperworker"],
  maxwaiting: ["queuemax"],
  orphanafter: ["orphangrace"],
  output: ["logs"],
  payload: ["data", "args"],
  retry: ["backoff"],
  task: ["name"],
  timerid: ["id"],
  timezone: ["tz", "zone"],
  until: ["before"],
  worktimeout: ["work"],
};

/**
 * `value` as an object that only has members with these `names`. Undefined members count as absent.
 *
 * Messages call it `what`, and its members `prefix` and their name. Throws `KRON_OPTION_INVALID`, with a suggestion for
 * an unknown name.
 */
export function readOptions(value: unknown, what: string, prefix: string, names: ReadonlySet<string>): RawOptions {
  if (!isPlainObject(value)) throw optionError(what, `Expected ${what} to be a plain object, got ${describe(value)}`);
  for (const name of Object.keys(value)) {
    if (names.has(name)) continue;
    throw optionError(prefix + name, `Expected a known option, got ${quote(prefix + name)}`, optionHint(name, names));
  }
  return value;
}

/** The hint for an unknown option: the one of `names` that was probably meant, or all of them. */
export function optionHint(name: string, names: ReadonlySet<string>): string {
  // HTTP has the names in snake case.
  const plain = (text: string): string => text.replaceAll("_", "").toLowerCase();
  const word = plain(name.replace(/(Ms|Seconds|Mb|_ms|_seconds)$/, "")).replace(/bytes$/, "size");
  const all = [...names];
  const meant = all.find((one) => otherNames[plain(one)]?.includes(word)) ?? all.find((one) => plain(one) === word);
  if (meant !== undefined) return `Did you mean ${meant}?`;
  return didYouMean(name, names) ?? (all.length === 0 ? "There are no options" : `Options are ${all.join(", ")}`);
}

/** Whether `value` is an object literal or an object without a prototype, in this realm or another. */
export function isPlainObject(value: unknown): value is RawOptions {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === null || Object.getPrototypeOf(prototype) === null;
}

/** One of `choices`. */
export function readChoice<Choice extends string>(value: unknown, what: string, choices: readonly Choice[]): Choice {
  const choice = choices.find((one) => one === value);
  if (choice !== undefined) return choice;
  const list = choices.map((one) => `"${one}"`).join(", ");
  throw optionError(
    what,
    `Expected ${what} to be one of ${list}, got ${describe(value)}`,
    typeof value === "string" ? didYouMean(value, choices, quote) : undefined,
  );
}

/** A whole number from `min` to `max`, both included. */
export function readCount(value: unknown, what: string, min: number, max = Number.MAX_SAFE_INTEGER): number {
  if (typeof value === "number" && Number.isInteger(value) && value >= min && value <= max) return value;
  const range = max === Number.MAX_SAFE_INTEGER ? `, ${min} or more` : ` from ${min} to ${max}`;
  throw optionError(what, `Expected ${what} to be a whole number${range}, got ${describe(value)}`);
}

/** For `readCount`: the text of a flag or variable as a number. A text that is no number stays as it is, and is refused there. */
export function numberIn(text: string | undefined): unknown {
  return text !== undefined && /^\d{1,16}$/.test(text) ? Number(text) : text;
}

/** The bytes of a `SizeInput`, from `bytesMin` to `bytesMax`, both included. */
export function readSize(value: unknown, what: string, bytesMin = 1, bytesMax = Number.MAX_SAFE_INTEGER): number {
  const bytes = typeof value === "string" ? bytesOf(value) : value;
  const refuse = (expected: string): KronError =>
    optionError(
      what,
      `Expected ${what} to be ${expected}, got ${describe(value)}`,
      'Write a unit (KB, MB, GB, TB) as in "512MB", or a number of bytes',
    );
  if (typeof bytes !== "number" || !Number.isSafeInteger(bytes)) throw refuse('a size such as "512MB"');
  if (bytes < bytesMin) throw refuse(`at least ${sizeText(bytesMin)}`);
  if (bytes > bytesMax) throw refuse(`at most ${sizeText(bytesMax)}`);
  return bytes;
}

const sizeUnits = ["", "K", "M", "G", "T"];

function bytesOf(text: string): number | undefined {
  const [, amount, unit = ""] = /^(\d{1,20}(?:\.\d{1,20})?)\s{0,9}(?:([KMGT])(?:I?B)?|B)?$/i.exec(text.trim()) ?? [];
  return amount === undefined
    ? undefined
    : Math.round(Number(amount) * 2 ** (10 * sizeUnits.indexOf(unit.toUpperCase())));
}

/** A limit in the largest unit that gives a whole number: `64KB`. */
function sizeText(bytes: number): string {
  const power = sizeUnits.findLastIndex((_, at) => bytes % 2 ** (10 * at) === 0);
  return `${bytes / 2 ** (10 * power)}${sizeUnits[power]}B`;
}

/** The milliseconds that running attempts have at a shutdown, up to 24 days, the longest timeout of Node. */
export function readDrain(value: unknown, what: string): number {
  return value === undefined ? defaultDrainMs : parseDuration(value, what, { maxMs: 24 * 86_400_000 });
}

/** The milliseconds for which a worker keeps its runs without a heartbeat, from 1 s to a day; default 30 s. */
export function readWorkerLease(value: unknown, what: string): number {
  return parseDuration(value ?? 30_000, what, { minMs: 1_000, maxMs: 86_400_000 });
}

/** True or false. */
export function readFlag(value: unknown, what: string): boolean {
  if (typeof value === "boolean") return value;
  throw optionError(what, `Expected ${what} to be true or false, got ${describe(value)}`);
}

/** Any string. */
export function readString(value: unknown, what: string): string {
  if (typeof value === "string") return value;
  throw optionError(what, `Expected ${what} to be a string, got ${describe(value)}`);
}

/** A text of 1 to `lengthMax` UTF-16 units, without the white space around it. */
export function readText(value: unknown, what: string, lengthMax = 4_096): string {
  const given = readString(value, what);
  if (given.length > lengthMax)
    throw optionError(what, `Expected ${what} to have at most ${lengthMax} characters, got ${given.length}`);
  const text = given.trim();
  if (text === "") throw optionError(what, `Expected ${what} to be a string, got an empty one`);
  return text;
}

/** A `KRON_OPTION_INVALID` about the option `what`. */
export function optionError(what: string, message: string, hint?: string): KronError {
  const details = { option: what };
  return new KronError("KRON_OPTION_INVALID", message, hint === undefined ? { details } : { details, hint });
}

const triggerNames: ReadonlySet<string> = new Set(["payload", "by"]);

/** The options of `trigger`. The payload is not checked; undefined stands for the timer's own. Throws `KRON_OPTION_INVALID`. */
export function readTriggerOptions(options: unknown): { readonly payload: unknown; readonly by: string | undefined } {
  const { payload, by } = readOptions(options, "the options of trigger()", "", triggerNames);
  return { payload, by: by === undefined ? undefined : readText(by, "by", 100) };
}

/** An address of a machine, and a port there. To listen, port 0 stands for any free port. */
export interface NetworkAddress {
  readonly host: string;
  readonly port: number;
}

/** `host:port`, with an IPv6 address in brackets. */
export function addressText({ host, port }: NetworkAddress): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Reads what `addressText` writes. */
export function parseAddress(
  text: string,
  option: string,
  hint = "Write 127.0.0.1:7379, localhost:7379 or [::1]:7379",
): NetworkAddress {
  const [, inBrackets, plain, digits] = /^(?:\[([^\]]+)\]|([^:[\]]+)):(\d{1,5})$/.exec(text) ?? [];
  const host = inBrackets ?? plain;
  const port = Number(digits);
  if (host !== undefined && port <= 65_535) return { host, port };
  throw optionError(option, `Expected ${option} to be an address and a port, got "${text}"`, hint);
}

/** Whether `value` is a whole number from 0 to 2^53 - 1. */
export function isWhole(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}
