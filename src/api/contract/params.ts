/** Reads the input of operations: from requests, which can be any plain data, and from the arguments of `Kron` and `Client`. */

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

/** Parameters with no other members than `names`. Null means none. */
function readParams(params: unknown, ...names: readonly string[]): RawOptions {
  return readOptions(withoutNull(params ?? {}), "the parameters", "", new Set(names));
}

/** Checks the input of an operation by its entry in the table. Throws `KRON_OPTION_INVALID`. */
export function readInput<Name extends MethodName>(name: Name, params: unknown): InputOf<Name> {
  const { properties, required } = operations[name].input.json;
  const input = readParams(params, ...Object.keys(properties));
  for (const [member, schema] of Object.entries(properties)) {
    if (input[member] !== undefined || required.includes(member))
      checkMember(input[member], member, schema as MemberSchema);
  }
  return input as InputOf<Name>;
}

/** The input of a change of one timer, from the arguments of its method on `Kron` or `Client`. Throws `KRON_OPTION_INVALID`. */
export function readCall(name: TimerChange, id: string, options: object): InputOf<TimerChange> {
  const members = optionsOf(name).map(([member]) => member);
  readOptions(options, `the options of ${name.slice("timer.".length)}()`, "", new Set(members));
  return readInput(name, { ...options, id });
}

/** A time for a request. The runtime reads a text, as it may be relative to its clock. Throws `KRON_OPTION_INVALID`. */
export function timeText(time: InstantInput | undefined, what: string): string | undefined {
  return time === undefined || typeof time === "string" ? time : formatInstant(parseInstant(time, what));
}

/** Which timers are wanted. */
export interface TimersFilter {
  /** The beginning of their ids. */
  readonly prefix?: string | undefined;
  readonly state?: TimerState | undefined;
  readonly task?: string | undefined;
  /** Only those with all of these tags. */
  readonly tags?: readonly string[] | undefined;
}

/** Timers for `changeSelection`. A timer must fit all members, and at least one must be given. */
export interface Selection {
  /** Each must exist. */
  readonly ids?: readonly string[] | undefined;
  /** Selects all timers. Required if there is no other filter, so that an unset variable can't select everything. */
  readonly all?: boolean | undefined;
  /** The beginning of their ids. Can't be empty. */
  readonly prefix?: string | undefined;
  /** They must have all of these. */
  readonly tags?: readonly string[] | undefined;
  readonly task?: string | undefined;
  /** Default without `ids`: those that have not ended, and for `retry` also `dead`. */
  readonly state?: TimerState | readonly TimerState[] | undefined;
  /** A case-insensitive substring of the name, message or code of the timer's last error. */
  readonly error?: string | undefined;
}

/** What is done with each timer of a selection. */
export type SelectionAction = "pause" | "resume" | "cancel" | "trigger" | "retry";

/** The options of `changeSelection`. */
export interface SelectionOptions {
  /** Only says what would change. */
  readonly dryRun?: boolean | undefined;
  /** The maximum number of timers to change, in ID order; up to 10,000. Without it, a larger selection is rejected. */
  readonly limit?: number | undefined;
  /** The `next` of an earlier change with a limit, to continue after its timers. */
  readonly cursor?: string | undefined;
  /** As of `cancel`. */
  readonly abort?: boolean | undefined;
  /** As of `resume`. */
  readonly catchUp?: boolean | undefined;
}

/** The result of `changeSelection`. */
export interface SelectionResult {
  readonly action: SelectionAction;
  readonly isDryRun: boolean;
  /** Timers in the selection. */
  readonly matchedCount: number;
  /** Timers that were changed, or would be. */
  readonly changedCount: number;
  /** Timers that were not changed because of `limit`. */
  readonly leftCount: number;
  /** If timers are left: the `cursor` for them. Absent if Kron had to repeat a trigger or retry. */
  readonly next?: string | undefined;
  /** All that were changed or named in `ids`, and the first 100 others. Empty if Kron had to repeat a trigger or retry. */
  readonly timers: readonly SelectedTimer[];
}

/** One timer in the result of `changeSelection`. */
export interface SelectedTimer {
  readonly timerId: string;
  /** Whether it was changed, or would be. */
  readonly changed: boolean;
  /** The run that a trigger or retry has made, or made due. */
  readonly runId?: string | undefined;
  /** Why it was not changed. */
  readonly reason?: string | undefined;
  /** The code of the error that a change of this timer alone would have. */
  readonly code?: string | undefined;
}

const selectionNames: ReadonlySet<string> = new Set(["ids", "all", "prefix", "tags", "task", "state", "error"]);
const selectionOptionNames: ReadonlySet<string> = new Set(["dryRun", "limit", "cursor", "abort", "catchUp"]);

/** The input of `selection.change`, from the arguments of `changeSelection`. Throws `KRON_OPTION_INVALID`. */
export function readSelection(action: unknown, selection: unknown, options: unknown): InputOf<"selection.change"> {
  const { state, ...others } = readOptions(selection, "the selection", "", selectionNames);
  const given = readOptions(options, "the options of changeSelection()", "", selectionOptionNames);
  // Null must not make a selection wider, as it would if it were left out.
  const [name] = Object.entries({ ...others, state }).find(([, value]) => value === null) ?? [];
  if (name !== undefined) throw optionError(name, `Expected ${name} to have a value, got null`);
  return readInput("selection.change", {
    ...others,
    ...given,
    action,
    state: typeof state === "string" ? [state] : state,
  });
}

/** Which runs are wanted. */
export interface RunsFilter {
  /** Only those of this timer. */
  readonly timerId?: string | undefined;
  readonly state?: RunView["state"] | undefined;
}

/** Selects a part of a timer's history: the newest `limit` entries that finished from `since` on and before `before`. */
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

/** The options of `resumeAll`. */
export interface ResumeAllOptions {
  /** Changes nothing, and answers with the effect. */
  readonly dryRun?: boolean | undefined;
}

/** The options of `pauseAll`. Without `for` and `until`, the pause lasts until `resumeAll`. */
export interface PauseAllOptions {
  /** How long the pause lasts. */
  readonly for?: DurationInput | undefined;
  /** When the pause ends, at most 100 years ahead. An alternative to `for`. */
  readonly until?: InstantInput | undefined;
  /** Shown wherever the pause is shown; at most 200 characters. */
  readonly reason?: string | undefined;
  /** Changes nothing, and answers with the effect. */
  readonly dryRun?: boolean | undefined;
}

/** The input of a pause or its end, from the options of its method on `Kron` or `Client`. Throws `KRON_OPTION_INVALID`. */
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

/** The options of `update`. Null removes an option, so that it has its default again; only a `payload` can be null. */
export type TimerChanges<Payload = unknown> = {
  readonly [Name in keyof TimerOptions<Payload>]?: TimerOptions<Payload>[Name] | null;
};

const filters = {
  "timer.list": { what: "the filter of list()", names: ["prefix", "state", "task", "tags"] },
  "run.list": { what: "the filter of runs()", names: ["timerId", "state"] },
};

/** The input of a list, from the filter of its method on `Kron` or `Client`. The caller reads the members `more`. Throws `KRON_OPTION_INVALID`. */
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

/** The input of `timer.history`, from the arguments of `history`. Throws `KRON_OPTION_INVALID`. */
export function readHistoryQuery(id: string, query: HistoryQuery) {
  const { limit = 100, since, before } = readOptions(query, "the query", "", historyNames) as HistoryQuery;
  return {
    id,
    limit: readCount(limit, "limit", 1, 100_000),
    since: timeText(since, "since"),
    before: timeText(before, "before"),
  };
}

/** The options of a timer as plain data, which can be sent to another process. Throws `KRON_OPTION_INVALID` and `KRON_PAYLOAD_INVALID`. */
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
    throw optionError(what, `Expected ${what} to be a list of at most ${maxItems} items, got ${describe(value)}`);
  }
  for (const item of value) checkMember(item, what, items);
}

/** Reads the id of a timer or run. Whether it exists is checked later. */
function readName(
  value: unknown,
  what: string,
  { minLength = 0, maxLength = textLengthMax }: MemberSchema = {},
): string {
  if (typeof value === "string" && value.length >= minLength && value.length <= maxLength) return value;
  const limits = typeof value === "string" ? ` of ${minLength} to ${maxLength} characters` : "";
  throw optionError(what, `Expected ${what} to be a string${limits}, got ${describe(value)}`);
}

/** Some clients send null for members that they were not given. */
function withoutNull(params: unknown): unknown {
  if (typeof params !== "object" || params === null || Array.isArray(params)) return params;
  return Object.fromEntries(Object.entries(params).filter(([, value]) => value !== null));
}
