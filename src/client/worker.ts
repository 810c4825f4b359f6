/** The public `Worker`, which runs a remote server's jobs. */

import { hostname } from "node:os";
import type { Claim } from "../api/contract/work-api.ts";
import { lookupId } from "../core/model/ids.ts";
import { toLoggedError } from "../core/model/logged-error.ts";
import { loggedPayload, type SchemaOutput, type StandardSchema } from "../core/model/payload.ts";
import { keepLine, keptProgress } from "../core/model/run-details.ts";
import { readTags, type TaskTags } from "../core/model/tags.ts";
import { readTaskArguments, readTaskOptions, type WorkerTaskOptions } from "../core/options/job-options.ts";
import {
  isPlainObject,
  optionError,
  readCount,
  readDrain,
  readOptions,
  readText,
  readWorkerLease,
} from "../core/options/option-parser.ts";
import type { TaskLimit } from "../core/policy/task-limit.ts";
import { type DurationInput, parseDuration } from "../core/time/duration.ts";
import { beginSpan, readTraceparent } from "../engine/execution/tracing.ts";
import type { AttemptEnd, AttemptHandle, AttemptSpan, Clock, Logger } from "../ports.ts";
import { isKronError, KronError } from "../primitives/errors.ts";
import { executeCallback, withSchema } from "../runners/callback.ts";
import { type Callback, CallbackContext, type ContextOrder, type OutputSink } from "../runners/callback-context.ts";
import { type Middleware, parseMiddleware, withMiddleware } from "../runners/middleware.ts";
import { takeRetryWhen } from "../runners/retry-when.ts";
import { withCallerStacks, withStackOfCall } from "../system/caller-stack.ts";
import { parseLogger } from "../system/logger.ts";
import { processName } from "../system/process/process-name.ts";
import { randomId, systemClock, systemRandom, toDate } from "../system/system.ts";
import { type ConnectionOptions, type ConnectionSettings, readConnection } from "./connection-options.ts";
import type { TaskWorker } from "./task-worker.ts";

/** Options for `new Worker()`. */
export interface WorkerOptions extends ConnectionOptions {
  /** The worker's ID, unique within its tenant. Defaults to the hostname, the PID and a random suffix. */
  readonly id?: string | undefined;
  /** The maximum number of concurrent runs, from 1 to 10,000. Default: 16. */
  readonly concurrency?: number | undefined;
  /**
   * How long the worker holds its runs without a heartbeat, from 1 second to 1 day. Default: 30 seconds. If a handler blocks the event loop
   * for longer than this, the worker loses its runs.
   */
  readonly lease?: DurationInput | undefined;
  /** Functions that wrap every attempt, outermost first. Default: none. */
  readonly middleware?: readonly Middleware[] | undefined;
  /** A pino-compatible logger, or `false` to turn logging off. The default writes to stderr. */
  readonly logger?: Logger | false | undefined;
  /** The clock. In tests, pass a virtual clock from `kron-scheduler/testing`. */
  readonly clock?: Clock | undefined;
}

const names: ReadonlySet<string> = new Set([
  "token",
  "tls",
  "id",
  "concurrency",
  "lease",
  "middleware",
  "logger",
  "clock",
]);
const idCharsMax = 200;
const tasksMax = 1_000;
const concurrencyMax = 10_000;
const graceMs = 5_000;
const waitMsMax = 60_000;

/**
 * Runs a server's jobs on any machine. See the [worker guide](docs/guide/workers.md).
 *
 * @example
 * ```ts
 * const worker = new Worker("https://kron.example.org:7379", { token });
 * worker.task("send-mail", ({ payload, signal }) => sendMail(payload, { signal }));
 * await worker.run();
 * ```
 */
export class Worker implements AsyncDisposable {
  static {
    withCallerStacks(Worker.prototype);
  }

  readonly #id: string;
  readonly #connection: ConnectionSettings;
  readonly #concurrency: number;
  readonly #leaseMs: number;
  readonly #clock: Clock;
  readonly #middleware: readonly Middleware[];
  readonly #logger: Logger;
  readonly #tasks = new Map<string, { readonly callback: Callback; readonly limit: TaskLimit | undefined }>();
  readonly #tags: TaskTags[] = [];
  #worker: TaskWorker | undefined;
  #opening: Promise<TaskWorker> | undefined;
  #registering: Promise<void> | undefined;
  #running: Promise<void> | undefined;
  #stopping: Promise<void> | undefined;
  #isStopped = false;
  #onStopped: () => void = () => undefined;

  /** `server` is an address such as `https://host:7379`, or an array of cluster node addresses. */
  constructor(server: string | readonly string[], options: WorkerOptions = {}) {
    try {
      const raw = readOptions(options, "the Worker options", "", names);
      this.#connection = readConnection(server, options);
      this.#id = raw.id === undefined ? newWorkerId() : readText(raw.id, "id", idCharsMax);
      this.#concurrency = readCount(raw.concurrency ?? 16, "concurrency", 1, concurrencyMax);
      this.#leaseMs = readWorkerLease(raw.lease, "lease");
      this.#middleware = parseMiddleware(raw.middleware);
      this.#logger = parseLogger(raw.logger);
      this.#clock = options.clock ?? systemClock();
    } catch (error) {
      throw withStackOfCall(error, Worker);
    }
  }

  /** The ID that the worker registers under. */
  get id(): string {
    return this.#id;
  }

  /** Registers the handler for the task `name`. Call this before `run()`. */
  task<Schema extends StandardSchema>(
    name: string,
    options: Omit<WorkerTaskOptions, "payload"> & { readonly payload: Schema },
    callback: Callback<SchemaOutput<Schema>>,
  ): this;
  task<Payload = unknown>(name: string, options: WorkerTaskOptions, callback: Callback<Payload>): this;
  task<Payload = unknown>(name: string, callback: Callback<Payload>): this;
  task(name: string, ...given: readonly unknown[]): this {
    const { task, options, callback } = readTaskArguments(name, given, this.#tasks);
    if (this.#opening !== undefined) {
      throw new KronError("KRON_ALREADY_STARTED", `Cannot add task "${task}" after the worker has started`);
    }
    if (this.#tasks.size === tasksMax) throw optionError("task", `Too many tasks (limit: ${tasksMax})`);
    const { schema, limit, attempts } = readTaskOptions(task, options, true);
    const handler = withMiddleware(this.#middleware, task, callback as Callback);
    const { options: left, callback: judged } = takeRetryWhen(attempts, handler);
    if (left.retry !== undefined && (!isPlainObject(left.retry) || Object.keys(left.retry).length > 0)) {
      const hint = "The server applies the retry policy, so set the other retry options on the timer or job";
      throw optionError("retry", `Task "${task}" can only set retry.when on a worker`, hint);
    }
    const tags = readTags(left.tags);
    if (tags.length > 0) this.#tags.push([task, ...tags]);
    this.#tasks.set(task, { callback: withSchema(schema, task, judged), limit });
    return this;
  }

  /**
   * Executes runs until `shutdown()` is called, reconnecting after any failure. Only rejects if the server rejects the initial
   * registration, for example with `KRON_UNAUTHORIZED`.
   */
  async run(): Promise<void> {
    if (this.#stopping !== undefined) throw stopped();
    this.#running ??= this.#run();
    try {
      await this.#running;
    } catch (error) {
      this.#running = undefined;
      throw error;
    }
  }

  /**
   * Executes a single run and reports its result. Waits up to `wait` for one (default 20 seconds, maximum 1 minute), and resolves to false
   * if none arrives. Rejects if the server rejects the worker or is unreachable.
   */
  async runOnce(options: { readonly wait?: DurationInput | undefined } = {}): Promise<boolean> {
    const { wait = 20_000 } = readOptions(options, "the options of runOnce()", "", new Set(["wait"]));
    const waitMs = parseDuration(wait, "wait", { maxMs: waitMsMax });
    const worker = await this.#open();
    await this.#register(worker);
    return worker.workOnce(waitMs);
  }

  /**
   * Shuts down gracefully. Stops accepting runs and waits up to `drain` (default 10 seconds) for active ones, then aborts their signals,
   * and finally abandons them. `run()` resolves afterward.
   *
   * Rejects with `KRON_SHUTDOWN_TIMEOUT` if it had to abandon runs, which the server will retry.
   */
  async shutdown(options: { readonly drain?: DurationInput | undefined } = {}): Promise<void> {
    const { drain } = readOptions(options, "the options of shutdown()", "", new Set(["drain"]));
    const drainMs = readDrain(drain, "drain");
    this.#stopping ??= this.#stop(drainMs);
    await this.#stopping;
  }

  /** Calls `shutdown()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.shutdown();
  }

  async #run(): Promise<void> {
    const worker = await this.#open();
    await this.#register(worker);
    worker.work();
    await new Promise<void>((resolve) => {
      if (this.#isStopped) resolve();
      else this.#onStopped = resolve;
    });
  }

  async #stop(drainMs: number): Promise<void> {
    try {
      const worker = await this.#opening;
      await worker?.stop(drainMs);
    } finally {
      this.#isStopped = true;
      this.#onStopped();
    }
  }

  /** Registers the worker once. If that fails, the next call tries again. */
  async #register(worker: TaskWorker): Promise<void> {
    this.#registering ??= worker.register();
    try {
      await this.#registering;
    } catch (error) {
      this.#registering = undefined;
      throw error;
    }
  }

  async #open(): Promise<TaskWorker> {
    if (this.#stopping !== undefined) throw stopped();
    if (this.#tasks.size === 0) {
      const hint = 'worker.task("send-mail", async (context) => { … })';
      throw optionError("task", "Register at least one task before starting the worker", hint);
    }
    this.#opening ??= this.#make();
    return this.#opening;
  }

  async #make(): Promise<TaskWorker> {
    // Loaded on first use, because most apps that import the package never create a worker.
    const [{ TaskWorker }, { HttpWorkerWire, ServerCalls }] = await Promise.all([
      import("./task-worker.ts"),
      import("./server-calls.ts"),
    ]);
    const wire = new HttpWorkerWire(new ServerCalls(this.#connection, this.#clock));
    this.#worker = new TaskWorker({
      limits: [...this.#tasks.values()].flatMap(({ limit }) => (limit === undefined ? [] : [limit])),
      tags: this.#tags,
      id: this.#id,
      process: processName(),
      tasks: [...this.#tasks.keys()],
      concurrency: this.#concurrency,
      leaseMs: this.#leaseMs,
      graceMs,
      wire,
      clock: this.#clock,
      random: systemRandom(),
      logger: this.#logger,
      execute: (claim, done) => this.#execute(claim, done),
    });
    return this.#worker;
  }

  #execute(claim: Claim, done: (end: AttemptEnd) => void): AttemptHandle {
    const order: ContextOrder = {
      timerId: lookupId(claim.tenantId ?? null, claim.timerId) ?? claim.timerId,
      runId: claim.runId,
      attempt: claim.attempt,
      maxAttempts: claim.maxAttempts,
      isManual: claim.isManual,
      scheduledAtMs: claim.scheduledAtMs,
      dueAtMs: claim.dueAtMs,
      startedAtMs: this.#clock.nowMs(),
      missedCount: claim.missedCount,
      payload: claim.payload === null ? loggedPayload(null) : claim.payload,
      idempotencyKey: claim.idempotencyKey,
      fencingToken: claim.fencingToken,
    };
    const context = new CallbackContext(order, this.#clock, this.#output);
    const { task, traceparent } = claim;
    const span = beginSpan({ ...order, target: { kind: "task", task }, traceparent: readTraceparent(traceparent) });
    const ended = (end: AttemptEnd): void => {
      if (span !== undefined) endSpan(span, end, context.signal);
      done(end);
    };
    executeCallback(this.#tasks.get(task)?.callback, context, ended, span);
    return context;
  }

  readonly #output: OutputSink = {
    toDate,
    line: ({ timerId, runId, attempt, fencingToken }, level, message, fields, atMs) => {
      if (level !== "debug") this.#worker?.noteLine(fencingToken, keepLine({ atMs, attempt, level, message, fields }));
      this.#logger[level]({ timerId, runId, attempt, ...fields }, message);
    },
    progress: ({ fencingToken }, fraction, note) => this.#worker?.note(fencingToken, keptProgress(fraction, note)),
  };
}

function stopped(): KronError {
  return new KronError("KRON_STOPPED", "The worker has been shut down", { hint: "Create a new one with new Worker()" });
}

function newWorkerId(): string {
  return `${hostname().slice(0, 100)}-${process.pid}-${randomId(systemRandom(), 4)}`;
}

/** The signal's reason tells why the attempt was aborted. */
function endSpan(span: AttemptSpan, end: AttemptEnd, { aborted, reason }: AbortSignal): void {
  if (isKronError(reason, "KRON_RUN_TIMEOUT")) span.end("TIMED_OUT", toLoggedError(reason));
  else if (end.kind === "succeeded") span.end("SUCCEEDED");
  else if (!aborted) span.end("FAILED", toLoggedError(end.error));
  else span.end(isKronError(reason, "KRON_CANCELLED") ? "CANCELLED" : "LOST", toLoggedError(end.error));
}
