/**
 * The definition of a timer: what is stored, compared and shared. Thousands of timers may have equal ones, so id, due
 * time of `at` and payload are not in it.
 *
 * In the log it is an array of numbers and short texts. Choices are stored
 * by their position in the lists below, which can only grow at the end.
 */

import { unreachable } from "./assert.ts";
import { asArray, asChoice, asCount, asText, asTuple } from "./definition-fields.ts";
import { refuseUnreleased } from "./format.ts";
import { defaultRetry, type RetryPolicy } from "./retry.ts";
import { decodeTarget, encodeTarget, type TargetSpec, targetKey } from "./target.ts";
import type { DayMatch, DstPolicy } from "./time/cron.ts";
import { durationMsMax } from "./time/duration.ts";

/** How much history of one timer is kept. The runtime decides about members that are undefined. */
export interface HistoryPolicy {
  /** Finished occurrences kept, from 1. */
  readonly count?: number;
  /** Milliseconds after which they are dropped. */
  readonly ageMs?: number;
  /** Bytes that they may take on the disk. */
  readonly bytes?: number;
}

/** The rule that gives due times. The instant of `at` is kept beside the definition. */
export type ScheduleSpec =
  | {
      readonly kind: "cron";
      readonly expression: string;
      readonly timezone: string;
      readonly dst: DstPolicy;
      readonly dayMatch: DayMatch;
    }
  | { readonly kind: "every"; readonly everyMs: number }
  | { readonly kind: "after"; readonly afterMs: number }
  | { readonly kind: "at" };

/** The rule of a cron expression. */
export type CronSpec = Extract<ScheduleSpec, { kind: "cron" }>;

/** What happens when an occurrence is due while an earlier run of the timer has not finished. */
export type OverlapPolicy = "delay" | "skip" | "allow" | "queue" | "replace";

/** What happens to occurrences that passed while nothing could run them. */
export interface MisfirePolicy {
  /** Run none of them, one for all of them, or each. */
  readonly mode: "skip" | "once" | "all";
  /** Occurrences older than this many milliseconds are missed in any case. */
  readonly withinMs: number;
  /** With `all`, at most this many are run; the oldest are missed. */
  readonly max: number;
}

/** Whether jitter is the same at every occurrence of a timer or drawn anew. */
export type JitterMode = "stable" | "random";

/** The part of a timer that timers with equal options share. */
export interface TimerDefinition {
  readonly schedule: ScheduleSpec;
  readonly target: TargetSpec;
  readonly overlap: OverlapPolicy;
  readonly retry: RetryPolicy;
  readonly misfire: MisfirePolicy;
  /** The longest an attempt may take, in milliseconds; 0 is no limit. */
  readonly timeoutMs: number;
  /** Milliseconds between asking an attempt to stop and giving it up. */
  readonly graceMs: number;
  /** Due times are put off by up to this many milliseconds; 0 is none. */
  readonly jitterMs: number;
  readonly jitterMode: JitterMode;
  /** How many runs of the timer may execute at the same time; 0 for no limit of its own. */
  readonly concurrency: number;
  /** How much history is kept; undefined if the runtime decides. */
  readonly history?: HistoryPolicy;
  /** The options that the task decides, as a sum of `taskDecides`; undefined for none. */
  readonly taskDecides?: number;
}

/** The options that a task decides if the timer does not have them. */
export const taskDecides = { retry: 1, timeout: 2, grace: 4 } as const;

/** Every `DstPolicy`, in the order of their numbers in the log. */
export const dstPolicies: readonly DstPolicy[] = ["vixie", "fixed", "wildcard", "skip"];
/** Every `DayMatch`, in the order of their numbers in the log. */
export const dayMatches: readonly DayMatch[] = ["or", "and"];
/** Every `OverlapPolicy`, in the order of their numbers in the log. */
export const overlapPolicies: readonly OverlapPolicy[] = ["delay", "skip", "allow", "queue", "replace"];
/** Every backoff, in the order of their numbers in the log. */
export const backoffs: readonly RetryPolicy["backoff"][] = ["fixed", "linear", "exponential"];
/** Every misfire mode, in the order of their numbers in the log. */
export const misfireModes: readonly MisfirePolicy["mode"][] = ["skip", "once", "all"];
/** Every `JitterMode`, in the order of their numbers in the log. */
export const jitterModes: readonly JitterMode[] = ["stable", "random"];
const scheduleKinds: readonly ScheduleSpec["kind"][] = ["cron", "every", "after", "at"];

const fieldCount = 16;

/** One run for all missed occurrences of the last day. */
export const defaultMisfire: MisfirePolicy = Object.freeze({ mode: "once", withinMs: 86_400_000, max: 1_000 });

/** A one-shot has no later occurrence that could replace it, so it runs however late. */
export const oneShotMisfire: MisfirePolicy = Object.freeze({ ...defaultMisfire, withinMs: durationMsMax });

/** A text that is equal for two definitions exactly when they are equal; for interning, not for storing. */
export function definitionKey(definition: TimerDefinition): string {
  const { schedule, target, overlap, retry, misfire, timeoutMs, graceMs, jitterMs, concurrency } = definition;
  const decides = definition.taskDecides === undefined ? "" : ` ${definition.taskDecides}`;
  const timing = `${timeoutMs},${graceMs},${jitterMs} ${definition.jitterMode},${concurrency}${decides}`;
  // User text comes last, and as JSON where there are several, so that it cannot look like another field.
  return `${target.kind},${overlap},${retryKey(retry)},${misfireKey(misfire)},${timing},${historyKey(definition.history)},${targetKey(target)}${scheduleKey(schedule)}`;
}

/** The definition without the options that its task decides, as these may change at each start of a process. */
export function ownDefinition(definition: TimerDefinition): TimerDefinition {
  const { taskDecides: decided } = definition;
  if (decided === undefined) return definition;
  return {
    ...definition,
    ...((decided & taskDecides.retry) !== 0 && { retry: defaultRetry }),
    ...((decided & taskDecides.timeout) !== 0 && { timeoutMs: 0 }),
    ...((decided & taskDecides.grace) !== 0 && { graceMs: 0 }),
  };
}

/** Defaults, which nearly all timers have, are left out: a key is built for every call of `schedule`. */
function retryKey(retry: RetryPolicy): string {
  const { maxAttempts, maxInterruptions, backoff, baseMs, maxDelayMs, jitter } = retry;
  const isDefault =
    maxInterruptions === undefined &&
    maxAttempts === defaultRetry.maxAttempts &&
    backoff === defaultRetry.backoff &&
    baseMs === defaultRetry.baseMs &&
    maxDelayMs === defaultRetry.maxDelayMs &&
    jitter === defaultRetry.jitter;
  return isDefault
    ? ""
    : `${maxAttempts} ${backoff} ${baseMs} ${maxDelayMs} ${jitter}${interruptionsKey(maxInterruptions)}`;
}

function interruptionsKey(maxInterruptions: number | undefined): string {
  return maxInterruptions === undefined ? "" : ` ${maxInterruptions}`;
}

function misfireKey({ mode, withinMs, max }: MisfirePolicy): string {
  const isDefault = mode === defaultMisfire.mode && withinMs === defaultMisfire.withinMs && max === defaultMisfire.max;
  return isDefault ? "" : `${mode} ${withinMs} ${max}`;
}

function historyKey(history: HistoryPolicy | undefined): string {
  return history === undefined ? "" : `${history.count} ${history.ageMs} ${history.bytes}`;
}

function scheduleKey(schedule: ScheduleSpec): string {
  switch (schedule.kind) {
    case "cron":
      return `cron,${schedule.dst},${schedule.dayMatch},${schedule.timezone},${schedule.expression}`;
    case "every":
      return `every,${schedule.everyMs}`;
    case "after":
      return `after,${schedule.afterMs}`;
    default:
      return schedule.kind;
  }
}

/**
 * The definition for the log: `[schedule, target, overlap, maxAttempts, backoff, baseMs, maxDelayMs, jittered (0 or 1), [misfire mode,
 * withinMs, max], timeoutMs, graceMs, [jitterMs, jitterMode], concurrency, [count, ageMs, bytes], maxInterruptions, taskDecides]`.
 *
 * The last three fields, and each limit of the history, are null if they are not set. The schedule is `[0, expression, timezone, dst,
 * dayMatch]`, `[1, everyMs]`, `[2, afterMs]` or `[3]`; see also `encodeTarget`.
 */
export function encodeDefinition(definition: TimerDefinition): unknown {
  const { schedule, target, overlap, retry, misfire, history } = definition;
  return [
    encodeSchedule(schedule),
    encodeTarget(target),
    overlapPolicies.indexOf(overlap),
    retry.maxAttempts,
    backoffs.indexOf(retry.backoff),
    retry.baseMs,
    retry.maxDelayMs,
    retry.jitter ? 1 : 0,
    [misfireModes.indexOf(misfire.mode), misfire.withinMs, misfire.max],
    definition.timeoutMs,
    definition.graceMs,
    [definition.jitterMs, jitterModes.indexOf(definition.jitterMode)],
    definition.concurrency,
    history === undefined ? null : [history.count ?? null, history.ageMs ?? null, history.bytes ?? null],
    retry.maxInterruptions ?? null,
    definition.taskDecides ?? null,
  ];
}

/** Reverses `encodeDefinition`. Throws `KRON_JOURNAL_CORRUPT` for a wrong shape, and as `refuseUnreleased` does. */
export function decodeDefinition(value: unknown): TimerDefinition {
  refuseUnreleased(value);
  const fields = asTuple(value, fieldCount, "definition");
  const [schedule, target, overlap, maxAttempts, backoff, baseMs, maxDelayMs, jittered] = fields;
  const [misfire, timeoutMs, graceMs, jitter, concurrency, history, maxInterruptions, decided] = fields.slice(8);
  const [mode, withinMs, max] = asTuple(misfire, 3, "misfire");
  const [jitterMs, jitterMode] = asTuple(jitter, 2, "jitter");
  return {
    schedule: decodeSchedule(schedule),
    target: decodeTarget(target),
    overlap: asChoice(overlap, overlapPolicies, "overlap"),
    retry: {
      maxAttempts: asCount(maxAttempts, "maxAttempts", 1),
      backoff: asChoice(backoff, backoffs, "backoff"),
      baseMs: asCount(baseMs, "baseMs"),
      maxDelayMs: asCount(maxDelayMs, "maxDelayMs"),
      jitter: asChoice(jittered, [false, true], "retry jitter"),
      ...(maxInterruptions !== null && { maxInterruptions: asCount(maxInterruptions, "maxInterruptions") }),
    },
    misfire: {
      mode: asChoice(mode, misfireModes, "misfire mode"),
      withinMs: asCount(withinMs, "withinMs"),
      max: asCount(max, "misfire max", 1),
    },
    timeoutMs: asCount(timeoutMs, "timeoutMs"),
    graceMs: asCount(graceMs, "graceMs"),
    jitterMs: asCount(jitterMs, "jitterMs"),
    jitterMode: asChoice(jitterMode, jitterModes, "jitter mode"),
    concurrency: asCount(concurrency, "concurrency"),
    ...(history !== null && { history: decodeHistory(history) }),
    ...(decided !== null && { taskDecides: asCount(decided, "taskDecides", 1) }),
  };
}

function decodeHistory(value: unknown): HistoryPolicy {
  const [count, ageMs, bytes] = asTuple(value, 3, "history");
  return {
    ...(count !== null && { count: asCount(count, "history count", 1) }),
    ...(ageMs !== null && { ageMs: asCount(ageMs, "history age", 1) }),
    ...(bytes !== null && { bytes: asCount(bytes, "history bytes", 1) }),
  };
}

function encodeSchedule(schedule: ScheduleSpec): unknown[] {
  const kind = scheduleKinds.indexOf(schedule.kind);
  switch (schedule.kind) {
    case "cron": {
      const { expression, timezone, dst, dayMatch } = schedule;
      return [kind, expression, timezone, dstPolicies.indexOf(dst), dayMatches.indexOf(dayMatch)];
    }
    case "every":
      return [kind, schedule.everyMs];
    case "after":
      return [kind, schedule.afterMs];
    case "at":
      return [kind];
    default:
      return unreachable(schedule);
  }
}

function decodeSchedule(value: unknown): ScheduleSpec {
  const fields = asArray(value, "schedule");
  const kind = asChoice(fields[0], scheduleKinds, "schedule");
  switch (kind) {
    case "cron":
      asTuple(fields, 5, "cron schedule");
      return {
        kind,
        expression: asText(fields[1], "expression"),
        timezone: asText(fields[2], "timezone"),
        dst: asChoice(fields[3], dstPolicies, "dst"),
        dayMatch: asChoice(fields[4], dayMatches, "dayMatch"),
      };
    case "every":
      return { kind, everyMs: asCount(asTuple(fields, 2, "every schedule")[1], "everyMs", 1) };
    case "after":
      return { kind, afterMs: asCount(asTuple(fields, 2, "after schedule")[1], "afterMs") };
    case "at":
      asTuple(fields, 1, "at schedule");
      return { kind };
    /* c8 ignore next 2 */
    default:
      return unreachable(kind);
  }
}
