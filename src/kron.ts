/**
 * The public API. `Kron` validates each call and passes it to `Lifecycle`, which routes it to the engine: in this process, or in another
 * one over a connection. Before the start, changes are queued in memory and reads use the files (`runtime/before-start.ts`).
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
} from "./api/contract/finished.ts";
import { type InputOf, type TimerChange, timerChanges } from "./api/contract/operations.ts";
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
} from "./api/contract/params.ts";
import type { PauseResult, RuntimeView } from "./api/contract/results.ts";
import { fillPage, readSearchQuery, type SearchQuery } from "./api/contract/search-query.ts";
import { checkKronOptions, type KronOptions, type KronSettings } from "./config/kron-options.ts";
import { takeCallback, type WorkChoice, withZone } from "./config/schedule-call.ts";
import { lookupId, ofTenant, parseTimerId, splitScopedId, type Tenant, withName } from "./core/model/ids.ts";
import type { SchemaInput, SchemaOutput, StandardSchema } from "./core/model/payload.ts";
import { hasNoIds, type Job, type JobOptions, type TaskOptions } from "./core/options/job-options.ts";
import { optionError, type RawOptions, readOptions } from "./core/options/option-parser.ts";
import type { PlainData, ScheduleOptions } from "./core/options/options.ts";
import type { Pause } from "./core/state/pauses.ts";
import type { HistoryEntry, RunView, SearchPage, TimerRow, TimerView } from "./core/views/views.ts";
import type { ChangeResult, ScheduleResult } from "./engine/commands/commands.ts";
import { type Registration, readRegistration } from "./engine/commands/registration.ts";
import type { RetryResult, RunCancelResult } from "./engine/commands/run-commands.ts";
import { EventHub } from "./engine/events/event-hub.ts";
import { checkEventName } from "./engine/events/event-types.ts";
import type { KronEvents } from "./engine/events/events.ts";
import { withActiveTrace } from "./engine/execution/tracing.ts";
import { Recurrences } from "./engine/scheduling/recurrences.ts";
import type { Logger, ToDate } from "./ports.ts";
import { describe } from "./primitives/describe.ts";
import { isKronError } from "./primitives/errors.ts";
import type { Callback } from "./runners/callback-context.ts";
import {
  checkCallback,
  readId,
  readShutdown,
  readTrigger,
  type ShutdownOptions,
  type StartOptions,
  stopped,
} from "./runtime/call-arguments.ts";
import { Lifecycle } from "./runtime/lifecycle.ts";
import { Outbox, type Transaction, type WithinTransaction } from "./runtime/modes/outbox.ts";
import type { Runtime } from "./runtime/runtime.ts";
import { type Task, Tasks } from "./runtime/tasks.ts";
import { FailureLog, ScheduleNotes } from "./runtime/warnings.ts";
import { outsideRequests } from "./system/async-context.ts";
import { withCallerStacks, withStackOfCall } from "./system/caller-stack.ts";
import { lazily } from "./system/process/package-files.ts";
import { toDate } from "./system/system.ts";
import { systemZones } from "./system/zone-source.ts";

export type { Callback, RunContext, RunLog } from "./runners/callback-context.ts";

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

const metricsCode = lazily(() => import("./api/telemetry/metrics.ts"));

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
 * [lifecycle](docs/guide/api.md#lifecycle) for how calls behave before `start()` and after `shutdown()`.
 */
export class Kron extends EventEmitter<KronEvents> implements AsyncDisposable {
  static {
    withCallerStacks(Kron.prototype);
    Object.defineProperty(Kron.prototype, watchKey, {
      value(this: Kron): Watched {
        return {
          ask: (name, input) => this.#lifecycle.call((runtime) => runtime.ask(name, input)),
          source: this.#settings.store === undefined ? this.#lifecycle.dataDir : "PostgreSQL",
          logger: this.#settings.logger,
        };
      },
    });
    startPaused = async (kron, drainMs) => {
      kron.#lifecycle.configureAsService(drainMs);
      await kron.start();
      return {
        ready: () => kron.#lifecycle.requireRuntime().ready(),
        ask: (name, input) => kron.#lifecycle.call((runtime) => runtime.ask(name, input)),
      };
    };
  }

  readonly #lifecycle: Lifecycle;
  readonly #recurrences = new Recurrences(systemZones());
  readonly #events = new EventHub({
    has: (name, isUsual) => this.listenerCount(name) > 0 || (name === "run" && isUsual === false),
    emit: (name, event) => this.#emit(name, event),
  });
  readonly #tasks: Tasks;
  readonly #outbox: Outbox | undefined;
  readonly #failures: FailureLog;
  readonly #notes: ScheduleNotes;

  constructor(options: KronOptions = {}) {
    super();
    EventEmitter.prototype.on.call(this, "newListener", checkEventName);
    let settings: KronSettings;
    try {
      settings = checkKronOptions(options);
    } catch (error) {
      throw withStackOfCall(error, Kron);
    }
    this.#tasks = new Tasks(settings, this.#recurrences);
    this.#outbox = this.#createOutbox(settings);
    this.#failures = new FailureLog(settings.logger);
    this.#notes = new ScheduleNotes(settings);
    this.#lifecycle = new Lifecycle(settings, {
      owner: this,
      recurrences: this.#recurrences,
      events: this.#events,
      tasks: this.#tasks,
      outbox: this.#outbox,
    });
  }

  get #settings(): KronSettings {
    return this.#lifecycle.settings;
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
   * requests](docs/guide/background-jobs.md#declarations-and-requests).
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
      const isDeclared = this.#lifecycle.isDeclaring;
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
    const { state } = this.#lifecycle;
    if (state === "stopped") throw stopped();
    if (callback === undefined) this.#notes.noteTarget(registration);
    else if (state === "open") this.#notes.noteCallback(registration);
    return this.#lifecycle.schedule(registration, callback);
  }

  /**
   * Gives a function a name. The function executes all timers and jobs with `task: name`, also those that an earlier
   * process made. Call it at each start. With a schema as `payload`, payloads are checked, and have its types. `retry`,
   * `maxAttempts`, `timeout` and `grace` become the defaults for the task's timers and jobs, including existing ones.
   * See [Jobs](docs/guide/background-jobs.md).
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
    const task = this.#tasks.add(name, given, this.#lifecycle.runtime);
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

  /** Does what `Lifecycle.call` does, but is not async: thousands of calls may wait, and each garbage collection would copy their frames. */
  #enqueueOf(tenant: Tenant, first: string | readonly Job[], more: readonly unknown[]): Promise<Enqueued> {
    try {
      const jobs = this.#tasks.readJobs(first, more).map((job) => withActiveTrace(ofTenant(tenant, job)));
      const areIdsNew = hasNoIds(first, more[1]);
      const make = (): Promise<Enqueued> => {
        const making = this.#lifecycle.requireRuntime().enqueue(jobs, areIdsNew);
        this.#lifecycle.calls.begin();
        return making.then<Enqueued, never>(
          typeof first === "string" ? this.#endOfJob : this.#endOfJobs,
          this.#endOfNone,
        );
      };
      const ready = this.#tasks.checkAll(jobs)?.then(() => this.#lifecycle.starting) ?? this.#lifecycle.starting;
      return ready === undefined ? make() : ready.then(make);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  // These end a call of `#enqueueOf`. They are fields, so that a call needs no closures for them.
  readonly #endOfJob = (results: readonly ScheduleResult[]) => this.#endOfJobs(results)[0] as EnqueuedJob;
  readonly #endOfJobs = (results: readonly ScheduleResult[]): readonly EnqueuedJob[] => {
    this.#lifecycle.calls.end();
    return enqueued(results, (id, options) => this.finished(id, options));
  };
  readonly #endOfNone = (error: unknown): never => {
    this.#lifecycle.calls.end();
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
      pauses: () => this.#lifecycle.read("pause.list", { tenant }),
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

  #createOutbox(settings: KronSettings): Outbox | undefined {
    const { outbox, store } = settings;
    if (outbox === undefined) return undefined;
    return new Outbox({
      outbox,
      settings,
      tasks: this.#tasks,
      recurrences: this.#recurrences,
      ask: (question) => this.#lifecycle.call(question),
      finished: (id, options) => this.finished(id, options),
      starting: () => this.#lifecycle.starting,
      isResponsible: () => store === undefined || this.#lifecycle.runtime?.hasEngine === true,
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
    await this.#lifecycle.change((runtime) => runtime.ask("timer.update", input), { kind: "one", id: input.id });
    return ((await this.#lifecycle.read("timer.get", { id })) as TimerRow).timer;
  }

  /** Checks the payload that a timer would have with `options`, by the schema of its task. */
  async #checkPayload(id: string, options: RawOptions): Promise<void> {
    const row = await this.#lifecycle.read("timer.get", { id: readId(id), orNull: true });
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
   * everything](docs/operations/production.md#pausing-everything).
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
    return this.#lifecycle.change((runtime) => runtime.ask(name, input), { kind: "many" });
  }

  /** The pauses of everything and of tenants that are in effect. */
  async pauses(): Promise<readonly Pause[]> {
    return this.#lifecycle.read("pause.list", {});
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
    const run = await this.#lifecycle.call((runtime) =>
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
    const end = await this.#lifecycle.call((runtime) => runtime.finished(readId(id), readFinished(options)), null);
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
    return this.#lifecycle.call((runtime) => runtime.ask("timer.retry", { id: readId(id) }));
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
    if (this.#lifecycle.state === "new" && action !== "trigger" && action !== "retry")
      return this.#lifecycle.beforeStart.changeSelection(input);
    return this.#lifecycle.call((runtime) => runtime.ask("selection.change", input));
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
    return withName(await this.#lifecycle.call((runtime) => runtime.ask(name, input)));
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
    return this.#lifecycle.read("run.list", { timerId: id, state, tenant: tenant ?? "" });
  }

  /** A run that has not ended, or undefined. */
  async run(runId: string): Promise<RunView | undefined> {
    return this.#runOf(undefined, runId);
  }

  async #runOf(tenant: string | undefined, runId: string): Promise<RunView | undefined> {
    return (await this.#lifecycle.read("run.status", { runId: readRunId(runId), tenant })) ?? undefined;
  }

  /** A timer, or undefined if there is none with this id. */
  async status(id: string): Promise<TimerView | undefined> {
    const read = () => this.#lifecycle.read("timer.get", { id: readId(id), orNull: true });
    const found = await read();
    if (found !== null || this.#outbox === undefined) return found?.timer;
    // The timer may be in the outbox, as in `Lifecycle.call`.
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
    const rows = await this.#lifecycle.read("timer.list", {
      ...readFilter("timer.list", filter),
      tenant: tenant ?? "",
    });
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
    return fillPage((part) => this.#lifecycle.read("search", part), input);
  }

  /** Finished occurrences of a timer, newest first. Rejects with `KRON_TIMER_NOT_FOUND`. */
  async history(id: string, query: HistoryQuery = {}): Promise<HistoryEntry[]> {
    return this.#lifecycle.read("timer.history", readHistoryQuery(readId(id), query));
  }

  /**
   * Writes a checkpoint now, so that the next start reads less of the journal. Kron also writes checkpoints by itself,
   * see the option `checkpoint`. Rejects with the error that prevented it.
   */
  async checkpoint(): Promise<void> {
    await this.#lifecycle.call((runtime) => runtime.checkpoint());
  }

  /** The next `count` (default 10, at most 10,000) due times. Rejects with `KRON_TIMER_NOT_FOUND`. */
  async nextRuns(id: string, count = 10): Promise<ReturnType<ToDate>[]> {
    return (await this.#lifecycle.read("timer.next", { id: readId(id), count })).map(toDate);
  }

  /** The state of the runtime. */
  get state(): RuntimeView["state"] {
    return this.#lifecycle.publicState;
  }

  /**
   * Figures of the runtime, such as the number of timers and running attempts. Works in every state. Rejects with
   * `KRON_UNREACHABLE` while the process of the runtime cannot be reached.
   */
  async runtime(): Promise<RuntimeView> {
    const { concurrency } = this.#settings;
    const none = {
      timers: this.#lifecycle.beforeStart.timerCount,
      running: 0,
      concurrency,
      waiting: 0,
      due: 0,
      abandoned: 0,
    };
    const figures = (await this.#lifecycle.runtime?.figures()) ?? { ...none, isWritable: false };
    return { state: this.state, dataDir: this.#lifecycle.dataDir, ...figures };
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
    const metrics = await this.#lifecycle.call((runtime) => runtime.ask("runtime.metrics", input));
    const isWritable = metrics.every(
      ({ name, samples }) => name !== "kron_journal_writable" || samples[0]?.value === 1,
    );
    return metricsText([
      ...roleMetrics(this.state === "running" && isWritable, this.#lifecycle.requireRuntime().hasEngine),
      ...metrics,
    ]);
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
    await this.#lifecycle.start(options);
  }

  /**
   * Starts no more runs. Waits for running ones, and for the requests that HTTP servers of this process are answering. All
   * calls work meanwhile. After `drain` it aborts the signals of runs, and after the grace it abandons them. Always
   * closes the directory. Rejects with `KRON_SHUTDOWN_TIMEOUT` when it had to abandon runs; the next start runs them
   * again. A callback or a request must not wait for it, as it waits for them.
   */
  async shutdown(options: ShutdownOptions = {}): Promise<void> {
    await this.#lifecycle.shutdown(readShutdown(options));
  }

  /** Calls `shutdown()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.shutdown();
  }

  /** Makes a change of one timer, also before the start. */
  #change(name: TimerChange, id: string, options: object = {}): Promise<ChangeResult> {
    const input = readCall(name, readId(id), options);
    return this.#lifecycle.change((runtime) => runtime.ask(name, input), { kind: "one", id: readId(id) });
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
