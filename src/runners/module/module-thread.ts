/**
 * A thread of `ModulePool`. piscina calls `run` with one task at a time.
 *
 * Async context tells which attempt an uncaught error belongs to, even one from a timer or promise that outlives the attempt. If the
 * attempt is under way, it fails; otherwise the error is reported alone. In both cases the thread is replaced.
 */

import { AsyncLocalStorage } from "node:async_hooks";
import { spawnSync } from "node:child_process";
import { createRequire } from "node:module";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { type MessagePort, parentPort, receiveMessageOnPort } from "node:worker_threads";
import { fromLoggedError, toLoggedError } from "../../core/model/logged-error.ts";
import { keptResult } from "../../core/model/payload.ts";
import { RunLogWriter } from "../../logs/run-log-writer.ts";
import { describe, quote } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import { outsideRequests } from "../../system/async-context.ts";
import { pathOf } from "../../system/file-path.ts";
import { nextTurn, systemClock, toDate } from "../../system/system.ts";
import { isThenable } from "../../system/waiting.ts";
import {
  type Callback,
  CallbackContext,
  type ContextOrder,
  clonableFields,
  forCallback,
  type LogLevel,
  type OutputSink,
} from "../callback-context.ts";
import {
  type Abort,
  notLoaded,
  type Output,
  type Task,
  type TaskResult,
  type ThreadMessage,
  unusable,
} from "./module-protocol.ts";

/** A task, and the port for its abort, its output and its result. */
interface Assignment {
  readonly task: Task;
  readonly port: MessagePort;
}

const outsideCharsMax = 4_096;
/** Output is dropped while this number of messages is unread. They would otherwise fill the runtime's memory. */
const unreadMax = 10_000;

const clock = systemClock();
const storage = new AsyncLocalStorage<ThreadAttempt>();
const functions = new Map<string, Callback>();
/** The version that was loaded, by URL. Node cannot load a file a second time. */
const versions = new Map<string, string>();
const unread = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
let assignment: Assignment | undefined;
/** The running attempt. If there's an assignment but no attempt, its module is still loading. */
let current: ThreadAttempt | undefined;
let isAborted = false;
let runCount = 0;
let droppedCount = 0;
/** False after an uncaught error or a failed load: the state of the thread is then unknown. */
let isSound = true;

captureOutput(takeOutput);
process
  .on("uncaughtException", (thrown) => onUncaughtError(thrown, current?.result))
  .on("unhandledRejection", (thrown) => onUncaughtError(thrown, undefined))
  .on("exit", onExit);

/** Executes a task, and sends the result over its port. Never resolves if the thread must be replaced, so piscina can't reuse it. */
export async function run(given: Assignment): Promise<void> {
  const { task, port } = given;
  assignment = given;
  isAborted = false;
  port.on("message", onAbort);
  const result = await loadAndExecute(given);
  const isReusable = isFitFor(task);
  // The pool terminates a thread that isn't reusable. If the thread exited by itself, Deno could lose the message.
  finish(result, isReusable);
  if (!isReusable) await new Promise(() => undefined);
}

function finish(result: TaskResult, isReusable: boolean): void {
  say({ kind: "result", result, isReusable });
  assignment = undefined;
  current = undefined;
}

function isFitFor({ url, version, maxRuns }: Task): boolean {
  return isSound && runCount < maxRuns && (versions.get(url) ?? version) === version;
}

async function loadAndExecute({ task, port }: Assignment): Promise<TaskResult> {
  if (!isFitFor(task)) return { kind: "declined" };
  let handler: Callback;
  try {
    handler = await load(task);
  } catch (error) {
    isSound = false;
    return { kind: "unusable", error: toLoggedError(error) };
  }
  // Read the port directly, because an abort that arrived during a synchronous load hasn't been emitted yet.
  if (isAborted || receiveMessageOnPort(port) !== undefined || !isFitFor(task)) return { kind: "declined" };
  return execute(task, handler);
}

async function load({ url, exportName, version }: Task): Promise<Callback> {
  const key = `${url}\n${exportName}`;
  if (!functions.has(key)) say({ kind: "loading" });
  const call = functions.get(key) ?? (await loadExport(url, exportName));
  functions.set(key, call);
  versions.set(url, version);
  return call;
}

async function execute(task: Task, handler: Callback): Promise<TaskResult> {
  say({ kind: "started", atMs: clock.monotonicMs() });
  const attempt = new ThreadAttempt(task);
  current = attempt;
  runCount += 1;
  try {
    const value = outsideRequests(() => storage.run(attempt, handler, forCallback(attempt.context)));
    attempt.result = succeeded(isThenable(value) ? await value : value);
  } catch (error) {
    attempt.result = { kind: "failed", error: toLoggedError(error) };
  }
  // Node.js reports an unhandled rejection at the end of this event loop iteration, and that still fails the attempt.
  await nextTurn();
  attempt.writer?.close();
  return attempt.result;
}

function onAbort({ id, reason }: Abort): void {
  if (id !== assignment?.task.id) return;
  isAborted = true;
  current?.context.abort(fromLoggedError(reason));
}

function succeeded(value: unknown): TaskResult {
  const kept = keptResult(value);
  return kept !== undefined && "note" in kept
    ? { kind: "succeeded", result: undefined, note: kept.note }
    : { kind: "succeeded", result: kept?.value };
}

/** An attempt's context and output. */
class ThreadAttempt implements OutputSink {
  readonly context: CallbackContext;
  readonly toDate = toDate;
  writer: RunLogWriter | undefined;
  /** Set as soon as the function has returned or thrown. */
  result: TaskResult | undefined;
  readonly #id: number;
  readonly #file: Task["outputFile"];

  constructor({ id, order, outputFile }: Task) {
    this.context = new CallbackContext(order, clock, this);
    this.#id = id;
    this.#file = outputFile;
  }

  /** See `OutputSink`. */
  line({ runId }: ContextOrder, level: LogLevel, message: string, given: object | undefined, atMs: number): void {
    const [text, fields] = [String(message), given === undefined ? undefined : clonableFields(given)];
    if (this === current) sayIfRead({ kind: "line", id: this.#id, level, text, fields, atMs });
    else sayIfRead({ kind: "outside", runId, text });
  }

  /** See `OutputSink`. */
  progress(_: ContextOrder, fraction: number, given: string | undefined, atMs: number): void {
    const note = given === undefined ? undefined : String(given);
    if (this === current) sayIfRead({ kind: "progress", id: this.#id, fraction, note, atMs });
  }

  /** Writes to the run's file at once, so that output just before a crash is kept. False if it has no file, or no longer. */
  write(bytes: Uint8Array): boolean {
    if (this.#file === undefined || this !== current) return false;
    const { attempt, startedAtMs, log } = this.context;
    const onTrouble = (error: Error): void =>
      log.warn("Output of the run could not be written", { error: error.message });
    this.writer ??= new RunLogWriter(this.#file, { attempt, startedAtMs, onTrouble });
    this.writer.write(bytes);
    return true;
  }
}

function onExit(code: number): void {
  if (assignment === undefined) return;
  const call = `process.exit(${code})`;
  const error = toLoggedError(new KronError("KRON_RUNNER_LOST", `The attempt called ${call}, which ended its thread`));
  if (current === undefined) finish(notLoaded(assignment.task, `ended its thread: it called ${call}`), false);
  else finish(current.result ?? { kind: "lost", error }, false);
}

/**
 * Fails the attempt or load that caused the error, unless it already has a `finalResult`. An error without an async context is blamed on
 * the current one.
 */
function onUncaughtError(thrown: unknown, finalResult: TaskResult | undefined): void {
  const owner = storage.getStore() ?? current;
  const error = toLoggedError(thrown);
  isSound = false;
  if (assignment === undefined || owner !== current || finalResult !== undefined) {
    sayIfRead({ kind: "trouble", runId: owner?.context.runId, error });
  } else if (owner === undefined) finish(notLoaded(assignment.task, `caused an error: ${error[1]}`), false);
  else finish({ kind: "failed", error }, false);
  // An attempt that isn't to blame gets to finish.
  if (assignment === undefined) process.exit(1);
}

/** Output belongs to the attempt in whose context it is written, otherwise to the attempt under way, otherwise to none. */
function takeOutput(bytes: Uint8Array): void {
  const owner = storage.getStore() ?? current;
  if (owner?.write(bytes) === true) return;
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, Math.min(bytes.length, outsideCharsMax)).toString("utf8");
  sayIfRead({ kind: "outside", runId: owner?.context.runId, text });
}

function sayIfRead(output: Output): void {
  if (Atomics.load(unread, 0) >= unreadMax) {
    droppedCount += 1;
    return;
  }
  Atomics.add(unread, 0, 1);
  say({ kind: "output", output, unread });
  if (droppedCount === 0) return;
  const text = `${droppedCount} lines were dropped, as they came too fast`;
  droppedCount = 0;
  Atomics.add(unread, 0, 1);
  say({ kind: "output", output: { kind: "outside", runId: undefined, text }, unread });
}

/** Modules may use `parentPort` too, so Kron's messages are marked there. */
function say(message: ThreadMessage): void {
  if (assignment === undefined) parentPort?.postMessage({ kronMessage: message });
  else assignment.port.postMessage(message);
}

/**
 * Passes everything written to `process.stdout` and `process.stderr` to `take`.
 *
 * A thread's own streams pass their text to the main thread in a later turn, which does not come when the thread exits.
 */
function captureOutput(take: (bytes: Uint8Array) => void): void {
  for (const stream of [process.stdout, process.stderr]) {
    const write = (chunk: unknown, encodingOrDone?: unknown, whenDone?: unknown): boolean => {
      const encoding = typeof encodingOrDone === "string" ? (encodingOrDone as BufferEncoding) : "utf8";
      const done = typeof encodingOrDone === "function" ? encodingOrDone : whenDone;
      take(typeof chunk === "string" ? Buffer.from(chunk, encoding) : toBytes(chunk));
      if (typeof done === "function") process.nextTick(done);
      return true;
    };
    stream.write = write;
  }
  // The consoles of Bun and Deno do not use these streams.
  if ("bun" in process.versions || "deno" in process.versions) {
    const { Console } = process.getBuiltinModule("node:console");
    globalThis.console = new Console({ stdout: process.stdout, stderr: process.stderr, colorMode: false });
  }
}

function toBytes(chunk: unknown): Uint8Array {
  if (chunk instanceof Uint8Array) return chunk;
  throw new TypeError("Expected a string or bytes to be written");
}

/** Shorter than the time that a module has to be loaded. */
const checkMsMax = 8_000;

/** The function that the module at `url` exports as `exportName`. Rejects with `KRON_MODULE_UNUSABLE`. */
async function loadExport(url: string, exportName: string): Promise<Callback> {
  const path = pathOf(url);
  let namespace: Readonly<Record<string, unknown>>;
  try {
    if (/\.[cm]?tsx?$/.test(path)) await useTsx();
    namespace = (await import(url)) as Readonly<Record<string, unknown>>;
  } catch (cause) {
    throw unusable(
      toLoggedError(new Error(`Cannot load ${path}${lineOf(cause, path)}`, { cause }))[1],
      hintFor(cause, path),
    );
  }
  const found = exportOf(namespace, exportName);
  if (typeof found === "function") return found as Callback;
  const names = Object.keys(namespace).map((name) => quote(name));
  throw unusable(
    `Expected ${path} to export a function as ${quote(exportName)}, got ${describe(found)}`,
    names.length === 0
      ? "Write `export default async function (context) { … }`"
      : `It exports ${names.slice(0, 10).join(", ")}; name one with the option export`,
  );
}

interface TsxManifest {
  readonly exports: { readonly "./esm/api": { readonly import: { readonly default: string } } };
}

let tsx: Promise<void> | undefined;

/**
 * Lets this thread import TypeScript if the application was started with tsx, which registers itself in the main thread
 * only. This must happen before the first import of such a file, as Node remembers a failed import.
 */
function useTsx(): Promise<void> {
  tsx ??= installTsx(process.execArgv);
  return tsx;
}

async function installTsx(execArgv: readonly string[]): Promise<void> {
  const loader = execArgv
    .map((argument) => argument.replace(/^--import=/, ""))
    .find((argument) => argument === "tsx" || /^(tsx\/|file:.*\/tsx\/)/.test(argument));
  if (loader === undefined) return;
  const from = createRequire(loader.startsWith("file:") ? loader : join(process.cwd(), "from-here.js"));
  // `require.resolve()` would give the CommonJS entry.
  const manifest = from.resolve("tsx/package.json");
  const { exports } = from(manifest) as TsxManifest;
  const api = new URL(exports["./esm/api"].import.default, pathToFileURL(manifest));
  ((await import(api.href)) as { readonly register: () => unknown }).register();
}

/** CommonJS modules have all their exports under `default`. Compiled ones have a `default` of their own there. */
function exportOf(namespace: Readonly<Record<string, unknown>>, exportName: string): unknown {
  const direct = Object.hasOwn(namespace, exportName) ? namespace[exportName] : undefined;
  if (typeof direct === "function") return direct;
  const { default: whole } = namespace;
  const within =
    typeof whole === "object" && whole !== null ? (whole as Readonly<Record<string, unknown>>)[exportName] : undefined;
  return typeof within === "function" ? within : direct;
}

/**
 * The line of a syntax error, as the error itself does not have it: `node --check` prints it. Empty when the fault
 * is in another file that the module imports.
 */
function lineOf(cause: unknown, path: string): string {
  if (!(cause instanceof SyntaxError) || !/\.[cm]?js$/.test(path)) return "";
  const { stderr } = spawnSync(process.execPath, ["--check", path], { encoding: "utf8", timeout: checkMsMax });
  const [first = ""] = String(stderr).split(/\r?\n/, 1);
  const line = /:(\d+)$/.exec(first)?.[1];
  return line === undefined ? "" : `, line ${line}`;
}

function hintFor(cause: unknown, path: string): string | undefined {
  const { code } = (cause ?? {}) as { readonly code?: unknown };
  const isTypeScript = /\.[cm]?ts$/.test(path);
  if (isTypeScript && (code === "ERR_UNKNOWN_FILE_EXTENSION" || cause instanceof SyntaxError)) {
    return `Node ${process.version} does not run TypeScript by itself: build it to JavaScript, use Node 22.18 or newer, or start with node --import tsx`;
  }
  if (code === "ERR_UNSUPPORTED_TYPESCRIPT_SYNTAX")
    return "Node only strips types: write no enums, namespaces or parameter properties, or build the file to JavaScript";
  if (code === "ERR_MODULE_NOT_FOUND") return "Paths are relative to the directory in which the runtime was started";
  return undefined;
}
