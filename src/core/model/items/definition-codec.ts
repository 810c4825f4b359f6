/** Encodes item definitions for the log and compares them. docs/internals/journal-format.md describes the layout. */

import { unreachable } from "../../../primitives/assert.ts";
import { isInherited, lazyInheritBits, optionalPolicies, policyOptions } from "../../options/option-table.ts";
import { calendarUnits } from "../../time/calendar.ts";
import { minInstantMs } from "../../time/instant.ts";
import { maxFormat, minFormat, newerVersionError, notUpgradedError } from "../format.ts";
import {
  asArray,
  asInteger,
  asNonEmptyString,
  asOneOf,
  asTuple,
  backoffs,
  corruptDefinitionError,
  dayMatches,
  decodeTarget,
  dstPolicies,
  encodeTarget,
  type HistoryPolicy,
  jitterModes,
  type MisfirePolicy,
  misfireModes,
  notificationFormats,
  overlapPolicies,
  type ScheduleSpec,
  targetKey,
} from "./definition.ts";
import type { ItemDefinition } from "./item-definition.ts";
import { defaultRetry, inheritRetry, type RetryPolicy } from "./retry.ts";

const scheduleKinds: readonly ScheduleSpec["kind"][] = ["cron", "every", "after", "at", "calendar"];

const fieldCount = 16;
/** The position of `notification` among the optional fields. The list always extends at least this far. */
const notificationIndex = 3;
/** The positions of the flags that aren't options. */
const flagIndexes = [
  ["isScheduled", 7],
  ["isValidated", 10],
] as const;
const maxOptionalFields =
  1 + Math.max(...flagIndexes.map(([, index]) => index), ...optionalPolicies.map(({ logIndex }) => logIndex));

/**
 * Returns a string that's equal for two definitions if and only if they're equal. Used for interning, and never
 * persisted.
 */
export function definitionKey(definition: ItemDefinition): string {
  const { schedule, target, overlap, retry, misfire, timeoutMs, graceMs, jitterMs, concurrency } = definition;
  const inheritedKey = definition.inheritedOptions === undefined ? "" : ` ${definition.inheritedOptions}`;
  const timing = `${timeoutMs},${graceMs},${jitterMs} ${definition.jitterMode},${concurrency}${inheritedKey}`;
  const optional = encodeOptionalFields(definition);
  // User-supplied strings come last, JSON-encoded if there are several, so that they can't be mistaken for other
  // fields.
  const text = `${optional === undefined ? "" : JSON.stringify(optional)}${targetKey(target)}${scheduleKey(schedule)}`;

  // `join` makes one flat string. V8 keeps a concatenation as a tree of its parts, with which a backlog of distinct
  // definitions takes half as much heap again.
  return [
    target.kind,
    overlap,
    retryKey(retry),
    misfireKey(misfire),
    timing,
    historyKey(definition.history),
    text,
  ].join();
}

/**
 * Strips the options inherited from the task, since those can change whenever a process restarts, and `isScheduled`,
 * which isn't one.
 */
export function ownDefinition(definition: ItemDefinition): ItemDefinition {
  const { target } = definition;
  if (target.kind !== "task") return definition;

  const stripped = {
    ...definition,
    target: { kind: target.kind, task: target.task },
    retry: inheritRetry(definition.retry, defaultRetry, definition.inheritedOptions),
    ...(isInherited(definition, policyOptions.timeout) && { timeoutMs: 0 }),
    ...(isInherited(definition, policyOptions.grace) && { graceMs: 0 }),
  };

  for (const policy of optionalPolicies) {
    if (isInherited(definition, policy)) delete stripped[policy.field];
  }
  delete stripped.isScheduled;
  if (isInherited(definition, policyOptions.history)) delete stripped.history;
  if (((definition.inheritedOptions ?? 0) & lazyInheritBits) === 0) return stripped;

  const { inheritedOptions: bits = 0, ...own } = stripped;
  const inheritedOptions = bits & ~lazyInheritBits;
  return { ...own, ...(inheritedOptions !== 0 && { inheritedOptions }) };
}

/** Defaults are omitted to keep the common case cheap, since every `schedule` call builds a key. */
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

/** A state's digest includes this, so the policy that's omitted can't follow the default. */
function misfireKey({ mode, withinMs, max }: MisfirePolicy): string {
  const isOmitted = mode === "once" && withinMs === 86_400_000 && max === 1_000;
  return isOmitted ? "" : `${mode} ${withinMs} ${max}`;
}

function historyKey(history: HistoryPolicy | undefined): string {
  return history === undefined ? "" : `${history.count} ${history.ageMs}`;
}

function scheduleKey(schedule: ScheduleSpec): string {
  switch (schedule.kind) {
    case "cron":
      return `cron,${schedule.dst},${schedule.dayMatch},${schedule.timezone},${schedule.expression}`;
    case "calendar":
      return encodeSchedule(schedule).join();
    case "every":
      return `every,${schedule.everyMs}`;
    case "after":
      return `after,${schedule.afterMs}`;
    default:
      return schedule.kind;
  }
}

/**
 * Encodes a definition for the log as `[schedule, target, overlap, maxAttempts, backoff, baseMs, maxDelayMs, jittered
 * (0 or 1), [misfire mode, withinMs, max], timeoutMs, graceMs, [jitterMs, jitterMode], concurrency, [count, ageMs],
 * maxInterruptions, inherited options, optional fields]`.
 *
 * The history pair, its elements, `maxInterruptions`, and the inherited options are null if unset. The schedule is
 * `[0, expression, timezone, dst, dayMatch]`, `[1, everyMs]`, `[2, afterMs]`, `[3]`, or
 * `[4, count, unit, first, timezone]`. See also `encodeTarget` and `encodeOptionalFields`.
 */
export function encodeDefinition(definition: ItemDefinition): unknown {
  const { schedule, target, overlap, retry, misfire, history } = definition;
  const optional = encodeOptionalFields(definition);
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
    history === undefined ? null : [history.count ?? null, history.ageMs ?? null],
    retry.maxInterruptions ?? null,
    definition.inheritedOptions ?? null,
    ...(optional === undefined ? [] : [optional]),
  ];
}

/**
 * Lists the optional fields by `logIndex`, with null for unset ones, or returns undefined if none is set. Trailing
 * nulls after `notification` are omitted, so a definition that doesn't use a new option keeps its encoding.
 */
function encodeOptionalFields(definition: ItemDefinition): unknown[] | undefined {
  const { notification } = definition;
  const values: unknown[] = [];
  if (notification !== undefined) values[notificationIndex] = notificationFormats.indexOf(notification);
  for (const [flag, index] of flagIndexes) if (definition[flag]) values[index] = 1;
  for (const { field, logIndex } of optionalPolicies) {
    if (definition[field] !== undefined) values[logIndex] = definition[field];
  }

  if (values.length === 0) return undefined;
  return Array.from({ length: Math.max(values.length, notificationIndex + 1) }, (_, index) => values[index] ?? null);
}

/** Returns the oldest format that has all of a definition's options. */
export function formatRequiredBy(definition: ItemDefinition): number {
  const options = optionalPolicies.filter(({ field }) => definition[field] !== undefined);
  return Math.max(minFormat, ...options.map(({ sinceFormat = minFormat }) => sinceFormat));
}

/** Throws `KRON_DATA_VERSION` if the definition has an option that `format` doesn't. */
export function requireOptionsInFormat(definition: Partial<ItemDefinition>, format: number): void {
  for (const option of optionalPolicies) if (definition[option.field] !== undefined) requireInFormat(option, format);
}

function requireInFormat(
  { name, sinceFormat = minFormat }: { name: string; sinceFormat?: number },
  format: number,
): void {
  if (sinceFormat > format) throw notUpgradedError(`The ${name} option`, sinceFormat);
}

function decodeOptionalFields(value: unknown, format: number): Partial<ItemDefinition> {
  const values = asArray(value, "optional fields");
  if (values.length > maxOptionalFields) throw newerVersionError("a timer with an unknown option");
  if (values.length <= notificationIndex)
    throw corruptDefinitionError("optional fields", `at least ${notificationIndex + 1} values`, values.length);

  const fields: Record<string, unknown> = {};
  for (const option of optionalPolicies) {
    const { field, logIndex, type } = option;
    if (logIndex >= values.length || values[logIndex] === null) continue;
    requireInFormat(option, format);
    fields[field] = type.decode(values[logIndex], field);
  }

  for (const [flag, index] of flagIndexes) if (asOneOf(values[index] ?? 0, [false, true], flag)) fields[flag] = true;

  const notification = values[notificationIndex];
  if (notification !== null) fields.notification = asOneOf(notification, notificationFormats, "notification");
  return fields;
}

/**
 * The inverse of `encodeDefinition`. Throws `KRON_JOURNAL_CORRUPT` if the value is malformed, or `KRON_DATA_VERSION` if
 * it has an option that `format` doesn't.
 */
export function decodeDefinition(value: unknown, format = maxFormat): ItemDefinition {
  const fields = asTuple(
    value,
    Array.isArray(value) && value.length > fieldCount ? fieldCount + 1 : fieldCount,
    "definition",
  );
  const [schedule, target, overlap, maxAttempts, backoff, baseMs, maxDelayMs, jittered] = fields;
  const [misfire, timeoutMs, graceMs, jitter, concurrency, history, maxInterruptions, inherited, optional] =
    fields.slice(8);
  const [mode, withinMs, max] = asTuple(misfire, 3, "misfire");
  const [jitterMs, jitterMode] = asTuple(jitter, 2, "jitter");
  return {
    schedule: decodeSchedule(schedule),
    target: decodeTarget(target),
    overlap: asOneOf(overlap, overlapPolicies, "overlap"),
    retry: {
      maxAttempts: asInteger(maxAttempts, "maxAttempts", 1),
      backoff: asOneOf(backoff, backoffs, "backoff"),
      baseMs: asInteger(baseMs, "baseMs"),
      maxDelayMs: asInteger(maxDelayMs, "maxDelayMs"),
      jitter: asOneOf(jittered, [false, true], "retry jitter"),
      ...(maxInterruptions !== null && { maxInterruptions: asInteger(maxInterruptions, "maxInterruptions") }),
    },
    misfire: {
      mode: asOneOf(mode, misfireModes, "misfire mode"),
      withinMs: asInteger(withinMs, "withinMs"),
      max: asInteger(max, "misfire max", 1),
    },
    timeoutMs: asInteger(timeoutMs, "timeoutMs"),
    graceMs: asInteger(graceMs, "graceMs"),
    jitterMs: asInteger(jitterMs, "jitterMs"),
    jitterMode: asOneOf(jitterMode, jitterModes, "jitter mode"),
    concurrency: asInteger(concurrency, "concurrency"),
    ...(history !== null && { history: decodeHistory(history) }),
    ...(inherited !== null && { inheritedOptions: asInteger(inherited, "inheritedOptions", 1) }),
    ...(optional !== undefined && decodeOptionalFields(optional, format)),
  };
}

function decodeHistory(value: unknown): HistoryPolicy {
  const [count, ageMs] = asTuple(value, 2, "history");
  return {
    ...(count !== null && { count: asInteger(count, "history count", 1) }),
    ...(ageMs !== null && { ageMs: asInteger(ageMs, "history age", 1) }),
  };
}

function encodeSchedule(schedule: ScheduleSpec): unknown[] {
  const kind = scheduleKinds.indexOf(schedule.kind);
  switch (schedule.kind) {
    case "cron": {
      const { expression, timezone, dst, dayMatch } = schedule;
      return [kind, expression, timezone, dstPolicies.indexOf(dst), dayMatches.indexOf(dayMatch)];
    }
    case "calendar":
      return [kind, schedule.count, calendarUnits.indexOf(schedule.unit), schedule.first, schedule.timezone];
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
  const kind = asOneOf(fields[0], scheduleKinds, "schedule");
  switch (kind) {
    case "cron":
      asTuple(fields, 5, "cron schedule");
      return {
        kind,
        expression: asNonEmptyString(fields[1], "expression"),
        timezone: asNonEmptyString(fields[2], "timezone"),
        dst: asOneOf(fields[3], dstPolicies, "dst"),
        dayMatch: asOneOf(fields[4], dayMatches, "dayMatch"),
      };
    case "calendar":
      asTuple(fields, 5, "calendar schedule");
      return {
        kind,
        count: asInteger(fields[1], "count", 1),
        unit: asOneOf(fields[2], calendarUnits, "unit"),
        first: asInteger(fields[3], "first", minInstantMs / 1000),
        timezone: asNonEmptyString(fields[4], "timezone"),
      };
    case "every":
      return { kind, everyMs: asInteger(asTuple(fields, 2, "every schedule")[1], "everyMs", 1) };
    case "after":
      return { kind, afterMs: asInteger(asTuple(fields, 2, "after schedule")[1], "afterMs") };
    case "at":
      asTuple(fields, 1, "at schedule");
      return { kind };
    /* c8 ignore next 2 */
    default:
      return unreachable(kind);
  }
}
