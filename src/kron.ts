/**
 * The public API of a runtime. The work is done by an engine in this process, or by another process, such as a
 * supervisor, over a connection.
 *
 * Before the start, changes are kept in memory and become durable with it, and reads use the files: see
 * `before-start.ts`.
 */

import { EventEmitter } from "node:events";
import {
  type EnqueuedJob,
  enqueued,
  type FinishedOptions,
  type RunResult,
  readFinished,
  readRunId,
  type TriggeredRun,
  triggered,
  withFinished,
} from "./api/finished.ts";
import type { ImplementedName } from "./api/implementations.ts";
import { type AnswerOf, type InputOf, type TimerChange, timerChanges } from "./api/operations.ts";
import {
  type HistoryQuery,
  type PauseAllOptions,
  plainOptions,
  type ResumeAllOptions,
  type RunsFilter,
  readCall,
  readFilter,
  readHistoryQuery,
  readInput,
  readPauseCall,
  readSelection,
  type Selection,
  type SelectionAction,
  type SelectionOptions,
  type SelectionResult,
  type TimerChanges,
  type TimersFilter,
} from "./api/params.ts";
import type { PauseResult, RuntimeView } from "./api/results.ts";
import { fillPage, readSearchQuery, type SearchQuery } from "./api/search-query.ts";
import { checkKronOptions, type KronOptions, type KronSettings, ofConfiguration } from "./config/kron-options.ts";
import { takeCallback, type WorkChoice, withZone } from "./config/schedule-call.ts";
import type { StoreSettings } from "./config/store-options.ts";
import { describe } from "./core/describe.ts";
import { isKronError, KronError } from "./core/errors.ts";
import { lookupId, ofTenant, parseTimerId, splitScopedId, type Tenant, withName } from "./core/ids.ts";
import { hasNoIds, type Job, type JobOptions, type TaskOptions } from "./core/options/job-options.ts";
import {
  defaultDrainMs,
  type NetworkAddress,
  optionError,
  type RawOptions,
  readOptions,
} from "./core/options/option-reader.ts";
import type { PlainData, ScheduleOptions } from "./core/options/options.ts";
import type { SchemaInput, SchemaOutput, StandardSchema } from "./core/payload.ts";
import type { Pause } from "./core/state/pauses.ts";
import type { HistoryEntry, RunView, SearchPage, TimerRow, TimerView } from "./core/views.ts";
import type { ChangeResult, ScheduleResult } from "./engine/commands.ts";
import { EventHub } from "./engine/event-hub.ts";
import { checkEventName } from "./engine/event-types.ts";
import type { KronEvents } from "./engine/events.ts";
import { Recurrences } from "./engine/recurrences.ts";
import { isLikeEnqueuedJob, type Registration, readRegistration } from "./engine/registration.ts";
import type { RetryResult, RunCancelResult } from "./engine/run-commands.ts";
import { withActiveTrace } from "./engine/tracing.ts";
import type { Logger, ToDate } from "./ports.ts";
import type { Callback } from "./runners/callback-context.ts";
import type { Successor } from "./runtime/attached.ts";
import { BeforeStart, type ChangeOf } from "./runtime/before-start.ts";
import {
  checkCallback,
  readId,
  readShutdown,
  readStart,
  readTrigger,
  type ShutdownOptions,
  type StartOptions,
  type StartSettings,
  stopped,
  stoppedEarly,
} from "./runtime/call-arguments.ts";
import { drain, OpenCalls } from "./runtime/drain.ts";
import type { OnReplay } from "./runtime/embedded.ts";
import { EmbeddedRuntime, type EmbeddedRuntimeParts } from "./runtime/embedded-runtime.ts";
import { type CodePlace, callingPlace, openInPlace } from "./runtime/hot-reload.ts";
import { Outbox, type Transaction, type WithinTransaction } from "./runtime/outbox.ts";
import type { Runtime, TimerCalls } from "./runtime/runtime.ts";
import { refuseIfReserved } from "./runtime/service-files.ts";
import { type Task, Tasks } from "./runtime/tasks.ts";
import { FailureLog, ScheduleNotes } from "./runtime/warnings.ts";
import { joinSupervision } from "./supervisor/supervision.ts";
import { withCallerStacks, withStackOfCall } from "./system/caller-stack.ts";
import { outsideRequests } from "./system/no-request.ts";
import { lazily } from "./system/own-file.ts";
import { endBySignals } from "./system/stop-signals.ts";
import { toDate } from "./system/system.ts";
import { systemZones } from "./system/zone-source.ts";

export type { Callback, RunContext, RunLog } from "./runners/callback-context.ts";

/** How often a start begins again because one of its changes got no answer. */
const startRepeatsMax = 5;

/** The methods whose first argument is the id of a timer. */
const timerMethods = [
  ...timerChanges.map(({ verb }) => verb),
  ...(["update", "trigger", "retry", "finished", "status", "history", "nextRuns"] as const),
];

type OtherMethod =
  | "schedule"
  | "enqueue"
  | "within"
  | "list"
  | "search"
  | "runs"
  | "run"
  | "pauseAll"
  | "resumeAll"
  | "pauses"
  | "cancelRun"
  | "retryRun"
  | "changeSelection";

/** The timers of a tenant, with these calls of `Kron`. */
export type TenantTimers = {
  readonly [Name in keyof Kron & ((typeof timerMethods)[number] | OtherMethod)]: Kron[Name];
};

const metricsCode = lazily(() => import("./api/metrics.ts"));

/** Read when Kron is loaded, so that child processes do not count as the app itself. */
const supervision = joinSupervision();

/**
 * Starts a runtime as `start()` does, but lets no run begin before `ready` of the result is called. In between `kron runtime start` brings
 * its timers in line with the configuration. `drainMs` gives the time for runs when a command asks for a shutdown.
 */
export let startPaused: (kron: Kron, drainMs: () => number) => Promise<Pick<Runtime, "ready" | "ask">>;

/** What the dashboard needs of a runtime: its operations, and where its timers are. */
type Watched = Pick<Runtime, "ask"> & { readonly source: string | undefined; readonly logger: Logger };

/** The key of the method that gives `Watched`. It also fits a runtime of another copy of this package, as Next.js loads one. */
const watchKey = Symbol.for("kron.watch");

/** What the dashboard needs of `kron`. Throws `KRON_OPTION_INVALID` if that is no runtime. */
export function watch(kron: Kron): Watched {
  const method: unknown = Object(kron)[watchKey];
  if (typeof method !== "function") throw optionError("kron", `Expected a Kron, got ${describe(kron)}`);
  return method.call(kron);
}

/**
 * A runtime: timers over one data directory, in this process. It's an `EventEmitter` for
 * [`KronEvents`](docs/reference/api.md#kronevents). The constructor validates its options and opens no files. See the
 * [lifecycle](docs/api.md#lifecycle) for how calls behave before `start()` and after `shutdown()`.
 */
export class Kron extends EventEmitter<KronEvents> implements AsyncDisposable {
  static {
    withCallerStacks(Kron.prototype);
    Object.defineProperty(Kron.prototype, watchKey, {
      value(this: Kron): Watched {
        return {
          ask: (name, input) => this.#ask((runtime) => runtime.ask(name, input)),
          source: this.#settings.store === undefined ? this.#dataDir : "PostgreSQL",
          logger: this.#settings.logger,
        };
      },
    });
    startPaused = async (kron, drainMs) => {
      kron.#startsPaused = true;
      kron.#settings = ofConfiguration(kron.#settings);
      kron.#drainMs = drainMs;
      await kron.start();
      return {
        ready: () => kron.#open().ready(),
        ask: (name, input) => kron.#ask((runtime) => runtime.ask(name, input)),
      };
    };
  }

  #settings: KronSettings;
  readonly #recurrences = new Recurrences(systemZones());
  /** See `EngineOptions.declaredIds`. */
  readonly #declaredIds = new Set<string>();
  readonly #beforeStart = new BeforeStart(async () => {
    const { FilesCopy } = await import("./runtime/files-engine.ts");
    return new FilesCopy(readStart({}, this.#settings.dataDir, supervision).dataDir, this.#settings, this.#recurrences);
  });
  readonly #events = new EventHub({
    has: (name, isUsual) => this.listenerCount(name) > 0 || (name === "run" && isUsual === false),
    emit: (name, event) => this.#emit(name, event),
  });
  readonly #tasks: Tasks;
  readonly #outbox: Outbox | undefined;
  readonly #failures: FailureLog;
  readonly #notes: ScheduleNotes;
  #phase: "new" | "starting" | "open" | "draining" | "closing" | "stopped" = "new";
  #runtime: Runtime | undefined;
  #dataDir: string | undefined;
  /** Whether another process holds the directory. This one then waits, and takes over when that process has ended. */
  #mayTakeOver = false;
  /** Whether runs begin later than the start: see `startPaused`. All timers of such a runtime are declared by its configuration. */
  #startsPaused = false;
  #drainMs = (): number => defaultDrainMs;
  #notesListeners = false;
  #stopMetrics: (() => void) | undefined;
  #closing: Promise<void> | undefined;
  readonly #calls = new OpenCalls();
  /** After a signal, whether the application still has to close its web servers. Its own call of `shutdown` ends this. */
  #isLeftToApplication: (() => boolean) | undefined;
  /** Aborted when a shutdown ends the current start. */
  #givenUp = new AbortController();
  /** The code that called `start`, by which a hot reload is recognised. */
  #startedAt: CodePlace | undefined;
  /** The current start. Calls wait for it, so that callers need not await `start()` first. */
  #starting: Promise<void> | undefined;
  /** The latest `start()`. If a shutdown ends it, it also waits for that. */
  #started: Promise<void> | undefined;

  constructor(options: KronOptions = {}) {
    super();
    EventEmitter.prototype.on.call(this, "newListener", checkEventName);
    try {
      this.#settings = checkKronOptions(options);
    } catch (error) {
      throw withStackOfCall(error, Kron);
    }
    this.#tasks = new Tasks(this.#settings, this.#recurrences);
    this.#outbox = this.#openOutbox();
    this.#failures = new FailureLog(this.#settings.logger);
    this.#notes = new ScheduleNotes(this.#settings);
  }

  /**
   * Creates a timer or changes it, and attaches `callback`. An equal definition changes nothing. Instead of the third
   * argument, `options` can have the callback as `fn`, or one of `module`, `command`, `http` and `task`. Resolves when
   * the timer is durable. Rejects with a `KronError` that names a wrong option.
   *
   * A call before `start()` declares the timer: an equal one-shot keeps its time, and is not repeated. A call after
   * `start()` is a request and always counts: `after` begins again. The first call of a process with a callback also
   * declares, within a minute of `start()` or while the one-shot waits for it. An `at` runs once for each instant and
   * payload. Rejects with `KRON_ID_TAKEN` if a request has the id of another task. See [declarations and
   * requests](docs/guide/tasks.md#declarations-and-requests).
   *
   * @throws `KRON_ID_INVALID`, `KRON_OPTION_INVALID`, `KRON_DURATION_INVALID`, `KRON_CRON_INVALID`,
   * `KRON_ZONE_INVALID`, `KRON_PAYLOAD_INVALID`, `KRON_TIMERS_FULL`
   */
  schedule<Payload = unknown>(
    id: string,
    options: ScheduleOptions<Payload>,
    callback: Callback<Payload>,
  ): Promise<ScheduleResult>;
  schedule<Payload = unknown>(
    id: string,
    options: ScheduleOptions<Payload> & WorkChoice<Payload>,
  ): Promise<ScheduleResult>;
  schedule(id: string, options: object, callback?: Callback): Promise<ScheduleResult> {
    return this.#scheduleOf(null, id, options, callback);
  }

  #scheduleOf(tenant: Tenant, id: string, options: object, callback?: Callback): Promise<ScheduleResult> {
    try {
      const given = takeCallback(options, callback, this.#settings.middleware);
      const completed = withZone(given.options, this.#settings.timezone);
      this.#notes.noteZone(id, completed);
      const isDeclared = this.#phase === "new" || this.#startsPaused;
      const { clock } = this.#settings;
      const read = readRegistration(id, completed, this.#recurrences, clock.nowMs(), isDeclared, clock.monotonicMs());
      const registration = withActiveTrace(ofTenant(tenant, read));
      const checked = checkCallback(registration, given.callback);
      const checking = this.#tasks.check(registration);
      return checking === undefined
        ? this.#schedule(registration, checked)
        : checking.then(() => this.#schedule(registration, checked));
    } catch (error) {
      return Promise.reject(error);
    }
  }

  #schedule(registration: Registration, callback: Callback | undefined): Promise<ScheduleResult> {
    const { id } = registration;
    if (this.#phase === "stopped") throw stopped();
    if (registration.isDeclared === true && isLikeEnqueuedJob(registration.definition)) this.#declaredIds.add(id);
    if (callback === undefined) this.#notes.noteTarget(registration);
    else if (this.#phase === "open") this.#notes.noteCallback(registration);
    // An engine in this process needs no count of open calls: it makes all requested changes before it closes.
    if (this.#starting === undefined && this.#runtime instanceof EmbeddedRuntime)
      return this.#runtime.schedule(registration, callback);
    if (this.#phase !== "new") return this.#ask((runtime) => runtime.schedule(registration, callback));
    this.#beforeStart.schedule(registration, callback);
    return Promise.resolve({ timerId: id, action: "queued" });
  }

  /**
   * Gives a function a name. The function executes all timers and jobs with `task: name`, also those that an earlier
   * process made. Call it at each start. With a schema as `payload`, payloads are checked, and have its types. `retry`,
   * `maxAttempts`, `timeout` and `grace` become the defaults for the task's timers and jobs, including existing ones.
   * See [Jobs](docs/guide/tasks.md).
   */
  task<Schema extends StandardSchema, Result = unknown>(
    name: string,
    options: Omit<TaskOptions, "payload"> & { readonly payload: Schema },
    callback: Callback<SchemaOutput<Schema>, Result>,
  ): Task<SchemaInput<Schema>, Awaited<Result>>;
  task<Payload = unknown, Result = unknown>(
    name: string,
    options: TaskOptions,
    callback: Callback<Payload, Result>,
  ): Task<Payload, Awaited<Result>>;
  task<Payload = unknown, Result = unknown>(
    name: string,
    callback: Callback<Payload, Result>,
  ): Task<Payload, Awaited<Result>>;
  task(name: string, ...given: readonly unknown[]): Task {
    const task = this.#tasks.add(name, given, this.#runtime);
    return withCallerStacks<Task>({
      name: task,
      enqueue: (payload, options) => this.enqueue(task, payload, options),
      schedule: (id, options) => this.schedule(id, { ...options, task }),
      finished: (id, options) => this.finished(id, options),
      within: (transaction) => {
        const within = this.within(transaction);
        return withCallerStacks<ReturnType<Task["within"]>>({
          enqueue: (payload, options) => within.enqueue(task, payload, options),
          schedule: (id, options) => within.schedule(id, { ...options, task }),
        });
      },
    });
  }

  /**
   * Executes a task once, as soon as a process that has it is free. Resolves when the job is durable. With an array,
   * Kron makes all jobs or none. An array can hold up to 1,000 jobs.
   *
   * @throws The same errors as `schedule`.
   */
  enqueue<Payload = unknown, Result = unknown>(
    task: string,
    payload?: Payload & PlainData<Payload>,
    options?: JobOptions,
  ): Promise<EnqueuedJob<Result>>;
  enqueue(jobs: readonly Job[]): Promise<readonly EnqueuedJob[]>;
  enqueue(first: string | readonly Job[], ...more: unknown[]): Promise<Enqueued> {
    return this.#enqueueOf(null, first, more);
  }

  /** Does what `#ask` does, but is not async: thousands of calls may wait, and each garbage collection would copy their frames. */
  #enqueueOf(tenant: Tenant, first: string | readonly Job[], more: readonly unknown[]): Promise<Enqueued> {
    try {
      const jobs = this.#tasks.readJobs(first, more).map((job) => withActiveTrace(ofTenant(tenant, job)));
      const areIdsNew = hasNoIds(first, more[1]);
      const make = (): Promise<Enqueued> => {
        const making = this.#open().enqueue(jobs, areIdsNew);
        this.#calls.begin();
        return making.then<Enqueued, never>(
          typeof first === "string" ? this.#endOfJob : this.#endOfJobs,
          this.#endOfNone,
        );
      };
      const ready = this.#tasks.checkAll(jobs)?.then(() => this.#starting) ?? this.#starting;
      return ready === undefined ? make() : ready.then(make);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  // These end a call of `#enqueueOf`. They are fields, so that a call needs no closures for them.
  readonly #endOfJob = (results: readonly ScheduleResult[]) => this.#endOfJobs(results)[0] as EnqueuedJob;
  readonly #endOfJobs = (results: readonly ScheduleResult[]): readonly EnqueuedJob[] => {
    this.#calls.end();
    return enqueued(results, (id, options) => this.finished(id, options));
  };
  readonly #endOfNone = (error: unknown): never => {
    this.#calls.end();
    throw error;
  };

  /**
   * The timers of a tenant, such as a customer of the application. Each tenant has names of its own. Throws
   * `KRON_ID_INVALID`.
   */
  tenant(name: string): TenantTimers {
    const tenant = parseTimerId(name);
    // In the log an id consists of the tenant and the name. No timer has the empty id.
    const idOf = (id: unknown): string => lookupId(tenant, readId(id)) ?? "";
    const ofTimer = timerMethods.map((method) => [
      method,
      async (id: unknown, ...more: unknown[]) => named(await Reflect.apply(this[method], this, [idOf(id), ...more])),
    ]);
    const others: Record<OtherMethod, unknown> = {
      schedule: async (id: string, options: object, callback?: Callback) =>
        withName(await this.#scheduleOf(tenant, id, options, callback)),
      enqueue: async (first: string, ...more: unknown[]) => named(await this.#enqueueOf(tenant, first, more)),
      within: (transaction: Transaction) => this.#withinOf(tenant, transaction),
      list: (filter: TimersFilter = {}) => this.#listOf(tenant, filter),
      search: (query: string | SearchQuery = {}) => this.#searchOf(tenant, query),
      runs: (filter: RunsFilter = {}) => this.#runsOf(tenant, filter),
      changeSelection: (...asked: [unknown, unknown, unknown]) => this.#changeSelectionOf(tenant, ...asked),
      run: (runId: string) => this.#runOf(tenant, runId),
      pauseAll: (options: PauseAllOptions = {}) => this.#changePause("all.pause", tenant, options),
      resumeAll: (options: ResumeAllOptions = {}) => this.#changePause("all.resume", tenant, options),
      pauses: () => this.#read("pause.list", { tenant }),
      cancelRun: (runId: string) => this.#changeRun("run.cancel", tenant, runId),
      retryRun: (runId: string) => this.#changeRun("run.retry", tenant, runId),
    };
    return withCallerStacks({ ...Object.fromEntries(ofTimer), ...others }) as TenantTimers;
  }

  /**
   * Makes jobs and timers in a database transaction of yours: they exist once it has committed, and never if it is rolled back. Needs the
   * option `outbox` or `store`. Throws `KRON_OPTION_INVALID`.
   */
  within(transaction: Transaction): WithinTransaction {
    return this.#withinOf(null, transaction);
  }

  #withinOf(tenant: Tenant, transaction: Transaction): WithinTransaction {
    if (this.#outbox !== undefined) return withCallerStacks(this.#outbox.within(transaction, tenant));
    const hint = "Write new Kron({ outbox: process.env.DATABASE_URL }), with the database of the transaction";
    throw optionError("outbox", "Expected the option outbox or store for within(), got neither", hint);
  }

  #openOutbox(): Outbox | undefined {
    const { outbox, store } = this.#settings;
    if (outbox === undefined) return undefined;
    return new Outbox({
      outbox,
      settings: this.#settings,
      tasks: this.#tasks,
      recurrences: this.#recurrences,
      ask: (question) => this.#ask(question),
      finished: (id, options) => this.finished(id, options),
      starting: () => this.#starting,
      isResponsible: () => store === undefined || this.#runtime?.hasEngine === true,
    });
  }

  /**
   * Changes only the given `options` of a timer; null removes one. The timer keeps its callback, and without a new
   * schedule also its due time. Rejects with `KRON_TIMER_NOT_FOUND`, or with `KRON_TIMER_STATE` if the timer has ended
   * and gets no new schedule. Secrets are preserved.
   *
   * @throws The same errors as `schedule` and `cancel`.
   */
  async update<Payload = unknown>(id: string, options: TimerChanges<Payload>): Promise<TimerView> {
    const input = { id: readId(id), options: plainOptions(options), timezone: this.#settings.timezone };
    const mayBeRefused = this.#tasks.haveSchemas && (options.task !== undefined || options.payload !== undefined);
    if (mayBeRefused) await this.#checkPayload(id, input.options);
    await this.#makeChange((runtime) => runtime.ask("timer.update", input), { kind: "one", id: input.id });
    return ((await this.#read("timer.get", { id })) as TimerRow).timer;
  }

  /** Checks the payload that a timer would have with `options`, by the schema of its task. */
  async #checkPayload(id: string, options: RawOptions): Promise<void> {
    const row = await this.#read("timer.get", { id: readId(id), orNull: true });
    if (row === null) return;
    const { task = row.timer.options.task, payload = row.timer.payload } = options;
    if (typeof task !== "string") return;
    await this.#tasks.check({ definition: { ...row.definition, target: { kind: "task", task } }, payload });
  }

  /**
   * Ends a timer permanently, and cancels its waiting runs. A running one can finish, unless `abort` is true.
   *
   * @throws `KRON_TIMER_NOT_FOUND`, `KRON_TIMER_STATE`
   */
  async cancel(id: string, options: { readonly abort?: boolean | undefined } = {}): Promise<ChangeResult> {
    return this.#change("timer.cancel", id, options);
  }

  /**
   * Pauses a timer until `resume`. Its current run continues.
   *
   * @throws `KRON_TIMER_NOT_FOUND`, `KRON_TIMER_STATE`
   */
  async pause(id: string): Promise<ChangeResult> {
    return this.#change("timer.pause", id);
  }

  /**
   * Resumes a paused timer. Occurrences that were due in between do not run, and are recorded as missed; with `catchUp`
   * the misfire policy decides about them. A one-shot whose time has passed runs now.
   *
   * @throws `KRON_TIMER_NOT_FOUND`, `KRON_TIMER_STATE`
   */
  async resume(id: string, options: { readonly catchUp?: boolean | undefined } = {}): Promise<ChangeResult> {
    return this.#change("timer.resume", id, options);
  }

  /**
   * Pauses everything: when this resolves, no attempt begins in any process, also after a restart. Running attempts
   * continue. New jobs and triggered runs wait. Another call replaces the end of the pause. The result says what will
   * happen to the due times that pass. Called on `tenant(name)`, it pauses only that tenant. See [Pausing
   * everything](docs/operations.md#pausing-everything).
   */
  async pauseAll(options: PauseAllOptions = {}): Promise<PauseResult> {
    return this.#changePause("all.pause", undefined, options);
  }

  /** Ends the pause of everything. The misfire policies decide about the due times that have passed. Timers that were paused on their own stay paused. */
  async resumeAll(options: ResumeAllOptions = {}): Promise<PauseResult> {
    return this.#changePause("all.resume", undefined, options);
  }

  async #changePause(name: "all.pause" | "all.resume", tenant: string | undefined, options: PauseAllOptions) {
    const input = { ...readPauseCall(name, options), tenant };
    return this.#makeChange((runtime) => runtime.ask(name, input), { kind: "many" });
  }

  /** The pauses of everything and of tenants that are in effect. */
  async pauses(): Promise<readonly Pause[]> {
    return this.#read("pause.list", {});
  }

  /**
   * Runs a timer now, in addition to its schedule. Resolves when the run is durable, not when it has ended. `by` says
   * who asks. It's recorded as the run's `startedBy`.
   *
   * @throws `KRON_TIMER_NOT_FOUND`, `KRON_TIMER_STATE`, `KRON_QUEUE_FULL`, `KRON_PAYLOAD_INVALID`
   */
  async trigger<Payload = unknown, Result = unknown>(
    id: string,
    options: { readonly payload?: (Payload & PlainData<Payload>) | undefined; readonly by?: string | undefined } = {},
  ): Promise<TriggeredRun<Result>> {
    // Read now: during a start the call waits, and the caller may change the object meanwhile.
    const { payload, by } = readTrigger(options);
    if (payload !== undefined && this.#tasks.haveSchemas) await this.#checkPayload(id, { payload });
    const run = await this.#ask((runtime) =>
      runtime.ask("timer.trigger", withActiveTrace({ id: readId(id), payload, by })),
    );
    return triggered(run, (...asked) => this.finished(...asked)) as TriggeredRun<Result>;
  }

  /**
   * Resolves when a run has ended, with any outcome and in any process; at once if it has already ended. `id` is that
   * of the run, or of a timer: then it is the run that is due or running, else the latest.
   *
   * @throws `KRON_RUN_NOT_FOUND` if the run has been pruned from the history, or the signal's reason if `signal` is
   * aborted.
   */
  async finished<Result = unknown>(id: string, options: FinishedOptions = {}): Promise<RunResult<Result>> {
    // A shutdown does not wait for this call, as the run may begin only after the next start.
    const end = await this.#ask((runtime) => runtime.finished(readId(id), readFinished(options)), null);
    return end as RunResult<Result>;
  }

  /**
   * Cancels one run. A run that waits, or is between two attempts, is `cancelled` when this resolves. A running attempt
   * is asked to stop (`stopping`), and its end is recorded when it has stopped. Rejects with `KRON_RUN_NOT_FOUND` for a
   * run that is unknown or has ended.
   */
  async cancelRun(runId: string): Promise<RunCancelResult> {
    return this.#changeRun("run.cancel", undefined, runId);
  }

  /**
   * Repeats a failed run of a timer. If the run waits for its next attempt, the attempt starts now. If the last run
   * died, Kron makes a new one with the same payload. Rejects with `KRON_TIMER_STATE` when no run has failed.
   *
   * @throws `KRON_TIMER_NOT_FOUND`, `KRON_TIMER_STATE`
   */
  async retry(id: string): Promise<RetryResult> {
    return this.#ask((runtime) => runtime.ask("timer.retry", { id: readId(id) }));
  }

  /**
   * Pauses, resumes, cancels, triggers or retries up to 10,000 timers as one change: a crash leaves all of them changed, or none. The result
   * names timers to which the action does not apply. Rejects with `KRON_TIMER_NOT_FOUND` for one of `ids`, and changes nothing then.
   */
  async changeSelection(
    action: SelectionAction,
    selection: Selection,
    options: SelectionOptions = {},
  ): Promise<SelectionResult> {
    return this.#changeSelectionOf(null, action, selection, options);
  }

  async #changeSelectionOf(tenant: Tenant, action: unknown, selection: unknown, options: unknown = {}) {
    const input = { ...readSelection(action, selection, options), tenant: tenant ?? "" };
    // As for one timer, a run can only be made after the start.
    if (this.#phase === "new" && action !== "trigger" && action !== "retry")
      return this.#beforeStart.changeSelection(input);
    return this.#ask((runtime) => runtime.ask("selection.change", input));
  }

  /**
   * Starts the next attempt of a run now. Rejects with `KRON_TIMER_STATE` if the run does not wait for one.
   *
   * @throws `KRON_RUN_NOT_FOUND`, `KRON_TIMER_STATE`
   */
  async retryRun(runId: string): Promise<RetryResult> {
    return this.#changeRun("run.retry", undefined, runId);
  }

  async #changeRun<Name extends "run.cancel" | "run.retry">(name: Name, tenant: string | undefined, runId: string) {
    const input = { runId: readRunId(runId), tenant } as InputOf<Name>;
    return withName(await this.#ask((runtime) => runtime.ask(name, input)));
  }

  /**
   * Runs that have not ended, oldest first. They are those of the timers in `list`.
   *
   * @throws `KRON_TIMER_NOT_FOUND`, `KRON_OPTION_INVALID`
   */
  async runs(filter: RunsFilter = {}): Promise<RunView[]> {
    return this.#runsOf(null, filter);
  }

  async #runsOf(tenant: Tenant, filter: RunsFilter): Promise<RunView[]> {
    const { timerId, state } = readFilter("run.list", filter);
    const id = timerId && (lookupId(tenant, timerId) ?? "");
    return this.#read("run.list", { timerId: id, state, tenant: tenant ?? "" });
  }

  /** A run that has not ended, or undefined. */
  async run(runId: string): Promise<RunView | undefined> {
    return this.#runOf(undefined, runId);
  }

  async #runOf(tenant: string | undefined, runId: string): Promise<RunView | undefined> {
    return (await this.#read("run.status", { runId: readRunId(runId), tenant })) ?? undefined;
  }

  /** A timer, or undefined if there is none with this id. */
  async status(id: string): Promise<TimerView | undefined> {
    const read = () => this.#read("timer.get", { id: readId(id), orNull: true });
    const found = await read();
    if (found !== null || this.#outbox === undefined) return found?.timer;
    // The timer may be in the outbox, as in #ask.
    const failure = await this.#outbox.takeOver();
    const row = await read();
    if (row === null && isKronError(failure)) throw failure;
    return row?.timer;
  }

  /** The timers without a tenant, sorted by id. */
  async list(filter: TimersFilter = {}): Promise<TimerView[]> {
    return this.#listOf(null, filter);
  }

  async #listOf(tenant: Tenant, filter: TimersFilter): Promise<TimerView[]> {
    const rows = await this.#read("timer.list", { ...readFilter("timer.list", filter), tenant: tenant ?? "" });
    return rows.map(({ timer }) => timer);
  }

  /**
   * Finds runs and jobs of the timers without a tenant: those that have not ended, then the finished ones, newest first. A string is read as
   * the words of `kron search`: `"dead mail since:yesterday"`. Rejects with `KRON_OPTION_INVALID`.
   */
  async search(query: string | SearchQuery = {}): Promise<SearchPage> {
    return this.#searchOf(null, query);
  }

  async #searchOf(tenant: Tenant, query: string | SearchQuery): Promise<SearchPage> {
    const input = { ...readSearchQuery(query, this.#settings.timezone), tenant: tenant ?? "" };
    return fillPage((part) => this.#read("search", part), input);
  }

  /** Finished occurrences of a timer, newest first. Rejects with `KRON_TIMER_NOT_FOUND`. */
  async history(id: string, query: HistoryQuery = {}): Promise<HistoryEntry[]> {
    return this.#read("timer.history", readHistoryQuery(readId(id), query));
  }

  /**
   * Writes a checkpoint now, so that the next start reads less of the journal. Kron also writes checkpoints by itself,
   * see the option `checkpoint`. Rejects with the error that prevented it.
   */
  async checkpoint(): Promise<void> {
    await this.#ask((runtime) => runtime.checkpoint());
  }

  /** The next `count` (default 10, at most 10,000) due times. Rejects with `KRON_TIMER_NOT_FOUND`. */
  async nextRuns(id: string, count = 10): Promise<ReturnType<ToDate>[]> {
    return (await this.#read("timer.next", { id: readId(id), count })).map(toDate);
  }

  /** The state of the runtime. */
  get state(): RuntimeView["state"] {
    if (this.#runtime?.isFailed === true) return "failed";
    switch (this.#phase) {
      case "open":
        return "running";
      case "closing":
        return "draining";
      default:
        return this.#phase;
    }
  }

  /**
   * Figures of the runtime, such as the number of timers and running attempts. Works in every state. Rejects with
   * `KRON_UNREACHABLE` while the process of the runtime cannot be reached.
   */
  async runtime(): Promise<RuntimeView> {
    const { concurrency } = this.#settings;
    const none = { timers: this.#beforeStart.timerCount, running: 0, concurrency, waiting: 0, due: 0, abandoned: 0 };
    const figures = (await this.#runtime?.figures()) ?? { ...none, isWritable: false };
    return { state: this.state, dataDir: this.#dataDir, ...figures };
  }

  /**
   * The metrics of all timers and tasks, as text for Prometheus. Counters of events begin with the first call. `maxTimers` (default 1,000)
   * limits how many recurring timers have series of their own.
   */
  async metrics(options: { readonly maxTimers?: number | undefined } = {}): Promise<string> {
    const input = readInput(
      "runtime.metrics",
      readOptions(options, "the options of metrics()", "", new Set(["maxTimers"])),
    );
    const { metricsText, roleMetrics } = await metricsCode();
    const metrics = await this.#ask((runtime) => runtime.ask("runtime.metrics", input));
    const isWritable = metrics.every(
      ({ name, samples }) => name !== "kron_journal_writable" || samples[0]?.value === 1,
    );
    return metricsText([...roleMetrics(this.state === "running" && isWritable, this.#open().hasEngine), ...metrics]);
  }

  async #serveMetrics(address: NetworkAddress): Promise<void> {
    const { serveMetrics } = await import("./runtime/metrics-address.ts");
    this.#stopMetrics = await serveMetrics(address, (options) => this.metrics(options), this.#settings.logger);
    // The counters begin before the first run.
    await this.#open().ask("runtime.metrics", { maxTimers: 0 });
  }

  /**
   * Opens the data directory and starts to run timers. With `StartOptions.attach` it joins the process that holds the
   * directory instead. Resolves when all timers that were scheduled before are durable. After it rejected, you can call
   * it again. While it is starting or running, another call changes nothing, so modules that share a runtime may each
   * start it.
   *
   * @throws `KRON_ALREADY_STARTED`, `KRON_DIR_LOCKED`, `KRON_DIR_UNUSABLE`, `KRON_DISK_FULL`, `KRON_JOURNAL_CORRUPT`,
   * `KRON_SNAPSHOT_CORRUPT`, `KRON_UNREACHABLE`
   */
  async start(options: StartOptions = {}): Promise<void> {
    if (this.#phase !== "starting" && this.#phase !== "open") this.#started = this.#startOnce(options);
    return this.#started;
  }

  async #startOnce(options: StartOptions): Promise<void> {
    if (this.#phase !== "new") {
      throw new KronError("KRON_ALREADY_STARTED", `This runtime cannot be started again: it is ${this.state}`, {
        hint: "Create another one with new Kron()",
      });
    }
    const how = readStart(options, this.#settings.dataDir, supervision);
    this.#startedAt = callingPlace(this.start);
    this.#givenUp = new AbortController();
    this.#phase = "starting";
    this.#starting = this.#start(how);
    const onSignal = (isLeftToOthers: () => boolean): void => {
      this.#isLeftToApplication = isLeftToOthers;
    };
    const ended = how.signals ? endBySignals(this, this.#starting, this.#settings.logger, onSignal) : undefined;
    try {
      await this.#starting;
    } finally {
      this.#starting = undefined;
      this.#beforeStart.endStart(this.#runtime !== undefined);
      // The application should not continue, or report an error, when a signal ends the process.
      await ended?.();
      // An error before the end of the shutdown could end the process too early.
      if (this.#isStopped) await this.shutdown().catch(() => undefined);
    }
    if (this.#isStopped) throw stoppedEarly();
  }

  /** Whether there was a shutdown since the start began. */
  get #isStopped(): boolean {
    return this.#closing !== undefined || this.#givenUp.signal.aborted;
  }

  async #start(how: StartSettings, repeatsLeft = startRepeatsMax): Promise<void> {
    let hasJoined = false;
    try {
      this.#dataDir = how.dataDir;
      if (this.#settings.store !== undefined) this.#runtime = await this.#share(this.#settings.store);
      else this.#runtime = how.attaches ? await this.#join(how.dataDir) : await this.#embed(how.dataDir);
      this.#phase = "open";
      hasJoined = how.attaches && this.#mayTakeOver;
      this.#tasks.giveTo(this.#runtime);
      if (this.#outbox !== undefined) await this.#outbox.open();
      if (this.#settings.metrics !== undefined) await this.#serveMetrics(this.#settings.metrics);
      await this.#beforeStart.carryOut(this.#runtime);
      if (!this.#startsPaused && !this.#isStopped) await this.#runtime.ready();
      if (!this.#isStopped) this.#outbox?.begin();
    } catch (error) {
      // The changes that got no answer are made again.
      const isRepeated = isKronError(error, "KRON_OUTCOME_UNKNOWN") && repeatsLeft > 0;
      // It is loaded first, as a shutdown has no effect in the phase "new".
      const joining = hasJoined || isRepeated ? await import("./runtime/join-or-hold.ts") : undefined;
      // A shutdown closes what was opened.
      if (this.#closing === undefined) await this.#abandonStart();
      // With another error, an application might start again.
      if (this.#isStopped) throw stoppedEarly(error);
      if (isKronError(error, "KRON_DIR_LOCKED")) this.#mayTakeOver = true;
      if (joining === undefined || !(isRepeated || joining.isAway(error))) throw error;
      // The other process has ended meanwhile, as in a deployment. This one joins its successor, or takes its place.
      this.#phase = "starting";
      await joining.pauseBeforeJoining(this.#givenUp.signal);
      await this.#start(how, isRepeated ? repeatsLeft - 1 : repeatsLeft);
    }
  }

  /**
   * Starts no more runs. Waits for running ones, and for the requests that HTTP servers of this process are answering. All
   * calls work meanwhile. After `drain` it aborts the signals of runs, and after the grace it abandons them. Always
   * closes the directory. Rejects with `KRON_SHUTDOWN_TIMEOUT` when it had to abandon runs; the next start runs them
   * again. A callback or a request must not wait for it, as it waits for them.
   */
  async shutdown(options: ShutdownOptions = {}): Promise<void> {
    const drainMs = readShutdown(options);
    this.#isLeftToApplication = undefined;
    // When the start fails, there is nothing to close.
    if (this.#phase === "starting") {
      this.#givenUp.abort();
      await this.#starting?.catch(() => undefined);
    }
    if (this.#phase === "open") {
      this.#phase = "draining";
      this.#closing = this.#close(drainMs);
    }
    await this.#closing;
  }

  /** Calls `shutdown()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.shutdown();
  }

  async #embed(dataDir: string, successor?: Successor, onReplay?: OnReplay): Promise<EmbeddedRuntime> {
    // `kron runtime start` is a service itself.
    if (!this.#startsPaused) refuseIfReserved(dataDir);
    return openInPlace(dataDir, { place: this.#startedAt, runtime: this }, () =>
      EmbeddedRuntime.open(dataDir, { ...this.#parts(), successor, onReplay }),
    );
  }

  #parts(): EmbeddedRuntimeParts {
    return {
      settings: this.#settings,
      recurrences: this.#recurrences,
      declaredIds: this.#declaredIds,
      events: this.#events,
      phase: () => this.state,
      drainMs: () => this.#drainMs(),
      shutdown: (ms: number) => this.#shutdownFromOutside(ms),
    };
  }

  async #share(store: StoreSettings): Promise<Runtime> {
    if (supervision !== undefined) {
      const message = "The option store cannot be used under kron supervise, which keeps timers in files";
      throw optionError("store", message, "Leave out store, or keep the application alive with systemd or the like");
    }
    const { StoreRuntime } = await import("./runtime/store-runtime.ts");
    const runtime = await StoreRuntime.open(store, this.#parts(), this.#givenUp.signal);
    this.#dataDir = runtime.directory;
    this.#noteListeners();
    return runtime;
  }

  async #join(dataDir: string): Promise<Runtime> {
    if (!this.#mayTakeOver) return this.#attach(dataDir);
    const { joinOrHold } = await import("./runtime/join-or-hold.ts");
    const ways = { join: () => this.#attach(dataDir), hold: () => this.#embed(dataDir) };
    return joinOrHold(ways, this.#givenUp.signal);
  }

  async #attach(dataDir: string): Promise<Runtime> {
    const [{ Attached }, { AttachedEvents }] = await Promise.all([
      import("./runtime/attached.ts"),
      import("./runtime/attached-events.ts"),
    ]);
    const remoteEvents = AttachedEvents.withLog(this.#events, this.#settings.logger, { dataDir });
    const runtime = await Attached.open(dataDir, {
      settings: this.#settings,
      events: this.#events,
      remoteEvents,
      supervision,
      takeOver: this.#mayTakeOver
        ? async (successor) => this.#takeOver(await this.#embed(dataDir, successor, remoteEvents.onReplay), successor)
        : undefined,
    });
    this.#noteListeners();
    return runtime;
  }

  #noteListeners(): void {
    if (this.#notesListeners) return;
    this.#notesListeners = true;
    const note = (): void => queueMicrotask(() => this.#runtime?.noteListeners());
    for (const name of ["newListener", "removeListener"]) EventEmitter.prototype.on.call(this, name, note);
  }

  async #takeOver(runtime: EmbeddedRuntime, successor: Successor): Promise<Runtime> {
    if (this.#phase !== "open" && this.#phase !== "draining") {
      // This process shuts down, and has opened the directory only to record its last ends.
      await runtime.leave();
      return runtime;
    }
    await runtime.register(successor.callbacks);
    this.#tasks.giveTo(runtime);
    this.#runtime = runtime;
    this.#settings.logger.warn(
      { dataDir: this.#dataDir },
      "The process that ran the timers has ended, so this one runs them now",
    );
    // The shutdown already waits for the runs, which began before this runtime.
    if (this.#phase === "open") await runtime.ready();
    else void runtime.drain();
    return runtime;
  }

  #shutdownFromOutside(drainMs: number): void {
    if (this.#phase !== "open") return;
    const { clock, logger } = this.#settings;
    this.#events.emit("shutdown", { atMs: clock.nowMs(), drainMs });
    this.shutdown({ drain: drainMs }).catch((error: unknown) => {
      logger.warn({ err: error }, "The requested shutdown failed");
    });
  }

  /** Scheduled timers stay queued for a later start. */
  async #abandonStart(): Promise<void> {
    this.#phase = "starting";
    this.#stopMetrics?.();
    try {
      if (this.#outbox !== undefined) await this.#outbox.end();
      await this.#runtime?.closeNow();
    } catch (error) {
      this.#settings.logger.error({ err: error }, "The runtime could not be closed properly");
    }
    this.#runtime = undefined;
    this.#phase = "new";
  }

  async #close(drainMs: number): Promise<void> {
    try {
      const leftMs = await drain(this.#open(), drainMs, {
        ...this.#settings,
        calls: this.#calls,
        awaitsServers: () => this.#isLeftToApplication?.() === true,
      });
      await this.#outbox?.end();
      this.#phase = "closing";
      // This process may have taken over meanwhile.
      await this.#open().close(leftMs);
    } finally {
      this.#stopMetrics?.();
      this.#phase = "stopped";
    }
  }

  /** Makes a change of one timer, also before the start. */
  #change(name: TimerChange, id: string, options: object = {}): Promise<ChangeResult> {
    const input = readCall(name, readId(id), options);
    return this.#makeChange((runtime) => runtime.ask(name, input), { kind: "one", id: readId(id) });
  }

  #makeChange<Result>(make: (runtime: TimerCalls) => Promise<Result>, of: ChangeOf): Promise<Result> {
    return this.#phase === "new" ? this.#beforeStart.change(make, of) : this.#ask(make);
  }

  /** Makes a read, also before the start. */
  #read<Name extends ImplementedName>(name: Name, input: InputOf<Name>): Promise<AnswerOf<Name>> {
    const question = (runtime: TimerCalls) => runtime.ask(name, input);
    return this.#phase === "new" ? this.#beforeStart.ask(question) : this.#ask(question);
  }

  /** Makes a call to the runtime. During the start, the call waits for its end. A shutdown waits for `calls`. */
  async #ask<Answer>(
    question: (runtime: Runtime) => Promise<Answer>,
    calls: OpenCalls | null = this.#calls,
  ): Promise<Answer> {
    if (this.#starting !== undefined) await this.#starting;
    calls?.begin();
    try {
      return await question(this.#open());
    } catch (error) {
      if (this.#outbox === undefined || !isKronError(error, "KRON_TIMER_NOT_FOUND")) throw error;
      // The timer may be in the outbox, as its transaction has just committed.
      const failure = await this.#outbox.takeOver();
      return await question(this.#open()).catch((again: unknown) => {
        // It may still be there, as when the disk is full.
        throw isKronError(again, "KRON_TIMER_NOT_FOUND") && isKronError(failure) ? failure : again;
      });
    } finally {
      calls?.end();
    }
  }

  #open(): Runtime {
    if (this.#phase === "stopped") throw stopped();
    if (this.#runtime !== undefined) return this.#runtime;
    throw new KronError("KRON_NOT_STARTED", "The runtime has not been started", { hint: "await kron.start() first" });
  }

  /** Emits an event. Errors and failures without a listener are logged; other events are not. */
  #emit<Name extends keyof KronEvents>(name: Name, event: KronEvents[Name][0]): void {
    try {
      if (this.listenerCount(name) === 0) this.#failures.unheard(name, event);
      else outsideRequests(emitFrom, this, name, withTenant(event));
    } catch (error) {
      // An error of a listener must not reach the journal's callback, as the runtime depends on it.
      this.#settings.logger.error({ err: error, event: name }, "A listener threw");
    }
  }
}

type Enqueued = EnqueuedJob | readonly EnqueuedJob[];

/** The result of a call for a tenant, with the names of its timers. */
function named(result: unknown): unknown {
  if (Array.isArray(result)) return result.map(named);
  const { finished } = (result ?? {}) as Partial<EnqueuedJob>;
  return finished === undefined ? withName(result) : withFinished(withName(result as object), finished);
}

/** An event of a timer that belongs to a tenant, with both names. */
function withTenant(event: unknown): unknown {
  const { timerId } = event as { readonly timerId?: string };
  const { tenant, name } = splitScopedId(timerId ?? "");
  return tenant === null ? event : { ...(event as object), timerId: name, tenant };
}

/** Calls the original `emit` of the class, even if the application has replaced the method. */
function emitFrom(emitter: EventEmitter, name: string, event: unknown): void {
  EventEmitter.prototype.emit.call(emitter, name, event);
}
