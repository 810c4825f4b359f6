/**
 * The thread's side of the module pool; `module-protocol.ts` describes the messages.
 *
 * The thread executes one attempt at a time. Async context tells which attempt an uncaught error belongs to, even one
 * from a timer or promise that outlives the attempt. If the attempt's end was not reported yet, the attempt fails;
 * otherwise the error is reported alone. In both cases the thread takes no further attempt.
 */

import { AsyncLocalStorage } from "node:async_hooks";
import { spawnSync } from "node:child_process";
import { createRequire } from "node:module";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type { MessagePort } from "node:worker_threads";
import { assert } from "../core/assert.ts";
import { describe, quote } from "../core/describe.ts";
import { KronError } from "../core/errors.ts";
import { fromLoggedError, toLoggedError } from "../core/logged-error.ts";
import { keptResult } from "../core/payload-copy.ts";
import type { Clock, OutputFile, ToDate } from "../ports.ts";
import { pathOf } from "../system/file-path.ts";
import { outsideRequests } from "../system/no-request.ts";
import { isThenable } from "../system/waiting.ts";
import {
  type Callback,
  CallbackContext,
  type ContextOrder,
  forCallback,
  type LogLevel,
  type OutputSink,
} from "./callback-context.ts";
import {
  type BatchReport,
  type BatchTask,
  Cell,
  cellsOf,
  End,
  FromThread,
  fieldCount,
  type OpenTask,
  type RuntimeMessage,
  type ThreadMessage,
  ThreadOrder,
  unreadCell,
  unreadMax,
} from "./module-protocol.ts";
import { clonableFields } from "./portable.ts";

/** What a thread needs from the system. */
export interface ThreadParts {
  readonly clock: Clock;
  readonly toDate: ToDate;
  readonly nextTurn: () => Promise<void>;
  readonly openOutput: OpenOutput;
}

/** Time slice: after this the thread yields to read messages and report results. */
const sliceMs = 2;
const outsideCharsMax = 4_096;

/** Executes batches in the thread that made it. */
export class ModuleThread {
  readonly #parts: ThreadParts;
  readonly #storage = new AsyncLocalStorage<ThreadAttempt>();
  readonly #functions = new Map<string, Callback>();
  #port: MessagePort | undefined;
  #cells: Int32Array = new Int32Array(0);
  #beganAtMs: Float64Array = new Float64Array(0);
  /** Resolves when all batches so far have ended. Then the next one starts. */
  #tail: Promise<unknown> = Promise.resolve();
  #current: ThreadAttempt | undefined;
  /** Rejects the load under way. */
  #failLoad: ((error: unknown) => void) | undefined;
  /** Ended attempts of one batch that were not reported yet, and their results. */
  #ended: ThreadAttempt[] = [];
  #ends: unknown[] = [];
  #telling: Promise<void> | undefined;
  #droppedCount = 0;
  /** False after an uncaught error: the state of the thread is then unknown. */
  #isSound = true;

  constructor(parts: ThreadParts) {
    this.#parts = parts;
  }

  /** Executes a task of the runtime. */
  run(task: OpenTask | BatchTask): Promise<BatchReport | undefined> {
    if (task.kind === "open") {
      this.#open(task);
      return Promise.resolve(undefined);
    }
    const report = this.#tail.then(() => this.#execute(task));
    this.#tail = report.catch(() => undefined);
    return report;
  }

  #open({ port, cells, beganAtMs }: OpenTask): void {
    this.#port = port;
    this.#cells = cells;
    this.#beganAtMs = beganAtMs;
    port.on("message", (message: RuntimeMessage) => this.#abort(message));
    captureOutput((bytes) => this.#output(bytes));
    process.on("uncaughtException", (error) => this.#trouble(error));
    process.on("unhandledRejection", (reason) => this.#trouble(reason));
    process.on("exit", (code) => {
      this.#tellEnds();
      this.#say([FromThread.EXITING, code]);
    });
  }

  async #execute(task: BatchTask): Promise<BatchReport> {
    const { clock } = this.#parts;
    const call = this.#isSound ? await this.#load(task) : undefined;
    const startedMs = clock.monotonicMs();
    const executed = call === undefined ? 0 : await this.#executeAll(task, call);
    const tookMs = clock.monotonicMs() - startedMs;
    await this.#telling;
    return { executed, tookMs, isSound: this.#isSound };
  }

  async #executeAll(task: BatchTask, call: Callback): Promise<number> {
    const { clock, toDate } = this.#parts;
    const cells = this.#cells;
    const first = cellsOf(task.serial);
    const count = task.orders.length / fieldCount;
    let executed = 0;
    let pauseAtMs = clock.monotonicMs() + sliceMs;
    for (let index = 0; index < count && this.#isSound; index++) {
      // Written before the claim, so that a reader who sees the claim also sees the time.
      this.#beganAtMs[first + index] = clock.monotonicMs();
      if (Atomics.compareExchange(cells, first + index, Cell.WAITING, Cell.CLAIMED) !== Cell.WAITING) continue;
      executed += 1;
      const attempt = new ThreadAttempt(task, index, clock, toDate, this.#sayIfRead);
      this.#current = attempt;
      try {
        const result = outsideRequests(() => this.#storage.run(attempt, call, forCallback(attempt.context)));
        this.#succeed(attempt, isThenable(result) ? await result : result);
      } catch (error) {
        this.#fail(attempt, error);
      }
      if (clock.monotonicMs() >= pauseAtMs) {
        await this.#telling;
        pauseAtMs = clock.monotonicMs() + sliceMs;
      }
    }
    return executed;
  }

  /** The function to call, or undefined after an error was reported to the runtime. */
  async #load({ serial, url, exportName }: BatchTask): Promise<Callback | undefined> {
    const key = `${url}\n${exportName}`;
    const known = this.#functions.get(key);
    if (known !== undefined) return known;
    try {
      const failed = new Promise<never>((_, reject) => {
        this.#failLoad = reject;
      });
      const call = await Promise.race([loadExport(url, exportName), failed]);
      this.#functions.set(key, call);
      this.#say([FromThread.LOADED, serial]);
      return call;
    } catch (error) {
      const { hint } = error as { readonly hint?: string };
      this.#say([FromThread.UNUSABLE, serial, toLoggedError(error), hint]);
      return undefined;
    } finally {
      this.#failLoad = undefined;
    }
  }

  #succeed(attempt: ThreadAttempt, result: unknown): void {
    const kept = keptResult(result);
    if (kept === undefined) {
      this.#end(attempt, Cell.DONE);
      return;
    }
    if ("note" in kept) this.#ends.push(attempt.index, End.NOTE, kept.note);
    else this.#ends.push(attempt.index, End.RESULT, kept.value);
    this.#end(attempt, Cell.REPORTED);
  }

  #fail(attempt: ThreadAttempt, error: unknown): void {
    this.#ends.push(attempt.index, End.FAILED, toLoggedError(error));
    this.#end(attempt, Cell.REPORTED);
  }

  #end(attempt: ThreadAttempt, cell: number): void {
    this.#current = undefined;
    Atomics.store(this.#cells, cellsOf(attempt.serial) + attempt.index, cell);
    this.#ended.push(attempt);
    // Reported in the next turn, as the attempt may still cause errors in this one.
    this.#telling ??= this.#parts.nextTurn().then(() => this.#tellEnds());
  }

  #tellEnds(): void {
    this.#telling = undefined;
    const last = this.#ended.at(-1);
    if (last === undefined) return;
    for (const attempt of this.#ended) attempt.reported();
    this.#say([FromThread.TURN, last.serial, last.index + 1, this.#ends]);
    this.#ended = [];
    this.#ends = [];
  }

  /** Handles an uncaught error. */
  #trouble(error: unknown): void {
    // An error without a context most likely comes from the attempt that ran last.
    const owner = this.#storage.getStore() ?? this.#current ?? this.#ended.at(-1);
    if (owner === undefined && this.#failLoad !== undefined) {
      this.#failLoad(error);
      return;
    }
    this.#isSound = false;
    if (owner !== undefined && owner === this.#current) {
      this.#fail(owner, error);
      // The attempt may never return. The `exit` handler reports its end.
      process.exit(1);
    }
    if (owner === undefined || owner.isReported) {
      this.#say([FromThread.TROUBLE, owner?.runId ?? null, toLoggedError(error)]);
      return;
    }
    Atomics.store(this.#cells, cellsOf(owner.serial) + owner.index, Cell.REPORTED);
    // Placed before the attempt's result, if it has one: the runtime uses the first end.
    this.#ends.unshift(owner.index, End.FAILED, toLoggedError(error));
  }

  #abort([, serial, index, error]: RuntimeMessage): void {
    const attempt = this.#current;
    if (attempt?.serial === serial && attempt.index === index) attempt.context.abort(fromLoggedError(error));
  }

  /**
   * Output belongs to the attempt in whose context it is written, otherwise to the current attempt, otherwise to none.
   */
  #output(bytes: Uint8Array): void {
    const owner = this.#storage.getStore() ?? this.#current;
    if (owner?.hasFile === true && !owner.isReported) {
      owner.write(bytes, this.#parts.openOutput);
      return;
    }
    const text = Buffer.from(bytes.buffer, bytes.byteOffset, Math.min(bytes.length, outsideCharsMax)).toString("utf8");
    this.#sayIfRead([FromThread.OUTSIDE, owner?.runId ?? null, text]);
  }

  /** Sends a message that may be dropped: unread ones would otherwise fill the runtime's memory. */
  readonly #sayIfRead = (message: ThreadMessage): void => {
    if (Atomics.load(this.#cells, unreadCell) >= unreadMax) {
      this.#droppedCount += 1;
      return;
    }
    Atomics.add(this.#cells, unreadCell, 1);
    if (this.#droppedCount > 0) {
      Atomics.add(this.#cells, unreadCell, 1);
      this.#say([FromThread.OUTSIDE, null, `${this.#droppedCount} lines were dropped, as they came too fast`]);
      this.#droppedCount = 0;
    }
    this.#say(message);
  };

  #say(message: ThreadMessage): void {
    assert(this.#port !== undefined, "a thread is opened first");
    this.#port.postMessage(message);
  }
}

/** Sends a message to the runtime. It is dropped when too many are unread. */
type Say = (message: ThreadMessage) => void;

/** An attempt after its claim; `index` is its position in the batch. */
class ThreadAttempt implements OutputSink {
  readonly serial: number;
  readonly index: number;
  readonly context: CallbackContext;
  readonly toDate: ToDate;
  /** Whether its end was reported, and can no longer change. */
  isReported = false;
  readonly #order: ThreadOrder;
  readonly #say: Say;
  #output: RunOutput | undefined;

  constructor(task: BatchTask, index: number, clock: Clock, toDate: ToDate, say: Say) {
    const order = new ThreadOrder(task.orders, index);
    this.serial = task.serial;
    this.index = index;
    this.toDate = toDate;
    this.context = new CallbackContext(order, clock, this);
    this.#order = order;
    this.#say = say;
  }

  /** See `OutputSink`. */
  line(_: ContextOrder, level: LogLevel, message: string, fields: object | undefined, atMs: number): void {
    const text = String(message);
    const more = fields === undefined ? undefined : clonableFields(fields);
    if (this.isReported) this.#say([FromThread.OUTSIDE, this.runId, text]);
    else this.#say([FromThread.LINE, this.serial, this.index, level, text, more, atMs]);
  }

  /** See `OutputSink`. */
  progress(_: ContextOrder, fraction: number, note: string | undefined, atMs: number): void {
    if (this.isReported) return;
    const text = note === undefined ? undefined : String(note);
    this.#say([FromThread.PROGRESS, this.serial, this.index, fraction, text, atMs]);
  }

  /** Whether its output goes to a file. */
  get hasFile(): boolean {
    return this.#order.file !== undefined;
  }

  get runId(): string {
    return this.#order.runId;
  }

  /** Writes to the run's file. If that fails, a line in the run's log says so. */
  write(bytes: Uint8Array, open: OpenOutput): void {
    const { file } = this.#order;
    if (file === undefined) return;
    this.#output ??= open(file, this.context, (error) => {
      this.context.log.warn("Output of the run could not be written", { error: error.message });
    });
    this.#output.write(bytes);
  }

  /** Notes that its end was reported: it writes nothing more. */
  reported(): void {
    this.isReported = true;
    this.#output?.close();
  }
}

/** Receives the output of one attempt. Nothing here throws. */
interface RunOutput {
  /** Writes synchronously, so that output just before an exit or a crash is kept. */
  write(bytes: Uint8Array): void;
  close(): void;
}

/** Opens the file of a run for one of its attempts. `onTrouble` is called when output cannot be written. */
type OpenOutput = (
  file: OutputFile,
  attempt: { readonly attempt: number; readonly startedAtMs: number },
  onTrouble: (error: Error) => void,
) => RunOutput;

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
}

function toBytes(chunk: unknown): Uint8Array {
  if (chunk instanceof Uint8Array) return chunk;
  throw new TypeError("Expected a string or bytes to be written");
}

/** Shorter than the time that a module has to be loaded. */
const checkMsMax = 8_000;

/** The function that the module at `url` exports as `exportName`. Rejects with `KRON_MODULE_UNUSABLE`. */
async function loadExport(url: string, exportName: string): Promise<Callback> {
  let namespace: Readonly<Record<string, unknown>>;
  try {
    if (/\.[cm]?tsx?$/.test(pathOf(url))) await useTsx();
    namespace = (await import(url)) as Readonly<Record<string, unknown>>;
  } catch (error) {
    throw unusable(url, error);
  }
  const found = exportOf(namespace, exportName);
  if (typeof found === "function") return found as Callback;
  const names = Object.keys(namespace).map((name) => quote(name));
  const message = `Expected ${pathOf(url)} to export a function as ${quote(exportName)}, got ${describe(found)}`;
  throw new KronError("KRON_MODULE_UNUSABLE", message, {
    hint:
      names.length === 0
        ? "Write `export default async function (context) { … }`"
        : `It exports ${names.slice(0, 10).join(", ")}; name one with the option export`,
  });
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

/** The `KRON_MODULE_UNUSABLE` for an error while loading the module at `url`. */
function unusable(url: string, cause: unknown): KronError {
  const path = pathOf(url);
  const hint = hintFor(cause, path);
  return new KronError("KRON_MODULE_UNUSABLE", `Cannot load ${path}${placeOf(cause, path)}`, { cause, hint });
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
 * The position of a syntax error, as the error itself does not have it: `node --check` prints it. Empty when the fault
 * is in another file that the module imports.
 */
function placeOf(cause: unknown, path: string): string {
  if (!(cause instanceof SyntaxError) || !/\.[cm]?js$/.test(path)) return "";
  const { stderr } = spawnSync(process.execPath, ["--check", path], { encoding: "utf8", timeout: checkMsMax });
  const [first = ""] = String(stderr).split("\n", 1);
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
