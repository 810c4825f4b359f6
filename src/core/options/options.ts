/** The options of a timer, checked once when they come in. */

import { unreachable } from "../assert.ts";
import {
  backoffs,
  type CronSpec,
  dayMatches,
  defaultMisfire,
  dstPolicies,
  type HistoryPolicy,
  type JitterMode,
  jitterModes,
  type MisfirePolicy,
  misfireModes,
  type OverlapPolicy,
  oneShotMisfire,
  overlapPolicies,
  policyNames,
  type ScheduleSpec,
  type TimerDefinition,
  taskDecides,
} from "../definition.ts";
import { ownDefinition } from "../definition-codec.ts";
import { describe } from "../describe.ts";
import type { Retention } from "../history.ts";
import { parseNewTimerId } from "../ids.ts";
import { checkPayload } from "../payload.ts";
import { defaultRetry, noRetry, type RetryPolicy } from "../retry.ts";
import { readTags } from "../tags.ts";
import type { Cron, DayMatch, DstPolicy } from "../time/cron.ts";
import { type DurationInput, formatDuration, parseDuration } from "../time/duration.ts";
import { formatInstant, parseInstant } from "../time/instant.ts";
import {
  asInCode,
  isPlainObject,
  type Named,
  optionError,
  type RawOptions,
  readChoice,
  readCount,
  readFlag,
  readOptions,
  readSize,
  readText,
  type SizeInput,
} from "./option-reader.ts";
import { readHookUrl, readTarget, readTaskName, type TargetOptions, targetOptionNames } from "./target-options.ts";

/** An instant: RFC 3339 text with an offset, milliseconds since 1970, or a `Date`. */
export type InstantInput = string | number | { getTime(): number };

/**
 * Decides what happens after a failed attempt. Return `false` to give up, a duration to set the delay, or `true` (or nothing) to follow the
 * retry policy. It may be async. If it throws, Kron logs a warning with the run and follows the policy.
 */
export type RetryWhen = (error: unknown, attempt: number) => RetryDecision | PromiseLike<RetryDecision>;

type RetryDecision = boolean | DurationInput | undefined;

/** How failed attempts are tried again. */
export interface RetryOptions {
  /** Attempts in all, the first included, from 1 to 1,000,000; default 3. Interrupted ones do not count. */
  readonly maxAttempts?: number | undefined;
  /**
   * How often a run is repeated after its process, thread, worker or machine ended, from 0; default 10, or 0 with one
   * attempt.
   */
  readonly maxInterruptions?: number | undefined;
  /**
   * How delays grow: `"fixed"` not at all, `"linear"` by `base` each time, `"exponential"` (the default) by doubling.
   */
  readonly backoff?: RetryPolicy["backoff"] | undefined;
  /** Delay before the second attempt; default 30 s, or the interval of the timer or `maxDelay` if that is less. */
  readonly base?: DurationInput | undefined;
  /** The longest delay; default one hour, or `base` if that is more. */
  readonly maxDelay?: DurationInput | undefined;
  /** Whether each delay is random between 0 and its length; default false. Unlike the `jitter` of a timer, it is no duration. */
  readonly jitter?: boolean | undefined;
  /** Judges each error, in the process that executes the function. Only with a callback, and as an option of a task. */
  readonly when?: RetryWhen | undefined;
}

/** What happens to occurrences that were due while nothing could run them. */
export interface MisfireOptions {
  /** `"skip"` runs none of them, `"once"` (the default) one for all, `"all"` each. */
  readonly mode?: MisfirePolicy["mode"] | undefined;
  /** An occurrence runs only within this time from its due time; default one day, and no limit for one-shots. Not with `"skip"`. */
  readonly within?: DurationInput | undefined;
  /** How many of the newest run at most, from 1 to 1,000 (the default); only with `"all"`. */
  readonly max?: number | undefined;
}

/** How due times are delayed, so that timers do not start all at once. */
export interface JitterOptions {
  /** The longest delay. */
  readonly maxDelay: DurationInput;
  /** `"stable"` (the default) uses the same delay for every occurrence; `"random"` picks a new one each time. */
  readonly mode?: JitterMode | undefined;
}

/**
 * How much history is kept. A timer takes missing members from its runtime, a runtime from the defaults.
 *
 * The limits apply to dead runs too. A finished job expires with its history, which frees its ID. Kron drops [whole
 * files](docs/history-format.md#series-and-files), so the limits have [some slack](docs/limits.md#history) on disk.
 * Tenants share `size`, so a busy tenant can push out the history of others.
 */
export interface HistoryOptions {
  /** The most occurrences that the history of one timer shows, from 1 to 10,000,000; default no limit. A search finds all. */
  readonly count?: number | undefined;
  /** Older ones are dropped; from 1 ms, default 30 days. */
  readonly age?: DurationInput | undefined;
  /**
   * Disk space, at least 4 KiB; default 256 MiB. Runtime only. Above it, the oldest entries are dropped: busy timers
   * first, dead runs last.
   */
  readonly size?: SizeInput | undefined;
}

/** What a timer is expected to do. */
export interface ExpectOptions {
  /** The timer is late if it has no success within this time from a due time; from 1 s. */
  readonly within: DurationInput;
}

/** The options of a timer. It executes the callback that is passed with them, or one of `module`, `command`, `http` and `task`. */
export interface TimerOptions<Payload = unknown> extends TargetOptions {
  /** A cron expression, for instance `"0 9 * * 1-5"`. See [Cron](docs/cron.md). */
  readonly cron?: string | undefined;
  /**
   * 10 ms or more, counted from the end of each run. With another `overlap` than `"delay"`, counted from its due time.
   */
  readonly every?: DurationInput | undefined;
  /** Once, after this time from the `schedule` call. */
  readonly after?: DurationInput | undefined;
  /** Once, at this instant. */
  readonly at?: InstantInput | undefined;
  /** IANA name of the zone in which `cron` is read; default that of the runtime, else UTC. Only with `cron`. */
  readonly timezone?: string | undefined;
  /** What happens when clocks change; default `"vixie"`. Only with `cron`. */
  readonly dst?: DstPolicy | undefined;
  /** Whether one (`"or"`, the default) or both (`"and"`) of the day fields must match. Only with `cron`. */
  readonly dayMatch?: DayMatch | undefined;
  /** What happens when an occurrence is due during a run; default `"delay"`. */
  readonly overlap?: OverlapPolicy | undefined;
  /** How failed attempts are tried again; default three attempts. `false`: not at all. */
  readonly retry?: false | RetryOptions | undefined;
  /** The same as `retry.maxAttempts`. The first attempt counts, so 1 is no retry. */
  readonly maxAttempts?: number | undefined;
  /** What happens to occurrences that were due while nothing could run them; default `"once"` within a day. One-shots have no limit. */
  readonly misfire?: MisfirePolicy["mode"] | MisfireOptions | undefined;
  /** The longest an attempt may take; default (and 0) no limit. */
  readonly timeout?: DurationInput | undefined;
  /** How long an attempt may take to stop after its signal was aborted; default 5 s. */
  readonly grace?: DurationInput | undefined;
  /** The longest delay of due times, so that timers do not start all at once; default none, at most `every`. */
  readonly jitter?: DurationInput | JitterOptions | undefined;
  /** Runs of this timer at a time in all processes, from 1 to 100,000; default no limit. More than 1 only with `overlap: "allow"`. */
  readonly concurrency?: number | undefined;
  /** How much history is kept of this timer. Defaults to the runtime's `history`. */
  readonly history?: Omit<HistoryOptions, "size"> | undefined;
  /** Words by which `search` and `list` find the timer and its runs: up to 20, each of 1 to 100 characters without spaces, commas and quotes. */
  readonly tags?: readonly string[] | undefined;
  /** When the timer is late, for `notify`. By default a recurring timer is late if its run has not begun after 15 minutes. */
  readonly expect?: ExpectOptions | undefined;
  /** A URL of healthchecks.io, Sentry Crons or the like, or `"${env:NAME}"`. It is called when a run begins and when it ends. */
  readonly heartbeat?: string | undefined;
  /** A task that gets a job for each dead run, with a `DeadJob` as its payload. */
  readonly onDead?: string | undefined;
  /** Given to every run: plain data up to 256 KiB, at most 28 levels deep. Lone surrogates are replaced with U+FFFD. */
  readonly payload?: (Payload & PlainData<Payload>) | undefined;
}

/** An object with exactly one of the members of `Choices`. */
export type OneOf<Choices> = {
  [Name in keyof Choices]-?: { readonly [Only in Name]-?: NonNullable<Choices[Name]> } & {
    readonly [Other in Exclude<keyof Choices, Name>]?: undefined;
  };
}[keyof Choices];

/** What `schedule(id, options)` takes: exactly one of `cron`, `every`, `after` and `at`, and any of the rest. */
export type ScheduleOptions<Payload = unknown> = TimerOptions<Payload> &
  OneOf<Pick<TimerOptions, "cron" | "every" | "after" | "at">>;

/** `Value`, if it is plain data. In place of a member that is not, it has a text, which the compiler shows in its error. */
export type PlainData<Value> = Value extends Uint8Array
  ? Value
  : Value extends { getTime(): number; toISOString(): string }
    ? { readonly "a Date is not plain data: write date.toISOString() or date.getTime()": true }
    : Value extends ReadonlyMap<unknown, unknown> | ReadonlySet<unknown>
      ? { readonly "a Map or Set is not plain data: write [...values]": true }
      : Value extends ((...args: never) => unknown) | symbol
        ? never
        : Value extends object
          ? { readonly [Name in keyof Value]: PlainData<Value[Name]> }
          : Value;

/** A request to make or change a timer. */
export interface TimerRequest {
  readonly id: string;
  readonly definition: TimerDefinition;
  /** The instant of `at`; undefined for every other schedule. */
  readonly atMs: number | undefined;
  /** The caller's own object, not a copy; undefined when there is none. */
  readonly payload: unknown;
  /** What the payload takes as msgpack; 0 when there is none. */
  readonly payloadBytes: number;
  /** Undefined for none. */
  readonly tags?: readonly string[];
}

const everyMsMin = 10;
/** The largest `retry.maxAttempts` and `retry.maxInterruptions`. */
const maxAttemptsMax = 1_000_000;
/** 2000-01-03T00:00Z, a Monday. */
const measuredFromMs = 946_857_600_000;
const concurrencyMax = 100_000;
const historyBytesMin = 4_096;
const historyCountMax = 10_000_000;
const defaultGraceMs = 5_000;
const cronLengthMax = 1_000;
const zoneLengthMax = 100;

/** For calls as in other libraries: `schedule(expression, callback)`. */
const callHint = 'Write schedule("report", { cron: "0 9 * * *" }, callback)';
const atSchedule = Object.freeze({ kind: "at" });

/** The options that say when a timer is due; each timer has one of them. */
export const scheduleChoices = ["cron", "every", "after", "at"] as const;
const cronOnly = ["timezone", "dst", "dayMatch"] as const;
const scheduleNames: ReadonlySet<string> = new Set([
  ...scheduleChoices,
  ...cronOnly,
  "maxAttempts",
  ...policyNames,
  ...targetOptionNames,
]);
const retryNames: ReadonlySet<string> = new Set([
  "maxAttempts",
  "maxInterruptions",
  "backoff",
  "base",
  "maxDelay",
  "jitter",
]);
const misfireNames: ReadonlySet<string> = new Set(["mode", "within", "max"]);
const historyNames: ReadonlySet<string> = new Set(["count", "age", "size"]);
const expectNames: ReadonlySet<string> = new Set(["within"]);
const jitterNames: ReadonlySet<string> = new Set(["maxDelay", "mode"]);

/**
 * Reads the options of `schedule`. `compile` checks the expression and zone of a cron schedule.
 *
 * Throws `KRON_ID_INVALID`, `KRON_OPTION_INVALID`, `KRON_DURATION_INVALID`, `KRON_PAYLOAD_INVALID`, and what `compile`
 * throws. The payload is checked, not copied: encode it before the caller can change it.
 */
export function parseScheduleOptions(
  id: unknown,
  options: unknown,
  compile: (schedule: CronSpec) => Cron | undefined,
  named = asInCode,
): TimerRequest {
  const timerId = parseNewTimerId(id);
  if (typeof options === "string" || typeof options === "function")
    throw optionError("options", `Expected the options as second argument, got ${describe(options)}`, callHint);
  if (isPlainObject(options) && isPlainObject(options.schedule))
    throw optionError("schedule", "Expected options, got the definition of a timer", "Pass on its `options` instead");
  const raw = readOptions(options, "the options", "", scheduleNames);
  const atMs = raw.at === undefined ? undefined : readInstant(raw.at, named("at"));
  const schedule = readSchedule(raw, named);
  const overlap = raw.overlap === undefined ? "delay" : readChoice(raw.overlap, "overlap", overlapPolicies);
  const jitter = readJitter(raw.jitter, schedule, named);
  const cron = schedule.kind === "cron" ? compile(schedule) : undefined;
  const isOnce = schedule.kind === "at" || schedule.kind === "after";
  const definition: TimerDefinition = {
    schedule,
    target: readTarget(raw, named),
    overlap,
    retry: readRetry(raw, intervalMs(schedule, cron), named),
    misfire: readMisfire(raw.misfire, isOnce ? oneShotMisfire : defaultMisfire, named),
    timeoutMs: readDuration(raw.timeout, named("timeout"), 0),
    graceMs: readDuration(raw.grace, named("grace"), defaultGraceMs),
    jitterMs: jitter.ms,
    jitterMode: jitter.mode,
    concurrency: readConcurrency(raw.concurrency, overlap, named),
    ...(raw.history !== undefined && { history: readHistory(raw.history, named) }),
    ...(raw.task !== undefined && leftToTask(raw)),
    ...(raw.expect !== undefined && { expectMs: readExpect(raw.expect, named) }),
    ...(raw.heartbeat !== undefined && { heartbeat: readHookUrl(raw.heartbeat, named("heartbeat")) }),
    ...(raw.onDead !== undefined && { onDead: readTaskName(raw.onDead, named("onDead")) }),
  };
  const payload = raw.payload;
  const payloadBytes = payload === undefined ? 0 : checkPayload(payload, named("payload"));
  const request = { id: timerId, definition, atMs, payload, payloadBytes };
  return raw.tags === undefined ? request : { ...request, tags: readTags(raw.tags, named("tags")) };
}

/** The options that are left to the task. */
function leftToTask({
  retry,
  maxAttempts,
  timeout,
  grace,
  expect,
  onDead,
}: RawOptions): Pick<TimerDefinition, "taskDecides"> {
  const decided =
    (retry === undefined && maxAttempts === undefined ? taskDecides.retry : 0) +
    (timeout === undefined ? taskDecides.timeout : 0) +
    (grace === undefined ? taskDecides.grace : 0) +
    (expect === undefined ? taskDecides.expect : 0) +
    (onDead === undefined ? taskDecides.onDead : 0);
  return decided === 0 ? {} : { taskDecides: decided };
}

/** `definition` with the options that its task decides, and with its tags, taken from the `options` of the task. Throws as `parseScheduleOptions` does. */
export function withTaskOptions(
  definition: TimerDefinition,
  options: RawOptions,
  compile: (schedule: CronSpec) => Cron | undefined,
): TimerDefinition {
  const { schedule, target, taskDecides: decided = 0 } = definition;
  const tags = readTags(options.tags);
  const cron = schedule.kind === "cron" ? compile(schedule) : undefined;
  const { expect, onDead } = options;
  return {
    ...ownDefinition(definition),
    ...(target.kind === "task" && {
      target: { kind: "task", task: target.task, ...(tags.length > 0 && { tags: Object.freeze(tags) }) },
    }),
    ...((decided & taskDecides.retry) !== 0 && { retry: readRetry(options, intervalMs(schedule, cron), asInCode) }),
    ...((decided & taskDecides.timeout) !== 0 && { timeoutMs: readDuration(options.timeout, "timeout", 0) }),
    ...((decided & taskDecides.grace) !== 0 && { graceMs: readDuration(options.grace, "grace", defaultGraceMs) }),
    ...((decided & taskDecides.expect) !== 0 && expect !== undefined && { expectMs: readExpect(expect, asInCode) }),
    ...((decided & taskDecides.onDead) !== 0 && onDead !== undefined && { onDead: readTaskName(onDead, "onDead") }),
  };
}

function readSchedule(raw: RawOptions, named: Named): ScheduleSpec {
  const given = scheduleChoices.filter((name) => raw[name] !== undefined);
  const [kind] = given;
  if (kind === undefined || given.length > 1) {
    const got = kind === undefined ? "none" : given.join(" and ");
    throw optionError(
      "cron",
      `Expected exactly one of cron, every, after and at, got ${got}`,
      'Write, for instance, every: "10m"',
    );
  }
  if (kind === "cron") return readCron(raw, named);
  const misplaced = cronOnly.find((name) => raw[name] !== undefined);
  if (misplaced !== undefined)
    throw optionError(
      misplaced,
      `Expected ${named(misplaced)} only together with ${named("cron")}, got it with ${named(kind)}`,
    );
  switch (kind) {
    case "every":
      return { kind, everyMs: parseDuration(raw.every, named(kind), { minMs: everyMsMin }) };
    case "after":
      return { kind, afterMs: parseDuration(raw.after, named(kind)) };
    case "at":
      return atSchedule;
    /* c8 ignore next 2 */
    default:
      return unreachable(kind);
  }
}

function readCron(raw: RawOptions, named: Named): ScheduleSpec {
  const { cron, timezone = "UTC", dst = "vixie", dayMatch = "or" } = raw;
  return {
    kind: "cron",
    // Equal schedules should be equal texts, so that they are compiled and stored once.
    expression: readText(cron, named("cron"), cronLengthMax).replace(/\s+/g, " "),
    timezone: readText(timezone, named("timezone"), zoneLengthMax),
    dst: readChoice(dst, "dst", dstPolicies),
    dayMatch: readChoice(dayMatch, "dayMatch", dayMatches),
  };
}

/**
 * The time between occurrences; Infinity if longer than any first retry waits. Measured at a fixed time for a cron over
 * seconds, so that it is the same at each start.
 */
function intervalMs(schedule: ScheduleSpec, cron: Cron | undefined): number {
  if (schedule.kind === "every") return schedule.everyMs;
  if (schedule.kind !== "cron" || schedule.expression.split(" ").length < 6) return Number.POSITIVE_INFINITY;
  const firstMs = cron?.next(measuredFromMs) ?? 0;
  const secondMs = cron?.next(firstMs);
  return secondMs === undefined ? Number.POSITIVE_INFINITY : secondMs - firstMs;
}

function readRetry({ retry, maxAttempts }: RawOptions, longestMs: number, named: Named): RetryPolicy {
  const policy = readRetryPolicy(retry, longestMs, named);
  if (maxAttempts === undefined) return policy;
  if (retry === false || (isPlainObject(retry) && retry.maxAttempts !== undefined)) {
    const got = retry === false ? "retry: false" : "retry.maxAttempts";
    throw optionError("maxAttempts", `Expected maxAttempts or ${got}, got both`);
  }
  return { ...policy, maxAttempts: readCount(maxAttempts, named("maxAttempts"), 1, maxAttemptsMax) };
}

/** Throws `KRON_OPTION_INVALID` for `retry.when` without a function: the log does not keep `when`. */
export function refuseRetryWhen(retry: unknown): void {
  if (!isPlainObject(retry) || retry.when === undefined) return;
  throw optionError(
    "retry.when",
    "Expected retry.when only with a function, which it belongs to",
    'Give it with the task: kron.task("remind", { retry: { when } }, async (context) => { … })',
  );
}

/** The default wait after a failure is at most the time until the next occurrence. */
function readRetryPolicy(value: unknown, longestMs: number, named: Named): RetryPolicy {
  const defaultBaseMs = Math.min(defaultRetry.baseMs, longestMs);
  if (value === undefined)
    return defaultBaseMs === defaultRetry.baseMs ? defaultRetry : { ...defaultRetry, baseMs: defaultBaseMs };
  if (value === false) return noRetry;
  if (!isPlainObject(value))
    throw optionError(
      "retry",
      `Expected retry to be false or an object, got ${describe(value)}`,
      "Write retry: { maxAttempts: 5 }, or leave it out for the default",
    );
  refuseRetryWhen(value);
  const given = readOptions(value, "retry", "retry.", retryNames);
  const { maxAttempts = defaultRetry.maxAttempts, maxInterruptions, base, maxDelay } = given;
  const { backoff = defaultRetry.backoff, jitter = defaultRetry.jitter } = given;
  const baseMs = readDuration(base, named("retry.base"), defaultBaseMs);
  const maxDelayMs = readDuration(maxDelay, named("retry.maxDelay"), Math.max(defaultRetry.maxDelayMs, baseMs));
  if (base !== undefined && baseMs > maxDelayMs)
    throw optionError(
      "retry.maxDelay",
      `Expected ${named("retry.maxDelay")} to be at least ${named("retry.base")}, which is ${formatDuration(baseMs)}, got ${formatDuration(maxDelayMs)}`,
    );
  return {
    maxAttempts: readCount(maxAttempts, named("retry.maxAttempts"), 1, maxAttemptsMax),
    ...(maxInterruptions !== undefined && {
      maxInterruptions: readCount(maxInterruptions, named("retry.maxInterruptions"), 0, maxAttemptsMax),
    }),
    backoff: readChoice(backoff, "retry.backoff", backoffs),
    baseMs: Math.min(baseMs, maxDelayMs),
    maxDelayMs,
    jitter: readFlag(jitter, "retry.jitter"),
  };
}

function readMisfire(value: unknown, usual: MisfirePolicy, named: Named): MisfirePolicy {
  if (value === undefined) return usual;
  const given = isPlainObject(value) ? readOptions(value, "misfire", "misfire.", misfireNames) : undefined;
  if (given === undefined) return { ...usual, mode: readChoice(value, "misfire", misfireModes) };
  const { mode = usual.mode, within, max = usual.max } = given;
  const policy = readChoice(mode, "misfire.mode", misfireModes);
  if (within !== undefined && policy === "skip")
    throw optionError(
      "misfire.within",
      `Expected ${named("misfire.within")} only with mode "once" or "all", got it with "skip"`,
    );
  if (given.max !== undefined && policy !== "all")
    throw optionError("misfire.max", `Expected ${named("misfire.max")} only with mode "all", got it with "${policy}"`);
  return {
    mode: policy,
    withinMs: readDuration(within, named("misfire.within"), usual.withinMs),
    max: readCount(max, named("misfire.max"), 1, usual.max),
  };
}

function readJitter(value: unknown, schedule: ScheduleSpec, named: Named): { ms: number; mode: JitterMode } {
  const given = isPlainObject(value) ? readOptions(value, "jitter", "jitter.", jitterNames) : undefined;
  if (given !== undefined && given.maxDelay === undefined)
    throw optionError("jitter.maxDelay", `Expected ${named("jitter.maxDelay")} to be a duration, got undefined`);
  const what = named(given === undefined ? "jitter" : "jitter.maxDelay");
  const ms = readDuration(given === undefined ? value : given.maxDelay, what, 0);
  const { mode: asked = "stable" } = given ?? {};
  const mode = readChoice(asked, "jitter.mode", jitterModes);
  if (schedule.kind === "every" && ms > schedule.everyMs)
    throw optionError(
      what,
      `Expected ${what} to be at most ${named("every")}, which is ${formatDuration(schedule.everyMs)}, got ${formatDuration(ms)}`,
      "Occurrences put off by more than the interval would overtake each other",
    );
  // Without jitter the mode has no effect, and equal behaviour should give equal definitions.
  return { ms, mode: ms === 0 ? "stable" : mode };
}

function readConcurrency(value: unknown, overlap: OverlapPolicy, named: Named): number {
  if (value === undefined) return 0;
  const concurrency = readCount(value, named("concurrency"), 1, concurrencyMax);
  if (concurrency > 1 && overlap !== "allow")
    throw optionError(
      "concurrency",
      `Expected ${named("concurrency")} over 1 only with ${named("overlap")} "allow", got ${concurrency} with "${overlap}"`,
    );
  return concurrency;
}

/** Reads the option `history`, of a timer or a runtime. Throws `KRON_OPTION_INVALID` or `KRON_DURATION_INVALID`. */
export function readHistory(value: unknown, named = asInCode): HistoryPolicy {
  const { count, age, size } = readOptions(value, "history", "history.", historyNames);
  if (size !== undefined) {
    const hint = "All timers share the space: write new Kron({ history: { size } })";
    throw optionError(
      "history.size",
      "Expected history.size only among the options of the runtime, got it for a timer",
      hint,
    );
  }
  return {
    ...(count !== undefined && { count: readCount(count, named("history.count"), 1, historyCountMax) }),
    ...(age !== undefined && { ageMs: parseDuration(age, named("history.age"), { minMs: 1 }) }),
  };
}

/** The option `history` of a runtime. Throws as `readHistory` does. */
export function readRetention(value: unknown): Partial<Retention> {
  const { size, ...policy } = readOptions(value, "history", "history.", historyNames);
  return {
    ...readHistory(policy),
    ...(size !== undefined && { bytes: readSize(size, "history.size", historyBytesMin) }),
  };
}

function readExpect(value: unknown, named: Named): number {
  if (!isPlainObject(value)) {
    throw optionError(
      "expect",
      `Expected expect to be an object, got ${describe(value)}`,
      'Write expect: { within: "2h" }',
    );
  }
  return parseDuration(readOptions(value, "expect", "expect.", expectNames).within, named("expect.within"), {
    minMs: 1_000,
  });
}

function readDuration(value: unknown, what: string, otherwiseMs: number): number {
  return value === undefined ? otherwiseMs : parseDuration(value, what);
}

/** `parseInstant` checks the type of the value. */
function readInstant(value: unknown, what: string): number {
  const atMs = parseInstant(value as string, what);
  // The log keeps instants as whole numbers from 1, and 0 means "none".
  if (atMs > 0) return atMs;
  throw optionError(what, `Expected ${what} to be after 1970-01-01T00:00:00Z, got ${formatInstant(atMs)}`);
}
