/** The public `Client`, which manages a server's timers, runs and workers over HTTP. */

import { dependencyKeysOf, scopeOf, withValidationTimeout } from "../api/contract/call-order.ts";
import {
  type EnqueuedJob,
  type FinishedOptions,
  parseFinishedOptions,
  type RunResult,
  type TriggeredRun,
  toEnqueuedJob,
  toRunResult,
  toTriggeredRun,
} from "../api/contract/finished.ts";
import type {
  DefinedTimerOptions,
  EnqueueArguments,
  EnqueuedJobs,
  JobInput,
  JobInputs,
  PayloadOf,
  ResultOf,
  TaskDefinition,
  TaskList,
} from "../api/contract/handles/define-task.ts";
import {
  createJobsHandle,
  createTimersHandle,
  type JobCaller,
  type Jobs,
  type Timers,
} from "../api/contract/handles/job-handle.ts";
import { createQueueHandle, type Queue } from "../api/contract/handles/queue-handle.ts";
import type { WorkerInfo } from "../api/contract/handles/work-api.ts";
import { type InputOf, isLoggedChange, type TimerOperationName, type VerbOf } from "../api/contract/operations.ts";
import type {
  HistoryQuery,
  PauseAllOptions,
  ResumeAllOptions,
  RunsFilter,
  TimerChanges,
  TimersFilter,
} from "../api/contract/params.ts";
import {
  parseFilter,
  parseHistoryQuery,
  parsePauseOptions,
  parseTimerChange,
  toPlainOptions,
} from "../api/contract/params.ts";
import type { ApiEventType, PauseResult, ServerEvent } from "../api/contract/results.ts";
import type { HttpName, RouteInput, RouteOutput } from "../api/contract/routes.ts";
import type { QueueView } from "../api/contract/schemas/queue-schemas.ts";
import type { TimerResponse } from "../api/contract/schemas/timer-schemas.ts";
import { fillPage, parseSearchQuery, type SearchQuery } from "../api/contract/search-query.ts";
import type { Health } from "../core/health/health.ts";
import { maxTimerIdBytes, parseTimerId } from "../core/model/ids.ts";
import { copyPayload } from "../core/model/payload.ts";
import { parsePayload, type StandardSchema } from "../core/model/payload-schema.ts";
import { ClientSession, clientIdBytes } from "../core/model/request-id.ts";
import {
  type EnqueueCall,
  extractSchema,
  type JobOptions,
  parseEnqueueCall,
  schemaOfJob,
} from "../core/options/job-options.ts";
import {
  optionError,
  parseBoolean,
  parseNonEmptyString,
  parseTriggerOptions,
  rejectOptions,
  validateOptions,
} from "../core/options/option-parser.ts";
import { parseQueueName } from "../core/options/queue-options.ts";
import type { Storable } from "../core/options/storable.ts";
import type { ScheduleOptions } from "../core/options/timer-options.ts";
import type { Pause } from "../core/state/queues/pauses.ts";
import { type DurationInput, parseDuration } from "../core/time/duration.ts";
import type { HistoryEntry, RunView, SearchPage, TimerView } from "../core/views/views.ts";
import type { ChangeResult } from "../engine/commands/commands.ts";
import type { RetryResult, RunCancelResult } from "../engine/commands/run-commands.ts";
import { withActiveTrace } from "../engine/execution/tracing.ts";
import type { ToDate } from "../ports.ts";
import { AdmissionQueue, type Scope } from "../primitives/admission-queue.ts";
import { KronError } from "../primitives/errors.ts";
import type { Received } from "../runners/received.ts";
import { withCallerStack, withCallerStacks } from "../system/caller-stack.ts";
import { withLinkedSignal } from "../system/link-signals.ts";
import { randomId, systemClock, systemRandom, toDate } from "../system/system.ts";
import { sleep } from "../system/waiting.ts";
import { type ConnectionOptions, type ConnectionSettings, parseConnectionOptions } from "./connection-options.ts";
import { Backoff, isTransientError } from "./http-errors.ts";
import type { HttpCallOptions, ServerCalls } from "./server-calls.ts";

/** Options for `new Client()`. */
export interface ClientOptions extends ConnectionOptions {
  /** The tenant to act on behalf of, if the token isn't scoped to one. */
  readonly tenant?: string | undefined;
  /** The time limit for a request, including retries. Default: 30 seconds. */
  readonly deadline?: DurationInput | undefined;
}

/** The result of `Client.schedule()`. */
export interface Scheduled {
  readonly timerId: string;
  readonly action: "created" | "updated" | "unchanged";
  readonly timer: TimerView;
}

/** Extends a client's filters to other tenants. */
export interface TenantsFilter {
  /** Includes every tenant's items, provided that neither the token nor the client is scoped to a tenant. */
  readonly allTenants?: boolean | undefined;
}

/** The status of a server and its cluster. */
export interface ServerStatus {
  readonly nodeId: string;
  /** The leader's node ID. */
  readonly leaderId: number | undefined;
  readonly leaderHttp: string | undefined;
  readonly role: "Leader" | "Follower" | "Candidate" | "Learner" | "Shutdown";
  /** `/readyz` succeeds only while this is `ready`. */
  readonly state: "starting" | "ready" | "no-quorum" | "read-only" | "draining" | "failed";
  /** Why the server isn't ready, if it isn't. */
  readonly reason: string | undefined;
  readonly version: string;
  readonly startedAtMs: number;
  readonly uptimeMs: number;
  readonly timers: number;
  readonly workers: number;
  /** The active pauses. */
  readonly pauses: readonly Pause[];
}

/** The filter for `events()`. */
export interface EventsFilter {
  /** Only events of these types, such as `RUN_DEAD`. */
  readonly types?: readonly ApiEventType[] | undefined;
  /** Only this timer's events. */
  readonly timerId?: string | undefined;
  /** Abort it to end the stream. */
  readonly signal?: AbortSignal | undefined;
}

const optionNames: ReadonlySet<string> = new Set(["token", "tls", "tenant", "deadline"]);
const scheduleFlagNames: ReadonlySet<string> = new Set(["ifAbsent"]);
const eventsFilterNames: ReadonlySet<string> = new Set(["types", "timerId", "signal"]);
const maxTenantChars = 200;
/** A server that takes longer than this to respond may be suspended, so we try the next one. */
const responseTimeoutMs = 5_000;
/** How long a server may hold a long poll for a run's result. */
const waitMs = 20_000;

/**
 * Manages a server's timers over the network. Failed calls reject with a `KronError`. See [Clients and
 * workers](docs/guide/client.md).
 *
 * @example
 * ```ts
 * const client = new Client("https://kron.example.org:7379", { token });
 * await client.schedule("digest", { cron: "0 8 * * MON", task: "send-digest" });
 * ```
 */
export class Client implements Disposable {
  static {
    withCallerStacks(Client.prototype);
  }

  readonly #connection: ConnectionSettings;
  readonly #clock = systemClock();
  readonly #random = systemRandom();
  readonly #session = new ClientSession(randomId(this.#random, clientIdBytes), this.#clock);
  readonly #deadlineMs: number;
  readonly #tenant: string | undefined;
  /**
   * Requests can overtake each other on the way, so a change isn't sent until the earlier ones that it conflicts with
   * have settled.
   */
  readonly #admission = new AdmissionQueue();
  #calls: Promise<ServerCalls> | undefined;

  /**
   * `server` is an address such as `https://host:7379`, or an array of cluster node addresses. The client connects on
   * its first call.
   */
  constructor(server: string | readonly string[], options: ClientOptions = {}) {
    try {
      const { tenant } = validateOptions(options, "the Client options", "", optionNames);
      this.#connection = parseConnectionOptions(server, options);
      this.#deadlineMs = parseDuration(options.deadline ?? 30_000, "deadline", { minMs: 1 });
      this.#tenant = tenant === undefined ? undefined : parseNonEmptyString(tenant, "tenant", maxTenantChars);
    } catch (error) {
      throw withCallerStack(error, Client);
    }
  }

  /**
   * Creates a timer, or updates an existing one. Takes the same options as `kron.schedule()`; set `task` to run it on
   * workers. Resolves once the change is durable.
   *
   * Unless you pass `declare: true`, `after` restarts its countdown. With `ifAbsent`, rejects with `KRON_CONFLICT` if
   * the timer already exists.
   */
  schedule<Definition extends TaskDefinition>(
    id: string,
    options: DefinedTimerOptions<Definition>,
    flags?: { readonly ifAbsent?: boolean | undefined },
  ): Promise<Scheduled>;
  schedule<Payload = unknown>(
    id: string,
    options: ScheduleOptions<Payload>,
    flags?: { readonly ifAbsent?: boolean | undefined },
  ): Promise<Scheduled>;
  async schedule(
    id: string,
    options: object,
    flags: { readonly ifAbsent?: boolean | undefined } = {},
  ): Promise<Scheduled> {
    const label = "the third argument of schedule()";
    const { ifAbsent: ifAbsentOption = false } = validateOptions(flags, label, "", scheduleFlagNames);
    const ifAbsent = parseBoolean(ifAbsentOption, "ifAbsent") || undefined;

    const { options: named, schema } = extractSchema(options);
    const body = toPlainOptions(named);
    // The request has fields besides the options, so the server can't catch these.
    const stray = ["id", "ifAbsent", "requestId"].find((name) => body[name] !== undefined);
    if (stray !== undefined)
      throw optionError(stray, `Unknown option "${stray}"`, "Call schedule(id, options, { ifAbsent })");

    const input = withActiveTrace({ ...body, id: validateId(id), ifAbsent });
    const response = await this.#call("timer.define", input, { validation: validatePayloads([body], [schema]) });
    return { timerId: response.id, action: response.action ?? "updated", timer: toTimerView(response) };
  }

  /**
   * Enqueues a job, which runs once it's due and a worker that handles its task is free. Resolves once the job is
   * durable. The client's own retries never create duplicates.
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
  async enqueue(task: unknown, payload?: unknown, options?: JobOptions): Promise<EnqueuedJob> {
    const [job] = await this.#enqueue({ task, payload, options });
    return job as EnqueuedJob;
  }

  /** Enqueues up to 10,000 jobs atomically, like `kron.enqueueMany()`, and returns them in the same order. */
  enqueueMany<Tasks extends TaskList>(jobs: JobInputs<Tasks>): Promise<EnqueuedJobs<Tasks>>;
  async enqueueMany(jobs: readonly JobInput[], options?: unknown): Promise<readonly EnqueuedJob[]> {
    rejectOptions(options);
    return this.#enqueue({ jobs });
  }

  async #enqueue(call: EnqueueCall): Promise<readonly EnqueuedJob[]> {
    const jobs = parseEnqueueCall(call, this.#random);
    const sent = jobs.map(({ id, options }) => ({
      ...toPlainOptions(options),
      id: parseTimerId(id),
      task: options.task,
    }));

    const scope = { keys: sent.flatMap((job) => [job.id, ...dependencyKeysOf(job)]) };
    const schemas = sent.map((_, index) => schemaOfJob(call, index));
    const validation = validatePayloads(sent, schemas);

    const request = withActiveTrace({ jobs: sent as RouteInput<"job.enqueue">["jobs"] });
    const response = await this.#call("job.enqueue", request, { scope, validation });
    return response.map(({ id, action }) => toEnqueuedJob(id, action, (...input) => this.finished(...input)));
  }

  /** Updates only the given `options` of a timer. Null removes an option. */
  async update<Payload = unknown>(id: string, options: TimerChanges<Payload>): Promise<TimerView> {
    const input = { ...toPlainOptions(options), id: validateId(id) };
    return toTimerView(await this.#call("timer.update", input));
  }

  /** Cancels a timer or job, which then starts no more attempts. With `abort`, also aborts its running attempts. */
  async cancel(id: string, options: { readonly abort?: boolean | undefined } = {}): Promise<ChangeResult> {
    return this.#changeTimer("timer.cancel", id, options);
  }

  /** Pauses a timer until you call `resume()`. A run in progress continues. */
  pause(id: string): Promise<ChangeResult>;
  async pause(id: string, options?: unknown): Promise<ChangeResult> {
    rejectOptions(options);
    return this.#changeTimer("timer.pause", id);
  }

  /**
   * Resumes a paused timer. With `catchUp`, the misfire policy applies to occurrences that passed while it was paused.
   */
  async resume(id: string, options: { readonly catchUp?: boolean | undefined } = {}): Promise<ChangeResult> {
    return this.#changeTimer("timer.resume", id, options);
  }

  /** Makes a scheduled or retrying job due now. It still runs only once. */
  async promote(id: string): Promise<ChangeResult> {
    return this.#changeTimer("timer.promote", id);
  }

  /** Acknowledges a dead or missed job or run, so that it's no longer a health issue. You can still retry it. */
  async dismiss(id: string): Promise<ChangeResult> {
    return this.#changeTimer("timer.dismiss", id);
  }

  /** Deletes a timer or job that isn't running, and frees its ID. */
  async remove(id: string): Promise<ChangeResult> {
    return this.#changeTimer("timer.remove", id);
  }

  /** Pauses all timers and jobs, or only the tenant's if the client has one. No attempts start until the pause ends. */
  async pauseAll(options: PauseAllOptions = {}): Promise<PauseResult> {
    return this.#call("all.pause", parsePauseOptions("all.pause", options));
  }

  /** Undoes `pauseAll()`. Misfire policies apply to the occurrences that passed during the pause. */
  async resumeAll(options: ResumeAllOptions = {}): Promise<PauseResult> {
    return this.#call("all.resume", parsePauseOptions("all.resume", options));
  }

  /**
   * Returns a handle for inspecting and operating a queue. If the client has a tenant, it only affects that tenant's
   * jobs.
   */
  queue(name: string): Queue;
  queue(name: string, options?: unknown): Queue {
    rejectOptions(options);
    // The compiler can't resolve an operation's types while its name is generic.
    return createQueueHandle(
      parseQueueName(name),
      (operation, input) => this.#call(operation, input as never) as Promise<never>,
    );
  }

  /** Lists every queue, sorted by name, with its job counts, limits, and pause state. */
  async queues(): Promise<readonly QueueView[]> {
    return this.#call("queue.list", {});
  }

  /**
   * Runs the health checks, and returns the issues that need attention. A client with a tenant gets only that tenant's.
   */
  async health(): Promise<Health> {
    return this.#call("health", {});
  }

  /** Lists the active pauses, or only those that affect the client's tenant. */
  async pauses(): Promise<readonly Pause[]> {
    return this.#call("pause.list", {});
  }

  /**
   * Runs a timer now, in addition to its schedule, optionally overriding its payload. A job that hasn't finished is
   * promoted instead. The client's own retries never create a second run.
   */
  async trigger<Payload = unknown, Result = unknown>(
    id: string,
    options: { readonly payload?: (Payload & Storable<Payload>) | undefined; readonly by?: string | undefined } = {},
  ): Promise<TriggeredRun<Received<Result>>> {
    const { payload, by } = parseTriggerOptions(options);
    const request = withActiveTrace({ id: validateId(id), payload: copyPayload(payload), by });
    const run = await this.#call("timer.trigger", request);
    return toTriggeredRun(run, (...input) => this.finished(...input)) as TriggeredRun<Received<Result>>;
  }

  /**
   * Resolves when a run finishes, whatever the outcome, or immediately if it already has. `id` is a run ID or a timer
   * ID. For a timer, this waits until a job has finished, or a recurring timer has no due or unfinished run, then
   * returns the most recent result.
   *
   * The wait survives lost connections. Rejects with the signal's reason if `signal` is aborted, or with the last
   * connection error once no server has responded for at least `deadline`.
   */
  async finished<Result = unknown>(id: string, options: FinishedOptions = {}): Promise<RunResult<Received<Result>>> {
    const { runId, signal } = parseFinishedOptions(options);
    // Derive a new signal for each call, because Node warns when one signal has more than ten listeners.
    return withLinkedSignal([signal], (linked) => this.#waitForResult<Result>(id, { runId, signal: linked }));
  }

  async #waitForResult<Result>(id: string, { runId, signal }: FinishedOptions): Promise<RunResult<Received<Result>>> {
    const clock = this.#clock;
    const deadlineMs = this.#deadlineMs;
    const input = { id: validateId(id), runId, waitMs };
    const callOptions = { signal, deadlineMs: waitMs + deadlineMs, responseTimeoutMs: waitMs + responseTimeoutMs };
    const backoff = new Backoff(this.#random);

    for (let lastResponseMs = clock.monotonicMs(); ; ) {
      try {
        const entry = await this.#call("run.wait", input, callOptions);
        if (entry) return toRunResult(entry as HistoryEntry) as RunResult<Received<Result>>;
        backoff.reset();
        lastResponseMs = clock.monotonicMs();
      } catch (error) {
        signal?.throwIfAborted();
        if (!isTransientError(error) || clock.monotonicMs() - lastResponseMs > deadlineMs) throw error;
        await sleep(clock, backoff.nextDelayMs(), signal);
      }
    }
  }

  /** Returns a timer, or undefined if it doesn't exist. */
  async status(id: string): Promise<TimerView | undefined> {
    const timer = await this.#call("timer.get", { id: validateId(id) });
    return timer ? toTimerView(timer) : undefined;
  }

  /** Lists the tenant's timers, sorted by ID. If the client has no tenant, lists the timers without one. */
  async list(filter: TimersFilter & TenantsFilter = {}): Promise<TimerView[]> {
    const input = { ...parseListFilter("timer.list", filter), payloads: true, omitJobs: true };
    const calls = await this.#open();
    return (await calls.list("timer.list", input, this.#callOptions)).map(toTimerView);
  }

  /** Returns a timer's finished occurrences, newest first. */
  async history(id: string, query: HistoryQuery = {}): Promise<HistoryEntry[]> {
    const input = parseHistoryQuery(validateId(id), query);
    const calls = await this.#open();
    return (await calls.list("timer.history", input, this.#callOptions, input.limit)) as HistoryEntry[];
  }

  /** Searches runs and jobs like `kron.search()`, with the same tenant scope as `list()`. */
  async search(query: string | (SearchQuery & TenantsFilter) = {}): Promise<SearchPage> {
    const { allTenants: allTenantsOption = false, ...rest } = typeof query === "string" ? { query } : query;
    const allTenants = parseBoolean(allTenantsOption, "allTenants");

    const fetchPage = async (input: InputOf<"search">): Promise<SearchPage> => {
      const { items, ...page } = await this.#call("search", { ...input, allTenants });
      return {
        ...page,
        items: items.map((item) => (item.run ? { ...item, run: toRunView(item.run) } : item)),
      } as SearchPage;
    };
    return fillPage(fetchPage, parseSearchQuery(rest));
  }

  /** Returns a timer's next `count` due times. `count` defaults to 10, and can be up to 10,000. */
  async nextRuns(id: string, count = 10): Promise<ReturnType<ToDate>[]> {
    return (await this.#call("timer.next", { id: validateId(id), count })).map(toDate);
  }

  /** Lists unfinished runs, oldest first, with the same tenant scope as `list()`. */
  async runs(filter: RunsFilter & TenantsFilter = {}): Promise<RunView[]> {
    const input = parseListFilter("run.list", filter);
    const calls = await this.#open();
    return (await calls.list("run.list", input, this.#callOptions)).map(toRunView);
  }

  /** Returns an unfinished run, or undefined if there is none with this ID. */
  async getRun(runId: string): Promise<RunView | undefined> {
    const run = await this.#call("run.status", { runId: validateId(runId, "runId") });
    return run ? toRunView(run) : undefined;
  }

  /** Cancels a run. The resulting state is `cancelled`, or `stopping` if a running attempt was signaled to stop. */
  async cancelRun(runId: string): Promise<RunCancelResult> {
    // A retry wouldn't find the run that the first request cancelled.
    return this.#call("run.cancel", { runId: validateId(runId, "runId") });
  }

  /**
   * Skips a retrying run's backoff, or reopens a run that finished without succeeding, under the same idempotency key.
   */
  retry(id: string): Promise<RetryResult>;
  async retry(id: string, options?: unknown): Promise<RetryResult> {
    rejectOptions(options);
    return this.#call("timer.retry", { id: validateId(id) });
  }

  // The compiler can't resolve an operation's types while its name is generic.
  readonly #callJobs: JobCaller = (name, input) => this.#call(name, input as never) as Promise<never>;

  /** Reads jobs, and changes them in bulk. It covers the client's tenant, or else the jobs that have none. */
  readonly jobs: Jobs = createJobsHandle(this.#callJobs);

  /** Changes timers in bulk, with the same tenant scope as `jobs`. */
  readonly timers: Timers = createTimersHandle(this.#callJobs);

  /** Makes a retrying run's next attempt due now, skipping its backoff. */
  async retryRun(runId: string): Promise<RetryResult> {
    return this.#call("run.retry", { runId: validateId(runId, "runId") });
  }

  /** Lists live workers and recently lost ones. */
  async workers(): Promise<WorkerInfo[]> {
    return (await this.#call("worker.list", {})) as WorkerInfo[];
  }

  /**
   * Streams new events for a `for await` loop. After a lost connection, it resumes where it left off. If any events
   * were missed, it yields a `LOST` event.
   */
  async *events(filter: EventsFilter = {}): AsyncGenerator<ServerEvent, void, void> {
    validateOptions(filter, "the events() filter", "", eventsFilterNames);
    const { types, timerId, signal = new AbortController().signal } = filter;
    const input = { type: types?.join(","), timerId };
    const feedOptions = { random: this.#random, deadlineMs: this.#deadlineMs, signal };
    yield* (await this.#open()).events(input, this.#tenant, feedOptions);
  }

  /** Returns the status of the responding server and its cluster. */
  async runtime(): Promise<ServerStatus> {
    return (await this.#call("cluster.status", {})) as unknown as ServerStatus;
  }

  /** Tells the responding server to shut down. */
  async shutdownRuntime(): Promise<void> {
    // A retry would go to the next node, and shut that one down too.
    await this.#call("runtime.shutdown", {}, { isRepeatable: false });
  }

  /**
   * Closes all connections. This is optional: idle connections close on their own and don't keep the process alive. It
   * doesn't cancel calls in flight, which reconnect if they're safe to retry.
   */
  close(): void {
    void this.#calls?.then((calls) => calls.close());
  }

  /** Calls `close()` at the end of a `using` block. */
  [Symbol.dispose](): void {
    this.close();
  }

  #open(): Promise<ServerCalls> {
    this.#calls ??= import("./server-calls.ts").then(
      ({ ServerCalls }) => new ServerCalls(this.#connection, this.#clock),
    );
    return this.#calls;
  }

  async #changeTimer(name: TimerOperationName, id: string, options: object = {}): Promise<ChangeResult> {
    // Compile-time check that every single-timer change in the operations table has a method.
    this satisfies Record<VerbOf<TimerOperationName>, unknown>;
    const input = parseTimerChange(name, validateId(id), options);
    return this.#call(name, input);
  }

  get #callOptions(): HttpCallOptions {
    return { deadlineMs: this.#deadlineMs, tenant: this.#tenant, responseTimeoutMs };
  }

  async #call<Name extends HttpName>(
    name: Name,
    input: RouteInput<Name>,
    { scope, validation, ...callOptions }: CallOptions = {},
  ): Promise<RouteOutput<Name>> {
    const send = async () => {
      const calls = await this.#open();
      const options = { ...this.#callOptions, ...callOptions };
      if (!isLoggedChange(name)) return calls.call(name, input, options);
      return this.#session.call((requestId) => calls.call(name, input, options, requestId));
    };
    if (!isLoggedChange(name)) return send();

    const calledMs = this.#clock.monotonicMs();
    const sendIfInTime = () => {
      if (this.#clock.monotonicMs() - calledMs <= this.#deadlineMs) return send();
      const message = `The call wasn't sent, because it waited more than ${this.#deadlineMs} ms for its turn`;
      throw new KronError("KRON_DEADLINE", message, { hint: "Await earlier calls before making more" });
    };
    return this.#admission.run(scope ?? scopeOf(input), sendIfInTime, validation);
  }
}

interface CallOptions extends Partial<HttpCallOptions> {
  /** Defaults to what the input selects. */
  readonly scope?: Scope;
  /** The change is only sent once this resolves. */
  readonly validation?: Promise<unknown> | undefined;
}

/** Validates each job's payload against the schema at the same index. Returns undefined if there are no schemas. */
function validatePayloads(
  jobs: readonly { readonly task?: unknown; readonly payload?: unknown }[],
  schemas: readonly (StandardSchema | undefined)[],
): Promise<unknown> | undefined {
  const validate = async (): Promise<void> => {
    for (const [index, { task, payload }] of jobs.entries()) {
      const schema = schemas[index];
      if (schema !== undefined) await parsePayload(schema, copyPayload(payload), String(task));
    }
  };
  return schemas.some((schema) => schema !== undefined) ? withValidationTimeout(validate()) : undefined;
}

/** Validates a list filter and fills in its defaults. Throws `KRON_OPTION_INVALID`. */
function parseListFilter<Filter extends TenantsFilter>(name: "timer.list" | "run.list", filter: Filter): Filter {
  parseFilter(name, filter, "allTenants");
  return { ...filter, allTenants: parseBoolean(filter.allTenants ?? false, "allTenants") };
}

/** The JSON carries the payload only once, and omits it if it's undefined. */
function toTimerView({ action: _, payload, ...timer }: TimerResponse): TimerView {
  const options = payload === undefined ? timer.options : { ...timer.options, payload };
  return { ...timer, options, payload } as unknown as TimerView;
}

function toRunView(run: NonNullable<RouteOutput<"run.status">>): RunView {
  return { progress: undefined, ...run } as RunView;
}

/** Validates a timer or run ID before it goes into a URL path. */
function validateId(id: unknown, label = "id"): string {
  parseNonEmptyString(id, label, maxTimerIdBytes);
  // Trimming it would address a different timer.
  return id as string;
}
