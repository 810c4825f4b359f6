/** Everything that a server offers to clients and workers, over the engine of a runtime. */

import { isKronError, type KronError, type KronErrorCode } from "../core/errors.ts";
import type { Tenant } from "../core/tenant.ts";
import type { EventFeed, EventsQuery } from "./api-events.ts";
import { type AllowedTarget, EngineTimerApi, type Scheduled } from "./engine-timer-api.ts";
import { EngineWorkApi } from "./engine-work-api.ts";
import { EventFeeds, type ReadPast } from "./event-feeds.ts";
import { defaultLeaseMs } from "./known-workers.ts";
import { operations } from "./operations.ts";
import type { ServedRuntime } from "./served-runtime.ts";
import type { ApiMetrics, ApiStatus, TenantFigures } from "./server-figures.ts";
import { Figures, statusOf, tenantFigures } from "./server-figures.ts";

/** The options of a server for its clients. */
export interface ApiOptions {
  /** The lease of workers that do not ask for a length; default 30 s. */
  readonly leaseMs?: number;
  /** The kinds of targets that clients may use; default only tasks. */
  readonly targets?: readonly AllowedTarget[];
  /** Reads earlier events from the journal, for readers that connect again. */
  readonly readPast?: ReadPast | undefined;
}

type Methods<Api> = Pick<Api, keyof Api>;

/**
 * Everything that a server offers. Must be closed before its runtime.
 *
 * Each method resolves when its effect is durable, and rejects with a `KronError`. Any of them may reject with `KRON_NOT_LEADER`
 * (`details.leaderId` and `details.leaderHttp`, null if unknown) or `KRON_OPTION_INVALID`, and changes also with `KRON_STOPPED`,
 * `KRON_DISK_FULL` or `KRON_BACKLOG_FULL`.
 */
export interface ServerApi extends Methods<EngineTimerApi>, Methods<EngineWorkApi> {
  /** Opens a feed. `notify` is called when the first event arrives after `take` has returned all earlier ones. */
  events(query: EventsQuery, notify: () => void): EventFeed;
  /**
   * Resolves when this node has every change that any node has acknowledged before. Rejects with `KRON_DEADLINE` if no majority confirms
   * that in time.
   */
  caughtUp(): Promise<void>;
  status(): ApiStatus;
  metrics(): ApiMetrics;
  /** The figures of one tenant; null: of timers and workers without one. */
  tenantFigures(tenant: Tenant): Promise<TenantFigures>;
  /** Starts a shutdown and returns at once. */
  shutdown(): void;
  /** Ends all feeds, and answers waiting calls with nothing. */
  close(): void;
}

/** How long a read waits for a leader. An election takes less. */
const readMs = 5_000;

/** Opens the API of a runtime, which can have one at a time. */
export function openApi(
  runtime: ServedRuntime,
  { leaseMs = defaultLeaseMs, targets = ["task"], readPast }: ApiOptions = {},
): ServerApi {
  const timers = new EngineTimerApi(runtime, targets);
  const work = new EngineWorkApi(runtime.engine, leaseMs);
  const feeds = new EventFeeds(runtime.events, () => runtime.engine.data.appliedIndex, readPast);
  const figures = new Figures(runtime);
  const { engine } = runtime;
  // A runtime without a cluster always shows everything that it has acknowledged.
  const caughtUp = (): Promise<void> => runtime.cluster?.()?.catchUp(readMs) ?? Promise.resolve();
  const whyNotHere = (): KronError | undefined => (engine.state === "following" ? engine.whyNoChange() : undefined);
  const leader = new LeaderAnswers({ whyNotHere, caughtUp });
  return {
    schedule: (key, options, terms) => leader.of(() => timers.schedule(key, options, terms), isWritten),
    change: (key, optionsOf, terms) => leader.of(() => timers.change(key, optionsOf, terms), isWritten),
    timer: (key) => timers.timer(key),
    timers: (query) => timers.timers(query),
    history: (key, query) => timers.history(key, query),
    ask: (name, key, input) => {
      const answer = () => timers.ask(name, key, input);
      return operations[name].byLeader ? leader.of(answer, isChange) : answer();
    },
    enqueue: (tenant, jobs) =>
      leader.of(
        () => timers.enqueue(tenant, jobs),
        (made) => made.every(({ action }) => action === "created"),
      ),
    runs: (query) => timers.runs(query),
    run: (runId, tenant) => timers.run(runId, tenant),
    finished: (id, query) => timers.finished(id, query),
    registerWorker: (worker) => leader.of(() => work.registerWorker(worker), always),
    heartbeat: (workerId, tenant, progress, holds) =>
      leader.of(
        () => work.heartbeat(workerId, tenant, progress, holds),
        ({ known, stop }) => known && stop.every(({ reason }) => reason !== "lost"),
      ),
    claim: (request) => leader.of(() => work.claim(request), always),
    report: (workerId, tenant, reports, requestId) =>
      leader.of(
        () => work.report(workerId, tenant, reports, requestId),
        (results) => results.every(({ ok }) => ok),
      ),
    workers: (tenant) => work.workers(tenant),
    events: (query, notify) => feeds.open(query, notify),
    caughtUp,
    status: () => statusOf(runtime),
    metrics: () => figures.read(),
    tenantFigures: async (tenant) => tenantFigures(runtime, tenant, await work.workers(tenant)),
    shutdown: () => void runtime.shutdown(runtime.drainMs()),
    close: () => {
      work.close();
      feeds.close();
      figures.close();
    },
  };
}

function isWritten({ change }: Scheduled): boolean {
  return change !== "unchanged";
}

/** A change without effect is not written to the log. */
function isChange(result: unknown): boolean {
  return (result as { readonly changed?: boolean }).changed !== false;
}

function always(): boolean {
  return true;
}

/** How to find out whether this node leads. */
interface Leadership {
  /** Why this node accepts no changes although another may; undefined if it leads or is alone. */
  readonly whyNotHere: () => KronError | undefined;
  /** Resolves when a majority has confirmed that this node has the newest state. */
  readonly caughtUp: () => Promise<void>;
}

/** Errors after which nothing was changed, so the caller may ask another node. */
const judgedByState: readonly KronErrorCode[] = [
  ...(["KRON_TIMER_NOT_FOUND", "KRON_TIMER_STATE", "KRON_TIMERS_FULL", "KRON_CONFLICT"] as const),
  ...(["KRON_RUN_NOT_FOUND", "KRON_QUEUE_FULL", "KRON_WORKERS_FULL"] as const),
];

/**
 * Answers that only the leader of a cluster can give. A majority confirms each write. An answer without a write comes from the state of this
 * node alone, so the node first confirms that it still leads: if it was cut off, there may be a new leader.
 */
export class LeaderAnswers {
  readonly #leadership: Leadership;

  constructor(leadership: Leadership) {
    this.#leadership = leadership;
  }

  /** Makes a change on the leader. `isWritten` says whether the log has confirmed the result. Rejects with `KRON_NOT_LEADER`. */
  async of<Result>(change: () => Promise<Result>, isWritten: (result: Result) => boolean): Promise<Result> {
    this.#requireLead();
    let result: Result;
    try {
      result = await change();
    } catch (error) {
      if (isKronError(error) && judgedByState.includes(error.code)) await this.#confirmLead();
      throw error;
    }
    if (!isWritten(result)) await this.#confirmLead();
    return result;
  }

  async #confirmLead(): Promise<void> {
    try {
      await this.#leadership.caughtUp();
    } finally {
      // Also if no node could be reached: by then this one no longer leads, and the others may have a new leader.
      this.#requireLead();
    }
  }

  #requireLead(): void {
    const error = this.#leadership.whyNotHere();
    if (error !== undefined) throw error;
  }
}
