/** Parses the `notify` option. Errors avoid echoing webhook URLs, which are secrets. */

import { describe } from "../../primitives/describe.ts";
import { isPlainObject, type RawOptions } from "../../primitives/guards.ts";
import { defaultMisfire, type TargetSpec } from "../model/items/definition.ts";
import { encodeDefinition } from "../model/items/definition-codec.ts";
import type { RetryPolicy } from "../model/items/retry.ts";
import { defaultNotifyEvents, maxRuleIntervalMs, type NotifyEvent, notifyEvents } from "../model/notification.ts";
import type { NotifyRule } from "../model/record.ts";
import { type DurationInput, parseDuration } from "../time/duration.ts";
import { optionError, parseChoice, validateOptions } from "./option-parser.ts";
import { parseHeaders, parseTarget, parseTaskName, parseUrl, parseWebhookUrl } from "./target-options.ts";

/** One `notify` rule: the events to report, and exactly one of `http`, `command`, or `task` to deliver them to. */
export interface NotifyOptions {
  /** The events to report. Defaults to `critical`, `node-lost`, `quorum-lost`, and `recovered`. */
  readonly on?: readonly NotifyEvent[] | undefined;
  /** A webhook URL, or `"${env:NAME}"` to read it from an environment variable. */
  readonly http?: string | undefined;
  /** The body format for `http`. By default it's detected from the URL, falling back to `"json"`. */
  readonly format?: "json" | "slack" | "teams" | "discord" | "google-chat" | undefined;
  /** Headers for `http`. */
  readonly headers?: Readonly<Record<string, string>> | undefined;
  /** A program and its arguments. It receives the `Notification` as JSON on stdin, or its `text` if it's `mail` or `mutt`. */
  readonly command?: readonly string[] | undefined;
  /** A task that receives the `Notification` as its payload. */
  readonly task?: string | undefined;
  /** Limits the rule to these timer IDs or task names. A trailing `*` matches any suffix. Defaults to all timers. */
  readonly match?: readonly string[] | undefined;
  /** The prefix for each message, such as your app's name. Defaults to `"Kron"`. */
  readonly name?: string | undefined;
  /**
   * Where you open Kron's dashboard, such as `"https://example.com/kron"`. Each message then links to the relevant
   * page.
   */
  readonly dashboardUrl?: string | undefined;
  /** How long to wait for more events with the same cause before sending, up to a day. Defaults to 10 seconds. */
  readonly batchWindow?: DurationInput | undefined;
  /**
   * The minimum interval between notifications about the same timer or task and cause, up to a day. Defaults to 15
   * minutes.
   */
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
  "dashboardUrl",
  "batchWindow",
  "repeat",
]);
const maxRules = 20;
const maxPatterns = 100;
const maxDashboardUrlChars = 200;
const example = 'For example, notify: [{ on: ["dead", "late"], http: process.env.SLACK_URL }]';

/** Keeps retrying for about three days. */
const retry: RetryPolicy = {
  maxAttempts: 440,
  maxInterruptions: 100,
  backoff: "exponential",
  baseMs: 5_000,
  maxDelayMs: 600_000,
  jitter: false,
};

/** Parses the rules into their logged form. Throws `KRON_OPTION_INVALID` or `KRON_DURATION_INVALID`. */
export function parseNotify(value: unknown): NotifyRule[] {
  return parseArray(value, "notify", 0, maxRules).map((rule, at) => parseRule(rule, `notify[${at}]`));
}

function parseRule(value: unknown, label: string): NotifyRule {
  if (!isPlainObject(value))
    throw optionError(label, `Expected ${label} to be a plain object, got ${describeSafely(value)}`, example);
  const raw = validateOptions(value, label, `${label}.`, names);
  const { on = defaultNotifyEvents, batchWindow = 10_000, repeat = 900_000, match, name, format, dashboardUrl } = raw;

  const target = parseChannel(raw, label);
  const definition = encodeDefinition({
    schedule: { kind: "at" },
    target,
    overlap: "delay",
    retry,
    misfire: defaultMisfire,
    timeoutMs: target.kind === "http" ? 10_000 : 30_000,
    graceMs: 1_000,
    jitterMs: 0,
    jitterMode: "stable",
    concurrency: 0,
    notification:
      format === undefined
        ? "auto"
        : parseChoice(format, `${label}.format`, ["json", "slack", "teams", "discord", "google-chat"]),
  });

  const patterns = match === undefined ? [] : parseArray(match, `${label}.match`, 1, maxPatterns);
  const rule = [
    definition,
    [
      ...new Set(
        parseArray(on, `${label}.on`, 1, maxPatterns).map((event) => parseChoice(event, `${label}.on`, notifyEvents)),
      ),
    ],
    parseDuration(batchWindow, `${label}.batchWindow`, { maxMs: maxRuleIntervalMs }),
    parseDuration(repeat, `${label}.repeat`, { maxMs: maxRuleIntervalMs }),
    patterns.map((pattern) => parseTaskName(pattern, `${label}.match`)),
    name === undefined ? "" : parseTaskName(name, `${label}.name`),
  ] as const;
  return dashboardUrl === undefined ? rule : [...rule, parseDashboardUrl(dashboardUrl, `${label}.dashboardUrl`)];
}

/** Drops the fragment, since the URL is often copied from the address bar. */
function parseDashboardUrl(value: unknown, label: string): string {
  const url = parseUrl(value, label).replace(/#.*/, "");
  if (url.length <= maxDashboardUrlChars) return url;
  throw optionError(label, `Expected ${label} to have at most ${maxDashboardUrlChars} characters, got ${url.length}`);
}

function parseChannel(raw: RawOptions, label: string): TargetSpec {
  const provided = channels.filter((name) => raw[name] !== undefined);
  if (provided.length !== 1) {
    const message = `Expected exactly one of http, command, or task in ${label}, got ${provided.join(" and ") || "none"}`;
    const isUnset = provided.length === 0 && "http" in raw;
    throw optionError(
      label,
      message,
      isUnset ? `${label}.http is undefined. Is its environment variable set?` : example,
    );
  }

  const { http, headers = {}, command, task } = raw;
  if (http !== undefined) {
    const url = parseWebhookUrl(http, `${label}.http`);
    const parsedHeaders = parseHeaders(headers, `${label}.headers`);
    return { kind: "http", method: "POST", url, headers: parsedHeaders, body: undefined, success: [[200, 299]] };
  }

  const misplaced = ["format", "headers"].find((name) => raw[name] !== undefined);
  if (misplaced !== undefined) {
    throw optionError(label, `${label}.${misplaced} requires http, and can't be used with ${provided[0]}`);
  }
  if (command !== undefined)
    parseArray(command, `${label}.command`, 1, maxPatterns, 'For example, command: ["sh", "-c", "…"]');
  return parseTarget({ command, task }, (option) => `${label}.${option}`);
}

function parseArray(value: unknown, label: string, min: number, max: number, hint = example): unknown[] {
  if (Array.isArray(value) && value.length >= min && value.length <= max) return Array.from(value);
  const got = Array.isArray(value) ? `${value.length}` : describeSafely(value);
  throw optionError(label, `Expected ${label} to be an array of ${min} to ${max} items, got ${got}`, hint);
}

function describeSafely(value: unknown): string {
  return typeof value === "string" ? "a string" : describe(value);
}
