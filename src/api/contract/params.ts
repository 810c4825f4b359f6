/**
 * Parses and validates operation inputs, both from requests (which can hold any plain data) and from the arguments of `Kron` and `Client`
 * methods.
 */

import { checkPayload, copyPayload } from "../../core/model/payload.ts";
import {
  isPlainObject,
  optionError,
  type RawOptions,
  readChoice,
  readCount,
  readFlag,
  readOptions,
} from "../../core/options/option-parser.ts";
import type { InstantInput, TimerOptions } from "../../core/options/options.ts";
import { refuseRetryWhen } from "../../core/options/policy-options.ts";
import { type DurationInput, parseDuration } from "../../core/time/duration.ts";
import { formatInstant, parseInstant } from "../../core/time/instant.ts";
import type { RunView, TimerState } from "../../core/views/views.ts";
import { describe } from "../../primitives/describe.ts";
import { type InputOf, type MethodName, operations, optionsOf, type TimerChange } from "./operations.ts";

const textLengthMax = 1_000;

/** Rejects properties that aren't in `names`. Null counts as an empty object. */
function readParams(params: unknown, ...names: readonly string[]): RawOptions {
  return readOptions(withoutNull(params ?? {}), "the parameters", "", new Set(names));
}

/** Validates an operation's input against its schema. Throws `KRON_OPTION_INVALID`. */
export function readInput<Name extends MethodName>(name: Name, params: unknown): InputOf<Name> {
  const { properties, required } = operations[name].input.json;
  const input = readParams(params, ...Object.keys(properties));
  for (const [member, schema] of Object.entries(properties)) {
    if (input[member] !== undefined || required.includes(member))
      checkMember(input[member], member, schema as MemberSchema);
  }
  return input as InputOf<Name>;
}

/** Builds the input for a single-timer change from `Kron` or `Client` method arguments. Throws `KRON_OPTION_INVALID`. */
export function readCall(name: TimerChange, id: string, options: object): InputOf<TimerChange> {
  const members = optionsOf(name).map(([member]) => member);
  readOptions(options, `the options of ${name.slice("timer.".length)}()`, "", new Set(members));
  return readInput(name, { ...options, id });
}

/**
 * Formats a time for a request. Strings pass through unparsed, because they may be relative to the runtime's clock. Throws
 * `KRON_OPTION_INVALID`.
 */
export function timeText(time: InstantInput | undefined, what: string): string | undefined {
  return time === undefined || typeof time === "string" ? time : formatInstant(parseInstant(time, what));
}

/** The filter for `list()`. */
export interface TimersFilter {
  /** Matches IDs that start with this prefix. */
  readonly prefix?: string | undefined;
  readonly state?: TimerState | undefined;
  readonly task?: string | undefined;
  /** Matches timers that have all of these tags. */
  readonly tags?: readonly string[] | undefined;
}

/** Selects timers for `changeSelection()`. Set at least one property. A timer must match all of them. */
export interface Selection {
  /** Timer IDs, all of which must exist. */
  readonly ids?: readonly string[] | undefined;
  /** Selects all timers. Required if there is no other filter, so that an unset variable can't select everything. */
  readonly all?: boolean | undefined;
  /** Matches IDs that start with this prefix. Can't be empty. */
  readonly prefix?: string | undefined;
  /** Matches timers that have all of these tags. */
  readonly tags?: readonly string[] | undefined;
  readonly task?: string | undefined;
  /** Unless `ids` is set, defaults to unfinished timers, plus `dead` ones for `retry`. */
  readonly state?: TimerState | readonly TimerState[] | undefined;
  /** A case-insensitive substring of the name, message or code of the timer's last error. */
  readonly error?: string | undefined;
}

/** The action to apply to each selected timer. */
export type SelectionAction = "pause" | "resume" | "cancel" | "trigger" | "retry";

/** Options for `changeSelection()`. */
export interface SelectionOptions {
  /** Reports what would change without changing anything. */
  readonly dryRun?: boolean | undefined;
  /** The maximum number of timers to change, in ID order; up to 10,000. Without it, a larger selection is rejected. */
  readonly limit?: number | undefined;
  /** The `next` value from an earlier call that reached its `limit`. */
  readonly cursor?: string | undefined;
  /** For `cancel`: also aborts active runs. */
  readonly abort?: boolean | undefined;
  /** For `resume`: applies the misfire policy to occurrences that passed while paused. */
  readonly catchUp?: boolean | undefined;
}

/** The result of `changeSelection`. */
export interface SelectionResult {
  readonly action: SelectionAction;
  readonly isDryRun: boolean;
  /** The number of timers that matched. */
  readonly matchedCount: number;
  /** The number of timers that were changed, or would be in a dry run. */
  readonly changedCount: number;
  /** The number of timers left unchanged because of `limit`. */
  readonly leftCount: number;
  /** The `cursor` for the remaining timers, if any. Absent if Kron had to resend a trigger or retry request. */
  readonly next?: string | undefined;
  /** Every timer that was changed or listed in `ids`, plus the first 100 others. Empty if Kron had to resend a trigger or retry request. */
  readonly timers: readonly SelectedTimer[];
}

/** One timer in the result of `changeSelection`. */
export interface SelectedTimer {
  readonly timerId: string;
  /** Whether the timer was changed, or would be in a dry run. */
  readonly changed: boolean;
  /** The run that a trigger or retry created or moved up. */
  readonly runId?: string | undefined;
  /** Why the timer wasn't changed. */
  readonly reason?: string | undefined;
  /** The error code that changing this timer individually would return. */
  readonly code?: string | undefined;
}

const selectionNames: ReadonlySet<string> = new Set(["ids", "all", "prefix", "tags", "task", "state", "error"]);
const selectionOptionNames: ReadonlySet<string> = new Set(["dryRun", "limit", "cursor", "abort", "catchUp"]);

/** Builds the `selection.change` input from the arguments of `changeSelection()`. Throws `KRON_OPTION_INVALID`. */
export function readSelection(action: unknown, selection: unknown, options: unknown): InputOf<"selection.change"> {
  const { state, ...others } = readOptions(selection, "the selection", "", selectionNames);
  const given = readOptions(options, "the options of changeSelection()", "", selectionOptionNames);
  // Treating null as an omitted filter would silently widen the selection.
  const [name] = Object.entries({ ...others, state }).find(([, value]) => value === null) ?? [];
  if (name !== undefined) throw optionError(name, `Expected ${name} to have a value, got null`);
  return readInput("selection.change", {
    ...others,
    ...given,
    action,
    state: typeof state === "string" ? [state] : state,
  });
}

/** The filter for `runs()`. */
export interface RunsFilter {
  /** Matches only this timer's runs. */
  readonly timerId?: string | undefined;
  readonly state?: RunView["state"] | undefined;
}

/** Selects the newest `limit` history entries that finished at or after `since` and before `before`. */
export interface HistoryQuery {
  /** From 1 to 100,000; default 100. */
  readonly limit?: number | undefined;
  /**
   * Only runs that finished at or after this time: an instant, a day in UTC, `"today"`, `"yesterday"`, or an age such
   * as `"24h"`.
   */
  readonly since?: InstantInput | undefined;
  /** Only runs that finished before this time. Accepts the same values as `since`. */
  readonly before?: InstantInput | undefined;
}

/** Options for `resumeAll()`. */
export interface ResumeAllOptions {
  /** Reports the effect without changing anything. */
  readonly dryRun?: boolean | undefined;
}

/** Options for `pauseAll()`. Without `for` or `until`, the pause lasts until `resumeAll()`. */
export interface PauseAllOptions {
  /** How long the pause lasts. */
  readonly for?: DurationInput | undefined;
  /** When the pause ends, at most 100 years ahead. An alternative to `for`. */
  readonly until?: InstantInput | undefined;
  /** A note to display with the pause, up to 200 characters. */
  readonly reason?: string | undefined;
  /** Reports the effect without changing anything. */
  readonly dryRun?: boolean | undefined;
}

/** Builds the input for `all.pause` or `all.resume` from the method's options. Throws `KRON_OPTION_INVALID`. */
export function readPauseCall(name: "all.pause" | "all.resume", options: PauseAllOptions): InputOf<"all.pause"> {
  const members = Object.keys(operations[name].input.json.properties).filter((member) => member !== "tenant");
  readOptions(options, `the options of ${name.slice("all.".length)}All()`, "", new Set(members));
  const { for: length, until } = options;
  return readInput(name, {
    ...options,
    ...(length !== undefined && { for: parseDuration(length, "for", { minMs: 1 }) }),
    ...(until !== undefined && { until: parseInstant(until, "until") }),
  });
}

/** Options for `update()`. Null resets an option to its default, except for `payload`, where null is a value. */
export type TimerChanges<Payload = unknown> = {
  readonly [Name in keyof TimerOptions<Payload>]?: TimerOptions<Payload>[Name] | null;
};

const filters = {
  "timer.list": { what: "the filter of list()", names: ["prefix", "state", "task", "tags"] },
  "run.list": { what: "the filter of runs()", names: ["timerId", "state"] },
};

/**
 * Builds a list operation's input from a method's filter. `more` names extra properties that the caller handles. Throws
 * `KRON_OPTION_INVALID`.
 */
export function readFilter<Name extends keyof typeof filters>(
  name: Name,
  filter: unknown,
  ...more: readonly string[]
): InputOf<Name> {
  const { what, names } = filters[name];
  if (typeof filter === "string") {
    const hint = `Write { ${names[0]}: ${describe(filter)} }`;
    throw optionError("filter", `Expected ${what} to be an object, got ${describe(filter)}`, hint);
  }
  const given = readOptions(filter, what, "", new Set([...names, ...more]));
  const { state, ...others } = Object.fromEntries(names.map((member) => [member, given[member]]));
  return readInput(name, { ...others, state: state === undefined ? undefined : [state] });
}

const historyNames: ReadonlySet<string> = new Set(["limit", "since", "before"]);

/** Builds the `timer.history` input from the arguments of `history()`. Throws `KRON_OPTION_INVALID`. */
export function readHistoryQuery(id: string, query: HistoryQuery) {
  const { limit = 100, since, before } = readOptions(query, "the query", "", historyNames) as HistoryQuery;
  return {
    id,
    limit: readCount(limit, "limit", 1, 100_000),
    since: timeText(since, "since"),
    before: timeText(before, "before"),
  };
}

/** Converts timer options to plain data that can be sent to another process. Throws `KRON_OPTION_INVALID` or `KRON_PAYLOAD_INVALID`. */
export function plainOptions(options: TimerChanges): RawOptions {
  if (!isPlainObject(options as unknown)) {
    throw optionError("options", `Expected the options to be an object, got ${describe(options)}`);
  }
  const { payload, ...others } = options;
  const { at, module, retry } = others;
  refuseRetryWhen(retry);
  const plain = {
    ...others,
    at: at === undefined || at === null ? at : formatInstant(parseInstant(at, "at")),
    module: typeof module === "object" && module !== null ? module.href : module,
  };
  checkPayload(plain, "options");
  if (payload !== undefined) checkPayload(payload, "payload");
  return copyPayload({ ...plain, payload }) as RawOptions;
}

interface MemberSchema {
  readonly type?: unknown;
  readonly enum?: readonly string[];
  readonly items?: MemberSchema;
  readonly maxItems?: number;
  readonly minLength?: number;
  readonly maxLength?: number;
  readonly minimum?: number;
  readonly maximum?: number;
}

function checkMember(value: unknown, what: string, schema: MemberSchema): void {
  const { type, minimum = 0, maximum = Number.MAX_SAFE_INTEGER } = schema;
  if (schema.enum !== undefined) readChoice(value, what, schema.enum);
  else if (type === "string") readName(value, what, schema);
  else if (type === "boolean") readFlag(value, what);
  else if (type === "integer") readCount(value, what, minimum, maximum);
  else if (type === "array") checkList(value, what, schema);
}

function checkList(
  value: unknown,
  what: string,
  { items = {}, maxItems = Number.POSITIVE_INFINITY }: MemberSchema,
): void {
  if (!Array.isArray(value) || value.length > maxItems) {
    throw optionError(what, `Expected ${what} to be an array of at most ${maxItems} items, got ${describe(value)}`);
  }
  for (const item of value) checkMember(item, what, items);
}

function readName(
  value: unknown,
  what: string,
  { minLength = 0, maxLength = textLengthMax }: MemberSchema = {},
): string {
  if (typeof value === "string" && value.length >= minLength && value.length <= maxLength) return value;
  const limits = typeof value === "string" ? ` of ${minLength} to ${maxLength} characters` : "";
  throw optionError(what, `Expected ${what} to be a string${limits}, got ${describe(value)}`);
}

/** Some clients send null for omitted properties. */
function withoutNull(params: unknown): unknown {
  if (typeof params !== "object" || params === null || Array.isArray(params)) return params;
  return Object.fromEntries(Object.entries(params).filter(([, value]) => value !== null));
}
