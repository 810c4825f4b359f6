/**
 * A thread of `ModulePool`. piscina calls `run` with one batch at a time.
 *
 * Async context tells which attempt an uncaught error belongs to, even one from a timer or promise that outlives the attempt. If the
 * attempt's end was not reported yet, the attempt fails; otherwise the error is reported alone. In both cases the thread is replaced.
 */

import { AsyncLocalStorage } from "node:async_hooks";
import { spawnSync } from "node:child_process";
import { createRequire } from "node:module";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { type MessagePort, parentPort, receiveMessageOnPort } from "node:worker_threads";
import { describe, quote } from "../core/describe.ts";
import { KronError } from "../core/errors.ts";
import { fromLoggedError, toLoggedError } from "../core/logged-error.ts";
import { keptResult } from "../core/payload.ts";
import type { LoggedError } from "../core/record.ts";
import { idempotencyKeyOf } from "../core/run.ts";
import { RunLogWriter } from "../logs/run-log-writer.ts";
import type { OutputFile } from "../ports.ts";
import { pathOf } from "../system/file-path.ts";
import { outsideRequests } from "../system/no-request.ts";
import { nextTurn, systemClock, toDate } from "../system/system.ts";
import { isThenable } from "../system/waiting.ts";
import {
  type Callback,
  CallbackContext,
  type ContextOrder,
  clonableFields,
  forCallback,
  type LogLevel,
  type OutputSink,
} from "./callback-context.ts";
import {
  type Abort,
  type Answer,
  type Batch,
  type BatchEnd,
  type BatchOrder,
  type Output,
  type ThreadMessage,
  unusable,
} from "./module-protocol.ts";

/** A batch begins no further attempt after this time. The runner then gives the rest to any thread. */
const batchMsMax = 20;
const outsideCharsMax = 4_096;
/** Output is dropped while this number of messages is unread. They would otherwise fill the runtime's memory. */
const unreadMax = 10_000;

const clock = systemClock();
const storage = new AsyncLocalStorage<ThreadAttempt>();
const functions = new Map<string, Callback>();
/** The version that was loaded, by URL. Node cannot load a file a second time. */
const versions = new Map<string, string>();
const unread = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
let execution: Execution | undefined;
let runCount = 0;
let droppedCount = 0;
/** False after an uncaught error or a failed load: the state of the thread is then unknown. */
let isSound = true;

captureOutput(takeOutput);
process.on("uncaughtException", takeError).on("unhandledRejection", takeError);
process.on("exit", (code) => execution?.exit(code));

/** Executes a batch. `port` carries its aborts and all that the thread reports before the answer. */
export function run({ batch, port }: { readonly batch: Batch; readonly port: MessagePort }): Promise<Answer> {
  execution = new Execution(batch, port);
  return execution.run();
}

/** The batch under way. */
class Execution {
  readonly port: MessagePort;
  /** The attempts whose ends were not reported yet. */
  readonly attempts: ThreadAttempt[] = [];
  current: ThreadAttempt | undefined;
  /** Rejects the load under way. */
  failLoad: ((error: unknown) => void) | undefined;
  readonly #batch: Batch;
  readonly #aborts = new Map<Abort["index"], LoggedError>();
  #unusable: LoggedError | undefined;
  #tookMs = 0;
  #executedCount = 0;
  #isCut = false;

  constructor(batch: Batch, port: MessagePort) {
    this.#batch = batch;
    this.port = port.on("message", (abort: Abort) => this.#abort(abort));
  }

  async run(): Promise<Answer> {
    const call = this.#isThreadFit ? await this.#load() : undefined;
    if (call !== undefined) await this.#executeAll(call);
    // The attempts may still cause errors in this turn.
    await nextTurn();
    const answer = this.#finish();
    if (this.#isThreadFit) return answer;
    this.port.postMessage({ kind: "last", answer, isExiting: false } satisfies ThreadMessage);
    return new Promise(() => undefined);
  }

  /** Answers although `process.exit()` was called. */
  exit(code: number): void {
    const call = `process.exit(${code})`;
    if (this.current !== undefined) {
      const error = new KronError("KRON_RUNNER_LOST", `The attempt called ${call}, which ended its thread`);
      this.current.end ??= { kind: "lost", error: toLoggedError(error) };
      this.current = undefined;
    } else if (this.failLoad !== undefined) {
      this.#unusable = toLoggedError(
        unusable(`Loading ${pathOf(this.#batch.url)} ended its thread: it called ${call}`),
      );
    }
    this.port.postMessage({ kind: "last", answer: this.#finish(), isExiting: true } satisfies ThreadMessage);
  }

  get #isThreadFit(): boolean {
    const { url, version, runsMax } = this.#batch;
    return isSound && runCount < runsMax && (versions.get(url) ?? version) === version;
  }

  /** The function to call, or undefined if the module cannot be used. */
  async #load(): Promise<Callback | undefined> {
    const { url, exportName, version } = this.#batch;
    const key = `${url}\n${exportName}`;
    if (functions.has(key)) return functions.get(key);
    say({ kind: "loading" });
    const failed = new Promise<never>((_, reject) => {
      this.failLoad = (cause) => reject(unusable(`Cannot load ${pathOf(url)}`, undefined, cause));
    });
    try {
      functions.set(key, await Promise.race([loadExport(url, exportName), failed]));
      versions.set(url, version);
    } catch (error) {
      this.#unusable = toLoggedError(error);
      isSound = false;
    }
    this.failLoad = undefined;
    return functions.get(key);
  }

  async #executeAll(call: Callback): Promise<void> {
    const { id, orders, isStepwise } = this.#batch;
    const cancelCut = orders.length > 1 ? clock.wakeAfter(batchMsMax, () => this.#cut()) : undefined;
    for (const [index, order] of orders.entries()) {
      if (isStepwise && index > 0) await nextTurn();
      if (!this.#isThreadFit || this.#isCut || this.#tookMs > batchMsMax) break;
      const attempt = new ThreadAttempt(id, index, order);
      const reason = this.#abortOf(index);
      this.attempts.push(attempt);
      if (reason !== undefined) {
        attempt.end = { kind: "failed", error: reason };
        continue;
      }
      this.current = attempt;
      if (isStepwise || this.#executedCount === 0) this.#step(attempt);
      runCount += 1;
      this.#executedCount += 1;
      try {
        const result = outsideRequests(() => storage.run(attempt, call, forCallback(attempt.context)));
        attempt.end = succeeded(isThenable(result) ? await result : result);
      } catch (error) {
        attempt.end = { kind: "failed", error: toLoggedError(error) };
      }
      this.current = undefined;
      this.#tookMs += clock.monotonicMs() - attempt.beganAtMs;
    }
    cancelCut?.();
  }

  /** The batch takes long. If an attempt waits for something, the others do not wait for it. */
  #cut(): void {
    this.#isCut = true;
    if (this.current !== undefined) this.#step(this.current);
  }

  #step({ id, beganAtMs }: ThreadAttempt): void {
    say({ kind: "step", id, ends: this.#takeEnds(), atMs: beganAtMs, isLast: this.#isCut });
  }

  /** Reads the port directly, as its listener is not called between attempts that never wait. */
  #abortOf(index: number): LoggedError | undefined {
    for (let next = receiveMessageOnPort(this.port); next !== undefined; next = receiveMessageOnPort(this.port)) {
      this.#abort(next.message as Abort);
    }
    return this.#aborts.get(index) ?? this.#aborts.get("all");
  }

  #abort({ index, reason }: Abort): void {
    this.#aborts.set(index, reason);
    if (index === "all" || index === this.current?.index) this.current?.context.abort(fromLoggedError(reason));
  }

  #takeEnds(): BatchEnd[] {
    const count = this.attempts.length - (this.current === undefined ? 0 : 1);
    return this.attempts.splice(0, count).map((attempt) => attempt.report());
  }

  #finish(): Answer {
    execution = undefined;
    const eachMs = this.#executedCount === 0 ? undefined : this.#tookMs / this.#executedCount;
    return { kind: "answer", id: this.#batch.id, ends: this.#takeEnds(), eachMs, unusable: this.#unusable };
  }
}

/** The attempt at `index` of the batch `id`. */
class ThreadAttempt implements OutputSink {
  readonly id: number;
  readonly index: number;
  readonly context: CallbackContext;
  readonly toDate = toDate;
  readonly beganAtMs = clock.monotonicMs();
  end: BatchEnd;
  /** Whether its end was reported, and can no longer change. */
  isReported = false;
  readonly #file: OutputFile | undefined;
  #writer: RunLogWriter | undefined;

  constructor(id: number, index: number, given: BatchOrder) {
    const order = new ThreadOrder(given);
    this.id = id;
    this.index = index;
    this.context = new CallbackContext(order, clock, this);
    this.#file = order.file;
  }

  /** See `OutputSink`. */
  line({ runId }: ContextOrder, level: LogLevel, message: string, given: object | undefined, atMs: number): void {
    const [text, fields] = [String(message), given === undefined ? undefined : clonableFields(given)];
    if (this.isReported) sayIfRead({ kind: "outside", runId, text });
    else sayIfRead({ kind: "line", id: this.id, index: this.index, level, text, fields, atMs });
  }

  /** See `OutputSink`. */
  progress(_: ContextOrder, fraction: number, given: string | undefined, atMs: number): void {
    const note = given === undefined ? undefined : String(given);
    if (!this.isReported) sayIfRead({ kind: "progress", id: this.id, index: this.index, fraction, note, atMs });
  }

  /** Writes to the run's file at once, so that output just before a crash is kept. False if it has no file, or no longer. */
  write(bytes: Uint8Array): boolean {
    if (this.#file === undefined || this.isReported) return false;
    const { attempt, startedAtMs, log } = this.context;
    const onTrouble = (error: Error): void =>
      log.warn("Output of the run could not be written", { error: error.message });
    this.#writer ??= new RunLogWriter(this.#file, { attempt, startedAtMs, onTrouble });
    this.#writer.write(bytes);
    return true;
  }

  /** Its final end. It writes nothing more. */
  report(): BatchEnd {
    this.isReported = true;
    this.#writer?.close();
    return this.end;
  }
}

/** A `BatchOrder` with names. */
class ThreadOrder implements ContextOrder {
  readonly timerId: string;
  readonly runId: string;
  readonly attempt: number;
  readonly maxAttempts: number;
  readonly isManual: boolean;
  readonly scheduledAtMs: number;
  readonly dueAtMs: number;
  readonly startedAtMs: number;
  readonly missedCount: number;
  readonly fencingToken: number;
  readonly payload: unknown;
  readonly file: OutputFile | undefined;

  constructor([path, bytesMax, ...order]: BatchOrder) {
    this.file = path === undefined ? undefined : { path, bytesMax };
    [
      this.timerId,
      this.runId,
      this.attempt,
      this.maxAttempts,
      this.isManual,
      this.scheduledAtMs,
      this.dueAtMs,
      this.startedAtMs,
      this.missedCount,
      this.fencingToken,
      this.payload,
    ] = order;
  }

  get idempotencyKey(): string {
    return idempotencyKeyOf(this);
  }
}

function succeeded(result: unknown): BatchEnd {
  const kept = keptResult(result);
  if (kept === undefined) return undefined;
  return "note" in kept
    ? { kind: "succeeded", result: undefined, note: kept.note }
    : { kind: "succeeded", result: kept.value };
}

/** Handles an uncaught error. */
function takeError(thrown: unknown): void {
  // An error without a context most likely comes from the attempt that ran last.
  const owner = storage.getStore() ?? execution?.attempts.at(-1);
  if (owner === undefined && execution?.failLoad !== undefined) {
    execution.failLoad(thrown);
    return;
  }
  isSound = false;
  const error = toLoggedError(thrown);
  if (owner === undefined || owner.isReported) say({ kind: "trouble", runId: owner?.context.runId, error });
  else owner.end = { kind: "failed", error };
  // The current attempt may never return. The handler of `exit` reports its end.
  if (execution === undefined || (owner !== undefined && owner === execution.current)) process.exit(1);
}

/** Output belongs to the attempt in whose context it is written, otherwise to the current attempt, otherwise to none. */
function takeOutput(bytes: Uint8Array): void {
  const owner = storage.getStore() ?? execution?.current;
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
  if (execution === undefined) parentPort?.postMessage({ kronMessage: message });
  else execution.port.postMessage(message);
}

type Finish = (error?: Error | null) => void;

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
      if (typeof done === "function") process.nextTick(done as Finish);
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
