/**
 * The options for what a timer executes: `module`, `command`, `http` or `task`, and the options that belong to each.
 */

import { utf8Length } from "../../primitives/bytes.ts";
import { describe, quote, unsafeCharacterAt } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import {
  encodeTarget,
  type HttpTarget,
  httpMethods,
  type Isolation,
  isolations,
  type TargetSpec,
} from "../model/definition.ts";
import { checkPayload, copyPayload } from "../model/payload.ts";
import { isReference } from "../views/redact.ts";
import {
  asInCode,
  isPlainObject,
  mebi,
  type Named,
  optionError,
  type RawOptions,
  readChoice,
  readCount,
  readFlag,
  readOptions,
  readSize,
  readString,
  readText,
  type SizeInput,
} from "./option-parser.ts";
import {
  boolean,
  either,
  integer,
  type OptionSpec,
  type OptionSpecs,
  object,
  oneOf,
  size,
  string,
} from "./option-types.ts";

/**
 * The part of `ScheduleOptions` that chooses what a timer executes. Without any of these, it is the callback given to
 * `schedule`. Together, these options can take up to 128 KiB. See [Targets](docs/guide/targets.md).
 */
export interface TargetOptions {
  /** A file whose export runs in a thread: a path relative to the runtime's `baseDir`, or a `file:` URL. */
  readonly module?: string | { readonly href: string } | undefined;
  /** The name of the export; default `default`. Only with `module`. */
  readonly export?: string | undefined;
  /** Default `"thread"`: threads shared with other modules. Only with `module`. */
  readonly isolate?: Isolation | undefined;
  /** The thread's heap limit, at least 16 MiB. Defaults to Node's own limit. Only with `module`. */
  readonly maxHeap?: SizeInput | undefined;
  /** Replaces the thread after this many attempts. By default it's never replaced. Only with `module`. */
  readonly maxRunsPerThread?: number | undefined;
  /** Replaces the host process when its resident memory exceeds this. No limit by default. Only with `module`. */
  readonly maxMemory?: SizeInput | undefined;
  /** A program and up to 1,000 arguments, such as `["pg_dump", "--file", "x.sql"]`. With `shell`, a single string. */
  readonly command?: readonly string[] | string | undefined;
  /** The working directory. Defaults to the runtime's `baseDir`. Only with `command`. */
  readonly cwd?: string | undefined;
  /** Up to 1,000 environment variables, added to the runtime's own. Only with `command`. */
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

/** A request, as the option `http` takes it. */
export interface HttpOptions {
  /** `http:` or `https:`, without user name and password; those belong into the header `authorization`. */
  readonly url: string;
  /** GET, HEAD, POST, PUT, PATCH, DELETE or OPTIONS; default GET, or POST where there is a body. */
  readonly method?: string | undefined;
  /** Up to 100 headers. Names are case-insensitive and must be unique; each value is a single line of Latin-1. */
  readonly headers?: Readonly<Record<string, string>> | undefined;
  /**
   * A string as it is, other plain data as JSON; default the payload, where the method has a body. Not allowed with GET
   * or HEAD.
   */
  readonly body?: unknown;
  /** Which status codes are a success: `"2xx"` (the default), `"200-299"`, a number, or a list of these. */
  readonly success?: number | string | readonly (number | string)[] | undefined;
}

/** The options for targets that the runtime itself executes. */
export const ownTargets = ["module", "command", "http"] as const;
/** The options that name what is executed. */
export const targetChoices = [...ownTargets, "task"] as const;

const taskLengthMax = 200;

/** The type of an option that names a task. */
export const taskName = (label: string) => string(label, taskLengthMax, readTaskName);

const httpProperties = {
  url: { type: string("url"), help: "send an HTTP request", flag: "--http" },
  method: {
    type: oneOf("name", httpMethods),
    help: "the request method (default: GET, or POST with a body)",
    requires: "http",
    flag: "--method",
  },
  headers: {
    type: { kind: "map", label: "name: value", separator: ":" },
    help: "request headers",
    requires: "http",
    flag: "--header",
  },
  body: {
    type: string("text"),
    help: "the request body; an object or array is sent as JSON",
    requires: "http",
    flag: "--body",
  },
  success: {
    type: string("codes"),
    help: "the status codes that count as success, such as 2xx,404",
    requires: "http",
    flag: "--success",
  },
} satisfies OptionSpecs;

/** The target section of the options table. `readTarget` parses these options together. */
export const targetOptions: Readonly<Record<keyof TargetOptions, OptionSpec>> = {
  module: { type: string("path"), help: "call a function that a module exports" },
  export: { type: string("name"), help: "the export to call (default: default)", requires: "module" },
  isolate: { type: oneOf("kind", isolations), help: "where it runs (default: thread)", requires: "module" },
  maxHeap: { type: size, help: "the thread's heap limit, such as 256MB", requires: "module" },
  maxRunsPerThread: { type: integer(1), help: "replace the thread after this many attempts", requires: "module" },
  maxMemory: { type: size, help: "the host process's memory limit, such as 512MB", requires: "module" },
  http: {
    type: either(string("url"), object(httpProperties)),
    help: "send an HTTP request; a string is the URL for a GET",
  },
  task: { type: taskName("name"), help: "run a task that an application or worker defines" },
  // On the command line, this is everything after `--`.
  command: {
    type: either(string("line"), { kind: "list", label: "word" }),
    help: "run a program with its arguments, or one string with shell",
    flag: false,
  },
  cwd: { type: string("path"), help: "the working directory", requires: "command" },
  env: {
    type: { kind: "map", label: "name=value", separator: "=" },
    help: "additional environment variables",
    requires: "command",
  },
  shell: { type: boolean, help: "pass it to the shell as one string", requires: "command" },
};

/** The names of all options that belong to targets. */
export const targetOptionNames: readonly string[] = Object.keys(targetOptions);
const companions = Object.entries(targetOptions).flatMap(([name, { requires }]) =>
  requires === undefined ? [] : [[name, requires] as const],
);

/** Maximum size of a target in the log, in bytes: program and arguments, variables, headers and body. */
export const targetBytesMax = 128 * 1024;

const textLengthMax = 4_096;
const argumentsMax = 1_000;
const variablesMax = 1_000;
/** With a heap in which no thread can start, Node 22 and later end the whole process. */
const heapBytesMin = 16 * 1024 * 1024;
const heapBytesMax = mebi * mebi;
const runsMax = 1_000_000_000;
const callbackTarget: TargetSpec = Object.freeze({ kind: "callback" });
const httpNames: ReadonlySet<string> = new Set(Object.keys(httpProperties));
const methodsWithoutBody: ReadonlySet<string> = new Set(["GET", "HEAD"]);
const headersMax = 100;
const rangesMax = 100;
/** Headers that are set by the request itself or name the run. */
const ownHeaders =
  /^(connection|content-length|expect|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade|x-kron-.*)$/;

/** The target in the options, as a copy. Throws `KRON_OPTION_INVALID`, or `KRON_PAYLOAD_INVALID` for a wrong body. */
export function readTarget(raw: RawOptions, named = asInCode): TargetSpec {
  const given = targetChoices.filter((name) => raw[name] !== undefined);
  if (given.length > 1) {
    throw optionError("module", `Expected at most one of module, command, http and task, got ${given.join(" and ")}`);
  }
  const [kind] = given;
  for (const [name, owner] of companions) {
    if (raw[name] !== undefined && owner !== kind) {
      const got = kind === undefined ? "alone" : `with ${named(kind)}`;
      throw optionError(name, `Expected ${named(name)} only together with ${named(owner)}, got it ${got}`);
    }
  }
  if (kind === undefined) return callbackTarget;
  const target = readers[kind](raw, named);
  checkSize(target, named(kind));
  return target;
}

const readers: Readonly<Record<(typeof targetChoices)[number], (raw: RawOptions, named: Named) => TargetSpec>> = {
  module: readModule,
  command: readCommand,
  http: ({ http }, named) => readHttp(http, named),
  task: ({ task }, named) => ({ kind: "task", task: readTaskName(task, named("task")) }),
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

function readModule(raw: RawOptions, named: Named): TargetSpec {
  const { export: exported = "default", isolate = "thread", maxHeap, maxRunsPerThread, maxMemory } = raw;
  return {
    kind: "module",
    path: readModulePath(raw.module, named("module")),
    export: readName(exported, named("export")),
    isolate: readChoice(isolate, named("isolate"), isolations),
    maxHeapMb:
      maxHeap === undefined ? 0 : Math.ceil(readSize(maxHeap, named("maxHeap"), heapBytesMin, heapBytesMax) / mebi),
    maxRunsPerThread:
      maxRunsPerThread === undefined ? 0 : readCount(maxRunsPerThread, named("maxRunsPerThread"), 1, runsMax),
    maxMemoryBytes: maxMemory === undefined ? 0 : readSize(maxMemory, named("maxMemory")),
  };
}

/** A `URL`, or an object that looks like one, counts as its `href`. */
function readModulePath(value: unknown, what: string): string {
  const href = typeof value === "object" && value !== null ? (value as { readonly href?: unknown }).href : undefined;
  const path = readName(href ?? value, what);
  const scheme = /^([a-z][a-z0-9+.-]+):/i.exec(path)?.[1]?.toLowerCase();
  if (scheme === undefined || scheme === "file") return path;
  throw optionError(what, `Expected ${what} to be a path or a file: URL, got one of ${describe(`${scheme}:`)}`);
}

function readCommand({ command, cwd, env = {}, shell = false }: RawOptions, named: Named): TargetSpec {
  const isShell = readFlag(shell, "shell");
  return {
    kind: "command",
    command: isShell ? [readShellText(command)] : readArguments(command),
    cwd: cwd === undefined ? undefined : readName(cwd, named("cwd")),
    env: readEnv(env, named("env")),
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
  return readArgument(readText(value, what), what);
}

/** In the order of their names, so that the same variables make the same definition. */
function readEnv(value: unknown, what: string): Record<string, string> {
  if (!isPlainObject(value)) throw optionError(what, `Expected ${what} to be a plain object, got ${describe(value)}`);
  const names = Object.keys(value).sort();
  if (names.length > variablesMax)
    throw optionError(what, `Expected at most ${variablesMax} variables in ${what}, got ${names.length}`);
  const variables = names.map((name): [string, string] => {
    if (!/^[A-Za-z_][A-Za-z0-9_]{0,255}$/.test(name) || name === "__proto__")
      throw optionError(what, `Expected names of variables in ${what}, got ${describe(name)}`);
    return [name, readArgument(value[name], `${what}.${name}`)];
  });
  return Object.fromEntries(variables);
}

/** Reads the option `http`; throws `KRON_OPTION_INVALID` naming what is wrong, or `KRON_PAYLOAD_INVALID` for the body. */
export function readHttp(value: unknown, named = asInCode): HttpTarget {
  const raw: RawOptions = typeof value === "string" ? { url: value } : readOptions(value, "http", "http.", httpNames);
  const { headers = {}, success = "2xx" } = raw;
  const body = raw.body === undefined ? undefined : readBody(raw.body, named("http.body"));
  return {
    kind: "http",
    method: readMethod(raw.method, body, named),
    url: readUrl(raw.url, named("http.url")),
    headers: readHeaders(headers, named("http.headers")),
    body,
    success: readSuccess(success, named("http.success")),
  };
}

function readMethod(value: unknown, body: unknown, named: Named): string {
  if (value === undefined) return body === undefined ? "GET" : "POST";
  const method = readChoice(value, named("http.method"), httpMethods);
  if (body === undefined || !methodsWithoutBody.has(method)) return method;
  const what = named("http.body");
  throw optionError(what, `Expected ${what} only with a method that has a body, got it with ${method}`);
}

/**
 * Accepts only URLs that all clients understand in the same way. Errors do not contain the URL, as it may hold a
 * secret.
 */
function readUrl(value: unknown, what: string): string {
  const text = readText(value, what);
  const [, authority] = /^https?:\/\/([^/?#]*)/i.exec(text) ?? [];
  if (authority === undefined || /[\s\\\p{Cc}]/u.test(text) || utf8Length(text) < 0)
    throw optionError(what, `Expected ${what} to begin with http:// or https:// and to have no blanks`);
  if (authority.includes("@"))
    throw optionError(
      what,
      `Expected ${what} to be without user name and password`,
      'Write headers: { authorization: "Basic …" }',
    );
  const [, host, port = ""] = /^(\[[\d.:A-Fa-f]+\]|[^:[\]<>^|%]+)(?::(\d{0,5}))?$/.exec(authority) ?? [];
  if (host === undefined || Number(port) > 65_535)
    throw optionError(what, `Expected ${what} to name a host, got ${describe(authority)}`);
  return text;
}

/** The URL of a hook, or a reference to a variable that has it. Throws `KRON_OPTION_INVALID`. */
export function readHookUrl(value: unknown, what: string): string {
  return typeof value === "string" && isReference(value) ? value : readUrl(value, what);
}

/** Names in lower case, with their values. Throws `KRON_OPTION_INVALID`. */
export function readHeaders(value: unknown, what: string): [string, string][] {
  if (!isPlainObject(value)) throw optionError(what, `Expected ${what} to be a plain object, got ${describe(value)}`);
  const given = Object.entries(value);
  if (given.length > headersMax)
    throw optionError(what, `Expected at most ${headersMax} members of ${what}, got ${given.length}`);
  const headers = new Map<string, string>();
  for (const [name, text] of given) {
    const key = name.toLowerCase();
    if (!/^[!#$%&'*+.^_`|~0-9a-z-]{1,200}$/.test(key) || key === "__proto__")
      throw optionError(what, `Expected names of headers in ${what}, got ${describe(name)}`);
    if (ownHeaders.test(key))
      throw optionError(what, `Expected no header ${key} in ${what}, as it follows from the request`);
    if (headers.has(key)) throw optionError(what, `Expected each header once, got ${key} twice`);
    headers.set(key, readHeaderText(text, `${what}.${key}`));
  }
  return [...headers];
}

/** Errors do not contain the text, as it may be secret. */
function readHeaderText(value: unknown, what: string): string {
  const text = readString(value, what);
  if (text.length <= textLengthMax && !/[^\t\x20-\x7e\x80-\xff]/.test(text)) return text;
  throw optionError(
    what,
    `Expected ${what} to be a string on one line of at most ${textLengthMax} characters of Latin-1, got another one`,
  );
}

/** A copy, as the caller's own may change later. */
function readBody(value: unknown, what: string): unknown {
  checkPayload(value, what);
  return jsonCopy(copyPayload(value), what);
}

/** A copy of plain data as JSON represents it. It is not made from JSON text, as a `toJSON` could change that. */
function jsonCopy(value: unknown, path: string): unknown {
  if (value === null || typeof value === "string" || typeof value === "boolean") return value;
  // JSON has no -0.
  if (typeof value === "number") return value + 0;
  if (typeof value !== "object" || value instanceof Uint8Array) throw notJson(value, path);
  if (Array.isArray(value)) return value.map((element, index) => jsonCopy(element, `${path}[${index}]`));
  const members = Object.entries(value).filter(([, member]) => member !== undefined);
  return Object.fromEntries(members.map(([key, member]) => [key, jsonCopy(member, `${path}.${key}`)]));
}

function notJson(value: unknown, path: string): KronError {
  return new KronError("KRON_PAYLOAD_INVALID", `Expected ${quote(path)} to be JSON data, got ${describe(value)}`, {
    hint: "Write integers as text, and bytes as base64",
    details: { path },
  });
}

function readSuccess(value: unknown, what: string): [number, number][] {
  const list: readonly unknown[] = Array.isArray(value) ? value : [value];
  if (list.length === 0 || list.length > rangesMax)
    throw optionError(what, `Expected 1 to ${rangesMax} codes in ${what}, got ${list.length}`);
  // Not `map`, which passes over holes.
  return Array.from(list, (one) => readRange(one, what));
}

function readRange(value: unknown, what: string): [number, number] {
  const text = typeof value === "number" || typeof value === "string" ? String(value) : "";
  const [, family] = /^([1-5])xx$/.exec(text) ?? [];
  if (family !== undefined) return [Number(family) * 100, Number(family) * 100 + 99];
  const [, from = "", to = from] = /^(\d{3})(?:-(\d{3}))?$/.exec(text) ?? [];
  const [low, high] = [Number(from), Number(to)];
  if (low >= 100 && low <= high && high <= 599) return [low, high];
  throw optionError(what, `Expected ${what} to be codes such as 200, "2xx" or "200-204", got ${describe(value)}`);
}
