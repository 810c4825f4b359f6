/**
 * The fields of records: their names and types. Entries from files and other nodes are checked before `apply` sees
 * them.
 */

import { unreachable } from "./assert.ts";
import { decodeDefinition } from "./definition.ts";
import { describe } from "./describe.ts";
import { isKronError, KronError } from "./errors.ts";
import { formatMax, laterVersionError, requireFormat } from "./format.ts";
import { isLoggedDetails } from "./logged-error.ts";
import { isWhole } from "./options/option-reader.ts";
import { isEnding } from "./outcome.ts";
import {
  type Entry,
  Kind,
  type KindName,
  kindName,
  type LogRecord,
  type NotifyRule,
  type RecordOf,
  timerBefore,
} from "./record.ts";
import { isKeptLine } from "./run-notes.ts";
import { isTaskLimit } from "./task-limit.ts";
import { instantMsMax } from "./time/instant.ts";

/**
 * `count`: a whole number from 0. `time`: the same, up to the year 9999. `keepable`: a time or -1. `timer`: a count
 * or `timerBefore`. `definition`: its number or an encoded one. `value`: any plain data.
 */
export type FieldType =
  | "count"
  | "counts"
  | "time"
  | "keepable"
  | "timer"
  | "delta"
  | "format"
  | "text"
  | "texts"
  | "flag"
  | "start"
  | "definition"
  | "value"
  | "error"
  | "maybe-error"
  | "note"
  | "ending"
  | "maybe-ending"
  | "lines"
  | "limits"
  | "tags"
  | "rules";

/** One field of a record: its name, its type, and whether it may be absent. Optional fields come last. */
export type Field = readonly [name: string, type: FieldType, isOptional?: true];

/** One text for each field of a record after its kind, so that the compiler counts them. */
type FieldTexts<Tuple> = Tuple extends readonly [unknown, ...infer Fields]
  ? { readonly [At in keyof Fields]-?: `${string}: ${FieldType}` }
  : never;

const failure = [
  "run: count",
  "token: count",
  "tookUs: count",
  "retryAtMs: time",
  "nextAtMs: time",
  "error: error",
  "ending?: maybe-ending",
  "interrupted?: flag",
] as const;

const firstShapes = readShapes({
  RUNTIME_STARTED: ["boot: text", "skipped?: count", "process?: text"],
  RUNTIME_STOPPED: [],
  CLOCK_STEPPED: ["deltaMs: delta"],
  FORMAT_RAISED: ["format: format"],
  ALL_PAUSED: ["tenant: text", "untilMs: time", "reason: text"],
  ALL_RESUMED: ["tenant: text", "untilMs: time"],
  TIMER_CREATED: [
    "id: text",
    "definition: definition",
    "anchorMs: time",
    "nextAtMs: time",
    "payload: value",
    "tags?: texts",
    "traceparent?: text",
  ],
  TIMER_UPDATED: [
    "timer: count",
    "definition: definition",
    "anchorMs: time",
    "nextAtMs: keepable",
    "payload: value",
    "another?: flag",
    "tags?: texts",
    "traceparent?: text",
  ],
  TIMER_PAUSED: ["timer: timer"],
  TIMER_RESUMED: ["timer: count"],
  TIMER_CANCELLED: ["timer: count"],
  TIMER_REWOUND: ["timer: count", "anchorMs: time", "nextAtMs: time", "aheadFromMs: time"],
  TIMERS_FORGOTTEN: ["timers: counts"],
  TIMER_RESTORED: [
    "id: text",
    "definition: definition",
    "lastRow: count",
    "payload: value",
    "tags: texts",
    "lastError: maybe-error",
    "createdAtMs: time",
    "anchorMs: time",
    "lastScheduledAtMs: time",
    "lastFinishedAtMs: time",
    "lastTookUs: count",
    "lastToken: count",
    "succeededCount: count",
    "deadCount: count",
    "missedCount: count",
  ],
  IDS_DROPPED: ["jobsThrough: count", "deadThrough: count"],
  RUN_DUE: [
    "timer: timer",
    "scheduledAtMs: time",
    "nextAtMs: time",
    "missedCount: count",
    "start: start",
    "worker?: count",
    "waitedFor?: count",
  ],
  RUN_TRIGGERED: ["timer: count", "start: flag", "payload: value", "worker?: count", "by?: text", "traceparent?: text"],
  RUN_STARTED: ["run: count", "attempt: count", "ahead?: flag", "waitedFor?: count"],
  RUN_SUCCEEDED: ["run: count", "token: count", "tookUs: count", "nextAtMs: time", "result: value", "resultNote: note"],
  RUN_FAILED: failure,
  RUN_TIMED_OUT: failure,
  RUN_LOST: failure,
  RUN_CANCELLED: ["run: count", "reason: text", "nextAtMs: time", "ending?: ending"],
  RUN_MISSED: ["timer: timer", "firstAtMs: time", "lastAtMs: time", "count: count", "nextAtMs: time", "reason: text"],
  RUN_SKIPPED_OVERLAP: ["timer: count", "firstAtMs: time", "lastAtMs: time", "count: count", "nextAtMs: time"],
  RUN_CLAIMED: ["run: count", "attempt: count", "worker: count", "countsMs?: count", "waitedFor?: count"],
  RUN_RELEASED: ["run: count", "token: count"],
  RUN_LEASE_EXPIRED: failure,
  RUN_HASTENED: ["run: count"],
  RUN_LOGGED: ["run: count", "lines: lines", "droppedCount: count", "progress?: value"],
  WORKER_REGISTERED: ["id: text", "tasks: texts", "leaseMs: count", "limits?: limits", "process?: note", "tags?: tags"],
  WORKER_HEARTBEAT: ["worker: count"],
  WORKER_LOST: ["worker: count"],
  REQUEST_NOTED: ["id: text", "count: count"],
  RULES_DECLARED: ["source: text", "rules: rules"],
  DEADLINES_PASSED: ["timers: counts", "runs: counts"],
});

type Shapes = ReadonlyMap<number, readonly Field[]>;

function readShapes(table: { readonly [Name in KindName]: FieldTexts<RecordOf<Name>> }): Shapes {
  const read = (text: string): Field => {
    const [name = "", type] = text.split(": ") as [string, FieldType];
    return name.endsWith("?") ? [name.slice(0, -1), type, true] : [name, type];
  };
  return new Map(Object.entries(table).map(([name, texts]) => [Kind[name as KindName], texts.map(read)]));
}

/** The records of each format, from 1. A released table never changes: a new format gets a changed copy. */
const shapesOfFormats: readonly Shapes[] = [firstShapes];

function shapesOf(format: number): Shapes {
  // The latest formats need no table if they have changed no record.
  return shapesOfFormats[Math.min(format, shapesOfFormats.length) - 1] as Shapes;
}

/** The fields of a record kind in order, or undefined for a number that is no kind. */
export function recordFields(kind: number, format = formatMax): readonly Field[] | undefined {
  return shapesOf(format).get(kind);
}

/**
 * Returns decoded data as an entry, or throws `KRON_JOURNAL_CORRUPT` with the wrong field. `where`: its origin, for the
 * message. Throws `KRON_DATA_VERSION` for a kind or a field that `format` does not have.
 */
export function checkEntry(data: unknown, where: string, format = formatMax): Entry {
  const shapes = shapesOf(format);
  if (!Array.isArray(data) || !isTime(data[0])) throw corrupt(where, "expected [atMs, record, …]");
  for (let i = 1; i < data.length; i++) checkRecord(data[i], shapes, where, i - 1);
  // Every element was checked just above.
  return data as unknown as Entry;
}

/** Throws `KRON_DATA_VERSION` if a later version wrote the entry at `index`. For readers that do not apply entries. */
export function refuseLater(index: number, _term: number, entry: Entry): void {
  try {
    checkEntry(entry, `index ${index}`);
  } catch (error) {
    if (!isKronError(error, "KRON_JOURNAL_CORRUPT")) throw error;
  }
}

function checkRecord(data: unknown, shapes: Shapes, where: string, position: number): asserts data is LogRecord {
  if (!Array.isArray(data)) throw corrupt(where, `record ${position} is not a tuple`);
  const fields = shapes.get(data[0] as number);
  if (fields === undefined) throw laterVersionError(`a record of kind ${describe(data[0])} at ${where}`);
  const count = data.length - 1;
  if (count > fields.length) throw laterVersionError(`${kindName(data[0] as number)} with ${count} fields at ${where}`);
  if (count < fields.length && fields[count]?.[2] !== true) {
    throw corrupt(where, `record ${position} has ${count} fields, expected ${fields.length}`);
  }
  for (let i = 0; i < count; i++) {
    const { 0: fieldName, 1: type } = fields[i] as Field;
    if (!fits(data[i + 1], type)) {
      const name = `record ${position} (${kindName(data[0] as number)})`;
      throw corrupt(where, `${name} has a bad ${fieldName}: ${expectations[type]}, got ${describe(data[i + 1])}`);
    }
  }
}

const expectations: Readonly<Record<FieldType, string>> = {
  count: "expected a whole number from 0",
  counts: "expected whole numbers from 0",
  time: "expected milliseconds from 1970 to 9999",
  keepable: "expected milliseconds from 1970 to 9999, or -1",
  timer: "expected a whole number from -1",
  format: "expected a whole number from 1",
  delta: "expected a whole number",
  text: "expected a string",
  texts: "expected texts",
  flag: "expected 0 or 1",
  start: "expected 0, 1 or 2",
  definition: "expected a timer definition or the number of one",
  value: "expected any value",
  error: "expected [name, message, stack, code] and perhaps details",
  "maybe-error": "expected an error or null",
  note: "expected a string or null",
  ending: "expected how an attempt was ended by force",
  "maybe-ending": "expected how an attempt was ended by force, or null",
  lines: "expected log lines, each [atMs, attempt, level, message] and perhaps fields",
  limits: "expected limits of tasks, each [task, concurrency, count, withinMs]",
  tags: "expected tags of tasks, each [task, tag, …]",
  rules: "expected rules for notifications, each [definition, on, gatherMs, repeatMs, match, name]",
};

function fits(value: unknown, type: FieldType): boolean {
  switch (type) {
    case "count":
      return isWhole(value);
    case "counts":
      return Array.isArray(value) && value.every(isWhole);
    case "time":
      return isTime(value);
    case "keepable":
      return value === -1 || isTime(value);
    case "timer":
      return value === timerBefore || isWhole(value);
    case "delta":
      return Number.isSafeInteger(value);
    case "format":
      if (!isWhole(value)) return false;
      requireFormat(value, "the log");
      return value > 0;
    case "flag":
      return value === 0 || value === 1;
    case "start":
      return value === 0 || value === 1 || value === 2;
    case "text":
      return typeof value === "string";
    case "texts":
      return Array.isArray(value) && value.every((text) => typeof text === "string");
    case "note":
      return value === null || typeof value === "string";
    case "error":
      return isLoggedError(value);
    case "maybe-error":
      return value === null || isLoggedError(value);
    case "ending":
      return isEndingOrLater(value);
    case "maybe-ending":
      return value === null || isEndingOrLater(value);
    case "definition":
      return isWhole(value) || isDefinition(value);
    case "value":
      return true;
    case "lines":
      return Array.isArray(value) && value.every(isKeptLine);
    case "limits":
      return Array.isArray(value) && value.every(isTaskLimit);
    case "tags":
      return Array.isArray(value) && value.every((one) => fits(one, "texts"));
    case "rules":
      return Array.isArray(value) && value.every(isNotifyRule);
    /* c8 ignore next 2 */
    default:
      return unreachable(type);
  }
}

/** Whether a value from a file or another process is a rule for notifications. */
export function isNotifyRule(value: unknown): value is NotifyRule {
  const types = ["definition", "texts", "count", "count", "texts", "text"] as const;
  const hasShape =
    Array.isArray(value) && value.length === types.length && types.every((type, at) => fits(value[at], type));
  return hasShape && !isWhole(value[0]) && decodeDefinition(value[0]).notification !== undefined;
}

function isTime(value: unknown): boolean {
  return isWhole(value) && (value as number) <= instantMsMax;
}

/** False, or the error itself when the definition is of a later version: that is not damage. */
function isDefinition(value: unknown): boolean {
  try {
    decodeDefinition(value);
    return true;
  } catch (error) {
    if (isKronError(error, "KRON_JOURNAL_CORRUPT")) return false;
    throw error;
  }
}

function isLoggedError(value: unknown): boolean {
  if (!Array.isArray(value) || value.length < 4 || value.length > 5) return false;
  const [name, message, stack, code, details] = value as unknown[];
  const isError = typeof name === "string" && typeof message === "string" && fits(stack, "note") && fits(code, "note");
  return isError && (value.length === 4 || isLoggedDetails(details));
}

/** One that this version does not know was written by a later one: that is not damage. */
function isEndingOrLater(value: unknown): boolean {
  if (typeof value !== "string" || isEnding(value)) return typeof value === "string";
  throw laterVersionError(`an attempt that ended as ${describe(value)}`);
}

function corrupt(where: string, what: string): KronError {
  return new KronError("KRON_JOURNAL_CORRUPT", `Bad entry at ${where}: ${what}`, { hint: "Run `kron doctor`" });
}
