/** The public `Client`: timers, runs and workers of a server. */

import {
  type EnqueuedJob,
  enqueued,
  type FinishedOptions,
  type RunResult,
  readFinished,
  resultOf,
  type TriggeredRun,
  triggered,
} from "../api/contract/finished.ts";
import { type InputOf, type TimerChange, takesRequestId, type VerbOf } from "../api/contract/operations.ts";
import type {
  HistoryQuery,
  PauseAllOptions,
  ResumeAllOptions,
  RunsFilter,
  Selection,
  SelectionAction,
  SelectionOptions,
  SelectionResult,
  TimerChanges,
  TimersFilter,
} from "../api/contract/params.ts";
import {
  plainOptions,
  readCall,
  readFilter,
  readHistoryQuery,
  readPauseCall,
  readSelection,
} from "../api/contract/params.ts";
import type { ApiEventType, PauseResult, ServerEvent } from "../api/contract/results.ts";
import type { HttpName, RouteInput, RouteOutput } from "../api/contract/routes.ts";
import { fillPage, readSearchQuery, type SearchQuery } from "../api/contract/search-query.ts";
import type { TimerAnswer } from "../api/contract/timer-schemas.ts";
import type { WorkerInfo } from "../api/contract/work-api.ts";
import { checkPayload } from "../core/model/payload.ts";
import { type Job, type JobOptions, readEnqueue } from "../core/options/job-options.ts";
import { readFlag, readOptions, readText, readTriggerOptions } from "../core/options/option-parser.ts";
import type { PlainData, ScheduleOptions } from "../core/options/options.ts";
import type { Pause } from "../core/state/pauses.ts";
import { type DurationInput, parseDuration } from "../core/time/duration.ts";
import type { HistoryEntry, RunView, SearchPage, TimerView } from "../core/views/views.ts";
import type { ChangeResult } from "../engine/commands/commands.ts";
import type { RetryResult, RunCancelResult } from "../engine/commands/run-commands.ts";
import { withActiveTrace } from "../engine/execution/tracing.ts";
import type { ToDate } from "../ports.ts";
import { checkJsonPayload } from "../primitives/exact-json.ts";
import { withCallerStacks, withStackOfCall } from "../system/caller-stack.ts";
import { randomId, systemClock, systemRandom, toDate } from "../system/system.ts";
import { pause } from "../system/waiting.ts";
import { type ConnectionOptions, type ConnectionSettings, readConnection } from "./connection-options.ts";
import { Backoff, mayPass } from "./http-errors.ts";
import type { CallTerms, ServerCalls } from "./server-calls.ts";

/** How a client is made. */
export interface ClientOptions extends ConnectionOptions {
  /** The tenant to act for, if the token is not bound to one. */
  readonly tenant?: string | undefined;
  /** How long a request may take, with all its repetitions; default 30 s. */
  readonly deadline?: DurationInput | undefined;
}

/** The result of a client's `schedule`. */
export interface Scheduled {
  readonly timerId: string;
  readonly action: "created" | "updated" | "unchanged";
  readonly timer: TimerView;
}

/** In a filter of a client. */
export interface TenantsFilter {
  /** Includes those of all tenants, if neither the token nor the client has one. */
  readonly allTenants?: boolean | undefined;
}

/** The state of a server and its cluster. */
export interface ServerStatus {
  readonly nodeId: string;
  /** The number of the node that leads. */
  readonly leaderId: number | undefined;
  readonly leaderHttp: string | undefined;
  readonly role: "Leader" | "Follower" | "Candidate" | "Learner" | "Shutdown";
  /** `ready`: takes changes. */
  readonly state: "starting" | "ready" | "read-only" | "draining" | "failed";
  /** Why it takes no changes. */
  readonly reason: string | undefined;
  readonly version: string;
  readonly startedAtMs: number;
  readonly uptimeMs: number;
  readonly timers: number;
  readonly workers: number;
  /** The pauses in effect. */
  readonly pauses: readonly Pause[];
}

/** Which events are wanted. */
export interface EventsFilter {
  /** Only events of these types, such as `RUN_DEAD`. */
  readonly types?: readonly ApiEventType[] | undefined;
  /** Only those of this timer. */
  readonly timerId?: string | undefined;
  /** Ends the feed when it is aborted. */
  readonly signal?: AbortSignal | undefined;
}

const names: ReadonlySet<string> = new Set(["token", "tls", "tenant", "deadline"]);
const moreNames: ReadonlySet<string> = new Set(["ifAbsent"]);
const eventsNames: ReadonlySet<string> = new Set(["types", "timerId", "signal"]);
const tenantCharsMax = 200;
const idCharsMax = 200;
/** A server that has not answered by then may be frozen; the next is asked. */
const answerMs = 5_000;
/** How long a server may keep a request for the end of a run. */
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
  /** Maximum time of a request, including all repetitions. */
  readonly #deadlineMs: number;
  readonly #tenant: string | undefined;
  #calls: Promise<ServerCalls> | undefined;

  /** `server` is an address such as `https://host:7379`, or several of one cluster. Nothing is connected before the first call. */
  constructor(server: string | readonly string[], options: ClientOptions = {}) {
    try {
      const { tenant } = readOptions(options, "the options of a client", "", names);
      this.#connection = readConnection(server, options);
      this.#deadlineMs = parseDuration(options.deadline ?? 30_000, "deadline", { minMs: 1 });
      this.#tenant = tenant === undefined ? undefined : readText(tenant, "tenant", tenantCharsMax);
    } catch (error) {
      throw withStackOfCall(error, Client);
    }
  }

  /**
   * Creates a timer, or changes the existing one. `options` are those of `kron.schedule`, with `task` for workers. Resolves when the change
   * is durable. Each call is a request: `after` begins again. With `ifAbsent` it rejects with `KRON_CONFLICT` if the timer exists.
   */
  async schedule<Payload = unknown>(
    id: string,
    options: ScheduleOptions<Payload>,
    more: { readonly ifAbsent?: boolean | undefined } = {},
  ): Promise<Scheduled> {
    const { ifAbsent: isOnlyNew = false } = readOptions(more, "the third argument of schedule()", "", moreNames);
    const ifAbsent = readFlag(isOnlyNew, "ifAbsent") || undefined;
    // Without an id, a repeated request would ask for another run.
    const requestId = options?.after === undefined ? undefined : randomId(this.#random);
    const asked = withActiveTrace({ ...definitionOf(options), id: readId(id), ifAbsent, requestId });
    // A repeated request would find the timer that the first one created.
    const answer = await this.#ask("timer.define", asked, { isRepeatable: ifAbsent === undefined });
    return { timerId: answer.id, action: answer.action ?? "updated", timer: readTimer(answer) };
  }

  /**
   * Executes a task once, as soon as a worker that has it is free. Resolves when the job is durable. With an array, the server makes all
   * jobs or none. A repeated request makes no second job.
   */
  enqueue<Payload = unknown, Result = unknown>(
    task: string,
    payload?: Payload & PlainData<Payload>,
    options?: JobOptions,
  ): Promise<EnqueuedJob<Result>>;
  enqueue(jobs: readonly Job[]): Promise<readonly EnqueuedJob[]>;
  async enqueue(first: string | readonly Job[], ...more: unknown[]): Promise<EnqueuedJob | readonly EnqueuedJob[]> {
    const jobs = readEnqueue([first, ...more], this.#random);
    const sent = jobs.map((job) => ({ ...definitionOf(job.options), id: job.id }));
    const answer = await this.#ask("job.enqueue", withActiveTrace({ jobs: sent as RouteInput<"job.enqueue">["jobs"] }));
    const made = enqueued(answer, (...asked) => this.finished(...asked));
    return typeof first === "string" ? (made[0] as EnqueuedJob) : made;
  }

  /** Changes only the given `options` of a timer; null removes one. */
  async update<Payload = unknown>(id: string, options: TimerChanges<Payload>): Promise<TimerView> {
    const asked = { ...definitionOf(options), id: readId(id), requestId: randomId(this.#random) };
    return readTimer(await this.#ask("timer.update", asked));
  }

  /** Ends a timer permanently, and with `abort` also its running attempts. */
  async cancel(id: string, options: { readonly abort?: boolean | undefined } = {}): Promise<ChangeResult> {
    return this.#changed("timer.cancel", id, options);
  }

  /** Pauses a timer until `resume`. Its current run continues. */
  async pause(id: string): Promise<ChangeResult> {
    return this.#changed("timer.pause", id);
  }

  /** Resumes a paused timer. With `catchUp`, the misfire policy decides about occurrences of the pause. */
  async resume(id: string, options: { readonly catchUp?: boolean | undefined } = {}): Promise<ChangeResult> {
    return this.#changed("timer.resume", id, options);
  }

  /** Pauses everything, or with a tenant everything of it. No attempt begins until the end. */
  async pauseAll(options: PauseAllOptions = {}): Promise<PauseResult> {
    return this.#ask("all.pause", readPauseCall("all.pause", options));
  }

  /** Ends that pause. The misfire policies decide about the due times that have passed. */
  async resumeAll(options: ResumeAllOptions = {}): Promise<PauseResult> {
    return this.#ask("all.resume", readPauseCall("all.resume", options));
  }

  /** The pauses in effect; with a tenant, those that cover its timers. */
  async pauses(): Promise<readonly Pause[]> {
    return this.#ask("pause.list", {});
  }

  /** Starts a run now, in addition to the schedule, with the given payload or that of the timer. A repeated request makes no second run. */
  async trigger<Payload = unknown, Result = unknown>(
    id: string,
    options: { readonly payload?: (Payload & PlainData<Payload>) | undefined; readonly by?: string | undefined } = {},
  ): Promise<TriggeredRun<Result>> {
    const { payload, by } = readTriggerOptions(options);
    checkSent(payload);
    const run = await this.#ask(
      "timer.trigger",
      withActiveTrace({ id: readId(id), payload, by, requestId: randomId(this.#random) }),
    );
    return triggered(run, (...asked) => this.finished(...asked)) as TriggeredRun<Result>;
  }

  /**
   * Resolves when a run has ended, with any outcome; at once if it has already ended. `id` is that of the run, or of a timer: then it is
   * the run that is due or running, else the latest. The wait continues after a lost connection. Rejects with the reason of `signal` when
   * that is aborted, and when no server has answered for the time of `deadline`.
   */
  async finished<Result = unknown>(id: string, options: FinishedOptions = {}): Promise<RunResult<Result>> {
    const { runId, signal } = readFinished(options);
    const clock = this.#clock;
    const deadlineMs = this.#deadlineMs;
    const asked = { id: readId(id), runId, waitMs };
    const terms = { signal, deadlineMs: waitMs + deadlineMs, answerMs: waitMs + answerMs };
    const backoff = new Backoff(this.#random);
    for (let answeredMs = clock.monotonicMs(); ; ) {
      try {
        const end = await this.#ask("run.wait", asked, terms);
        if (end) return resultOf(end as HistoryEntry) as RunResult<Result>;
        backoff.succeeded();
        answeredMs = clock.monotonicMs();
      } catch (error) {
        signal?.throwIfAborted();
        if (!mayPass(error) || clock.monotonicMs() - answeredMs > deadlineMs) throw error;
        await pause(clock, backoff.failed(), signal);
      }
    }
  }

  /** A timer, or undefined if there is none with this id. */
  async status(id: string): Promise<TimerView | undefined> {
    const found = await this.#ask("timer.get", { id: readId(id) });
    return found ? readTimer(found) : undefined;
  }

  /** The timers of the tenant, or without one those that have none, sorted by id. */
  async list(filter: TimersFilter & TenantsFilter = {}): Promise<TimerView[]> {
    const asked = { ...checkFilter("timer.list", filter), payloads: true };
    return (await (await this.#open()).list("timer.list", asked, this.#terms)).map(readTimer);
  }

  /** Finished occurrences of a timer, newest first. */
  async history(id: string, query: HistoryQuery = {}): Promise<HistoryEntry[]> {
    const asked = readHistoryQuery(readId(id), query);
    return (await (await this.#open()).list("timer.history", asked, this.#terms, asked.limit)) as HistoryEntry[];
  }

  /** Finds runs and jobs as `kron.search` does, among those of the timers in `list`. */
  async search(query: string | (SearchQuery & TenantsFilter) = {}): Promise<SearchPage> {
    const { allTenants: given = false, ...others } = typeof query === "string" ? { words: query } : query;
    const allTenants = readFlag(given, "allTenants");
    const ask = async (input: InputOf<"search">): Promise<SearchPage> => {
      const { items, ...page } = await this.#ask("search", { ...input, allTenants });
      return {
        ...page,
        items: items.map((item) => (item.run ? { ...item, run: readRun(item.run) } : item)),
      } as SearchPage;
    };
    return fillPage(ask, readSearchQuery(others));
  }

  /** The next `count` (default 10, at most 10,000) due times. */
  async nextRuns(id: string, count = 10): Promise<ReturnType<ToDate>[]> {
    return (await this.#ask("timer.next", { id: readId(id), count })).map(toDate);
  }

  /** Runs that have not ended, oldest first. They are those of the timers in `list`. */
  async runs(filter: RunsFilter & TenantsFilter = {}): Promise<RunView[]> {
    const asked = checkFilter("run.list", filter);
    return (await (await this.#open()).list("run.list", asked, this.#terms)).map(readRun);
  }

  /** A run that has not ended, or undefined. */
  async run(runId: string): Promise<RunView | undefined> {
    const found = await this.#ask("run.status", { runId: readId(runId, "runId") });
    return found ? readRun(found) : undefined;
  }

  /** Cancels a run. It is `cancelled`, or `stopping` if a running attempt was asked to stop. */
  async cancelRun(runId: string): Promise<RunCancelResult> {
    // A repeated request would not find the run that the first one ended.
    return this.#ask("run.cancel", { runId: readId(runId, "runId") }, { isRepeatable: false });
  }

  /** Repeats a failed run of a timer: starts its next attempt now, or makes a new run if the last one died. */
  async retry(id: string): Promise<RetryResult> {
    return this.#ask("timer.retry", { id: readId(id), requestId: randomId(this.#random) });
  }

  /** Pauses, resumes, cancels, triggers or retries up to 10,000 timers as one change. A repeated request makes no further runs. */
  async changeSelection(
    action: SelectionAction,
    selection: Selection,
    options: SelectionOptions = {},
  ): Promise<SelectionResult> {
    return this.#ask("selection.change", {
      ...readSelection(action, selection, options),
      requestId: randomId(this.#random),
    });
  }

  /** Starts the next attempt of a run now, if the run waits for it. */
  async retryRun(runId: string): Promise<RetryResult> {
    return this.#ask("run.retry", { runId: readId(runId, "runId"), requestId: randomId(this.#random) });
  }

  /** Workers that are alive, and those that were lost recently. */
  async workers(): Promise<WorkerInfo[]> {
    return (await this.#ask("worker.list", {})) as WorkerInfo[];
  }

  /**
   * New events, for a `for await` loop. After a lost connection it continues with the next event. If events are missing, it gives an event
   * `LOST`.
   */
  async *events(filter: EventsFilter = {}): AsyncGenerator<ServerEvent, void, void> {
    readOptions(filter, "the filter of events()", "", eventsNames);
    const { types, timerId, signal = new AbortController().signal } = filter;
    const asked = { type: types?.join(","), timerId };
    const parts = { random: this.#random, deadlineMs: this.#deadlineMs, signal };
    yield* (await this.#open()).events(asked, this.#tenant, parts);
  }

  /** The state of the server that answers, and of its cluster. */
  async runtime(): Promise<ServerStatus> {
    return (await this.#ask("cluster.status", {})) as unknown as ServerStatus;
  }

  /** Starts the shutdown of the server that answers. */
  async shutdownRuntime(): Promise<void> {
    await this.#ask("runtime.shutdown", {});
  }

  /** Closes all connections, and open requests fail. Idle connections close by themselves, and do not keep the process running. */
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

  async #changed(name: TimerChange, id: string, options: object = {}): Promise<ChangeResult> {
    // Each change of a timer in the table of operations needs a method.
    this satisfies Record<VerbOf<TimerChange>, unknown>;
    const input = readCall(name, readId(id), options);
    const once = takesRequestId(name) ? { requestId: randomId(this.#random) } : {};
    return this.#ask(name, { ...input, ...once });
  }

  get #terms(): CallTerms {
    return { deadlineMs: this.#deadlineMs, tenant: this.#tenant, answerMs };
  }

  async #ask<Name extends HttpName>(
    name: Name,
    input: RouteInput<Name>,
    terms: Partial<CallTerms> = {},
  ): Promise<RouteOutput<Name>> {
    return (await this.#open()).ask(name, input, { ...this.#terms, ...terms });
  }
}

/** The filter of a list, with its default. Throws `KRON_OPTION_INVALID`. */
function checkFilter<Filter extends TenantsFilter>(name: "timer.list" | "run.list", filter: Filter): Filter {
  readFilter(name, filter, "allTenants");
  return { ...filter, allTenants: readFlag(filter.allTenants ?? false, "allTenants") };
}

/** In JSON the payload is there once, and not at all if it is undefined. */
function readTimer({ action: _, payload, ...timer }: TimerAnswer): TimerView {
  const options = payload === undefined ? timer.options : { ...timer.options, payload };
  return { ...timer, options, payload } as unknown as TimerView;
}

function readRun(run: NonNullable<RouteOutput<"run.status">>): RunView {
  return { progress: undefined, ...run } as RunView;
}

/** The options of a timer or job, if they can be sent. */
function definitionOf(options: TimerChanges): Omit<RouteInput<"timer.define">, "id"> {
  const plain = plainOptions(options);
  checkSent(plain.payload);
  return plain;
}

function checkSent(payload: unknown): void {
  if (payload === undefined) return;
  checkPayload(payload, "payload");
  checkJsonPayload(payload);
}

/** The id of a timer or run, which becomes a part of a path. */
function readId(id: unknown, what = "id"): string {
  return readText(id, what, idCharsMax);
}
