/**
 * The context object that handlers receive. Rarely used properties, such as `signal` and `log`, are created on first
 * access.
 */

import { inspect, types } from "node:util";
import { splitScopedId, tenantOf } from "../core/model/ids.ts";
import { encodePayload } from "../core/model/payload.ts";
import { isInterruption } from "../core/model/runs/abort-reasons.ts";
import type { AttemptInfo } from "../core/model/runs/attempt-info.ts";
import type { DependencyResult } from "../core/model/runs/dependency-result.ts";
import { decodeLedger, decodeSave, hasSteps } from "../core/model/runs/ledger.ts";
import { toStoredProgress } from "../core/model/runs/run-details.ts";
import { optionError } from "../core/options/option-parser.ts";
import type { Storable } from "../core/options/storable.ts";
import type { DurationInput } from "../core/time/duration.ts";
import { copyValue, decodeValue, type EncodedValue } from "../core/values/encoded-value.ts";
import type { AttemptHandle, AttemptResult, Clock, ContextSpec, StepSpan, ToDate } from "../ports.ts";
import { describe, truncateText } from "../primitives/describe.ts";
import { isKronError } from "../primitives/errors.ts";
import { isPlainObject } from "../primitives/guards.ts";
import { runInRootContext } from "../system/async-context.ts";
import { isThenable } from "../system/waiting.ts";
import { type EngineCall, type EngineCaller, outlastOutages, readOutcomes } from "./engine-calls.ts";
import { guardMissingResults } from "./missing-results.ts";
import type { PackedEnqueue } from "./module-enqueue.ts";
import type { Received } from "./received.ts";
import { AttemptLedger } from "./steps/attempt-ledger.ts";
import type {
  ChildInput,
  ChildOptions,
  ChildResult,
  ChildTask,
  ChildTasks,
  InvokeArguments,
  MixedChildren,
} from "./steps/children/child-types.ts";
import { inBatchError, isVerdict, returnedGeneratorError, withoutRetry } from "./steps/step-errors.ts";
import type { Outcome } from "./steps/step-host.ts";
import type { SignalName, StepContext, StepOptions } from "./steps/step-types.ts";
import type { Steps } from "./steps/steps.ts";

/**
 * The argument passed to a handler. You can destructure it (`({ signal, progress }) => …`) or spread it
 * (`{ ...context, database }`).
 */
export interface RunContext<Payload = unknown, Cursor = unknown> extends AttemptInfo<Payload> {
  /** The time this occurrence was scheduled for. */
  readonly scheduledAt: ReturnType<ToDate>;
  /** When Kron recorded the occurrence as due. */
  readonly dueAt: ReturnType<ToDate>;
  /** When this attempt started. */
  readonly startedAt: ReturnType<ToDate>;
  /** How many occurrences were missed immediately before this one. */
  readonly missedCount: number;
  /**
   * Increases with every attempt. To guard against late writes from an abandoned attempt, have your database reject
   * lower tokens.
   */
  readonly fencingToken: number;
  /**
   * Aborted when the attempt times out, the run is cancelled or replaced, or Kron shuts down. Also aborted if this
   * process loses its claim on the run.
   */
  readonly signal: AbortSignal;
  /**
   * Writes log lines, which are emitted as `log` events. Lines at `info` level and above are also stored with the run.
   */
  readonly log: RunLog;
  /**
   * Reports progress, either as a fraction from 0 to 1 or as an object such as `{ sent: 40, total: 90 }`. It's recorded
   * with the run and emitted as a `job:progress` event. An object is stored as JSON, up to 4 KiB and 8 levels deep.
   *
   * It never throws. A percentage, or an object that can't be stored, adds a warning to the run's log.
   */
  readonly progress: (value: number | object, note?: string) => void;
  /**
   * The last value that an earlier attempt of this run passed to `saveCursor` or `nextRound`, or undefined. It
   * survives retries, snoozes, crashes, and `retry` of a dead job. A follow-up request and a timer's next occurrence
   * start without one.
   *
   * To give it a type, annotate the task's context, as in `RunContext<Payload, number>`.
   */
  readonly cursor: Cursor | undefined;
  /**
   * Saves the position that the next attempt should resume from, and resolves once it's durable. A cursor can hold the
   * same types as a payload, up to 64 KiB. While there's no leader or the disk is full, it waits.
   *
   * An attempt that ends at a different cursor than it started with resets the counts toward `maxAttempts` and
   * `retry.maxInterruptions`. A cursor that changes every time, such as a timestamp, can therefore retry forever.
   *
   * Let its errors propagate. During a shutdown or a pause, it saves and then rejects with `KRON_STOPPED`, and the run
   * resumes later without using an attempt. An at-most-once run can't resume, so it isn't stopped early. If the job has
   * been cancelled, it rejects with `KRON_CANCELLED`. If there's no room for a larger cursor, it rejects with
   * `KRON_BACKLOG_FULL`, and the run is snoozed (see docs/operations/backlog.md).
   *
   * It's for a loop within one attempt, so a step, a wait, or a child beside it makes the job dead. Use `nextRound` for those.
   *
   * Null isn't saved. It's how many APIs say that there are no more pages, and resuming from it would start over.
   *
   * @throws `KRON_PAYLOAD_INVALID` if the cursor is undefined, too large, or can't be stored, which isn't retried.
   *   `KRON_LEASE_LOST` if the attempt has ended, or `signal.reason` if it has been aborted.
   */
  saveCursor(cursor: Cursor | null): Promise<void>;
  /**
   * Ends this round of a loop, and runs the handler again from the top with this `cursor`. The job forgets the round's steps,
   * waits, calls, and received signals, so it can use their names again, and can loop forever. Each round's steps get new
   * idempotency keys. Signals that no wait has received are kept.
   *
   * Like a wait, it ends the attempt, and its promise stays pending, so return it. Leave out the cursor if there's nothing
   * to carry over. Passing null or undefined makes the job dead, since the loop would silently start over.
   *
   * @example
   * ```ts
   * kron.task("plan", async ({ cursor: month = 1, step, sleep, nextRound }: RunContext<string, number>) => {
   *   await step("bill", () => console.log(`Billing month ${month}`));
   *   await sleep("next-month", "30d");
   *   return nextRound(month + 1);
   * });
   * ```
   */
  nextRound(cursor?: Cursor): Promise<never>;
  /**
   * Calls `work`, and resolves to its result once that's durable. Later attempts get the result without the call. Steps
   * are found by name, and a round can use each name once. Code outside steps runs in every attempt.
   *
   * If `work` throws, the job is retried before any `catch` sees the error. The call only rejects with an error that
   * won't be retried: a copy with the same `name`, `message`, and `code`, but not the same class. A finished step resets
   * the count toward `maxAttempts`. A result can hold the same types as a payload, and a round can have 10,000
   * steps and waits, of up to 1 MiB in all.
   *
   * A result that can't be stored, or a call inside a step or a batch, makes the job dead. It isn't for middleware. See
   * [Steps](docs/guide/steps.md).
   */
  step<Result>(
    name: string,
    work: (step: StepContext) => PromiseLike<Result & StorableResult<Result>>,
    options?: StepOptions,
  ): Promise<Received<Result>>;
  // Without overloads, TypeScript can't match `step` or `waitFor` with the one from another copy of Kron.
  /** Calls `work`, which may be synchronous, and resolves to its result once that's durable. Later attempts skip the call. */
  step<Result>(
    name: string,
    work: (step: StepContext) => Result & StorableResult<Result>,
    options?: StepOptions,
  ): Promise<Received<Awaited<Result>>>;
  /**
   * Whether the job got past this point, and through a later step or wait, without the step or wait `name`. Check it before one
   * that a deploy adds, so that jobs skip it in their past. For a job that has made the call, it stays false.
   */
  readonly isPast: (name: string) => boolean;
  /**
   * Lets jobs carry on after a deploy has added or removed the step or wait `name` at this point. A new one runs, even for a
   * job that's past it. A removed one counts as reached, however often the job made it. Without this or `isPast`, such a
   * job is held. See [Steps](docs/guide/steps.md#deploy-a-change).
   */
  readonly allowChange: (name: string) => void;
  /**
   * Ends the attempt, and runs the handler again after `duration`, or at that date. This call then returns at once. In
   * between, the job is `scheduled`, and holds no slot.
   *
   * In the attempt that it ends, its promise stays pending, so neither `catch` nor `finally` runs. Await it by itself: a
   * wait beside a step or another wait, as in `Promise.race` or `Promise.all`, makes the job dead.
   */
  readonly sleep: (name: string, duration: DurationInput | ReturnType<ToDate>) => Promise<void>;
  /**
   * Like `sleep`, until `jobs.signal(id, name, value)`. Resolves to the value, even if it was sent earlier, or to
   * undefined after `timeout`. You can wait for a name again after a timeout, but once it has been received, only in the next round.
   */
  waitFor<Value = unknown>(
    name: SignalName<Value>,
    options: { readonly timeout: DurationInput | ReturnType<ToDate> },
  ): Promise<Received<Value> | undefined>;
  /** Waits for a signal whose value has no declared type. */
  waitFor(name: string, options: { readonly timeout: DurationInput | ReturnType<ToDate> }): Promise<unknown>;
  /**
   * Runs a task as a child of this job, and resolves to its result. The child is an ordinary job, and it's created once,
   * however often this handler runs. Like `sleep`, the call ends the attempt, so this job holds no slot while it waits.
   * Cancelling this job cancels the child, and retrying it retries a child that it died of.
   *
   * `name` shares the steps' names, so a round can use it once. Await the call by itself: for parallel children, use
   * `invokeMany`. To limit the wait, give the child `expireAfter`. See [Steps](docs/guide/steps.md#run-other-jobs).
   *
   * A call that can't work makes the job dead, out of reach of any `catch`. That includes an invalid payload or option, a
   * child that would wait behind this job in an ordered group, and a task that a worker's token may not invoke.
   *
   * @throws `KRON_DEPENDENCY_FAILED` if the child is dead, cancelled, or missed, or if its result couldn't be stored. Its
   *   `cause` is the child's error. It isn't retried.
   * @example
   * ```ts
   * const convert = kron.task("convert", ({ payload }: RunContext<{ url: string }>) => ({ pdf: `${payload.url}.pdf` }));
   * kron.task("publish", async ({ invoke }) => {
   *   const { pdf } = await invoke("convert", convert, { url: "https://example.org/report" });
   *   return pdf;
   * });
   * ```
   */
  invoke<Payload, Result>(
    name: string,
    task: ChildTask<Payload, Result>,
    ...args: InvokeArguments<NoInfer<Payload>>
  ): Promise<Received<Result>>;
  /** Runs the task with this name as a child of this job, and resolves to its result. */
  invoke<Result = unknown>(name: string, task: string, payload?: unknown, options?: ChildOptions): Promise<Result>;
  /**
   * Like `invoke`, for up to 10,000 children that run in parallel. Once they've all finished, it resolves to their
   * outcomes, in order. It doesn't reject if one fails, so check each `state`. The job is dead if the payloads add up
   * to more than 8 MiB, or if the outcomes would take more than 64 MiB of memory.
   *
   * Outcomes are matched by position, so every attempt has to list the same tasks and payloads in the same order, or the
   * job is dead. If the list comes from a query, build it in a step.
   *
   * @example
   * ```ts
   * const render = kron.task("render", ({ payload }: RunContext<number>) => `page-${payload}.png`);
   * kron.task("preview", async ({ invokeMany }) => {
   *   const pages = await invokeMany("pages", render, [{ payload: 1 }, { payload: 2 }]);
   *   return pages.filter(({ state }) => state === "completed").map(({ result }) => result);
   * });
   * ```
   */
  invokeMany<Payload, Result>(
    name: string,
    task: ChildTask<Payload, Result> | string,
    children: readonly ChildInput<NoInfer<Payload>>[],
  ): Promise<readonly DependencyResult<Received<Result>>[]>;
  /** Runs children of different tasks in parallel: `invokeMany("checks", [{ task: scan, payload }, { task: ocr, payload }])`. */
  invokeMany<Tasks extends ChildTasks>(
    name: string,
    children: MixedChildren<Tasks>,
  ): Promise<{ readonly [Index in keyof Tasks]: DependencyResult<Received<ChildResult<Tasks[Index]>>> }>;
  /**
   * Loads the state and result of each job in `dependsOn`, in that order and without duplicates. The list is empty if
   * there are none. If there's no leader, it waits for one. See [Pipelines](docs/guide/dependencies.md).
   *
   * @throws `KRON_RUN_NOT_FOUND` if the attempt has ended, or `signal.reason` if it's aborted while there's no leader.
   * @throws `KRON_LIMIT_REACHED` if they'd take more than 64 MiB of memory. The job isn't retried for that.
   */
  readonly dependencies: <Result = unknown>() => Promise<readonly DependencyResult<Result>[]>;
}

/** Rejects, at compile time, a step's result that can't be stored. */
type StorableResult<Result> =
  Result extends PromiseLike<infer Value>
    ? PromiseLike<StorableResult<Value>>
    : Result extends { arrayBuffer(): unknown }
      ? { readonly "a Response or Blob can't be stored: return its status or body": true }
      : Storable<Result>;

/** A run's logger. Its lines are stored with the run, except for `debug` lines. */
export interface RunLog {
  /** The same as `info`. */
  (message: string, fields?: object): void;
  debug(message: string, fields?: object): void;
  info(message: string, fields?: object): void;
  warn(message: string, fields?: object): void;
  error(message: string, fields?: object): void;
}

export type LogLevel = keyof RunLog;

/** A handler: the function that a timer or task runs. Its return value is stored in the history, up to 256 KiB. */
export type Callback<Payload = unknown, Result = unknown, Cursor = unknown> = (
  context: RunContext<Payload, Cursor>,
) => Result | PromiseLike<NoInfer<Result>>;

/** Receives log lines and progress from handlers, and converts timestamps to dates. */
export interface OutputSink {
  readonly toDate: ToDate;
  line(spec: ContextSpec, level: LogLevel, message: string, fields: object | undefined, atMs: number): void;
  progress(spec: ContextSpec, progress: object, atMs: number): void;
  /**
   * Resolves once the save is durable. An attempt has one call in flight at most. Absent if the sink doesn't store
   * anything.
   */
  saveLedger?(spec: ContextSpec, save: EncodedValue): Promise<void>;
  /**
   * The handler has started waiting in `finished()` for this timer or run ID or, for undefined, is no longer waiting
   * for any.
   */
  awaiting?(spec: ContextSpec, id: string | undefined): void;
  /** Asks `retry.when` about a step's error, for a handler that runs in another thread. */
  allowsRetry?(spec: ContextSpec, error: unknown): Promise<boolean>;
  /** Starts a step's span, for a handler that runs in another thread. */
  startStepSpan?(name: string): StepSpan | undefined;
  /** Enqueues the jobs that a module has passed on. Absent on a `Worker`. */
  readonly enqueue?: PackedEnqueue | undefined;
}

/** Marks a payload or cursor that hasn't been accessed yet. */
const unread = Symbol("unread");

/** Allows for rounding error when a handler adds up fractions. */
const maxProgressFraction = 1.01;

/** The key that leads from a handler's context to the `CallbackContext` behind it. */
const unwrapped = Symbol("unwrapped");

const inspectSymbol = Symbol.for("nodejs.util.inspect.custom");

/** One attempt's context. Handlers receive it through `asRunContext`. */
export class CallbackContext implements RunContext, AttemptHandle {
  readonly timerId: string;
  readonly attempt: number;
  readonly #spec: ContextSpec;
  readonly #clock: Clock;
  readonly #output: OutputSink;
  #controller: AbortController | undefined;
  #hasWarnedAboutProgress = false;
  #abortReason: Error | undefined;
  #log: RunLog | undefined;
  #progress: RunContext["progress"] | undefined;
  #payload: unknown = unread;
  #cursor: unknown = unread;
  #ledger: AttemptLedger | undefined;
  /** Ends the innermost `call` that's in progress. */
  #leave: ((outcome: Outcome) => void) | undefined;
  #allowsRetry: ((error: unknown) => Promise<boolean>) | undefined;
  #isInBatch = false;
  #keepsResults = false;
  #engineCaller: EngineCaller | undefined;
  /** The runner that the attempt has been passed to, until that finishes. */
  #delegate: AttemptHandle | undefined;
  #delegatedResult: AttemptResult | undefined;
  #waits: Set<Wait> | undefined;

  constructor(spec: ContextSpec, clock: Clock, output: OutputSink) {
    this.timerId = splitScopedId(spec.timerId).name;
    this.attempt = spec.attempt;
    this.#spec = spec;
    this.#clock = clock;
    this.#output = output;
  }

  get jobId(): string {
    return splitScopedId(this.#spec.jobId).name;
  }

  get task(): string | undefined {
    return this.#spec.task;
  }

  get queue(): string | undefined {
    return this.#spec.queue;
  }

  get tenant(): string | null {
    return tenantOf(this.#spec.timerId);
  }

  get runId(): string {
    return this.#spec.runId;
  }

  get maxAttempts(): number {
    return this.#spec.maxAttempts;
  }

  get snoozeCount(): number {
    return this.#spec.snoozeCount ?? 0;
  }

  get isManual(): boolean {
    return this.#spec.isManual;
  }

  get missedCount(): number {
    return this.#spec.missedCount;
  }

  get priority(): number {
    return this.#spec.priority ?? 0;
  }

  get group(): string | undefined {
    return this.#spec.group;
  }

  get fencingToken(): number {
    return this.#spec.fencingToken;
  }

  get scheduledAt(): ReturnType<ToDate> {
    return this.#output.toDate(this.#spec.scheduledAtMs);
  }

  get dueAt(): ReturnType<ToDate> {
    return this.#output.toDate(this.#spec.dueAtMs);
  }

  get startedAt(): ReturnType<ToDate> {
    return this.#output.toDate(this.#spec.startedAtMs);
  }

  /** Returns a copy, so that a handler's mutations can't affect later runs. */
  get payload(): unknown {
    if (this.#payload === unread) this.#payload = decodeValue(this.#spec.payload);
    return this.#payload;
  }

  get idempotencyKey(): string {
    return this.#spec.idempotencyKey;
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.#abortReason !== undefined) this.#controller.abort(this.#abortReason);
    return this.#controller.signal;
  }

  get log(): RunLog {
    const at = (level: LogLevel) => (message: string, fields?: object) => this.#line(level, message, fields);
    this.#log ??= Object.assign(at("info"), {
      debug: at("debug"),
      info: at("info"),
      warn: at("warn"),
      error: at("error"),
    });
    return this.#log;
  }

  get progress(): RunContext["progress"] {
    this.#progress ??= (value, note) => {
      const progress = toStoredProgress(value, note);

      // Warn instead of throwing, which would fail an otherwise healthy run.
      const isPercentage = typeof value === "number" && value > maxProgressFraction;
      if ((isPercentage || progress === undefined) && !this.#hasWarnedAboutProgress) {
        this.#hasWarnedAboutProgress = true;
        const expected = isPercentage ? "a number from 0 to 1" : "a number from 0 to 1 or a JSON object of up to 4 KiB";
        this.#line("warn", `Expected ${expected} in progress(), got ${describe(value)}`, undefined);
      }

      const atMs = this.#clock.nowMs();
      if (progress !== undefined) this.#write(() => this.#output.progress(this.#spec, progress, atMs));
    };
    return this.#progress;
  }

  get cursor(): unknown {
    if (this.#cursor === unread) this.#cursor = decodeValue(decodeLedger(this.#spec.ledger).cursor);
    return this.#cursor;
  }

  get saveCursor(): RunContext["saveCursor"] {
    return (cursor) => {
      const saved = this.#openLedger().saveCursor(cursor);
      // Otherwise a call that isn't awaited would crash the process during a shutdown.
      saved.catch(() => undefined);
      return saved;
    };
  }

  get step(): RunContext["step"] {
    return (name: string, work: unknown, options?: unknown) =>
      this.#openSteps().step(name, work, options) as Promise<never>;
  }

  get sleep(): RunContext["sleep"] {
    return (name, duration) => this.#openSteps().sleep(name, duration) as Promise<void>;
  }

  get waitFor(): RunContext["waitFor"] {
    return (name: string, options: unknown) => this.#openSteps().waitFor(name, options) as Promise<never>;
  }

  get invoke(): RunContext["invoke"] {
    return (name: string, task: unknown, payload?: unknown, options?: unknown) =>
      this.#openSteps().invoke(name, task, payload, options) as Promise<never>;
  }

  get invokeMany(): RunContext["invokeMany"] {
    return (name: string, ...args: readonly unknown[]) => this.#openSteps().invokeMany(name, args) as Promise<never>;
  }

  get isPast(): RunContext["isPast"] {
    return (name) => this.#openLedger().isPast(name);
  }

  get allowChange(): RunContext["allowChange"] {
    return (name) => this.#openLedger().allowChange(name);
  }

  get nextRound(): RunContext["nextRound"] {
    return (...args) => this.#openSteps().nextRound(args) as Promise<never>;
  }

  stepOf(error: unknown): string | undefined {
    return this.#ledger?.stepOf(error);
  }

  #write(write: () => void): void {
    if (hasSteps(this.#spec.ledger)) this.#openLedger().write(write);
    else write();
  }

  #openSteps(): Steps {
    if (this.#isInBatch) throw withoutRetry(inBatchError());
    const steps = this.#openLedger().openSteps();

    // The caller is work that the handler left behind.
    if (this.#leave === undefined) void steps.close({ kind: "returned", value: undefined });
    return steps;
  }

  #openLedger(): AttemptLedger {
    if (this.#ledger !== undefined) return this.#ledger;

    const { ledger, chargedFailures = 0, span } = this.#spec;
    this.#ledger = new AttemptLedger(ledger, {
      context: this,
      chargedFailures,
      clock: this.#clock,
      keepsResults: () => this.#keepsResults,
      send: async (save) => this.#output.saveLedger?.(this.#spec, save),
      callEngine: (call) => this.#callEngine(call),
      allowsRetry: (error) => CallbackContext.allowsRetry(this, error),
      startSpan: (name) => span?.startStep(name) ?? this.#output.startStepSpan?.(name),
      leave: (outcome) => this.#leave?.(outcome),
    });
    return this.#ledger;
  }

  /** Returns the ledger if it has been used, or may have output to hold. */
  #activeLedger(): AttemptLedger | undefined {
    return hasSteps(this.#spec.ledger) ? this.#openLedger() : this.#ledger;
  }

  /**
   * Calls `handler`, and reports its outcome once, possibly synchronously. Use this or `callAsync` instead of awaiting a
   * handler, whose promise never settles if `Steps` halts it.
   */
  static call(runContext: RunContext, handler: Callback, done: (outcome: Outcome) => void): void {
    const context = (runContext as CallbackContext)[unwrapped];
    const outer = context.#leave;
    let hasLeft = false;
    const leave = (outcome: Outcome): void => {
      if (hasLeft) return;
      hasLeft = true;
      context.#leave = outer;

      const ledger = context.#activeLedger();
      if (ledger === undefined) done(outcome);
      else ledger.close(outcome, done);
    };
    context.#leave = leave;

    // Middleware may call `next()` again, but only a new attempt can replay steps.
    const earlier = context.#ledger?.outcome;
    if (earlier === undefined) observe(handler, runContext, leave);
    else void earlier.then(leave);
  }

  static callAsync(runContext: RunContext, handler: Callback): Promise<unknown> {
    return new Promise((resolve, reject) =>
      CallbackContext.call(runContext, handler, (outcome) =>
        outcome.kind === "returned" ? resolve(outcome.value) : reject(outcome.error),
      ),
    );
  }

  /** Makes steps and waits throw. It ignores a context from a test, or from another copy of this package. */
  static joinBatch(runContext: RunContext): void {
    const context = (runContext as Partial<CallbackContext>)[unwrapped];
    if (context !== undefined) context.#isInBatch = true;
  }

  static keepStepResults(runContext: RunContext): void {
    (runContext as CallbackContext)[unwrapped].#keepsResults = true;
  }

  static setRetryCheck(runContext: RunContext, allowsRetry: (error: unknown) => Promise<boolean>): void {
    (runContext as CallbackContext)[unwrapped].#allowsRetry = allowsRetry;
  }

  /** Resolves to false if `retry.when` turns down a step's error. */
  static async allowsRetry(runContext: RunContext, error: unknown): Promise<boolean> {
    const context = (runContext as CallbackContext)[unwrapped];
    return context.#allowsRetry?.(error) ?? context.#output.allowsRetry?.(context.#spec, error) ?? true;
  }

  /** Saves the steps of a module that the attempt was delegated to. */
  static saveSteps(runContext: RunContext, ledger: EncodedValue): Promise<void> {
    return (runContext as CallbackContext)[unwrapped].#openLedger().save(decodeSave(ledger));
  }

  static specOf(runContext: RunContext): ContextSpec {
    return (runContext as CallbackContext)[unwrapped].#spec;
  }

  /** Returns the payload as it is now. If nothing has read or replaced it, the stored bytes will do. */
  static encodedPayloadOf(runContext: RunContext): EncodedValue | undefined {
    const context = (runContext as CallbackContext)[unwrapped];
    const isUntouched = context.#payload === unread && !Object.hasOwn(context, "payload");
    return isUntouched ? context.#spec.payload : encodePayload(runContext.payload);
  }

  get dependencies(): RunContext["dependencies"] {
    return (() =>
      readOutcomes((call) => this.#callEngine(call)).then(guardMissingResults)) as RunContext["dependencies"];
  }

  #callEngine(call: EngineCall): Promise<unknown> {
    const callOnce = () => CallbackContext.callEngine(this, call);
    return outlastOutages(callOnce, () => this.#abortReason);
  }

  /** Tells a context how to reach the engine. Otherwise it has no dependencies, and can't have children. */
  static setEngineCaller(runContext: RunContext, caller: EngineCaller): void {
    (runContext as CallbackContext)[unwrapped].#engineCaller = caller;
  }

  /** See `AttemptSpec.call`. */
  static callOf(runContext: RunContext): ContextSpec["call"] {
    return (runContext as CallbackContext)[unwrapped].#spec.call;
  }

  /** See `AttemptSpec.cost`. */
  static costOf(runContext: RunContext): number | undefined {
    return (runContext as CallbackContext)[unwrapped].#spec.cost;
  }

  /** Makes a call through the context's `EngineCaller`, once. */
  static async callEngine(runContext: RunContext, call: EngineCall): Promise<unknown> {
    const context = (runContext as CallbackContext)[unwrapped];
    return context.#engineCaller?.(context.#spec, call);
  }

  /**
   * Reports the attempt as waiting until `result` settles, naming its oldest wait. Rejects if a shutdown interrupts the
   * attempt first. It's static to keep it off the context that handlers see.
   */
  static whileAwaiting<Result>(context: CallbackContext, id: string, result: Promise<Result>): Promise<Result> {
    context.#waits ??= new Set();
    const waits = context.#waits;
    const oldest = (): Wait | undefined => waits.values().next().value;
    const report = (): void => context.#output.awaiting?.(context.#spec, oldest()?.id);

    return new Promise((resolve, reject) => {
      const wait = { id, reject };
      if (waits.add(wait).size === 1) report();

      const stopWaiting = (): void => {
        const wasOldest = oldest() === wait;
        waits.delete(wait);
        if (wasOldest) report();
      };
      result.finally(stopWaiting).then(resolve, reject);
    });
  }

  /**
   * Passes the attempt to another runner. Until that finishes, the context has the runner's `terminate` and
   * `executingMs`.
   */
  static async delegate(
    runContext: RunContext,
    start: (done: (result: AttemptResult) => void) => AttemptHandle,
  ): Promise<AttemptResult> {
    const context = (runContext as CallbackContext)[unwrapped];
    // Creating a signal is slow. It's only needed if it has been aborted, or middleware may have replaced it.
    const signal =
      context.#abortReason !== undefined || Object.hasOwn(context, "signal") ? runContext.signal : undefined;
    signal?.throwIfAborted();

    // The runner's own context knows what's a replay.
    context.#activeLedger()?.endReplay();
    let handle: AttemptHandle;
    const finished = new Promise<AttemptResult>((resolve) => {
      handle = start(resolve);
      if (signal === undefined) context.#delegate = handle;
    });

    const abort = (): void => handle.abort(signal?.reason);
    signal?.addEventListener("abort", abort);
    setHidden(context, "terminate", () => handle.terminate?.());
    setHidden(context, "executingMs", () => handle.executingMs?.());

    try {
      context.#delegatedResult = await finished;
      return context.#delegatedResult;
    } finally {
      signal?.removeEventListener("abort", abort);
      context.#delegate = undefined;
      setHidden(context, "terminate", undefined);
      setHidden(context, "executingMs", undefined);
    }
  }

  /**
   * Fails an attempt that may have returned early. For a delegated attempt, adds what only its runner knows: how it was
   * terminated, or why its result couldn't be stored.
   */
  static completeResult(context: CallbackContext, result: AttemptResult): AttemptResult {
    const delegated = context.#delegatedResult;
    // Middleware can't swallow a module's wait or mistake.
    if (delegated?.kind === "failed" && isVerdict(delegated.error)) return delegated;

    const error = CallbackContext.interruptionOf(context);
    if (error !== undefined && result.kind === "succeeded" && delegated?.kind !== "succeeded")
      return { kind: "failed", error };

    if (delegated?.kind !== result.kind) return result;
    return result.kind === "succeeded" && result.result !== undefined ? result : { ...delegated, ...result };
  }

  get [unwrapped](): CallbackContext {
    return this;
  }

  /**
   * Returns the abort reason if the attempt was interrupted and its handler could tell. Such a handler may have
   * returned with its work undone, whereas one that never read `signal` ran to completion.
   */
  static interruptionOf(context: CallbackContext): Error | undefined {
    return context.#controller !== undefined && isInterruption(context.#abortReason) ? context.#abortReason : undefined;
  }

  /** Makes `console.log(context)` show every property, including the lazy ones. */
  [inspectSymbol](): RunContext {
    return { ...withOwnProperties(this) };
  }

  /** Returns only the data properties, for JSON loggers. */
  toJSON(): object {
    const {
      signal,
      log,
      progress,
      saveCursor,
      step,
      sleep,
      waitFor,
      invoke,
      invokeMany,
      isPast,
      allowChange,
      nextRound,
      dependencies,
      ...data
    } = this[inspectSymbol]();
    return data;
  }

  /** Aborts the signal. If it hasn't been created yet, it will start out aborted. */
  abort(reason: Error): void {
    this.#abortReason = reason;
    this.#ledger?.rejectSaves(reason);
    if (this.#waits?.size && isKronError(reason, "KRON_STOPPED")) {
      // The handler can now tell that it was interrupted, as if it had read the signal.
      this.#controller ??= new AbortController();
      for (const { reject } of this.#waits) reject(reason);
    }

    if (this.#delegate !== undefined) {
      // The runner can tell that it was interrupted, as if it had read the signal.
      this.#controller ??= new AbortController();
      this.#delegate.abort(reason);
    }

    const controller = this.#controller;
    if (controller !== undefined) runInRootContext(() => controller.abort(reason));
  }

  #line(level: LogLevel, first: string, second: object | undefined): void {
    // JavaScript callers often use pino's order, with the fields first.
    const [message, fields] = isPlainObject(first) && typeof second === "string" ? [second, first] : [first, second];
    const atMs = this.#clock.nowMs();
    this.#write(() => this.#output.line(this.#spec, level, message, fields, atMs));
  }
}

/** Calls `handler`, and reports what it returns or throws. A synchronous one costs no promise. */
function observe(handler: Callback, context: RunContext, done: (outcome: Outcome) => void): void {
  let outcome: Outcome;
  try {
    const result = handler(context);
    if (isThenable(result)) {
      // A foreign thenable may throw or settle twice. Wrapping it in a native promise guarantees a single result.
      Promise.resolve(result).then(
        (value) => done(outcomeOf(value)),
        (error: unknown) => done({ kind: "failed", error }),
      );
      return;
    }
    outcome = outcomeOf(result);
  } catch (error) {
    outcome = { kind: "failed", error };
  }
  done(outcome);
}

/** A generator function that's behind a wrapper can only be recognized by its result. */
function outcomeOf(value: unknown): Outcome {
  if (!types.isGeneratorObject(value)) return { kind: "returned", value };
  return { kind: "failed", error: withoutRetry(returnedGeneratorError("The handler or its middleware")) };
}

/** A handler's pending call to `finished()`. */
interface Wait {
  readonly id: string;
  readonly reject: (reason: Error) => void;
}

/**
 * Wraps the context so that it behaves like a plain object: spreading copies every property, and middleware can assign
 * properties. A real plain object would need an `AbortSignal` for every attempt, which costs more than the rest of the
 * run.
 */
export function asRunContext(context: CallbackContext): RunContext {
  return new Proxy(context, plainObjectTraps);
}

const plainObjectTraps: ProxyHandler<CallbackContext> = {
  get(context, name) {
    if (typeof name === "string" && !(name in context)) checkUnknownProperty(name, context);
    return Reflect.get(context, name) as unknown;
  },
  set: (_, name, value, receiver: object) => setOwn(receiver, name, value),
  ownKeys: (context) => Reflect.ownKeys(withOwnProperties(context)),
  getOwnPropertyDescriptor: (context, name) =>
    Reflect.getOwnPropertyDescriptor(Object.hasOwn(context, name) ? context : withOwnProperties(context), name),
  preventExtensions: (context) => Reflect.preventExtensions(withOwnProperties(context)),
};

/** Turns the class's getters into own properties of `context`. */
function withOwnProperties(context: CallbackContext): RunContext {
  for (const [name, { get }] of Object.entries(Object.getOwnPropertyDescriptors(CallbackContext.prototype))) {
    if (get !== undefined && !Object.hasOwn(context, name)) setOwn(context, name, get.call(context));
  }
  return context;
}

function setHidden(object: object, name: string, value: unknown): void {
  Object.defineProperty(object, name, { value, writable: true, configurable: true });
}

function setOwn(object: object, name: string | symbol, value: unknown): boolean {
  return Reflect.defineProperty(object, name, { value, writable: true, enumerable: true, configurable: true });
}

/** Maps the members of BullMQ's `Job`, and the times in Kron's own views, to their equivalents in the context. */
const equivalents = new Map([
  ["data", "payload"],
  ["id", "jobId"],
  ["queueName", "queue"],
  ["attemptsMade", "attempt, which starts at 1"],
  ["updateProgress", "progress, which takes a number from 0 to 1"],
  ["updateData", "saveCursor"],
  ["getChildrenValues", "dependencies"],
  ["moveToDelayed", "to throw a SnoozeError"],
  ["scheduledAtMs", "scheduledAt, which is a Date"],
  ["dueAtMs", "dueAt, which is a Date"],
  ["startedAtMs", "startedAt, which is a Date"],
]);

/**
 * Throws if reading an unknown property looks like a mistake. Kron for Python passes its workers only the payload, and
 * BullMQ passes a job, so a ported handler would otherwise silently get `undefined`.
 */
function checkUnknownProperty(name: string, context: CallbackContext): void {
  const { payload } = context;
  if (typeof payload === "object" && payload !== null && Object.hasOwn(payload, name)) {
    const message = `${describe(name)} is a property of the payload, not of the handler's context`;
    throw optionError(name, message, `Use async ({ payload }) => { … payload.${name} … }`);
  }

  const camelCaseName = name.replace(/_([a-z])/g, (_, letter: string) => letter.toUpperCase());
  const intended = camelCaseName in context ? camelCaseName : equivalents.get(name);
  if (intended === undefined) return;
  throw optionError(name, `The handler's context has no property ${describe(name)}. Did you mean ${intended}?`);
}

// The rest of this file prepares log lines for sending to another thread or process. None of it throws.

const maxFieldsBytes = 64 * 1024;
const maxTextChars = 16 * 1024;

/**
 * Prepares a log line's fields for another thread. Anything cloneable, including errors, is preserved. Otherwise falls
 * back to a string.
 */
export function clonableFields(fields: object): object {
  try {
    return structuredClone(fields);
  } catch {
    return { text: inspectFields(fields) };
  }
}

/** Prepares a log line's fields for another process. Plain data is preserved. Otherwise falls back to a string. */
export function plainFields(fields: object): unknown {
  try {
    const copy = copyValue(fields, "fields", maxFieldsBytes);
    // The receiver treats anything but an object as a protocol error, and JavaScript callers can pass any value.
    return isPlainObject(copy) || copy === null ? copy : { value: copy };
  } catch {
    return { text: inspectFields(fields) };
  }
}

/** Truncates a string and makes it valid UTF-8. */
export function plainText(text: string): string {
  return truncateText(text, maxTextChars).toWellFormed();
}

function inspectFields(fields: object): string {
  try {
    return plainText(inspect(fields, { depth: 4, maxStringLength: 1_000, breakLength: Number.POSITIVE_INFINITY }));
  } catch {
    // A getter or a proxy threw.
    return "unreadable fields";
  }
}
