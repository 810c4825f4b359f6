/**
 * The parts of a `ItemDefinition`. Thousands of items may share one definition, so it excludes the ID, the payload,
 * and the due time of `at`.
 *
 * `definition-codec.ts` encodes it for the log. Enum values are stored by their position in the lists below, so those
 * are append-only.
 */

import { unreachable } from "../../../primitives/assert.ts";
import { describe } from "../../../primitives/describe.ts";
import { KronError } from "../../../primitives/errors.ts";
import type { CalendarRule } from "../../time/calendar.ts";
import type { DayMatch, DstPolicy } from "../../time/cron.ts";
import { maxDurationMs } from "../../time/duration.ts";
import type { RetryPolicy } from "./retry.ts";

/** How much history to retain. An item can override `count` and `ageMs`. */
export interface Retention {
  /** The most rows to show in one item's history. A search still finds every stored row. */
  readonly count: number;
  readonly ageMs: number;
  /** Whether someone chose `ageMs`, and so may be relying on it. */
  readonly isAgeSet?: boolean;
  readonly bytes: number;
}

/** An item's own history limits. Undefined fields fall back to the scheduler's limits. */
export interface HistoryPolicy {
  /** How many finished occurrences to show in the item's history. At least 1. */
  readonly count?: number;
  /** How long to retain them, in milliseconds. */
  readonly ageMs?: number;
}

/**
 * `result()` reads the history, so a success has to outlast a slow caller or a failover. A definition from format 4
 * or earlier may have a shorter age, which is rounded up where it's used.
 */
export const minHistoryAgeMs = 60_000;

/** An item's schedule. The due time of `at` is stored on the item, not in the definition. */
export type ScheduleSpec =
  | {
      readonly kind: "cron";
      readonly expression: string;
      readonly timezone: string;
      readonly dst: DstPolicy;
      readonly dayMatch: DayMatch;
    }
  | ({ readonly kind: "calendar"; readonly timezone: string } & CalendarRule)
  | { readonly kind: "every"; readonly everyMs: number }
  | { readonly kind: "after"; readonly afterMs: number }
  | { readonly kind: "at" };

/** Whether the schedule has exactly one occurrence. */
export function isOneTimeSchedule({ kind }: ScheduleSpec): boolean {
  return kind === "at" || kind === "after";
}

export type CronSpec = Extract<ScheduleSpec, { kind: "cron" }>;

/** A schedule that follows a time zone's wall clock, and compiles to a `Cron`. */
export type ZonedSpec = Extract<ScheduleSpec, { timezone: string }>;

export function isZoned(schedule: ScheduleSpec): schedule is ZonedSpec {
  return schedule.kind === "cron" || schedule.kind === "calendar";
}

/** What to do when an occurrence comes due while the timer's previous run is still unfinished. */
export type OverlapPolicy = "delay" | "skip" | "allow" | "queue" | "replace";

/** What to do with occurrences that passed while nothing could run them. */
export interface MisfirePolicy {
  /**
   * `once` starts a single run for all of them, and `all` runs each one. `skip` only runs the latest, if it's at most a
   * minute late.
   */
  readonly mode: "skip" | "once" | "all";
  /** Occurrences older than this many milliseconds are missed. `skip` uses `lateGraceMs` instead. */
  readonly withinMs: number;
  /** With `all`, the maximum number of occurrences to run. Any older ones are missed. */
  readonly max: number;
}

/** Whether an item's jitter is the same for every occurrence (`stable`) or varies (`random`). */
export type JitterMode = "stable" | "random";

/**
 * The fields that have a position in every encoded definition. The options table declares the rest, such as `expectMs`
 * and `onDead`.
 */
export interface FixedFields {
  readonly schedule: ScheduleSpec;
  readonly target: TargetSpec;
  readonly overlap: OverlapPolicy;
  readonly retry: RetryPolicy;
  readonly misfire: MisfirePolicy;
  /** The time limit per attempt, in milliseconds. 0 means no limit. */
  readonly timeoutMs: number;
  /** How long an attempt has to stop after being signaled, in milliseconds, before it's terminated or abandoned. */
  readonly graceMs: number;
  /** Runs are delayed by up to this many milliseconds. 0 means no jitter. */
  readonly jitterMs: number;
  readonly jitterMode: JitterMode;
  /** How many of the item's runs may execute concurrently. 0 means no per-timer limit. */
  readonly concurrency: number;
  /** Undefined to use the scheduler's history limits. */
  readonly history?: HistoryPolicy;
  /** The options that are inherited from the task, as the sum of their `inheritBit`s. Undefined if there are none. */
  readonly inheritedOptions?: number;
}

/** The webhook body formats, in log encoding order. `auto` picks one based on the URL. */
export const notificationFormats = ["auto", "json", "slack", "teams", "discord", "google-chat"] as const;

export type NotificationFormat = (typeof notificationFormats)[number];

/** Every `DstPolicy`, in log encoding order. */
export const dstPolicies: readonly DstPolicy[] = ["vixie", "fixed", "wildcard", "skip"];
/** Every `DayMatch`, in log encoding order. */
export const dayMatches: readonly DayMatch[] = ["or", "and"];
/** Every `OverlapPolicy`, in log encoding order. */
export const overlapPolicies: readonly OverlapPolicy[] = ["delay", "skip", "allow", "queue", "replace"];
/** Every backoff strategy, in log encoding order. */
export const backoffs: readonly RetryPolicy["backoff"][] = ["fixed", "linear", "exponential"];
/** Every misfire mode, in log encoding order. */
export const misfireModes: readonly MisfirePolicy["mode"][] = ["skip", "once", "all"];
/** Every `JitterMode`, in log encoding order. */
export const jitterModes: readonly JitterMode[] = ["stable", "random"];

/** The latest occurrence runs, however late it is. */
export const defaultMisfire: MisfirePolicy = Object.freeze({ mode: "once", withinMs: maxDurationMs, max: 1_000 });

// Targets are what runs execute. Callbacks and tasks live in a process, which must register them each time it starts.
// Other targets are fully described by the definition, so any runtime can execute them.

/** What an item's runs execute. */
export type TargetSpec = CallbackTarget | ModuleTarget | CommandTarget | HttpTarget | TaskTarget;

/** Whether the target is a handler in application code: a callback or a task. */
export function isHandlerTarget(target: TargetSpec): target is CallbackTarget | TaskTarget {
  return target.kind === "callback" || target.kind === "task";
}

/** A function passed to `schedule`. */
export interface CallbackTarget {
  readonly kind: "callback";
}

/** Where a module runs: in a thread shared with other modules, or in a separate process. */
export type Isolation = "thread" | "process";

/** A function exported by a module. */
export interface ModuleTarget {
  readonly kind: "module";
  /** A path or a `file:` URL. Relative paths are resolved against the scheduler's base directory. */
  readonly path: string;
  /** The export's name, usually `default`. */
  readonly export: string;
  /** `"thread-per-run"` means a `maxRunsPerThread` of 1. Only a definition from format 3 has it. */
  readonly isolate: Isolation | "thread-per-run";
  /** The thread's V8 old-generation limit, in MiB. 0 means Node's default. */
  readonly maxHeapMb: number;
  /** Recycle the thread after this many attempts. 0 means never. */
  readonly maxRunsPerThread: number;
  /** Recycle the host process once its RSS exceeds this many bytes. 0 means no limit. */
  readonly maxMemoryBytes: number;
}

/** An external program. */
export interface CommandTarget {
  readonly kind: "command";
  /** The program followed by its arguments, or a single command line if `shell` is set. */
  readonly command: readonly string[];
  /** Undefined means the scheduler's base directory. */
  readonly cwd: string | undefined;
  /** Environment variables to set on top of the scheduler's own. */
  readonly env: Readonly<Record<string, string>>;
  readonly shell: boolean;
  /** Set if the processes that it leaves behind keep running. */
  readonly keepBackground?: true;
}

export interface HttpTarget {
  readonly kind: "http";
  readonly method: string;
  readonly url: string;
  /** Header names in lowercase, in the order given. */
  readonly headers: readonly (readonly [name: string, value: string])[];
  /**
   * A string is sent as is, and anything else as JSON. If undefined, the payload is sent, provided that the method
   * allows a body.
   */
  readonly body: unknown;
  /** Inclusive ranges of status codes that count as success. */
  readonly success: readonly (readonly [from: number, to: number])[];
}

/** A named handler in an app or worker. Runs wait until some process registers it. */
export interface TaskTarget {
  readonly kind: "task";
  readonly task: string;
  /** The task's tags, as last reported by a process. Undefined if there are none. */
  readonly tags?: readonly string[];
}

export const isolations: readonly Isolation[] = ["thread", "process"];

/** In log encoding order. */
const storedIsolations: readonly ModuleTarget["isolate"][] = ["thread", "thread-per-run", "process"];
/** The supported HTTP methods. */
export const httpMethods = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"] as const;
const targetKinds: readonly TargetSpec["kind"][] = ["callback", "module", "command", "http", "task"];

/** Whether `text` is exactly one variable reference, such as `${env:HOOK}`. */
export function isEnvReference(text: string): boolean {
  return /^\$\{env:[A-Za-z_]\w*\}$/.test(text);
}

/** Returns a string that's equal for equal targets. It's empty for callbacks, the common case. */
export function targetKey(target: TargetSpec): string {
  return target.kind === "callback" ? "" : `${JSON.stringify(encodeTarget(target))},`;
}

/**
 * Encodes a target for the log as one of:
 *
 * - `[0]`
 * - `[1, path, export, isolate, maxHeapMb, maxRunsPerThread, maxMemoryBytes]`
 * - `[2, command, cwd or null, [name, value, …], shell (0 or 1)]`, with a final 1 for `keepBackground`
 * - `[3, method, url, [name, value, …], body as JSON or null, [from, to, …]]`
 * - `[4, task, …tags]`
 */
export function encodeTarget(target: TargetSpec): readonly unknown[] {
  const kind = targetKinds.indexOf(target.kind);
  switch (target.kind) {
    case "callback":
      return [kind];
    case "module": {
      const { path, isolate, maxHeapMb, maxRunsPerThread, maxMemoryBytes } = target;
      return [
        kind,
        path,
        target.export,
        storedIsolations.indexOf(isolate),
        maxHeapMb,
        maxRunsPerThread,
        maxMemoryBytes,
      ];
    }
    case "command": {
      const { command, cwd, env, shell, keepBackground } = target;
      const fields = [kind, [...command], cwd ?? null, Object.entries(env).flat(), shell ? 1 : 0];
      return keepBackground ? [...fields, 1] : fields;
    }
    case "http": {
      const { method, url, headers, body, success } = target;
      return [kind, method, url, headers.flat(), body === undefined ? null : JSON.stringify(body), success.flat()];
    }
    case "task":
      return [kind, target.task, ...(target.tags ?? [])];
    /* c8 ignore next 2 */
    default:
      return unreachable(target);
  }
}

/** The inverse of `encodeTarget`. Throws `KRON_JOURNAL_CORRUPT` if the value is malformed. */
export function decodeTarget(value: unknown): TargetSpec {
  const fields = asArray(value, "target");
  const kind = asOneOf(fields[0], targetKinds, "target");
  switch (kind) {
    case "callback":
      asTuple(fields, 1, "target");
      return { kind };
    case "module":
      return decodeModule(asTuple(fields, 7, "module target"));
    case "command":
      return decodeCommand(asTuple(fields, fields[5] === 1 ? 6 : 5, "command target"));
    case "http":
      return decodeHttp(asTuple(fields, 6, "http target"));
    case "task":
      return decodeTask(fields);
    /* c8 ignore next 2 */
    default:
      return unreachable(kind);
  }
}

function decodeTask([, task, ...tags]: readonly unknown[]): TaskTarget {
  const target = { kind: "task", task: asNonEmptyString(task, "task") } as const;
  return tags.length === 0
    ? target
    : { ...target, tags: Object.freeze(tags.map((tag) => asNonEmptyString(tag, "tag"))) };
}

function decodeModule(fields: readonly unknown[]): ModuleTarget {
  return {
    kind: "module",
    path: asNonEmptyString(fields[1], "module path"),
    export: asNonEmptyString(fields[2], "module export"),
    isolate: asOneOf(fields[3], storedIsolations, "isolate"),
    maxHeapMb: asInteger(fields[4], "maxHeapMb"),
    maxRunsPerThread: asInteger(fields[5], "maxRunsPerThread"),
    maxMemoryBytes: asInteger(fields[6], "maxMemoryBytes"),
  };
}

function decodeCommand(fields: readonly unknown[]): CommandTarget {
  const command = asArray(fields[1], "command").map((part, index) => asString(part, `command[${index}]`));
  if (command.length === 0) throw corruptDefinitionError("command", "at least one string", command.length);
  return {
    kind: "command",
    command,
    cwd: asOptional(fields[2], (cwd) => asNonEmptyString(cwd, "cwd")),
    env: Object.fromEntries(asPairs(fields[3], "env", asString)),
    shell: asOneOf(fields[4], [false, true], "shell"),
    ...(fields.length > 5 && { keepBackground: true }),
  };
}

function decodeHttp(fields: readonly unknown[]): HttpTarget {
  return {
    kind: "http",
    method: asNonEmptyString(fields[1], "http method"),
    url: asNonEmptyString(fields[2], "http url"),
    headers: asPairs(fields[3], "http headers", asString),
    body: asOptional(fields[4], parseBody),
    success: asPairs(fields[5], "http success", asInteger),
  };
}

function asPairs<Part>(value: unknown, label: string, decode: (value: unknown, what: string) => Part): [Part, Part][] {
  const flat = asArray(value, label);
  const pairs: [Part, Part][] = [];
  for (let index = 0; index < flat.length; index += 2) {
    pairs.push([decode(flat[index], label), decode(flat[index + 1], label)]);
  }
  return pairs;
}

function asString(value: unknown, label: string): string {
  if (typeof value !== "string") throw corruptDefinitionError(label, "a string", value);
  return value;
}

function parseBody(value: unknown): unknown {
  try {
    return JSON.parse(asNonEmptyString(value, "http body"));
  } catch {
    throw corruptDefinitionError("http body", "JSON", value);
  }
}

// Decoding helpers. Each returns a validated value or throws `KRON_JOURNAL_CORRUPT`.

/** Validates an array of any length. */
export function asArray(value: unknown, label: string): readonly unknown[] {
  if (!Array.isArray(value)) throw corruptDefinitionError(label, "an array", value);
  return value;
}

/** Validates an array of exactly `length` elements. */
export function asTuple(value: unknown, length: number, label: string): readonly unknown[] {
  const fields = asArray(value, label);
  if (fields.length !== length) throw corruptDefinitionError(label, `${length} fields`, fields.length);
  return fields;
}

export function asNonEmptyString(value: unknown, label: string): string {
  if (typeof value !== "string" || value === "") throw corruptDefinitionError(label, "a non-empty string", value);
  return value;
}

/** Validates a safe integer of at least `min`. */
export function asInteger(value: unknown, label: string, min = 0): number {
  if (typeof value !== "number" || !Number.isSafeInteger(value) || value < min)
    throw corruptDefinitionError(label, `an integer of at least ${min}`, value);
  return value;
}

/** Decodes an index into `choices`. */
export function asOneOf<Choice>(value: unknown, choices: readonly Choice[], label: string): Choice {
  const index = asInteger(value, label);
  const choice = choices[index];
  if (choice === undefined) throw corruptDefinitionError(label, `a number below ${choices.length}`, index);
  return choice;
}

/** Creates the error for a malformed field. */
export function corruptDefinitionError(label: string, expected: string, got: unknown): KronError {
  return new KronError(
    "KRON_JOURNAL_CORRUPT",
    `Expected ${label} in a timer definition to be ${expected}, got ${describe(got)}`,
    { hint: "Run `kron doctor`" },
  );
}

function asOptional<Part>(value: unknown, decode: (value: unknown) => Part): Part | undefined {
  return value === null ? undefined : decode(value);
}
