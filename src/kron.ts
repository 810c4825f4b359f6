/**
 * The public API. `Kron` validates each call and passes it to `Calls`, which routes it to the engine, either in
 * this process or over a connection to another. Before `start()`, changes are queued in memory and reads go to the
 * files (`runtime/before-start.ts`).
 */

import { EventEmitter } from "node:events";
import { scopeOf } from "./api/contract/call-order.ts";
import {
  type EnqueuedJob,
  type FinishedOptions,
  parseFinishedOptions,
  type RunResult,
  type TriggeredRun,
  toEnqueuedJob,
  toTriggeredRun,
  validateRunId,
} from "./api/contract/finished.ts";
import type {
  DefinedCallback,
  DefinedTimerOptions,
  EnqueueArguments,
  EnqueuedJobs,
  JobInput,
  JobInputs,
  PayloadOf,
  ResultOf,
  TaskDefinition,
  TaskList,
} from "./api/contract/handles/define-task.ts";
import {
  createJobsHandle,
  createTimersHandle,
  type JobCaller,
  type JobOperationName,
  type Jobs,
  type Timers,
} from "./api/contract/handles/job-handle.ts";
import { createQueueHandle, type Queue, type QueueCaller } from "./api/contract/handles/queue-handle.ts";
import { readChangedTimer } from "./api/contract/handles/read-changed-timer.ts";
import { type InputOf, type TimerOperationName, timerChanges } from "./api/contract/operations.ts";
import {
  type HistoryQuery,
  type PauseAllOptions,
  parseFilter,
  parseHistoryQuery,
  parseInput,
  parsePauseOptions,
  parseTimerChange,
  type ResumeAllOptions,
  type RunsFilter,
  type TimerChanges,
  type TimersFilter,
  toPlainOptions,
} from "./api/contract/params.ts";
import type { PauseResult, RuntimeView } from "./api/contract/results.ts";
import type { QueueView } from "./api/contract/schemas/queue-schemas.ts";
import { fillPage, parseSearchQuery, type SearchQuery } from "./api/contract/search-query.ts";
import type { HandlerName } from "./api/handlers/handlers.ts";
import {
  checkCallback,
  type DrainOptions,
  parseId,
  parseShutdownOptions,
  parseTrigger,
  type ShutdownOptions,
  type StartOptions,
} from "./app/call-arguments.ts";
import { Calls, timerPipeline } from "./app/calls.ts";
import { readInstanceMetrics, readInstanceStats } from "./app/instance-stats.ts";
import { registerInternals } from "./app/kron-internals.ts";
import { Lifecycle } from "./app/lifecycle.ts";
import { createListenerSink } from "./app/listener-sink.ts";
import { Outbox, type Transaction, type WithinTransaction } from "./app/outbox/outbox.ts";
import { ScheduleWarnings } from "./app/schedule-warnings.ts";
import { bindToTask, type Task, Tasks } from "./app/tasks.ts";
import type { TimerCalls } from "./attach/runtime.ts";
import { stoppedError } from "./attach/shutdown-errors.ts";
import { type KronOptions, type KronSettings, parseKronOptions } from "./config/kron-options.ts";
import { extractCallback, type TaskChoice, type WorkChoice, withDefaultZone } from "./config/schedule-call.ts";
import type { Health } from "./core/health/health.ts";
import { encodeTenant, lookupId, parseName, scopeToTenant, type Tenant, withoutTenant } from "./core/model/ids.ts";
import { encodePayload } from "./core/model/payload.ts";
import type { SchemaInput, SchemaOutput, StandardSchema } from "./core/model/payload-schema.ts";
import {
  type EnqueueCall,
  extractSchema,
  type JobOptions,
  type TaskModuleOptions,
  type TaskOptions,
} from "./core/options/job-options.ts";
import { optionError, parseDrainOptions, rejectOptions, validateOptions } from "./core/options/option-parser.ts";
import { parseQueueName, type QueueOptions } from "./core/options/queue-options.ts";
import type { Storable } from "./core/options/storable.ts";
import type { ScheduleOptions } from "./core/options/timer-options.ts";
import { checkQueueConcurrency } from "./core/policy/queue.ts";
import type { Pause } from "./core/state/queues/pauses.ts";
import type { HistoryEntry, RunView, SearchPage, TimerView } from "./core/views/views.ts";
import type { ChangeResult } from "./engine/commands/commands.ts";
import { parseRegistration, type Registration } from "./engine/commands/registration.ts";
import type { RetryResult, RunCancelResult } from "./engine/commands/run-commands.ts";
import type { ScheduleResult } from "./engine/commands/schedules.ts";
import { EventHub } from "./engine/events/event-hub.ts";
import { validateEventName } from "./engine/events/event-types.ts";
import type { KronEvents } from "./engine/events/events.ts";
import { withActiveTrace } from "./engine/execution/tracing.ts";
import { Recurrences } from "./engine/scheduling/recurrences.ts";
import type { ToDate } from "./ports.ts";
import { isKronError } from "./primitives/errors.ts";
import type { RawOptions } from "./primitives/guards.ts";
import { lendSlotUntil } from "./runners/callback.ts";
import type { Callback } from "./runners/callback-context.ts";
import type { Received } from "./runners/received.ts";
import { withCallerStack, withCallerStacks } from "./system/caller-stack.ts";
import { withLinkedSignal } from "./system/link-signals.ts";
import { toDate } from "./system/system.ts";
import { systemZones } from "./system/zone-source.ts";

export type { Callback, RunContext, RunLog } from "./runners/callback-context.ts";

/** The methods whose first argument is a timer ID. */
const timerMethods = [
  ...timerChanges.map(({ verb }) => verb),
  ...(["update", "trigger", "retry", "finished", "status", "history", "nextRuns"] as const),
];

type OtherMethod =
  | "schedule"
  | "enqueue"
  | "enqueueMany"
  | "within"
  | "list"
  | "search"
  | "runs"
  | "getRun"
  | "pauseAll"
  | "resumeAll"
  | "pauses"
  | "health"
  | "queues"
  | "cancelRun"
  | "retryRun"
  | "jobs"
  | "timers";

/** The subset of `Kron`'s methods that `kron.tenant()` returns, scoped to one tenant. */
export type TenantTimers = {
  readonly [Name in keyof Kron & ((typeof timerMethods)[number] | OtherMethod)]: Kron[Name];
} & {
  /** Like `kron.queue(name)`, for this tenant's jobs only. Other tenants' jobs aren't counted, paused, or cleared. */
  queue(name: string): Queue;
};

/**
 * A durable scheduler and job queue that runs inside your app, backed by a data directory or PostgreSQL.
 *
 * The constructor only validates its options, and opens nothing. See the [lifecycle](docs/guide/api.md#lifecycle)
 * for how calls behave before `start()` and after `shutdown()`. `Kron` is an `EventEmitter` for
 * [`KronEvents`](docs/reference/api/events.md#kronevents).
 *
 * @example
 * ```ts
 * const kron = new Kron({ dataDir: "/var/lib/myapp/kron" });
 * kron.task("welcome-email", ({ payload }) => sendWelcomeEmail(payload));
 * await kron.start({ signals: true });
 * await kron.enqueue("welcome-email", { to: "ada@example.org" });
 * ```
 */
export class Kron extends EventEmitter<KronEvents> implements AsyncDisposable {
  static {
    withCallerStacks(Kron.prototype);
  }

  readonly #lifecycle: Lifecycle;
  readonly #calls: Calls;
  readonly #recurrences = new Recurrences(systemZones());
  readonly #events = new EventHub(createListenerSink(this, () => this.#settings.logger));
  readonly #tasks: Tasks;
  readonly #outbox: Outbox | undefined;
  readonly #warnings: ScheduleWarnings;

  constructor(options: KronOptions = {}) {
    super();
    EventEmitter.prototype.on.call(this, "newListener", validateEventName);

    let settings: KronSettings;
    try {
      settings = parseKronOptions(options);
    } catch (error) {
      throw withCallerStack(error, Kron);
    }

    this.#tasks = new Tasks(settings, this.#recurrences, ({ runId, fencingToken }, offset) =>
      this.#calls.call((runtime) => runtime.execute("run.dependencies", { runId, fencingToken, offset }, null), null),
    );
    this.#outbox = this.#createOutbox(settings);
    this.#warnings = new ScheduleWarnings(settings);
    this.#lifecycle = new Lifecycle(settings, {
      kron: this,
      recurrences: this.#recurrences,
      events: this.#events,
      tasks: this.#tasks,
      outbox: this.#outbox,
    });
    this.#calls = new Calls(this.#lifecycle, this.#tasks, this.#outbox);
    registerInternals(this, this.#lifecycle, this.#calls);
  }

  get #settings(): KronSettings {
    return this.#lifecycle.settings;
  }

  /**
   * Creates or updates a timer, and resolves once it's durable or, before `start()`, queued. Scheduling an identical
   * definition again is a no-op, so it's safe to call on every boot. Pass the handler as the third argument, or set
   * exactly one of `fn`, `module`, `command`, `http`, or `task` in `options`.
   *
   * With `after` or `at`, it schedules a job. For an existing job, it requests a run only if the due time is new, and
   * otherwise just edits the job. `after` counts from each call, so it acts as a debounce, and `at` is new if it
   * differs from the job's current `at`. Rejects with `KRON_ID_TAKEN` if the ID belongs to another task, unless the
   * call is a declaration.
   *
   * A call before `start()`, or with `declare: true`, is a **declaration**: an unchanged `after` or `at` doesn't count
   * as a new time, so it doesn't request another run. See the [job lifecycle](docs/guide/lifecycle.md).
   *
   * @throws `KRON_ID_INVALID`, `KRON_OPTION_INVALID`, `KRON_DURATION_INVALID`, `KRON_CRON_INVALID`,
   *   `KRON_ZONE_INVALID`, `KRON_PAYLOAD_INVALID`, `KRON_QUEUE_FULL`, `KRON_TIMERS_FULL` @example
   * ```ts
   * await kron.schedule("daily-report", { cron: "0 8 * * *", timezone: "America/New_York" }, sendReport);
   * await kron.schedule("remind:bob", { task: "remind", after: "2d", payload: { to: "bob" } });
   * ```
   */
  schedule<Definition extends TaskDefinition>(
    id: string,
    options: DefinedTimerOptions<Definition>,
  ): Promise<ScheduleResult>;
  // Identical to a transaction's signature, so that `(tx ? kron.within(tx) : kron).schedule(…)` compiles.
  schedule<Payload = unknown>(id: string, options: ScheduleOptions<Payload> & TaskChoice): Promise<ScheduleResult>;
  schedule<Payload = unknown>(
    id: string,
    options: ScheduleOptions<Payload>,
    callback: Callback<Received<Payload>>,
  ): Promise<ScheduleResult>;
  schedule<Payload = unknown>(
    id: string,
    options: ScheduleOptions<Payload> & WorkChoice<Payload>,
  ): Promise<ScheduleResult>;
  schedule(id: string, options: object, callback?: Callback): Promise<ScheduleResult> {
    return this.#scheduleFor(null, id, options, callback);
  }

  #scheduleFor(tenant: Tenant, id: string, options: object, callback?: Callback): Promise<ScheduleResult> {
    try {
      const { options: named, schema } = extractSchema(options);
      const extracted = extractCallback(named, callback, this.#settings.middleware);
      const withZone = withDefaultZone(extracted.options, this.#settings.timezone);
      this.#warnings.checkZone(id, withZone);

      const isDeclared = this.#lifecycle.isDeclaring;
      const { clock } = this.#settings;
      const parsed = parseRegistration(id, withZone, this.#recurrences, clock.nowMs(), isDeclared, clock.monotonicMs());
      const registration = withActiveTrace(scopeToTenant(tenant, parsed));

      const checked = checkCallback(registration, extracted.callback);
      return this.#schedule(registration, checked, schema);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  #schedule(
    registration: Registration,
    callback: Callback | undefined,
    schema: StandardSchema | undefined,
  ): Promise<ScheduleResult> {
    const { state } = this.#lifecycle;
    if (state === "stopped") throw stoppedError();

    if (callback === undefined) this.#warnings.checkTarget(registration);
    else if (state === "open") this.#warnings.checkCallback(registration);
    return this.#calls.schedule(registration, callback, this.#tasks.check(registration, schema));
  }

  /**
   * Defines a task: a named handler that runs every job and timer with `task: name`, including those created by an
   * earlier process. Handlers aren't stored, so define your tasks every time your app starts.
   *
   * Pass a Standard Schema as `schema` to validate payloads and infer their type. `retry`, `maxAttempts`, `timeout`,
   * `grace`, `expect`, `onDead`, `severity`, and `priority` become the defaults for the task's jobs and timers,
   * including existing ones. See [Background jobs](docs/guide/background-jobs.md).
   *
   * Pass `module` instead of a handler to
   * [run the task in a thread or process](docs/guide/background-jobs.md#isolate-a-task) that Kron can terminate. A
   * missing file throws `KRON_MODULE_UNUSABLE`. If the module doesn't load, `start()` rejects with that code, or Kron
   * logs the error if it has already started.
   *
   * @example
   * ```ts
   * const remind = kron.task("remind", { timeout: "30s" }, async ({ payload, signal }: RunContext<{ to: string }>) => {
   *   await sendReminder(payload.to, { signal });
   * });
   * await kron.start();
   * await remind.enqueue({ to: "ada" });
   * ```
   */
  task<Payload, Declared, Parsed, Result, Cursor = unknown>(
    definition: TaskDefinition<Payload, Declared, Parsed>,
    callback: DefinedCallback<Parsed, Declared, Result, Cursor>,
  ): Task<Payload, Received<unknown extends Declared ? Awaited<Result> : Declared>>;
  task<Payload, Declared, Parsed, Result, Cursor = unknown>(
    definition: TaskDefinition<Payload, Declared, Parsed>,
    options: Omit<TaskOptions, "schema">,
    callback: DefinedCallback<Parsed, Declared, Result, Cursor>,
  ): Task<Payload, Received<unknown extends Declared ? Awaited<Result> : Declared>>;
  task<Schema extends StandardSchema, Result = unknown, Cursor = unknown>(
    name: string,
    options: Omit<TaskOptions, "schema"> & { readonly schema: Schema },
    callback: Callback<SchemaOutput<Schema>, Result, Cursor>,
  ): Task<SchemaInput<Schema>, Received<Awaited<Result>>>;
  task<Payload, Declared>(
    definition: TaskDefinition<Payload, Declared>,
    options: Omit<TaskOptions, "schema"> & TaskModuleOptions,
  ): Task<Payload, Received<Declared>>;
  task<Schema extends StandardSchema, Result = unknown>(
    name: string,
    options: Omit<TaskOptions, "schema"> & TaskModuleOptions & { readonly schema: Schema },
  ): Task<SchemaInput<Schema>, Received<Result>>;
  task<Payload = unknown, Result = unknown>(
    name: string,
    options: TaskOptions & TaskModuleOptions,
  ): Task<Payload, Received<Result>>;
  task<Payload = unknown, Result = unknown, Cursor = unknown>(
    name: string,
    options: TaskOptions,
    callback: Callback<Received<Payload>, Result, Cursor>,
  ): Task<Payload, Received<Awaited<Result>>>;
  task<Payload = unknown, Result = unknown, Cursor = unknown>(
    name: string,
    callback: Callback<Received<Payload>, Result, Cursor>,
  ): Task<Payload, Received<Awaited<Result>>>;
  task(name: unknown, ...args: readonly unknown[]): Task {
    const { task, schema, queue } = this.#tasks.add(name, args, this.#lifecycle.taskRuntime);
    const handle: Task = withCallerStacks<Task>({
      name: task,
      jobs: createJobsHandle(this.#jobCallerFor(null), task),
      schema,
      queue: this.#queueFor(undefined, queue),
      ...bindToTask(this, task),
      stop: async (options = {}) => this.#lifecycle.stopHandlers(handle, parseDrainOptions(options)),
      finished: (id, options) => this.finished(id, options),
      within: (transaction) => withCallerStacks(bindToTask(this.within(transaction), task)),
    });

    this.#tasks.registerHandle(handle);
    return handle;
  }

  /**
   * Returns a handle for inspecting and operating a queue. With `options`, it also defines the queue: the limits that
   * its tasks share, and their defaults. Define it once, before those tasks, every time your app starts. A task that
   * doesn't name a queue has one of its own, with the same name. See
   * [Queues, priorities, and fairness](docs/guide/queues.md).
   *
   * @throws `KRON_OPTION_INVALID`, `KRON_DURATION_INVALID`
   * @example
   * ```ts
   * const media = kron.queue("media", { concurrency: 4, groupConcurrency: 2 });
   * kron.task("thumbnail", { queue: "media" }, ({ payload }) => console.log(payload));
   * await kron.start();
   * await media.pause({ for: "1h", reason: "Storage maintenance" });
   * ```
   */
  queue(name: string, options?: QueueOptions): Queue {
    return this.#queueFor(undefined, this.#tasks.addQueue(name, options, this.#lifecycle.taskRuntime));
  }

  #queueFor(tenant: string | undefined, queue: string): Queue {
    const call: QueueCaller = (name, request) => {
      const input = { ...request, tenant, isDeclared: this.#tasks.queues.has(queue) };
      const response = name === "queue.get" ? this.#calls.read(name, input) : this.#changeMany(name, input);
      // The compiler can't resolve an operation's types while its name is generic.
      return response as Promise<never>;
    };
    return createQueueHandle(queue, call);
  }

  /**
   * Lists every queue, sorted by name, with its job counts, limits, and pause state. The counts include tenants' jobs.
   */
  async queues(): Promise<readonly QueueView[]> {
    return this.#calls.read("queue.list", {});
  }

  /**
   * Enqueues a job, which runs as soon as a process with the task's handler has a free slot. Resolves once the job is
   * durable, not when it has run. Pass an `id` to deduplicate: enqueuing the same ID again does nothing, unless that
   * job was cancelled, removed, or pruned from the history, or you pass `unique: "waiting"`. Pass `after` or `at` to
   * run the job later. `task` is a name, or a definition from `defineTask`, which types the payload and result.
   *
   * @throws The same errors as `schedule`.
   * @example
   * ```ts
   * const job = await kron.enqueue("ship", { order: 42 }, { id: "ship:42" });
   * const receipt = await job.result();
   * ```
   */
  enqueue<Definition extends TaskDefinition>(
    task: Definition,
    ...args: EnqueueArguments<PayloadOf<Definition>>
  ): Promise<EnqueuedJob<Received<ResultOf<Definition>>>>;
  enqueue<Payload = unknown, Result = unknown>(
    task: string,
    payload?: Payload & Storable<Payload>,
    options?: JobOptions,
  ): Promise<EnqueuedJob<Received<Result>>>;
  enqueue(task: unknown, payload?: unknown, options?: JobOptions): Promise<EnqueuedJob> {
    return this.#enqueueFor(null, { task, payload, options }, this.#onJobEnqueued);
  }

  /**
   * Enqueues up to 10,000 jobs atomically: Kron creates either all of them or none. Each has a `task`, a `payload`, and
   * any of `enqueue`'s options. Returns the jobs in the same order.
   *
   * @throws The same errors as `enqueue`.
   * @example
   * ```ts
   * await kron.enqueueMany([42, 43].map((order) => ({ task: "ship", payload: { order } })));
   * ```
   */
  enqueueMany<Tasks extends TaskList>(jobs: JobInputs<Tasks>): Promise<EnqueuedJobs<Tasks>>;
  async enqueueMany(jobs: readonly JobInput[], options?: unknown): Promise<readonly EnqueuedJob[]> {
    rejectOptions(options);
    return this.#enqueueFor(null, { jobs }, this.#onJobsEnqueued);
  }

  /** Not async, because thousands of calls may be pending, and every garbage collection would copy their frames. */
  #enqueueFor<Enqueued>(
    tenant: Tenant,
    call: EnqueueCall,
    onEnqueued: (results: readonly ScheduleResult[]) => Enqueued,
  ): Promise<Enqueued> {
    try {
      return this.#calls.enqueue(call, tenant).then(onEnqueued);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  // These complete an `#enqueueFor` call. They're fields so that each call doesn't have to allocate closures.
  readonly #onJobEnqueued = (results: readonly ScheduleResult[]) => this.#onJobsEnqueued(results)[0] as EnqueuedJob;
  readonly #onJobsEnqueued = (results: readonly ScheduleResult[]): readonly EnqueuedJob[] =>
    results.map(({ timerId, action }) => toEnqueuedJob(timerId, action, this.#waitForResult));
  readonly #waitForResult = (id: string, options: FinishedOptions) => this.finished(id, options);

  /**
   * Returns an API scoped to one tenant, such as a customer of your app. Each tenant has its own ID namespace.
   *
   * @throws `KRON_ID_INVALID`
   * @example
   * ```ts
   * await kron.tenant("acme").schedule("digest", { cron: "0 8 * * MON", task: "send-digest" });
   * ```
   */
  tenant(name: string): TenantTimers {
    const tenant = parseName(name);
    // In the log, an ID combines the tenant and the name. The empty ID never matches a timer.
    const idOf = (id: unknown): string => lookupId(tenant, parseId(id)) ?? "";
    const timerEntries = timerMethods.map((method) => [
      method,
      async (id: unknown, ...rest: unknown[]) =>
        withUnscopedIds(await Reflect.apply(this[method], this, [idOf(id), ...rest])),
    ]);

    const others: Record<OtherMethod | "queue", unknown> = {
      schedule: async (id: string, options: object, callback?: Callback) =>
        withoutTenant(await this.#scheduleFor(tenant, id, options, callback)),
      enqueue: (task: unknown, payload: unknown, options?: JobOptions) =>
        this.#enqueueFor(tenant, { task, payload, options }, this.#onJobEnqueued),
      enqueueMany: async (jobs: readonly JobInput[], options: unknown) => {
        rejectOptions(options);
        return this.#enqueueFor(tenant, { jobs }, this.#onJobsEnqueued);
      },
      within: (transaction: Transaction) => this.#withinFor(tenant, transaction),
      list: (filter: TimersFilter = {}) => this.#listFor(tenant, filter),
      search: (query: string | SearchQuery = {}) => this.#searchFor(tenant, query),
      runs: (filter: RunsFilter = {}) => this.#runsFor(tenant, filter),
      getRun: (runId: string) => this.#runFor(tenant, runId),
      jobs: createJobsHandle(this.#jobCallerFor(tenant)),
      timers: createTimersHandle(this.#jobCallerFor(tenant)),
      pauseAll: (options: PauseAllOptions = {}) => this.#changePause("all.pause", tenant, options),
      resumeAll: (options: ResumeAllOptions = {}) => this.#changePause("all.resume", tenant, options),
      health: () => this.#calls.health(tenant),
      pauses: () => this.#calls.read("pause.list", { tenant }),
      queue: (queue: string, options: unknown) => {
        rejectOptions(options);
        return this.#queueFor(tenant, parseQueueName(queue));
      },
      queues: () => this.#calls.read("queue.list", { tenant }),
      cancelRun: (runId: string) => this.#changeRun("run.cancel", tenant, runId),
      retryRun: (runId: string) => this.#changeRun("run.retry", tenant, runId),
    };

    return withCallerStacks({ ...Object.fromEntries(timerEntries), ...others }) as TenantTimers;
  }

  /**
   * Enqueues jobs and schedules timers as part of your own database transaction. They're created if it commits, and
   * never if it rolls back. Requires the `outbox` or `store` option.
   *
   * @throws `KRON_OPTION_INVALID`
   * @example
   * ```ts
   * await client.query("BEGIN");
   * await client.query("INSERT INTO orders (id) VALUES ($1)", [42]);
   * await kron.within(client).enqueue("ship", { order: 42 });
   * await client.query("COMMIT");
   * ```
   */
  within(transaction: Transaction): WithinTransaction {
    return this.#withinFor(null, transaction);
  }

  #withinFor(tenant: Tenant, transaction: Transaction): WithinTransaction {
    if (this.#outbox !== undefined) return withCallerStacks(this.#outbox.within(transaction, tenant));

    const hint = "Use new Kron({ outbox: process.env.DATABASE_URL }), with the same database as the transaction";
    throw optionError("outbox", "within() requires the outbox or store option", hint);
  }

  #createOutbox(settings: KronSettings): Outbox | undefined {
    const { outbox, store } = settings;
    if (outbox === undefined) return undefined;

    return new Outbox({
      outbox,
      settings,
      tasks: this.#tasks,
      recurrences: this.#recurrences,
      call: (request) => this.#calls.call(request),
      finished: (id, options) => this.finished(id, options),
      starting: () => this.#lifecycle.starting,
      earlierChanges: (scope) => this.#calls.earlierChanges(scope),
      isPrimaryPoller: () =>
        store === undefined || (!settings.isOutboxInStore && this.#lifecycle.runtime?.hasEngine === true),
    });
  }

  /**
   * Changes the given options and leaves the rest, including secrets, as they are. Pass null to remove an option. It
   * never adds a run: the next attempt uses the new payload and options, and a new `after` or `at` moves a job's
   * pending run. You can edit a job that didn't succeed before you retry it.
   *
   * @throws `KRON_TIMER_NOT_FOUND`, `KRON_TIMER_STATE`, and the same errors as `schedule`.
   * @example
   * ```ts
   * await kron.update("daily-report", { cron: "0 9 * * *", timeout: null });
   * ```
   */
  async update<Payload = unknown>(id: string, options: TimerChanges<Payload>): Promise<TimerView> {
    const input = { id: parseId(id), options: toPlainOptions(options), timezone: this.#settings.timezone };
    const needsValidation = this.#tasks.hasSchemas && (options.task !== undefined || options.payload !== undefined);

    return this.#calls.admit(scopeOf(input), async () => {
      if (needsValidation) await this.#validatePayload(id, input.options);
      await this.#calls.change((runtime) => runtime.execute("timer.update", input, null), {
        kind: "one",
        id: input.id,
      });

      const row = await readChangedTimer(() => this.#calls.read("timer.get", { id, orNull: true }), "updated");
      return row.timer;
    });
  }

  /** Validates the payload that the timer would have after applying `options` against its task's schema. */
  async #validatePayload(id: string, options: RawOptions): Promise<void> {
    const row = await this.#calls.read("timer.get", { id: parseId(id), orNull: true });
    if (row === null) return;

    const { task = row.timer.options.task, payload = row.timer.payload } = options;
    if (typeof task !== "string") return;
    await this.#tasks.check({
      definition: { ...row.definition, target: { kind: "task", task } },
      payload: encodePayload(payload),
    });
  }

  /**
   * Cancels a timer or job. Its runs start no more attempts, even after a crash. A running attempt is allowed to finish
   * unless `abort` is true, and a job whose attempt succeeds is `completed`. Cancelling a finished job changes nothing.
   *
   * @throws `KRON_TIMER_NOT_FOUND`
   * @example
   * ```ts
   * await kron.cancel("remind:bob", { abort: true });
   * ```
   */
  async cancel(id: string, options: { readonly abort?: boolean | undefined } = {}): Promise<ChangeResult> {
    return this.#change("timer.cancel", id, options);
  }

  /**
   * Pauses a timer or job until you call `resume`. A running attempt continues. A paused job starts no further
   * attempts, and a paused recurring timer creates no further runs.
   *
   * @throws `KRON_TIMER_NOT_FOUND`, `KRON_TIMER_STATE`
   */
  pause(id: string): Promise<ChangeResult>;
  async pause(id: string, options?: unknown): Promise<ChangeResult> {
    rejectOptions(options);
    return this.#change("timer.pause", id);
  }

  /**
   * Resumes a paused timer. Occurrences that fell due during the pause are recorded as missed. Pass `catchUp` to apply
   * the timer's misfire policy to them instead. An overdue job is due immediately.
   *
   * @throws `KRON_TIMER_NOT_FOUND`, `KRON_TIMER_STATE`
   */
  async resume(id: string, options: { readonly catchUp?: boolean | undefined } = {}): Promise<ChangeResult> {
    return this.#change("timer.resume", id, options);
  }

  /**
   * Makes a scheduled or retrying job due now. It still runs only once.
   *
   * @throws `KRON_TIMER_NOT_FOUND`, or `KRON_TIMER_STATE` for a finished job or a recurring timer.
   */
  async promote(id: string): Promise<ChangeResult> {
    return this.#change("timer.promote", id);
  }

  /**
   * Acknowledges a dead or missed job, so that it stops counting as dead and is no longer a health issue. The job
   * becomes `dismissed`, and you can still retry it. For a recurring timer, this acknowledges its dead, missed, or late
   * run, until the next one.
   *
   * @throws `KRON_TIMER_NOT_FOUND`, or `KRON_TIMER_STATE` for a job in any other state.
   */
  async dismiss(id: string): Promise<ChangeResult> {
    return this.#change("timer.dismiss", id);
  }

  /**
   * Deletes a timer or job, and frees its ID. Its pending runs are cancelled. `search` still finds a recurring timer's
   * finished runs until they expire.
   *
   * @throws `KRON_TIMER_NOT_FOUND`, or `KRON_TIMER_STATE` if it's running and hasn't outlived its timeout and grace
   *   period.
   */
  async remove(id: string): Promise<ChangeResult> {
    return this.#change("timer.remove", id);
  }

  /**
   * Pauses all timers and jobs. Once this resolves, no attempt starts in any process, even after a restart. Running
   * attempts continue, while new jobs and triggered runs wait. Calling it again can only extend the pause. The result
   * describes what will happen to occurrences that fall due in the meantime.
   *
   * To pause a single tenant, call it on `tenant(name)`. See
   * [Pausing everything](docs/operations/production.md#pausing-everything).
   */
  async pauseAll(options: PauseAllOptions = {}): Promise<PauseResult> {
    return this.#changePause("all.pause", undefined, options);
  }

  /**
   * Undoes `pauseAll`. Each timer's misfire policy applies to the occurrences that fell due during the pause. Timers
   * that were paused individually stay paused.
   */
  async resumeAll(options: ResumeAllOptions = {}): Promise<PauseResult> {
    return this.#changePause("all.resume", undefined, options);
  }

  async #changePause(name: "all.pause" | "all.resume", tenant: string | undefined, options: PauseAllOptions) {
    const input = { ...parsePauseOptions(name, options), tenant };
    return this.#changeMany(name, input);
  }

  /**
   * Runs the health checks, and returns the issues that need attention. If this process can't reach a leader, that's
   * reported as a critical issue. See docs/operations/health.md.
   *
   * @example
   * ```ts
   * const { status, issues } = await kron.health();
   * if (status === "critical") console.error(issues.map((issue) => issue.message));
   * ```
   */
  async health(): Promise<Health> {
    return this.#calls.health(undefined);
  }

  /** Returns the `pauseAll` pauses that are in effect, both global and per tenant. */
  async pauses(): Promise<readonly Pause[]> {
    return this.#calls.read("pause.list", {});
  }

  /**
   * Runs a recurring timer now, without affecting its schedule, or gives a finished job a new run with a new
   * idempotency key. A job that hasn't finished is promoted instead. Resolves once the run is durable, not when it
   * finishes. `by` identifies the caller, and is recorded as the run's `startedBy`.
   *
   * @throws `KRON_TIMER_NOT_FOUND`, `KRON_TIMER_STATE`, `KRON_QUEUE_FULL`, `KRON_PAYLOAD_INVALID`
   * @example
   * ```ts
   * const run = await kron.trigger("daily-report", { by: "ada" });
   * const { state } = await run.finished();
   * ```
   */
  async trigger<Payload = unknown, Result = unknown>(
    id: string,
    options: { readonly payload?: (Payload & Storable<Payload>) | undefined; readonly by?: string | undefined } = {},
  ): Promise<TriggeredRun<Received<Result>>> {
    // Parse up front. During startup the call waits, and the caller might mutate the options in the meantime.
    const { payload, by } = parseTrigger(options);
    const input = withActiveTrace({ id: parseId(id), by, ...(payload !== undefined && { payload }) });

    const needsValidation = payload !== undefined && this.#tasks.hasSchemas;
    const run = await this.#calls.admit(
      { ...scopeOf(input), pipeline: this.#calls.triggerPipelineOf(input.id) },
      () => this.#calls.changeStarted((runtime) => runtime.execute("timer.trigger", input, null)),
      needsValidation ? this.#validatePayload(id, { payload }) : undefined,
    );
    return toTriggeredRun(run, this.#waitForResult) as TriggeredRun<Received<Result>>;
  }

  /**
   * Waits for a run to finish in any process, and resolves immediately if it already has. It doesn't reject when the
   * run fails, so check `state`. `id` is a run ID or a timer ID. With a timer ID, it waits until a job has finished, or
   * a recurring timer has no due or unfinished run, then returns the most recent result. A handler that's waiting here
   * doesn't count toward the process's `concurrency`, but it still counts toward its queue's limits.
   *
   * @throws `KRON_TIMER_NOT_FOUND`, `KRON_RUN_NOT_FOUND` if the history has no such run (it may have been pruned), or
   *   the signal's reason if `signal` is aborted.
   * @example
   * ```ts
   * const { state, result, error } = await kron.finished("ship:42", { signal: AbortSignal.timeout(60_000) });
   * ```
   */
  async finished<Result = unknown>(id: string, options: FinishedOptions = {}): Promise<RunResult<Received<Result>>> {
    // A shutdown doesn't wait for this call, because the run might not start until after a restart.
    const result = await this.#calls.call((runtime) => {
      const timerId = parseId(id);
      const { runId, signal } = parseFinishedOptions(options);
      const wait = (linked?: AbortSignal) => this.#calls.finished(runtime, timerId, { runId, signal: linked });

      // Derive a new signal for each call, because Node warns when one signal has more than ten listeners.
      return lendSlotUntil(id, signal === undefined ? wait() : withLinkedSignal([signal], wait));
    }, null);
    return result as RunResult<Received<Result>>;
  }

  /**
   * Cancels a single run. A waiting or retrying run is `cancelled` by the time this resolves. For a running attempt,
   * Kron aborts its signal and resolves with `stopping`, then records the result once it stops.
   *
   * @throws `KRON_RUN_NOT_FOUND` if the run is unknown or has finished.
   */
  async cancelRun(runId: string): Promise<RunCancelResult> {
    return this.#changeRun("run.cancel", undefined, runId);
  }

  /**
   * Retries a failed run. If it's waiting for its next attempt, that attempt is due now. A dead, missed, or cancelled
   * job, or a recurring timer's dead last run, is reopened with a full set of attempts and the same `idempotencyKey`
   * and `scheduledAt`, except that a job cancelled before it was due gets new ones. Rejects with `KRON_TIMER_STATE` if
   * there's nothing to retry.
   *
   * @throws `KRON_TIMER_NOT_FOUND`, `KRON_TIMER_STATE`
   */
  retry(id: string): Promise<RetryResult>;
  async retry(id: string, options?: unknown): Promise<RetryResult> {
    rejectOptions(options);
    return this.#changeRuns("timer.retry", { id: parseId(id) });
  }

  /**
   * Reads jobs, and changes them in bulk. It excludes tenants' jobs: use `tenant(name).jobs` for those.
   *
   * @example
   * ```ts
   * const { items, cursor } = await kron.jobs.list({ task: "mail", state: "dead" });
   * await kron.jobs.retry({ task: "mail", error: "ECONNREFUSED" });
   * ```
   */
  readonly jobs: Jobs = createJobsHandle(this.#jobCallerFor(null));

  /** Changes timers in bulk, as in `kron.timers.pause({ tags: ["reports"] })`. It excludes tenants' timers. */
  readonly timers: Timers = createTimersHandle(this.#jobCallerFor(null));

  #jobCallerFor(tenant: Tenant): JobCaller {
    const call = async (name: JobOperationName, request: InputOf<JobOperationName>): Promise<unknown> => {
      if ("id" in request)
        return this.#readOne(() => this.#calls.read("job.get", { id: lookupId(tenant, request.id) ?? "" }));

      const { queue = "", timezone = this.#settings.timezone } = request;
      const input = { ...request, timezone, tenant: encodeTenant(tenant), isDeclared: this.#tasks.queues.has(queue) };
      if (!("action" in input)) return this.#calls.read(name as "job.list" | "job.count", input);

      const operation = name as "job.change" | "timer.change";
      // As with a single timer, runs can only be created after `start()`.
      const startsRuns = input.action === "trigger" || input.action === "retry";
      return startsRuns ? this.#changeRuns(operation, input) : this.#changeMany(operation, input);
    };
    return call as JobCaller;
  }

  /**
   * Makes a retrying run's next attempt due now, skipping its backoff. Rejects with `KRON_TIMER_STATE` if the run isn't
   * waiting for a retry.
   *
   * @throws `KRON_RUN_NOT_FOUND`, `KRON_TIMER_STATE`
   */
  async retryRun(runId: string): Promise<RetryResult> {
    return this.#changeRun("run.retry", undefined, runId);
  }

  async #changeRun<Name extends "run.cancel" | "run.retry">(name: Name, tenant: string | undefined, runId: string) {
    const input = { runId: validateRunId(runId), tenant } as InputOf<Name>;
    return withoutTenant(await this.#changeRuns(name, input));
  }

  /**
   * Lists unfinished runs, oldest first. Like `list`, it excludes tenants' timers.
   *
   * @throws `KRON_TIMER_NOT_FOUND`, `KRON_OPTION_INVALID`
   */
  async runs(filter: RunsFilter = {}): Promise<RunView[]> {
    return this.#runsFor(null, filter);
  }

  async #runsFor(tenant: Tenant, filter: RunsFilter): Promise<RunView[]> {
    const { timerId, state } = parseFilter("run.list", filter);
    const id = timerId && (lookupId(tenant, timerId) ?? "");
    return this.#calls.read("run.list", { timerId: id, state, tenant: encodeTenant(tenant) });
  }

  /** Returns an unfinished run, or undefined if it's unknown or has finished. */
  async getRun(runId: string): Promise<RunView | undefined> {
    return this.#runFor(undefined, runId);
  }

  async #runFor(tenant: string | undefined, runId: string): Promise<RunView | undefined> {
    return (await this.#calls.read("run.status", { runId: validateRunId(runId), tenant })) ?? undefined;
  }

  /** Returns the current state of a timer or job, or undefined if the ID doesn't exist. */
  async status(id: string): Promise<TimerView | undefined> {
    return (await this.#readOne(() => this.#calls.read("timer.get", { id: parseId(id), orNull: true })))?.timer;
  }

  async #readOne<View>(read: () => Promise<View | null>): Promise<View | null> {
    const stored = await read();
    if (stored !== null || this.#outbox === undefined) return stored;

    // The timer may still be in the outbox. See `Calls.call`.
    const failure = await this.#outbox.flush();
    const row = await read();
    if (row === null && isKronError(failure)) throw failure;
    return row;
  }

  /**
   * Lists the timers that `schedule` created, sorted by ID. For enqueued jobs, use `jobs.list()`, and for a tenant's
   * timers, `tenant(name).list()`. Without a filter, it leaves out one-time timers that finished long ago, unless
   * they're dead.
   */
  async list(filter: TimersFilter = {}): Promise<TimerView[]> {
    return this.#listFor(null, filter);
  }

  async #listFor(tenant: Tenant, filter: TimersFilter): Promise<TimerView[]> {
    const rows = await this.#calls.read("timer.list", {
      ...parseFilter("timer.list", filter),
      omitJobs: true,
      tenant: encodeTenant(tenant),
    });
    return rows.map(({ timer }) => timer);
  }

  /**
   * Searches runs and jobs, excluding those of tenants. Returns unfinished ones first, then finished ones from newest
   * to oldest. A string query uses the same syntax as `kron search`.
   *
   * @throws `KRON_OPTION_INVALID`, `KRON_DURATION_INVALID`, `KRON_ZONE_INVALID`
   * @example
   * ```ts
   * const { items } = await kron.search("dead mail since:yesterday");
   * ```
   */
  async search(query: string | SearchQuery = {}): Promise<SearchPage> {
    return this.#searchFor(null, query);
  }

  async #searchFor(tenant: Tenant, query: string | SearchQuery): Promise<SearchPage> {
    const input = { ...parseSearchQuery(query, this.#settings.timezone), tenant: encodeTenant(tenant) };
    return fillPage((pageInput) => this.#calls.read("search", pageInput), input);
  }

  /**
   * Returns a timer's run history, newest first, including missed and skipped occurrences. To filter by outcome, use
   * `search({ id, outcome })`.
   *
   * @throws `KRON_TIMER_NOT_FOUND`
   */
  async history(id: string, query: HistoryQuery = {}): Promise<HistoryEntry[]> {
    return this.#calls.read("timer.history", parseHistoryQuery(parseId(id), query));
  }

  /**
   * Writes a checkpoint now, so that the next startup has less of the journal to replay. Kron also does this
   * automatically (see the `checkpoint` option). Rejects with the underlying error if the checkpoint fails.
   */
  async checkpoint(): Promise<void> {
    await this.#calls.call((runtime) => runtime.checkpoint());
  }

  /**
   * Returns a timer's next `count` due times (default 10, maximum 10,000). A fixed-delay `every` timer has at most one.
   *
   * @throws `KRON_TIMER_NOT_FOUND`
   */
  async nextRuns(id: string, count = 10): Promise<ReturnType<ToDate>[]> {
    return (await this.#calls.read("timer.next", { id: parseId(id), count })).map(toDate);
  }

  /** The scheduler's current lifecycle state. */
  get state(): RuntimeView["state"] {
    return this.#lifecycle.publicState;
  }

  /**
   * Returns scheduler stats, such as the number of timers and running attempts. You can call it in any state.
   *
   * @throws `KRON_UNREACHABLE` if the scheduler runs in another process that can't be reached.
   */
  async runtime(): Promise<RuntimeView> {
    return readInstanceStats(this.#lifecycle);
  }

  /**
   * Returns metrics for all timers and tasks in the Prometheus text format. Event counters start counting from the
   * first call. `maxTimers` (default 1,000) limits how many recurring timers get their own series.
   */
  async metrics(options: { readonly maxTimers?: number | undefined } = {}): Promise<string> {
    const known = validateOptions(options, "the metrics() options", "", new Set(["maxTimers"]));
    return readInstanceMetrics(this.#lifecycle, this.#calls, parseInput("runtime.metrics", known));
  }

  /**
   * Opens the data directory or store and starts running timers and jobs. With `attach`, it connects to the process
   * that already holds the directory instead. Resolves once every timer scheduled so far is durable.
   *
   * Calling it while Kron is starting or running has no effect, so modules that share an instance can each call it. If
   * it rejects, you can call it again.
   *
   * @throws `KRON_ALREADY_STARTED`, `KRON_DIR_LOCKED`, `KRON_DIR_UNUSABLE`, `KRON_DISK_FULL`, `KRON_JOURNAL_CORRUPT`,
   * `KRON_SNAPSHOT_CORRUPT`, `KRON_UNREACHABLE`
   * @example
   * ```ts
   * await kron.start({ signals: true }); // Shut down gracefully on SIGINT and SIGTERM.
   * ```
   */
  async start(options: StartOptions = {}): Promise<void> {
    await this.#lifecycle.start(options);

    const { concurrency, isConcurrencyCeiling, logger } = this.#settings;
    const warning = isConcurrencyCeiling
      ? checkQueueConcurrency(this.#tasks.queues.declarations, concurrency)
      : undefined;
    if (warning !== undefined) logger.warn(...warning);
  }

  /**
   * Like `task.stop()`, for every task and timer callback in this process. Call it before you close anything that your
   * handlers use. All methods keep working until `shutdown()`, and other processes keep running jobs.
   *
   * @example
   * ```ts
   * await kron.drain({ drain: "30s" });
   * ```
   */
  async drain(options: DrainOptions = {}): Promise<void> {
    await this.#lifecycle.stopHandlers(undefined, parseDrainOptions(options));
  }

  /**
   * Shuts down gracefully. Kron stops starting runs, then waits for running attempts and for in-flight requests to this
   * process's HTTP servers. All methods keep working in the meantime. After the `drain` timeout, it aborts the
   * remaining attempts' signals, and gives them up to 2 more seconds before terminating or abandoning them. The data
   * directory is always closed.
   *
   * Don't await this from a handler or an HTTP request, because the shutdown is waiting for them.
   *
   * @throws `KRON_SHUTDOWN_TIMEOUT` if it had to abandon runs. By default, they run again after the next start.
   * @example
   * ```ts
   * await kron.shutdown({ drain: "30s" });
   * ```
   */
  async shutdown(options: ShutdownOptions = {}): Promise<void> {
    await this.#lifecycle.shutdown(parseShutdownOptions(options));
  }

  /** Calls `shutdown()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.shutdown();
  }

  /** Changes one timer. Also works before `start()`. */
  #change(name: TimerOperationName, id: string, options: object = {}): Promise<ChangeResult> {
    const input = parseTimerChange(name, parseId(id), options);
    const execute = (runtime: TimerCalls) => runtime.execute(name, input, null);

    return this.#calls.admit({ ...scopeOf(input), pipeline: timerPipeline }, () => {
      // With an outbox, a call that finds no timer is made again, so later ones have to wait for it.
      this.#calls.closePipeline(input.id);
      return this.#calls.change(execute, { kind: "one", id: input.id });
    });
  }

  #changeMany<Name extends HandlerName>(name: Name, input: InputOf<Name> & object) {
    const execute = (runtime: TimerCalls) => runtime.execute(name, input, null);
    return this.#calls.admitOperation(input, () => this.#calls.change(execute, { kind: "many" }));
  }

  /** Unlike timers, runs can't be changed before `start()`. */
  #changeRuns<Name extends HandlerName>(name: Name, input: InputOf<Name> & object) {
    const execute = (runtime: TimerCalls) => runtime.execute(name, input, null);
    return this.#calls.admitOperation(input, () => this.#calls.changeStarted(execute));
  }
}

/** Strips the tenant prefix from the timer IDs in a call's result. */
function withUnscopedIds(result: unknown): unknown {
  if (Array.isArray(result)) return result.map(withUnscopedIds);

  // A copy of a triggered run would lose its methods.
  const run = result as TriggeredRun | undefined;
  return run?.finished === undefined ? withoutTenant(result) : Object.assign(run, withoutTenant(run));
}
