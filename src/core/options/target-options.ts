/**
 * The options that choose what a timer executes (`module`, `command`, `http`, or `task`), and the options that go with
 * each.
 */

import { utf8Length } from "../../primitives/bytes.ts";
import { describe, unsafeCharacterAt } from "../../primitives/describe.ts";
import { isPlainObject, type RawOptions } from "../../primitives/guards.ts";
import { tenantSeparator } from "../model/ids.ts";
import {
  encodeTarget,
  type HttpTarget,
  httpMethods,
  type Isolation,
  isEnvReference,
  isolations,
  type TargetSpec,
} from "../model/items/definition.ts";
import { copyValue, encodeValue } from "../values/encoded-value.ts";
import { toJsonValue } from "../values/json.ts";
import {
  bytesPerMiB,
  identityLabel,
  type OptionLabeler,
  optionError,
  parseBoolean,
  parseChoice,
  parseInteger,
  parseNonEmptyString,
  parseSize,
  parseString,
  type SizeInput,
  validateOptions,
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
 * The part of `ScheduleOptions` that chooses what a timer executes. With none of these, it runs the callback passed to
 * `schedule`. Together, these options are limited to 128 KiB. See [Targets](docs/guide/targets.md).
 */
export interface TargetOptions {
  /** A module whose export runs in a thread: a path relative to the scheduler's `baseDir`, or a `file:` URL. */
  readonly module?: string | { readonly href: string } | undefined;
  /** The export to call. Defaults to the default export. Only with `module`. */
  readonly export?: string | undefined;
  /**
   * Where the module runs. Defaults to `"thread"`, a pool shared with other modules. Only `"process"` lets Kron stop the
   * programs that a module starts. Only with `module`.
   */
  readonly isolate?: Isolation | undefined;
  /** The thread's heap limit, at least 16 MiB. Defaults to Node's own limit. Only with `module`, and not on Bun. */
  readonly maxHeap?: SizeInput | undefined;
  /** Replaces the thread after this many attempts. No limit by default. Only with `module`. */
  readonly maxRunsPerThread?: number | undefined;
  /**
   * Runs the module in a child process, which is replaced when its RSS exceeds this. No limit by default. Only with
   * `module`.
   */
  readonly maxMemory?: SizeInput | undefined;
  /**
   * A program and its arguments, up to 1,000 strings, such as `["pg_dump", "--file", "x.sql"]`. With `shell`, a single
   * string.
   */
  readonly command?: readonly string[] | string | undefined;
  /** The working directory. Defaults to the scheduler's `baseDir`. Only with `command`. */
  readonly cwd?: string | undefined;
  /** Up to 1,000 environment variables, added to the scheduler's own. Only with `command`. */
  readonly env?: Readonly<Record<string, string>> | undefined;
  /** Whether to run `command`, a single string, through the shell. Defaults to false. */
  readonly shell?: boolean | undefined;
  /**
   * Whether processes that the command starts in the background keep running after it exits, as they do under cron. Their
   * later output is discarded, and aborting the attempt still stops them. Defaults to false. Only with `command`.
   */
  readonly keepBackground?: boolean | undefined;
  /** An HTTP request to send. A string is shorthand for a GET request to that URL. */
  readonly http?: string | HttpOptions | undefined;
  /**
   * A task name of 1 to 200 characters. Runs wait until some process registers it with `kron.task` or `Worker.task`.
   */
  readonly task?: string | undefined;
}

/** The full form of the `http` option. */
export interface HttpOptions {
  /**
   * An `http:` or `https:` URL. Write `${env:NAME}` to read all or part of it from an environment variable. Put a
   * username and password in the `authorization` header, not in the URL.
   */
  readonly url: string;
  /** GET, HEAD, POST, PUT, PATCH, DELETE, or OPTIONS. Defaults to GET, or to POST if there's a body. */
  readonly method?: string | undefined;
  /** Up to 100 headers. Names are case-insensitive and must be unique; each value is a single line of Latin-1. */
  readonly headers?: Readonly<Record<string, string>> | undefined;
  /**
   * A string is sent as is, and other plain data as JSON. Defaults to the payload if the method allows a body. Not
   * allowed with GET or HEAD.
   */
  readonly body?: unknown;
  /** The status codes that count as success: `"2xx"` (the default), `"200-299"`, a number, or an array of these. */
  readonly success?: number | string | readonly (number | string)[] | undefined;
}

/** The targets that the runtime executes without an app's handler. */
export const builtInTargets = ["module", "command", "http"] as const;
/** The options that select a target. */
export const targetChoices = [...builtInTargets, "task"] as const;

const maxTaskNameLength = 200;

/** The type of an option that names a task. */
export const taskName = (label: string) => string(label, maxTaskNameLength, parseTaskName);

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

/** The target section of the options table. `parseTarget` parses these options together. */
export const targetOptions: Readonly<Record<keyof TargetOptions, OptionSpec>> = {
  module: { type: string("path"), help: "call a function that a module exports" },
  export: { type: string("name"), help: "the export to call (default: default)", requires: "module" },
  isolate: { type: oneOf("kind", isolations), help: "where it runs (default: thread)", requires: "module" },
  maxHeap: { type: size, help: "the thread's heap limit, such as 256MB", requires: "module" },
  maxRunsPerThread: { type: integer(1), help: "replace the thread after this many attempts", requires: "module" },
  maxMemory: { type: size, help: "run it in a child process with a memory limit, such as 512MB", requires: "module" },
  http: {
    type: either(string("url"), object(httpProperties)),
    help: "send an HTTP request; a string is the URL for a GET",
  },
  task: { type: taskName("name"), help: "run a task that an app or worker defines" },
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
  keepBackground: { type: boolean, help: "leave its background processes running", requires: "command" },
};

export const targetOptionNames: readonly string[] = Object.keys(targetOptions);
const dependentOptions = Object.entries(targetOptions).flatMap(([name, { requires }]) =>
  requires === undefined ? [] : [[name, requires] as const],
);

/**
 * The size limit for an encoded target, in bytes. It covers the arguments, environment variables, headers, and body.
 */
export const maxTargetBytes = 128 * 1024;

const maxHeaderLength = 4_096;
const maxArguments = 1_000;
const maxEnvVariables = 1_000;
/** Node.js aborts the whole process if a thread's heap is too small for it to start. */
const minHeapBytes = 16 * 1024 * 1024;
const maxHeapBytes = bytesPerMiB * bytesPerMiB;
const maxRunsPerThreadLimit = 1_000_000_000;
const callbackTarget: TargetSpec = Object.freeze({ kind: "callback" });
const httpNames: ReadonlySet<string> = new Set(Object.keys(httpProperties));
const methodsWithoutBody: ReadonlySet<string> = new Set(["GET", "HEAD"]);
const maxHeaders = 100;
const maxStatusRanges = 100;
/** Headers that the HTTP client sets itself, or that identify the run. */
const reservedHeaders =
  /^(connection|content-length|expect|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade|x-kron-.*)$/;

/**
 * Parses the target options into a copy. Throws `KRON_OPTION_INVALID`, or `KRON_PAYLOAD_INVALID` for an invalid body.
 */
export function parseTarget(raw: RawOptions, labelFor = identityLabel): TargetSpec {
  const provided = targetChoices.filter((name) => raw[name] !== undefined);
  const [kind] = provided;
  if (kind !== undefined && provided.length > 1) {
    throw optionError(kind, `Expected at most one of module, command, http, or task, got ${provided.join(" and ")}`);
  }

  for (const [name, required] of dependentOptions) {
    if (raw[name] !== undefined && required !== kind) {
      const got = kind === undefined ? "" : `, and can't be used with ${labelFor(kind)}`;
      throw optionError(name, `${labelFor(name)} requires ${labelFor(required)}${got}`);
    }
  }

  if (kind === undefined) return callbackTarget;
  const target = parsers[kind](raw, labelFor);
  checkSize(target, labelFor(kind));
  return target;
}

const parsers: Readonly<
  Record<(typeof targetChoices)[number], (raw: RawOptions, labelFor: OptionLabeler) => TargetSpec>
> = {
  module: parseModule,
  command: parseCommand,
  http: ({ http }, labelFor) => parseHttp(http, labelFor),
  task: ({ task }, labelFor) => ({ kind: "task", task: parseTaskName(task, labelFor("task")) }),
};

/**
 * Validates a task name: 1 to 200 characters, with no control characters or `tenantSeparator`. Throws
 * `KRON_OPTION_INVALID`.
 */
export function parseTaskName(value: unknown, label: string): string {
  const name = parseArgument(parseNonEmptyString(value, label, maxTaskNameLength), label);
  // A task's name is its default queue key, so the separator would make it refer to another tenant's queue.
  if (name.includes(tenantSeparator))
    throw optionError(label, `Expected ${label} not to contain the tenant separator, got ${describe(name)}`);
  if (unsafeCharacterAt(name) < 0) return name;
  throw optionError(label, `Expected ${label} to have no control characters, got ${describe(name)}`);
}

/** Each string has been checked individually, but together they must also fit in a log entry. */
function checkSize(target: TargetSpec, kind: string): void {
  try {
    encodeValue(encodeTarget(target), kind, maxTargetBytes);
  } catch {
    // At this point, only the size check can fail.
    throw optionError(
      kind,
      `${kind} and its options are too large (limit: ${maxTargetBytes} bytes)`,
      "Put large data in a file, or pass it as the payload",
    );
  }
}

function parseModule(raw: RawOptions, labelFor: OptionLabeler): TargetSpec {
  const { export: exported = "default", isolate = "thread", maxHeap, maxRunsPerThread, maxMemory } = raw;
  return {
    kind: "module",
    path: parseModulePath(raw.module, labelFor("module")),
    export: parseName(exported, labelFor("export")),
    isolate: parseChoice(isolate, labelFor("isolate"), isolations),
    maxHeapMb:
      maxHeap === undefined
        ? 0
        : Math.ceil(parseSize(maxHeap, labelFor("maxHeap"), minHeapBytes, maxHeapBytes) / bytesPerMiB),
    maxRunsPerThread:
      maxRunsPerThread === undefined
        ? 0
        : parseInteger(maxRunsPerThread, labelFor("maxRunsPerThread"), 1, maxRunsPerThreadLimit),
    maxMemoryBytes: maxMemory === undefined ? 0 : parseSize(maxMemory, labelFor("maxMemory")),
  };
}

/** Accepts a `URL`, or any object with an `href`. */
function parseModulePath(value: unknown, label: string): string {
  const href = typeof value === "object" && value !== null ? (value as { readonly href?: unknown }).href : undefined;
  const path = parseName(href ?? value, label);
  const scheme = /^([a-z][a-z0-9+.-]+):/i.exec(path)?.[1]?.toLowerCase();
  if (scheme === undefined || scheme === "file") return path;
  throw optionError(label, `Expected ${label} to be a path or a file: URL, got a ${describe(`${scheme}:`)} URL`);
}

function parseCommand(raw: RawOptions, labelFor: OptionLabeler): TargetSpec {
  const { command, cwd, env = {}, shell = false, keepBackground = false } = raw;
  const isShell = parseBoolean(shell, "shell");
  return {
    kind: "command",
    command: isShell ? [parseShellCommand(command)] : parseArguments(command),
    cwd: cwd === undefined ? undefined : parseName(cwd, labelFor("cwd")),
    env: parseEnv(env, labelFor("env")),
    shell: isShell,
    ...(parseBoolean(keepBackground, labelFor("keepBackground")) && { keepBackground: true }),
  };
}

function parseShellCommand(value: unknown): string {
  if (typeof value !== "string" || value.trim() === "")
    throw optionError("command", `Expected command to be a string for the shell, got ${describe(value)}`);
  return parseArgument(value, "command");
}

function parseArguments(value: unknown): string[] {
  if (!Array.isArray(value) || value.length === 0 || value.length > maxArguments) {
    const got = Array.isArray(value) ? `an array of length ${value.length}` : describeSecret(value);
    throw optionError(
      "command",
      `Expected command to be an array of 1 to ${maxArguments} strings, got ${got}`,
      'Use command: ["pg_dump", "--file", "x.sql"], or add shell: true to pass a string',
    );
  }
  // Not `map`, which skips holes.
  const argv = Array.from(value as readonly unknown[], (part, index) => parseArgument(part, `command[${index}]`));
  if (argv[0]?.trim() === "")
    throw optionError("command[0]", "Expected command[0] to name a program, got an empty string");
  return argv;
}

/**
 * Validates a string that can be passed to a program and stored in the log. Errors don't echo it, since it may be a
 * secret.
 */
function parseArgument(value: unknown, label: string): string {
  const text = parseString(value, label);
  if (text.length > maxTargetBytes) {
    throw optionError(label, `Expected ${label} to have at most ${maxTargetBytes} characters, got ${text.length}`);
  }
  if (!text.includes("\0") && utf8Length(text) >= 0) return text;
  throw optionError(label, `${label} can't contain NUL characters or lone surrogates`);
}

/** Like `describe`, for a value that may hold a secret. Errors end up in logs. */
function describeSecret(value: unknown): string {
  return typeof value === "string" ? "a string" : describe(value);
}

/** An invalid name is often a whole `NAME=value` or `Name: value`. */
function describeName(name: string): string {
  return describe(name.replace(/([=:]).+/s, "$1…"));
}

function notAnObjectError(value: unknown, label: string): Error {
  return optionError(label, `Expected ${label} to be a plain object, got ${describeSecret(value)}`);
}

function parseName(value: unknown, label: string): string {
  return parseArgument(parseNonEmptyString(value, label), label);
}

/** Sorted by name, so that the same variables always produce the same definition. */
function parseEnv(value: unknown, label: string): Record<string, string> {
  if (!isPlainObject(value)) throw notAnObjectError(value, label);
  const names = Object.keys(value).sort();
  if (names.length > maxEnvVariables)
    throw optionError(label, `Expected at most ${maxEnvVariables} variables in ${label}, got ${names.length}`);

  const variables = names.map((name): [string, string] => {
    if (!/^[A-Za-z_][A-Za-z0-9_]{0,255}$/.test(name) || name === "__proto__")
      throw optionError(label, `Invalid environment variable name in ${label}: ${describeName(name)}`);
    return [name, parseArgument(value[name], `${label}.${name}`)];
  });
  return Object.fromEntries(variables);
}

/** Parses the `http` option. Throws `KRON_OPTION_INVALID`, or `KRON_PAYLOAD_INVALID` for an invalid body. */
export function parseHttp(value: unknown, labelFor = identityLabel): HttpTarget {
  const raw: RawOptions =
    typeof value === "string" ? { url: value } : validateOptions(value, "http", "http.", httpNames);
  const { headers = {}, success = "2xx" } = raw;
  const body = raw.body === undefined ? undefined : parseBody(raw.body, labelFor("http.body"));
  return {
    kind: "http",
    method: parseMethod(raw.method, body, labelFor),
    url: parseUrlTemplate(raw.url, labelFor("http.url")),
    headers: parseHeaders(headers, labelFor("http.headers")),
    body,
    success: parseSuccess(success, labelFor("http.success")),
  };
}

function parseMethod(value: unknown, body: unknown, labelFor: OptionLabeler): string {
  if (value === undefined) return body === undefined ? "GET" : "POST";
  const method = parseChoice(value, labelFor("http.method"), httpMethods);
  if (body === undefined || !methodsWithoutBody.has(method)) return method;
  const label = labelFor("http.body");
  throw optionError(label, `${label} can't be used with ${method}`);
}

/**
 * Validates an HTTP or HTTPS URL without credentials, accepting only those that every client parses the same way.
 * Throws `KRON_OPTION_INVALID`, without echoing the URL, since it may contain a secret.
 */
export function parseUrl(value: unknown, label: string): string {
  const text = parseNonEmptyString(value, label);
  const [, authority] = /^https?:\/\/([^/?#]*)/i.exec(text) ?? [];
  if (authority === undefined || /[\s\\\p{Cc}]/u.test(text) || utf8Length(text) < 0)
    throw optionError(label, `Expected ${label} to start with http:// or https:// and contain no whitespace`);
  if (authority.includes("@"))
    throw optionError(
      label,
      `${label} can't contain a username or password`,
      'Use headers: { authorization: "Basic …" } instead',
    );

  const [, host, port = ""] = /^(\[[\d.:A-Fa-f]+\]|[^:[\]<>^|%]+)(?::(\d{0,5}))?$/.exec(authority) ?? [];
  if (host === undefined || Number(port) > 65_535)
    throw optionError(label, `Expected ${label} to have a valid host, got ${describe(authority)}`);
  return text;
}

/** Like `parseUrl`, but any part may be a reference to an environment variable, which each attempt resolves. */
function parseUrlTemplate(value: unknown, label: string): string {
  const text = parseNonEmptyString(value, label);
  const standInFor = (_: string, at: number): string => (at === 0 ? "http://host/" : "0");
  parseUrl(text.replace(/\$\{env:[A-Za-z_]\w*\}/g, standInFor), label);
  return text;
}

/** Validates a webhook URL, or a reference to an environment variable that holds one. Throws `KRON_OPTION_INVALID`. */
export function parseWebhookUrl(value: unknown, label: string): string {
  return typeof value === "string" && isEnvReference(value) ? value : parseUrl(value, label);
}

/** Validates headers and returns them with lowercase names. Throws `KRON_OPTION_INVALID`. */
export function parseHeaders(value: unknown, label: string): [string, string][] {
  if (!isPlainObject(value)) throw notAnObjectError(value, label);
  const provided = Object.entries(value);
  if (provided.length > maxHeaders)
    throw optionError(label, `Expected at most ${maxHeaders} headers in ${label}, got ${provided.length}`);

  const headers = new Map<string, string>();
  for (const [name, text] of provided) {
    const key = name.toLowerCase();
    if (!/^[!#$%&'*+.^_`|~0-9a-z-]{1,200}$/.test(key) || key === "__proto__")
      throw optionError(label, `Invalid header name in ${label}: ${describeName(name)}`);
    if (reservedHeaders.test(key))
      throw optionError(label, `${label} can't include ${key}, because Kron manages that header`);
    if (headers.has(key)) throw optionError(label, `Duplicate header: ${key}`);
    headers.set(key, parseHeaderValue(text, `${label}.${key}`));
  }
  return [...headers];
}

/** Errors don't echo the value, since it may be a secret. */
function parseHeaderValue(value: unknown, label: string): string {
  const text = parseString(value, label);
  if (text.length <= maxHeaderLength && !/[^\t\x20-\x7e\x80-\xff]/.test(text)) return text;
  throw optionError(label, `Expected ${label} to be a single line of at most ${maxHeaderLength} Latin-1 characters`);
}

const maxBodyBytes = 256 * 1024;

/** Returns the JSON value to send. It's a copy, since the caller may mutate the original. */
function parseBody(value: unknown, label: string): unknown {
  return toJsonValue(copyValue(value, label, maxBodyBytes), "plain");
}

function parseSuccess(value: unknown, label: string): [number, number][] {
  const list: readonly unknown[] = Array.isArray(value) ? value : [value];
  if (list.length === 0 || list.length > maxStatusRanges)
    throw optionError(label, `Expected 1 to ${maxStatusRanges} codes in ${label}, got ${list.length}`);
  // Not `map`, which skips holes.
  return Array.from(list, (item) => parseStatusRange(item, label));
}

function parseStatusRange(value: unknown, label: string): [number, number] {
  const text = typeof value === "number" || typeof value === "string" ? String(value) : "";
  const [, family] = /^([1-5])xx$/.exec(text) ?? [];
  if (family !== undefined) return [Number(family) * 100, Number(family) * 100 + 99];

  const [, from = "", to = from] = /^(\d{3})(?:-(\d{3}))?$/.exec(text) ?? [];
  const low = Number(from);
  const high = Number(to);
  if (low >= 100 && low <= high && high <= 599) return [low, high];

  throw optionError(
    label,
    `Expected ${label} to be status codes such as 200, "2xx", or "200-204", got ${describe(value)}`,
  );
}
