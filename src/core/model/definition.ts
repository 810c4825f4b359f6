/**
 * The definition of a timer: what is stored, compared and shared. Thousands of timers may have equal ones, so id, due
 * time of `at` and payload are not in it.
 *
 * `definition-codec.ts` encodes it for the log. Choices are stored by their position in the lists below, which can only grow at the end.
 */

import { unreachable } from "../../primitives/assert.ts";
import { describe } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import type { OptionalFields } from "../options/option-table.ts";
import type { DayMatch, DstPolicy } from "../time/cron.ts";
import { durationMsMax } from "../time/duration.ts";
import type { RetryPolicy } from "./retry.ts";

/** How much history of one timer is kept. The runtime decides about members that are undefined. */
export interface HistoryPolicy {
  /** Finished occurrences that its history shows, from 1. */
  readonly count?: number;
  /** Milliseconds after which they are dropped. */
  readonly ageMs?: number;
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
export interface TimerDefinition extends FixedFields, OptionalFields {
  /** Set for the job of a notification: the format for its web hook. Its target is a secret. */
  readonly notification?: NotificationFormat;
}

/** The fields that have a position in every encoded definition. The options table declares the rest, such as `expectMs` and `onDead`. */
export interface FixedFields {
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
  /** The options that are inherited from the task, as the sum of their `inheritBit`s. Undefined if there are none. */
  readonly taskDecides?: number;
}

/** Every format of the body for a web hook, in the order of their numbers in the log. With `auto` it follows from the URL. */
export const notificationFormats = ["auto", "json", "slack", "teams", "discord", "google-chat"] as const;

/** One of `notificationFormats`. */
export type NotificationFormat = (typeof notificationFormats)[number];

/** Whether attempts need no slot. A notification must go out when all slots are taken, and a hook that hangs must delay no timer. */
export function isSlotless({ notification, target }: TimerDefinition): boolean {
  return notification !== undefined && target.kind !== "task";
}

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

/** One run for all missed occurrences of the last day. */
export const defaultMisfire: MisfirePolicy = Object.freeze({ mode: "once", withinMs: 86_400_000, max: 1_000 });

/** A one-shot has no later occurrence that could replace it, so it runs however late. */
export const oneShotMisfire: MisfirePolicy = Object.freeze({ ...defaultMisfire, withinMs: durationMsMax });

// Targets: what a run of a timer executes. Callbacks live in a process, which attaches them at each start. Other
// targets are in the definition, so any runtime of the directory can execute them.

/** The target of a timer. */
export type TargetSpec = CallbackTarget | ModuleTarget | CommandTarget | HttpTarget | TaskTarget;

/** Whether the target is a function of an application. */
export function isFunction(target: TargetSpec): target is CallbackTarget | TaskTarget {
  return target.kind === "callback" || target.kind === "task";
}

/** A function that a process has attached. */
export interface CallbackTarget {
  readonly kind: "callback";
}

/** Where a module runs: in a thread that other modules share, in a new thread for each run, or in a process of its own. */
export type Isolation = "thread" | "thread-per-run" | "process";

/** An exported function of a file. */
export interface ModuleTarget {
  readonly kind: "module";
  /** A path (relative ones are resolved against the runtime's base directory) or a `file:` URL. */
  readonly path: string;
  /** The name of the export; `default` unless said otherwise. */
  readonly export: string;
  readonly isolate: Isolation;
  /** V8's limit of the old generation of the thread, in MiB; 0 is Node's own. */
  readonly maxHeapMb: number;
  /** Attempts after which the thread is replaced; 0 is never. */
  readonly maxRunsPerThread: number;
  /** Resident bytes of the hosting process above which it is replaced; 0 is no limit. */
  readonly maxMemoryBytes: number;
}

/** A program with its arguments. */
export interface CommandTarget {
  readonly kind: "command";
  /** The program, then its arguments; with `shell`, one string for the shell. */
  readonly command: readonly string[];
  /** Undefined: the runtime's base directory. */
  readonly cwd: string | undefined;
  /** Variables set besides those of the runtime. */
  readonly env: Readonly<Record<string, string>>;
  readonly shell: boolean;
}

/** A request. */
export interface HttpTarget {
  readonly kind: "http";
  readonly method: string;
  readonly url: string;
  /** Lower-case names and their values, in the order given. */
  readonly headers: readonly (readonly [name: string, value: string])[];
  /** A string as it is, anything else as JSON; undefined: the payload, where the method has a body. */
  readonly body: unknown;
  /** Status codes that count as success, as ranges, both ends included. */
  readonly success: readonly (readonly [from: number, to: number])[];
}

/** A function with a name, of an application or a worker. Runs wait until a process has it. */
export interface TaskTarget {
  readonly kind: "task";
  readonly task: string;
  /** The tags of the task, as far as a process has told them; undefined for none. */
  readonly tags?: readonly string[];
}

/** Every `Isolation`, in the order of their numbers in the log. */
export const isolations: readonly Isolation[] = ["thread", "thread-per-run", "process"];
/** Every method that a request may have. */
export const httpMethods = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"] as const;
const targetKinds: readonly TargetSpec["kind"][] = ["callback", "module", "command", "http", "task"];

/** A text that is equal for equal targets; empty for callbacks, which nearly all timers have. */
export function targetKey(target: TargetSpec): string {
  return target.kind === "callback" ? "" : `${JSON.stringify(encodeTarget(target))},`;
}

/**
 * The target for the log: `[0]`, `[1, path, export, isolate, maxHeapMb, maxRunsPerThread, maxMemoryBytes]`, `[2, command,
 * cwd or null, [name, value, …], shell (0 or 1)]`, `[3, method, url, [name, value, …], body as JSON or null, [from, to,
 * …]]` or `[4, task, …tags]`.
 */
export function encodeTarget(target: TargetSpec): readonly unknown[] {
  const kind = targetKinds.indexOf(target.kind);
  switch (target.kind) {
    case "callback":
      return [kind];
    case "module": {
      const { path, isolate, maxHeapMb, maxRunsPerThread, maxMemoryBytes } = target;
      return [kind, path, target.export, isolations.indexOf(isolate), maxHeapMb, maxRunsPerThread, maxMemoryBytes];
    }
    case "command": {
      const { command, cwd, env, shell } = target;
      return [kind, [...command], cwd ?? null, Object.entries(env).flat(), shell ? 1 : 0];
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

/** The target that `encodeTarget` wrote. Throws `KRON_JOURNAL_CORRUPT`. */
export function decodeTarget(value: unknown): TargetSpec {
  const fields = asArray(value, "target");
  const kind = asChoice(fields[0], targetKinds, "target");
  switch (kind) {
    case "callback":
      asTuple(fields, 1, "target");
      return { kind };
    case "module":
      return decodeModule(asTuple(fields, 7, "module target"));
    case "command":
      return decodeCommand(asTuple(fields, 5, "command target"));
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
  const target = { kind: "task", task: asText(task, "task") } as const;
  return tags.length === 0 ? target : { ...target, tags: Object.freeze(tags.map((tag) => asText(tag, "tag"))) };
}

function decodeModule(fields: readonly unknown[]): ModuleTarget {
  return {
    kind: "module",
    path: asText(fields[1], "module path"),
    export: asText(fields[2], "module export"),
    isolate: asChoice(fields[3], isolations, "isolate"),
    maxHeapMb: asCount(fields[4], "maxHeapMb"),
    maxRunsPerThread: asCount(fields[5], "maxRunsPerThread"),
    maxMemoryBytes: asCount(fields[6], "maxMemoryBytes"),
  };
}

function decodeCommand(fields: readonly unknown[]): CommandTarget {
  const command = asArray(fields[1], "command").map((part, index) => asString(part, `command[${index}]`));
  if (command.length === 0) throw corrupt("command", "at least one string", command.length);
  return {
    kind: "command",
    command,
    cwd: asOptional(fields[2], (cwd) => asText(cwd, "cwd")),
    env: Object.fromEntries(asPairs(fields[3], "env", asString)),
    shell: asChoice(fields[4], [false, true], "shell"),
  };
}

function decodeHttp(fields: readonly unknown[]): HttpTarget {
  return {
    kind: "http",
    method: asText(fields[1], "http method"),
    url: asText(fields[2], "http url"),
    headers: asPairs(fields[3], "http headers", asString),
    body: asOptional(fields[4], parseBody),
    success: asPairs(fields[5], "http success", asCount),
  };
}

function asPairs<Part>(value: unknown, what: string, read: (value: unknown, what: string) => Part): [Part, Part][] {
  const flat = asArray(value, what);
  const pairs: [Part, Part][] = [];
  for (let index = 0; index < flat.length; index += 2) {
    pairs.push([read(flat[index], what), read(flat[index + 1], what)]);
  }
  return pairs;
}

function asString(value: unknown, what: string): string {
  if (typeof value !== "string") throw corrupt(what, "a string", value);
  return value;
}

function parseBody(value: unknown): unknown {
  try {
    return JSON.parse(asText(value, "http body"));
  } catch {
    throw corrupt("http body", "JSON", value);
  }
}

// Reads the parts of a stored definition. Each function returns a checked value or throws `KRON_JOURNAL_CORRUPT`.

/** An array of any length. */
export function asArray(value: unknown, what: string): readonly unknown[] {
  if (!Array.isArray(value)) throw corrupt(what, "an array", value);
  return value;
}

/** An array of exactly `length` fields. */
export function asTuple(value: unknown, length: number, what: string): readonly unknown[] {
  const fields = asArray(value, what);
  if (fields.length !== length) throw corrupt(what, `${length} fields`, fields.length);
  return fields;
}

/** A string that is not empty. */
export function asText(value: unknown, what: string): string {
  if (typeof value !== "string" || value === "") throw corrupt(what, "a string", value);
  return value;
}

/** A whole number from `min` on. */
export function asCount(value: unknown, what: string, min = 0): number {
  if (typeof value !== "number" || !Number.isSafeInteger(value) || value < min)
    throw corrupt(what, `a whole number from ${min}`, value);
  return value;
}

/** One of `choices`, stored by its position among them. */
export function asChoice<Choice>(value: unknown, choices: readonly Choice[], what: string): Choice {
  const index = asCount(value, what);
  const choice = choices[index];
  if (choice === undefined) throw corrupt(what, `a number below ${choices.length}`, index);
  return choice;
}

/** The error for a field that has the wrong form. */
export function corrupt(what: string, expected: string, got: unknown): KronError {
  return new KronError(
    "KRON_JOURNAL_CORRUPT",
    `Expected ${what} of a timer definition to be ${expected}, got ${describe(got)}`,
    { hint: "Run `kron doctor`" },
  );
}

/** The result of `read`, or undefined for null. */
function asOptional<Part>(value: unknown, read: (value: unknown) => Part): Part | undefined {
  return value === null ? undefined : read(value);
}
