/**
 * The options for what a timer executes: `module`, `command`, `http` or `task`, and the options that belong to each.
 */

import { describe, unsafeCharacterAt } from "../describe.ts";
import { checkPayload } from "../payload.ts";
import { encodeTarget, type Isolation, isolations, type TargetSpec } from "../target.ts";
import { utf8Length } from "../utf8.ts";
import { type HttpOptions, readHttp } from "./http-options.ts";
import {
  isPlainObject,
  mebi,
  optionError,
  type RawOptions,
  readChoice,
  readCount,
  readFlag,
  readSize,
  readString,
  readText,
  type SizeInput,
} from "./option-reader.ts";

/** The part of `ScheduleOptions` that chooses what a timer executes. Without any of these, it is the callback given to `schedule`. */
export interface TargetOptions {
  /** A file whose export is run in a thread: a path, relative to the runtime's base directory, or a `file:` URL. */
  readonly module?: string | { readonly href: string } | undefined;
  /** The name of the export; default `default`. Only with `module`. */
  readonly export?: string | undefined;
  /** Default `"thread"`: threads shared with other modules. Only with `module`. */
  readonly isolate?: Isolation | undefined;
  /** The heap of the thread, from 1 MiB; default that of Node. Only with `module`. */
  readonly maxHeap?: SizeInput | undefined;
  /** Attempts after which the thread is replaced. Only with `module`. */
  readonly maxRunsPerThread?: number | undefined;
  /** Resident memory of the hosting process above which it is replaced. Only with `module`. */
  readonly maxMemory?: SizeInput | undefined;
  /** A program and its arguments, or with `shell` one string. */
  readonly command?: readonly string[] | string | undefined;
  /** Default the runtime's base directory. Only with `command`. */
  readonly cwd?: string | undefined;
  /** Variables besides those of the runtime. Only with `command`. */
  readonly env?: Readonly<Record<string, string>> | undefined;
  /** Whether `command` is one string for the shell; default false. */
  readonly shell?: boolean | undefined;
  /** A request; a string is the URL of a GET. */
  readonly http?: string | HttpOptions | undefined;
  /**
   * The name of a function, 1 to 200 characters: see `kron.task` and `Worker.task`. Runs wait until a process has it.
   */
  readonly task?: string | undefined;
}

/** The options for targets that the runtime itself executes. */
export const ownTargets = ["module", "command", "http"] as const;
/** The options that name what is executed. */
export const targetChoices = [...ownTargets, "task"] as const;
const companions: ReadonlyMap<string, (typeof targetChoices)[number]> = new Map([
  ["export", "module"],
  ["isolate", "module"],
  ["maxHeap", "module"],
  ["maxRunsPerThread", "module"],
  ["maxMemory", "module"],
  ["cwd", "command"],
  ["env", "command"],
  ["shell", "command"],
]);

/** The names of all options that belong to targets. */
export const targetOptionNames: readonly string[] = [...targetChoices, ...companions.keys()];

/** Maximum size of a target in the log, in bytes: program and arguments, variables, headers and body. */
export const targetBytesMax = 128 * 1024;

const textLengthMax = 4_096;
const taskLengthMax = 200;
const argumentsMax = 1_000;
const variablesMax = 1_000;
const heapBytesMax = mebi * mebi;
const runsMax = 1_000_000_000;
const callbackTarget: TargetSpec = Object.freeze({ kind: "callback" });

/** The target in the options, as a copy. Throws `KRON_OPTION_INVALID`, or `KRON_PAYLOAD_INVALID` for a wrong body. */
export function readTarget(raw: RawOptions): TargetSpec {
  const given = targetChoices.filter((name) => raw[name] !== undefined);
  if (given.length > 1) {
    throw optionError("module", `Expected at most one of module, command, http and task, got ${given.join(" and ")}`);
  }
  const [kind] = given;
  for (const [name, owner] of companions) {
    if (raw[name] !== undefined && owner !== kind) {
      const got = kind === undefined ? "alone" : `with ${kind}`;
      throw optionError(name, `Expected ${name} only together with ${owner}, got it ${got}`);
    }
  }
  if (kind === undefined) return callbackTarget;
  const target = readers[kind](raw);
  checkSize(target, kind);
  return target;
}

const readers: Readonly<Record<(typeof targetChoices)[number], (raw: RawOptions) => TargetSpec>> = {
  module: readModule,
  command: readCommand,
  http: ({ http }) => readHttp(http),
  task: ({ task }) => ({ kind: "task", task: readTaskName(task, "task") }),
};

/** The name of a task: a string of 1 to 200 characters without any that cannot be seen. Throws `KRON_OPTION_INVALID`. */
export function readTaskName(value: unknown, what: string): string {
  const name = readArgument(readText(value, what, taskLengthMax), what);
  if (unsafeCharacterAt(name) < 0) return name;
  throw optionError(what, `Expected ${what} to have no control characters, got ${describe(name)}`);
}

/** Each text was checked by itself. Together they must fit into an entry of the log. */
function checkSize(target: TargetSpec, kind: string): void {
  try {
    checkPayload(encodeTarget(target), kind, targetBytesMax);
  } catch {
    // Only the size can be wrong here.
    throw optionError(
      kind,
      `Expected ${kind} and its options to take at most ${targetBytesMax} bytes, got more`,
      "Keep large data in a file, or hand it over as payload",
    );
  }
}

function readModule(raw: RawOptions): TargetSpec {
  const { export: exported = "default", isolate = "thread", maxHeap, maxRunsPerThread, maxMemory } = raw;
  return {
    kind: "module",
    path: readModulePath(raw.module),
    export: readName(exported, "export"),
    isolate: readChoice(isolate, "isolate", isolations),
    maxHeapMb: maxHeap === undefined ? 0 : Math.ceil(readSize(maxHeap, "maxHeap", mebi, heapBytesMax) / mebi),
    maxRunsPerThread: maxRunsPerThread === undefined ? 0 : readCount(maxRunsPerThread, "maxRunsPerThread", 1, runsMax),
    maxMemoryBytes: maxMemory === undefined ? 0 : readSize(maxMemory, "maxMemory"),
  };
}

/** A `URL`, or an object that looks like one, counts as its `href`. */
function readModulePath(value: unknown): string {
  const href = typeof value === "object" && value !== null ? (value as { readonly href?: unknown }).href : undefined;
  const path = readName(href ?? value, "module");
  const scheme = /^([a-z][a-z0-9+.-]+):/i.exec(path)?.[1]?.toLowerCase();
  if (scheme === undefined || scheme === "file") return path;
  throw optionError("module", `Expected module to be a path or a file: URL, got one of ${describe(`${scheme}:`)}`);
}

function readCommand({ command, cwd, env = {}, shell = false }: RawOptions): TargetSpec {
  const isShell = readFlag(shell, "shell");
  return {
    kind: "command",
    command: isShell ? [readShellText(command)] : readArguments(command),
    cwd: cwd === undefined ? undefined : readName(cwd, "cwd"),
    env: readEnv(env),
    shell: isShell,
  };
}

function readShellText(value: unknown): string {
  if (typeof value !== "string" || value.trim() === "")
    throw optionError("command", `Expected command to be a string for the shell, got ${describe(value)}`);
  return readArgument(value, "command");
}

function readArguments(value: unknown): string[] {
  if (!Array.isArray(value) || value.length === 0 || value.length > argumentsMax) {
    const got = Array.isArray(value) ? `a list of ${value.length}` : describe(value);
    throw optionError(
      "command",
      `Expected command to be a list of 1 to ${argumentsMax} strings, got ${got}`,
      'Write command: ["pg_dump", "--file", "x.sql"], or add shell: true for a string',
    );
  }
  // Not `map`, which passes over holes.
  const argv = Array.from(value as readonly unknown[], (part, index) => readArgument(part, `command[${index}]`));
  if (argv[0]?.trim() === "")
    throw optionError("command[0]", "Expected command[0] to name a program, got an empty string");
  return argv;
}

/** A text that can be passed to a program and stored in the log. Errors do not contain it, as it may be secret. */
function readArgument(value: unknown, what: string): string {
  const text = readString(value, what);
  if (text.length > targetBytesMax) {
    throw optionError(what, `Expected ${what} to have at most ${targetBytesMax} characters, got ${text.length}`);
  }
  if (!text.includes("\0") && utf8Length(text) >= 0) return text;
  throw optionError(what, `Expected ${what} to be a string without NUL and lone surrogates, got one`);
}

function readName(value: unknown, what: string): string {
  return readArgument(readText(value, what, textLengthMax), what);
}

/** In the order of their names, so that the same variables make the same definition. */
function readEnv(value: unknown): Record<string, string> {
  if (!isPlainObject(value)) throw optionError("env", `Expected env to be a plain object, got ${describe(value)}`);
  const names = Object.keys(value).sort();
  if (names.length > variablesMax)
    throw optionError("env", `Expected at most ${variablesMax} variables in env, got ${names.length}`);
  const variables = names.map((name): [string, string] => {
    if (!/^[A-Za-z_][A-Za-z0-9_]{0,255}$/.test(name) || name === "__proto__")
      throw optionError("env", `Expected names of variables in env, got ${describe(name)}`);
    return [name, readArgument(value[name], `env.${name}`)];
  });
  return Object.fromEntries(variables);
}
