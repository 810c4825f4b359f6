/** Reads the option `notify`. Its errors show no texts from it, as each may be the URL of a hook. */

import { describe } from "../../primitives/describe.ts";
import { quietMsMax } from "../apply/apply-notifications.ts";
import { oneShotMisfire, type TargetSpec } from "../model/definition.ts";
import { encodeDefinition } from "../model/definition-codec.ts";
import { type NotifyEvent, notifyEvents } from "../model/notification.ts";
import type { NotifyRule } from "../model/record.ts";
import type { RetryPolicy } from "../model/retry.ts";
import { type DurationInput, parseDuration } from "../time/duration.ts";
import { isPlainObject, optionError, type RawOptions, readChoice, readOptions } from "./option-parser.ts";
import { readHeaders, readHookUrl, readTarget, readTaskName } from "./target-options.ts";

/** One rule of the option `notify`: what to tell, and exactly one of `http`, `command` and `task`. */
export interface NotifyOptions {
  /** What to tell; default all. */
  readonly on?: readonly NotifyEvent[] | undefined;
  /** The URL of a web hook, or `"${env:NAME}"` for a variable that has it. */
  readonly http?: string | undefined;
  /** The body for `http`; by default it follows from the URL, and is `"json"` for an unknown one. */
  readonly format?: "json" | "slack" | "teams" | "discord" | "google-chat" | undefined;
  /** Headers for `http`. */
  readonly headers?: Readonly<Record<string, string>> | undefined;
  /** A program and its arguments. It reads the `Notification` as JSON from its standard input. */
  readonly command?: readonly string[] | undefined;
  /** A task. It gets the `Notification` as its payload. */
  readonly task?: string | undefined;
  /** Only timers with one of these ids or tasks; `*` at the end stands for any text. Default all. */
  readonly match?: readonly string[] | undefined;
  /** The first words of each text, such as the name of the application; default `"Kron"`. */
  readonly name?: string | undefined;
  /** How long a notification waits for more of the same cause, up to a day; default 10 s. */
  readonly gather?: DurationInput | undefined;
  /** The minimum interval between notifications about the same timer or task and cause, up to a day; default 15 minutes. */
  readonly repeat?: DurationInput | undefined;
}

const channels = ["http", "command", "task"] as const;
const names: ReadonlySet<string> = new Set([
  ...channels,
  "on",
  "format",
  "headers",
  "match",
  "name",
  "gather",
  "repeat",
]);
const rulesMax = 20;
const patternsMax = 100;
const example = 'Write notify: [{ on: ["dead", "late"], http: process.env.SLACK_URL }]';

/** Attempts for three days. */
const retry: RetryPolicy = {
  maxAttempts: 440,
  maxInterruptions: 100,
  backoff: "exponential",
  baseMs: 5_000,
  maxDelayMs: 600_000,
  jitter: false,
};

/** The rules as the log has them. Throws `KRON_OPTION_INVALID` or `KRON_DURATION_INVALID`. */
export function readNotify(value: unknown): NotifyRule[] {
  return readList(value, "notify", 0, rulesMax).map((rule, at) => readRule(rule, `notify[${at}]`));
}

function readRule(value: unknown, what: string): NotifyRule {
  if (!isPlainObject(value))
    throw optionError(what, `Expected ${what} to be a plain object, got ${kindOf(value)}`, example);
  const raw = readOptions(value, what, `${what}.`, names);
  const { on = notifyEvents, gather = 10_000, repeat = 900_000, match, name, format } = raw;
  const target = readChannel(raw, what);
  const definition = encodeDefinition({
    schedule: { kind: "at" },
    target,
    overlap: "delay",
    retry,
    misfire: oneShotMisfire,
    timeoutMs: target.kind === "http" ? 10_000 : 30_000,
    graceMs: 1_000,
    jitterMs: 0,
    jitterMode: "stable",
    concurrency: 0,
    notification:
      format === undefined
        ? "auto"
        : readChoice(format, `${what}.format`, ["json", "slack", "teams", "discord", "google-chat"]),
  });
  const patterns = match === undefined ? [] : readList(match, `${what}.match`, 1, patternsMax);
  return [
    definition,
    [...new Set(readList(on, `${what}.on`, 1, patternsMax).map((one) => readChoice(one, `${what}.on`, notifyEvents)))],
    parseDuration(gather, `${what}.gather`, { maxMs: quietMsMax }),
    parseDuration(repeat, `${what}.repeat`, { maxMs: quietMsMax }),
    patterns.map((pattern) => readTaskName(pattern, `${what}.match`)),
    name === undefined ? "" : readTaskName(name, `${what}.name`),
  ];
}

function readChannel(raw: RawOptions, what: string): TargetSpec {
  const given = channels.filter((name) => raw[name] !== undefined);
  if (given.length !== 1) {
    const message = `Expected exactly one of http, command and task in ${what}, got ${given.join(" and ") || "none"}`;
    const isUnset = given.length === 0 && "http" in raw;
    throw optionError(what, message, isUnset ? `${what}.http is undefined: is its variable set?` : example);
  }
  const { http, headers = {}, command, task } = raw;
  if (http !== undefined) {
    const url = readHookUrl(http, `${what}.http`);
    const own = readHeaders(headers, `${what}.headers`);
    return { kind: "http", method: "POST", url, headers: own, body: undefined, success: [[200, 299]] };
  }
  const misplaced = ["format", "headers"].find((name) => raw[name] !== undefined);
  if (misplaced !== undefined) {
    throw optionError(what, `Expected ${what}.${misplaced} only together with http, got it with ${given[0]}`);
  }
  if (command !== undefined) readList(command, `${what}.command`, 1, patternsMax, 'Write command: ["sh", "-c", "…"]');
  return readTarget({ command, task }, (option) => `${what}.${option}`);
}

function readList(value: unknown, what: string, min: number, max: number, hint = example): unknown[] {
  if (Array.isArray(value) && value.length >= min && value.length <= max) return Array.from(value);
  const got = Array.isArray(value) ? `${value.length}` : kindOf(value);
  throw optionError(what, `Expected ${what} to be a list of ${min} to ${max}, got ${got}`, hint);
}

function kindOf(value: unknown): string {
  return typeof value === "string" ? "a string" : describe(value);
}
