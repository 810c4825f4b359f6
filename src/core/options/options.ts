/** The public option types of a timer, and their parser. Each option also has a row in `option-table.ts`. */

import { unreachable } from "../../primitives/assert.ts";
import { describe } from "../../primitives/describe.ts";
import type { AttemptInfo } from "../model/attempt-info.ts";
import {
  type CronSpec,
  dayMatches,
  dstPolicies,
  isOneTimeSchedule,
  type JitterMode,
  type MisfirePolicy,
  type OverlapPolicy,
  type ScheduleSpec,
  type TimerDefinition,
} from "../model/definition.ts";
import { ownDefinition } from "../model/definition-codec.ts";
import { parseGroup } from "../model/group.ts";
import { parseNewTimerId } from "../model/ids.ts";
import { encodePayload } from "../model/payload.ts";
import { inheritRetry, type RetryPolicy } from "../model/retry.ts";
import { parseTags } from "../model/tags.ts";
import type { Cron, DayMatch, DstPolicy } from "../time/cron.ts";
import { type DurationInput, parseDuration } from "../time/duration.ts";
import type { EncodedValue } from "../values/encoded-value.ts";
import {
  identityLabel,
  isPlainObject,
  type OptionLabeler,
  optionError,
  parseChoice,
  type RawOptions,
  type SizeInput,
  validateOptions,
} from "./option-parser.ts";
import {
  cronOnlyNames,
  inheritedPolicies,
  isInherited,
  lazilyInheritedNames,
  lazyInheritBits,
  type Policy,
  policies,
  policyOptions,
  recurringOnlyNames,
  scheduleOptions,
  timerOptions,
} from "./option-table.ts";
import { instant, type ParseContext } from "./option-types.ts";
import { providedRetryBits } from "./policy-options.ts";
import type { Storable } from "./storable.ts";
import { parseTarget, type TargetOptions } from "./target-options.ts";

/** A point in time: an RFC 3339 string with an offset, epoch milliseconds, or a `Date`. */
export type InstantInput = string | number | { getTime(): number };

/**
 * Decides what happens after a failed attempt. Return `false` to give up, a duration to set the delay, or `true` (or nothing) to follow the
 * retry policy. It may be async. If it throws, Kron writes a warning to the run's log and follows the policy.
 */
export type RetryWhen = (
  error: unknown,
  attempt: number,
  context: AttemptInfo,
) => RetryDecision | PromiseLike<RetryDecision>;

type RetryDecision = boolean | DurationInput | { getTime(): number } | null | undefined;

/** How to retry failed attempts. */
export interface RetryOptions {
  /** Total attempts, including the first, from 1 to 1,000,000. Interrupted attempts don't count. Defaults to 3. */
  readonly maxAttempts?: number | undefined;
  /** How many times to restart a run that a crash interrupted. Defaults to 10. Shutdowns don't count, but 0 means at most once. */
  readonly maxInterruptions?: number | undefined;
  /** How the delay grows: `"fixed"` keeps it constant, `"linear"` adds `base` each time, and `"exponential"` (the default) doubles it. */
  readonly backoff?: RetryPolicy["backoff"] | undefined;
  /** The delay before the second attempt. Defaults to 30 seconds, capped at the timer's interval and at `maxDelay`. */
  readonly base?: DurationInput | undefined;
  /** The cap on the backoff delay. Defaults to one hour, or to `base` if that's longer. */
  readonly maxDelay?: DurationInput | undefined;
  /** Whether to randomize each delay between 0 and its full length. Unlike a timer's `jitter`, this is a boolean. Defaults to false. */
  readonly jitter?: boolean | undefined;
  /**
   * Decides whether and when to retry each error. It runs in the same process as the handler, so you can only set it on a task or with a
   * callback.
   */
  readonly when?: RetryWhen | undefined;
}

/** What to do with occurrences that came due while nothing could run them. */
export interface MisfireOptions {
  /**
   * `"once"` (the default) starts a single run for all of them, and `"all"` runs each one. `"skip"` only runs the latest, and only if
   * it's at most a minute late.
   */
  readonly mode?: MisfirePolicy["mode"] | undefined;
  /** How late an occurrence may be and still run. Defaults to one day, or to no limit for one-time timers. Not allowed with `"skip"`. */
  readonly within?: DurationInput | undefined;
  /** The maximum number of occurrences to run, keeping the latest, from 1 to 1,000 (the default). Only with `"all"`. */
  readonly max?: number | undefined;
}

/** Delays due times so that timers don't all start at once. */
export interface JitterOptions {
  /** The longest delay. */
  readonly maxDelay: DurationInput;
  /** `"stable"` (the default) uses the same delay for every occurrence; `"random"` picks a new one each time. */
  readonly mode?: JitterMode | undefined;
}

/**
 * How much history to keep. Any limit that a timer omits falls back to the scheduler's.
 *
 * The limits apply to dead runs too. A finished job expires with its history, which frees its ID. Kron prunes [whole
 * files](docs/internals/history-format.md#series-and-files), so the limits have [some slack](docs/limits.md#history) on disk. Tenants share
 * `size`, so a busy tenant can push out the history of others.
 */
export interface HistoryOptions {
  /** How many occurrences to show in one timer's history, from 1 to 10,000,000. A search still finds the rest. No limit by default. */
  readonly count?: number | undefined;
  /** How long to keep finished runs, at least 1 ms. Defaults to 30 days. */
  readonly age?: DurationInput | undefined;
  /**
   * The disk space limit, at least 4 KiB. Defaults to 256 MiB, and can't be set per timer. Above it, Kron prunes the oldest runs, starting
   * with high-frequency timers and leaving dead runs for last.
   */
  readonly size?: SizeInput | undefined;
}

/** When a timer counts as late. */
export interface ExpectOptions {
  /** The timer is late unless it succeeds within this long of being due. At least 1 second. */
  readonly within: DurationInput;
}

/** How runs are executed. Timers, jobs, and tasks all accept these options. A timer or job inherits the ones it omits from its task. */
export interface AttemptOptions {
  /**
   * How to retry failed attempts, or `false` to disable retries. Defaults to three attempts. Each property is inherited separately, so a
   * job that only sets `maxAttempts` keeps its task's backoff.
   */
  readonly retry?: false | RetryOptions | undefined;
  /** Shorthand for `retry.maxAttempts`. It includes the first attempt, so 1 disables retries. */
  readonly maxAttempts?: number | undefined;
  /** The time limit for each attempt. Defaults to 0, which means no limit. */
  readonly timeout?: DurationInput | undefined;
  /** How long an attempt has to stop after its signal is aborted. Defaults to 5 seconds. */
  readonly grace?: DurationInput | undefined;
  /** When `notify` reports the timer as late. By default, a recurring timer is late if its run hasn't started within 15 minutes. */
  readonly expect?: ExpectOptions | undefined;
  /**
   * Gives all of its [health issues](docs/operations/health.md) this severity. Use `"warning"` for work that should never page anyone, and
   * `"critical"` if even one dead job should. By default, the severity depends on the issue.
   */
  readonly severity?: "warning" | "critical" | undefined;
  /** A task to enqueue for each dead run, with a `DeadJob` as its payload. */
  readonly onDead?: string | undefined;
  /**
   * Orders the due work in a queue: lower runs first. A 32-bit integer that defaults to 0 and may be negative. It never interrupts a
   * running attempt. Use a handful of levels, because each distinct value costs about 1 KB of memory.
   */
  readonly priority?: number | undefined;
  /**
   * How much history to keep. A finished job expires after `age`, which hides it from every read and frees its ID. Defaults to the
   * scheduler's `history`.
   */
  readonly history?: Omit<HistoryOptions, "size"> | undefined;
}

/** A timer's options. It runs either the callback passed alongside them, or one of `module`, `command`, `http`, or `task`. */
export interface TimerOptions<Payload = unknown> extends AttemptOptions, TargetOptions {
  /** A cron expression, such as `"0 9 * * 1-5"`. See [Cron](docs/guide/cron.md). */
  readonly cron?: string | undefined;
  /** An interval of at least 10 ms. It's measured from the end of each run, or from its due time if `overlap` isn't `"delay"`. */
  readonly every?: DurationInput | undefined;
  /** Runs once, this long after the `schedule` call. */
  readonly after?: DurationInput | undefined;
  /** Runs once, at this time. */
  readonly at?: InstantInput | undefined;
  /** The IANA time zone for `cron`. Defaults to the scheduler's time zone, or to UTC. Only with `cron`. */
  readonly timezone?: string | undefined;
  /** How to handle daylight saving time changes. Defaults to `"vixie"`. Only with `cron`. */
  readonly dst?: DstPolicy | undefined;
  /** Whether either (`"or"`, the default) or both (`"and"`) of the day-of-month and day-of-week fields must match. Only with `cron`. */
  readonly dayMatch?: DayMatch | undefined;
  /**
   * The earliest time at which a `cron` or `every` timer is due. An `every` timer's first run is at exactly this time. If it has already
   * passed when you create the timer, nothing is caught up.
   */
  readonly starts?: InstantInput | undefined;
  /**
   * How many times a `cron` or `every` timer runs before it's completed. Missed and skipped occurrences, retries, and triggered runs don't
   * count. Changing the schedule, `starts`, or `times` restarts the count. No limit by default.
   */
  readonly times?: number | undefined;
  /** What to do when an occurrence comes due while the previous run is unfinished. Defaults to `"delay"`. Jobs ignore it. */
  readonly overlap?: OverlapPolicy | undefined;
  /**
   * What to do with occurrences that came due while nothing could run them. Defaults to `"once"`, within a day. One-time timers have no
   * cutoff by default, except that an `at` is missed if it's already more than a day old when it's first declared.
   */
  readonly misfire?: MisfirePolicy["mode"] | MisfireOptions | undefined;
  /** The maximum delay to add to each due time, so that timers don't all start at once. It can't exceed `every`. Defaults to none. */
  readonly jitter?: DurationInput | JitterOptions | undefined;
  /**
   * The maximum number of concurrent runs across all processes, from 1 to 100,000. More than 1 requires `overlap: "allow"`. No limit by
   * default.
   */
  readonly concurrency?: number | undefined;
  /**
   * Up to 20 labels for finding the timer and its runs with `search` and `list`. Each is 1 to 100 characters, with no spaces, commas, or
   * quotes.
   */
  readonly tags?: readonly string[] | undefined;
  /**
   * Who the work is for, such as a customer ID, in up to 200 bytes. Groups take turns in their queue, and `groupConcurrency` limits each
   * one. A tenant's ungrouped work counts as a single group.
   */
  readonly group?: string | undefined;
  /**
   * A URL to ping when a run starts and finishes, for healthchecks.io, Sentry Crons, or similar. Use `"${env:NAME}"` to read it from an
   * environment variable.
   */
  readonly heartbeat?: string | undefined;
  /** Data to pass to every run: JSON values, dates, bigints, and buffers, up to 4 MiB. See docs/guide/payloads.md. */
  readonly payload?: (Payload & Storable<Payload>) | undefined;
}

/** An object with exactly one of the properties of `Choices`. */
export type OneOf<Choices> = {
  [Name in keyof Choices]-?: { readonly [Only in Name]-?: NonNullable<Choices[Name]> } & {
    readonly [Other in Exclude<keyof Choices, Name>]?: undefined;
  };
}[keyof Choices];

/** The options for `schedule(id, options)`: exactly one of `cron`, `every`, `after`, or `at`, plus any of the rest. */
export type ScheduleOptions<Payload = unknown> = TimerOptions<Payload> &
  OneOf<Pick<TimerOptions, "cron" | "every" | "after" | "at">> & {
    /**
     * Treat the call as a declaration, like a call before `start()`: an unchanged `after` or `at` doesn't request another run. Use it for
     * a job that you schedule after `start()` on every boot.
     */
    readonly declare?: boolean | undefined;
  };

/** A request to create or update a timer. */
export interface ParsedScheduleOptions {
  readonly id: string;
  readonly definition: TimerDefinition;
  /** The value of `at`, or undefined for other schedules. */
  readonly atMs: number | undefined;
  readonly payload: EncodedValue | undefined;
  readonly tags?: readonly string[];
  readonly group?: string;
}

const minEveryMs = 10;
/** 2000-01-03T00:00Z, a Monday. */
const intervalSampleMs = 946_857_600_000;

/** For callers used to other libraries' `schedule(expression, callback)`. */
const callHint = 'For example, schedule("report", { cron: "0 9 * * *" }, callback)';
const atSchedule = Object.freeze({ kind: "at" });

/** The options that set a timer's schedule. Every timer has exactly one. */
export const scheduleChoices = ["cron", "every", "after", "at"] as const;

/** The names of all `TimerOptions`. */
export const timerOptionNames: ReadonlySet<string> = new Set(Object.keys(timerOptions));

/**
 * Parses the options of `schedule`. `compile` validates a cron schedule's expression and time zone.
 *
 * Throws `KRON_ID_INVALID`, `KRON_OPTION_INVALID`, `KRON_DURATION_INVALID`, `KRON_PAYLOAD_INVALID`, or whatever `compile` throws.
 */
export function parseScheduleOptions(
  id: unknown,
  options: unknown,
  compile: (schedule: CronSpec) => Cron | undefined,
  labelFor = identityLabel,
): ParsedScheduleOptions {
  const timerId = parseNewTimerId(id);
  if (typeof options === "string" || typeof options === "function")
    throw optionError(
      "options",
      `Expected the second argument to be an options object, got ${describe(options)}`,
      callHint,
    );
  if (isPlainObject(options) && isPlainObject(options.schedule))
    throw optionError("schedule", "Expected options, got a timer definition", "Pass its `options` property instead");
  const raw = validateOptions(options, "the options", "", timerOptionNames);
  const atMs = raw.at === undefined ? undefined : instant.parse(raw.at, "at", labelFor);
  const schedule = parseSchedule(raw, labelFor);
  const cron = schedule.kind === "cron" ? compile(schedule) : undefined;
  const context = { schedule, intervalMs: intervalMs(schedule, cron), labelFor };
  const fields: Record<string, unknown> = { schedule, target: parseTarget(raw, labelFor) };
  for (const policy of policies) parsePolicy(policy, raw, context, fields);
  // A job's runs never overlap.
  if (isOneTimeSchedule(schedule)) Object.assign(fields, { overlap: "delay", concurrency: 0 });
  const inheritedOptions = raw.task === undefined ? 0 : inheritedBits(raw);
  if (inheritedOptions !== 0) fields.inheritedOptions = inheritedOptions;
  // Every required field has a row with a default or a parser.
  const definition = fields as unknown as TimerDefinition;
  const payload = encodePayload(raw.payload, labelFor("payload"));
  const request = { id: timerId, definition, atMs, payload };
  if (raw.tags === undefined && raw.group === undefined) return request;
  return {
    ...request,
    ...(raw.tags !== undefined && { tags: parseTags(raw.tags, labelFor("tags")) }),
    ...(raw.group !== undefined && { group: parseGroup(raw.group, labelFor("group")) }),
  };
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
  else if (value !== undefined) fields[policy.field] = policy.type.parse(value, policy.name, context.labelFor);
  else if (policy.default !== undefined) fields[policy.field] = policy.default;
}

/** The bits of the inheritable options that `options` omits. An option and its alias share a bit, and either one clears it. */
function inheritedBits(options: RawOptions): number {
  let all = 0;
  let provided = 0;
  for (const { name, inheritBit } of inheritedPolicies) {
    all |= inheritBit;
    if (options[name] !== undefined) provided |= name === "retry" ? providedRetryBits(options.retry) : inheritBit;
  }
  // See `withTaskHistory`.
  return all & ~provided & ~lazyInheritBits;
}

/** Fills in `definition`'s inherited options and task tags from the task's `options`. Throws as `parseScheduleOptions` does. */
export function withTaskOptions(
  definition: TimerDefinition,
  options: RawOptions,
  compile: (schedule: CronSpec) => Cron | undefined,
): TimerDefinition {
  const { schedule, target } = definition;
  const tags = parseTags(options.tags);
  const cron = schedule.kind === "cron" ? compile(schedule) : undefined;
  const context = { schedule, intervalMs: intervalMs(schedule, cron), labelFor: identityLabel };
  const filled = {
    ...withLazyInheritBits(ownDefinition(definition), options),
    ...(definition.isScheduled && { isScheduled: definition.isScheduled }),
    ...(target.kind === "task" && {
      target: { kind: target.kind, task: target.task, ...(tags.length > 0 && { tags: Object.freeze(tags) }) },
    }),
  };
  for (const policy of inheritedPolicies) {
    if (isInherited(filled, policy)) parsePolicy(policy, options, context, filled);
  }
  return { ...filled, retry: inheritRetry(definition.retry, filled.retry, definition.inheritedOptions) };
}

/** Marks each of `lazilyInheritedNames` as inherited if the task sets it and the timer doesn't. */
function withLazyInheritBits(own: TimerDefinition, options: RawOptions): TimerDefinition {
  const bits = lazilyInheritedNames
    .filter((name) => own[name] === undefined && options[name] !== undefined)
    .reduce((all, name) => all | policyOptions[name].inheritBit, 0);
  return bits === 0 ? own : { ...own, inheritedOptions: (own.inheritedOptions ?? 0) | bits };
}

function parseSchedule(raw: RawOptions, labelFor: OptionLabeler): ScheduleSpec {
  const provided = scheduleChoices.filter((name) => raw[name] !== undefined);
  const [kind] = provided;
  if (kind === undefined || provided.length > 1) {
    const got = kind === undefined ? "none" : provided.join(" and ");
    throw optionError(
      "cron",
      `Expected exactly one of cron, every, after, or at, got ${got}`,
      'For example, every: "10m"',
    );
  }
  if (kind === "cron") return parseCronSchedule(raw, labelFor);
  const misplaced = cronOnlyNames.find((name) => raw[name] !== undefined);
  if (misplaced !== undefined)
    throw optionError(
      misplaced,
      `${labelFor(misplaced)} requires ${labelFor("cron")}, and can't be used with ${labelFor(kind)}`,
    );
  const recurringOnly = kind === "every" ? undefined : recurringOnlyNames.find((name) => raw[name] !== undefined);
  if (recurringOnly !== undefined)
    throw optionError(
      recurringOnly,
      `${labelFor(recurringOnly)} requires ${labelFor("cron")} or ${labelFor("every")}, and can't be used with ${labelFor(kind)}`,
    );
  switch (kind) {
    case "every":
      return { kind, everyMs: parseDuration(raw.every, labelFor(kind), { minMs: minEveryMs }) };
    case "after":
      return { kind, afterMs: parseDuration(raw.after, labelFor(kind)) };
    case "at":
      return atSchedule;
    /* c8 ignore next 2 */
    default:
      return unreachable(kind);
  }
}

function parseCronSchedule(raw: RawOptions, labelFor: OptionLabeler): ScheduleSpec {
  const { cron, timezone = "UTC", dst = "vixie", dayMatch = "or" } = raw;
  return {
    kind: "cron",
    // Normalize whitespace, so that equal schedules are compiled and stored only once.
    expression: scheduleOptions.cron.type.parse(cron, "cron", labelFor).replace(/\s+/g, " "),
    timezone: scheduleOptions.timezone.type.parse(timezone, "timezone", labelFor),
    dst: parseChoice(dst, "dst", dstPolicies),
    dayMatch: parseChoice(dayMatch, "dayMatch", dayMatches),
  };
}

/**
 * Returns the time between occurrences, or Infinity if it's too long to affect the default retry delay. A cron expression with a seconds
 * field is sampled at a fixed date, so that the result is the same on every start.
 */
function intervalMs(schedule: ScheduleSpec, cron: Cron | undefined): number {
  if (schedule.kind === "every") return schedule.everyMs;
  if (schedule.kind !== "cron" || schedule.expression.split(" ").length < 6) return Number.POSITIVE_INFINITY;
  const firstMs = cron?.next(intervalSampleMs) ?? 0;
  const secondMs = cron?.next(firstMs);
  return secondMs === undefined ? Number.POSITIVE_INFINITY : secondMs - firstMs;
}
