/** The public option types of a timer, and their parser. Each option also has a row in `option-table.ts`. */

import { unreachable } from "../../primitives/assert.ts";
import { describe } from "../../primitives/describe.ts";
import {
  type CronSpec,
  dayMatches,
  dstPolicies,
  type JitterMode,
  type MisfirePolicy,
  type OverlapPolicy,
  type ScheduleSpec,
  type TimerDefinition,
} from "../model/definition.ts";
import { ownDefinition } from "../model/definition-codec.ts";
import { parseNewTimerId } from "../model/ids.ts";
import { checkPayload } from "../model/payload.ts";
import type { RetryPolicy } from "../model/retry.ts";
import { readTags } from "../model/tags.ts";
import type { Cron, DayMatch, DstPolicy } from "../time/cron.ts";
import { type DurationInput, parseDuration } from "../time/duration.ts";
import { formatInstant, parseInstant } from "../time/instant.ts";
import {
  asInCode,
  isPlainObject,
  type Named,
  optionError,
  type RawOptions,
  readChoice,
  readOptions,
  type SizeInput,
} from "./option-parser.ts";
import {
  cronOnlyNames,
  inheritedPolicies,
  isInherited,
  type Policy,
  policies,
  scheduleOptions,
  timerOptions,
} from "./option-table.ts";
import type { ParseContext } from "./option-types.ts";
import { readTarget, type TargetOptions } from "./target-options.ts";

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
 * files](docs/internals/history-format.md#series-and-files), so the limits have [some slack](docs/limits.md#history) on disk.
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

/** How runs are executed. Timers, jobs and tasks all accept these options. A timer or job inherits the ones it omits from its task. */
export interface AttemptOptions {
  /** How failed attempts are tried again; default three attempts. `false`: not at all. */
  readonly retry?: false | RetryOptions | undefined;
  /** The same as `retry.maxAttempts`. The first attempt counts, so 1 is no retry. */
  readonly maxAttempts?: number | undefined;
  /** The longest an attempt may take; default (and 0) no limit. */
  readonly timeout?: DurationInput | undefined;
  /** How long an attempt may take to stop after its signal was aborted; default 5 s. */
  readonly grace?: DurationInput | undefined;
  /** When the timer is late, for `notify`. By default a recurring timer is late if its run has not begun after 15 minutes. */
  readonly expect?: ExpectOptions | undefined;
  /** A task that gets a job for each dead run, with a `DeadJob` as its payload. */
  readonly onDead?: string | undefined;
}

/** The options of a timer. It executes the callback that is passed with them, or one of `module`, `command`, `http` and `task`. */
export interface TimerOptions<Payload = unknown> extends AttemptOptions, TargetOptions {
  /** A cron expression, for instance `"0 9 * * 1-5"`. See [Cron](docs/guide/cron.md). */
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
  /** What happens to occurrences that were due while nothing could run them; default `"once"` within a day. One-shots have no limit. */
  readonly misfire?: MisfirePolicy["mode"] | MisfireOptions | undefined;
  /** The longest delay of due times, so that timers do not start all at once; default none, at most `every`. */
  readonly jitter?: DurationInput | JitterOptions | undefined;
  /** Runs of this timer at a time in all processes, from 1 to 100,000; default no limit. More than 1 only with `overlap: "allow"`. */
  readonly concurrency?: number | undefined;
  /** How much history is kept of this timer. Defaults to the runtime's `history`. */
  readonly history?: Omit<HistoryOptions, "size"> | undefined;
  /** Words by which `search` and `list` find the timer and its runs: up to 20, each of 1 to 100 characters without spaces, commas and quotes. */
  readonly tags?: readonly string[] | undefined;
  /** A URL of healthchecks.io, Sentry Crons or the like, or `"${env:NAME}"`. It is called when a run begins and when it ends. */
  readonly heartbeat?: string | undefined;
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
/** 2000-01-03T00:00Z, a Monday. */
const measuredFromMs = 946_857_600_000;

/** For calls as in other libraries: `schedule(expression, callback)`. */
const callHint = 'Write schedule("report", { cron: "0 9 * * *" }, callback)';
const atSchedule = Object.freeze({ kind: "at" });

/** The options that say when a timer is due; each timer has one of them. */
export const scheduleChoices = ["cron", "every", "after", "at"] as const;
const optionNames: ReadonlySet<string> = new Set(Object.keys(timerOptions));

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
  const raw = readOptions(options, "the options", "", optionNames);
  const atMs = raw.at === undefined ? undefined : readInstant(raw.at, named("at"));
  const schedule = readSchedule(raw, named);
  const cron = schedule.kind === "cron" ? compile(schedule) : undefined;
  const context = { schedule, intervalMs: intervalMs(schedule, cron), named };
  const fields: Record<string, unknown> = { schedule, target: readTarget(raw, named) };
  for (const policy of policies) parsePolicy(policy, raw, context, fields);
  const taskDecides = raw.task === undefined ? 0 : inheritedBits(raw);
  if (taskDecides !== 0) fields.taskDecides = taskDecides;
  // Every required field has a row with a default or a parser.
  const definition = fields as unknown as TimerDefinition;
  const payload = raw.payload;
  const payloadBytes = payload === undefined ? 0 : checkPayload(payload, named("payload"));
  const request = { id: timerId, definition, atMs, payload, payloadBytes };
  return raw.tags === undefined ? request : { ...request, tags: readTags(raw.tags, named("tags")) };
}

/** Parses one option into `fields`, a definition under construction. */
function parsePolicy(
  policy: Policy,
  options: RawOptions,
  context: ParseContext,
  fields: Record<string, unknown>,
): void {
  const value = options[policy.name];
  if (policy.field === undefined) Object.assign(fields, policy.parse?.(options, context));
  else if (value !== undefined) fields[policy.field] = policy.type.parse(value, policy.name, context.named);
  else if (policy.default !== undefined) fields[policy.field] = policy.default;
}

/** The bits of the inheritable options that `options` omits. An option and its alias share a bit, and either one clears it. */
function inheritedBits(options: RawOptions): number {
  let all = 0;
  let given = 0;
  for (const { name, inheritBit } of inheritedPolicies) {
    all |= inheritBit;
    if (options[name] !== undefined) given |= inheritBit;
  }
  return all & ~given;
}

/** `definition` with the options that its task decides, and with its tags, taken from the `options` of the task. Throws as `parseScheduleOptions` does. */
export function withTaskOptions(
  definition: TimerDefinition,
  options: RawOptions,
  compile: (schedule: CronSpec) => Cron | undefined,
): TimerDefinition {
  const { schedule, target } = definition;
  const tags = readTags(options.tags);
  const cron = schedule.kind === "cron" ? compile(schedule) : undefined;
  const context = { schedule, intervalMs: intervalMs(schedule, cron), named: asInCode };
  const filled = {
    ...ownDefinition(definition),
    ...(target.kind === "task" && {
      target: { kind: target.kind, task: target.task, ...(tags.length > 0 && { tags: Object.freeze(tags) }) },
    }),
  };
  for (const policy of inheritedPolicies) {
    if (isInherited(definition, policy)) parsePolicy(policy, options, context, filled);
  }
  return filled;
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
  const misplaced = cronOnlyNames.find((name) => raw[name] !== undefined);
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
    expression: scheduleOptions.cron.type.parse(cron, "cron", named).replace(/\s+/g, " "),
    timezone: scheduleOptions.timezone.type.parse(timezone, "timezone", named),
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

/** `parseInstant` checks the type of the value. */
function readInstant(value: unknown, what: string): number {
  const atMs = parseInstant(value as string, what);
  // The log keeps instants as whole numbers from 1, and 0 means "none".
  if (atMs > 0) return atMs;
  throw optionError(what, `Expected ${what} to be after 1970-01-01T00:00:00Z, got ${formatInstant(atMs)}`);
}
