/** Everything that a server offers to clients and workers, over the engine of a runtime. */

import type { Tenant } from "../../core/model/ids.ts";
import { type AnswerOf, type InputOf, type ListName, type OutputOf, operations } from "../contract/operations.ts";
import type { EventFeed, EventsQuery, Page } from "../contract/results.ts";
import { EventFeeds, type Replay } from "../telemetry/event-feeds.ts";
import {
  type ApiMetrics,
  type ApiStatus,
  figuresOf,
  statusOf,
  type TenantFigures,
  tenantFigures,
} from "../telemetry/server-stats.ts";
import { defaultLeaseMs, EngineWorkApi } from "../workers/engine-work-api.ts";
import { carryOut, type ImplementedName } from "./handlers.ts";
import { leaderAnswers } from "./leader-handlers.ts";
import { type PageForm, pagesOf } from "./reads.ts";
import type { ServedRuntime } from "./served-runtime.ts";

/** The kinds of targets that clients may use. Workers execute `task`; the server executes the others, with its own rights. */
export type AllowedTarget = "task" | "http" | "command" | "module";

/** The options of a server for its clients. */
export interface ApiOptions {
  /** The lease of workers that do not ask for a length; default 30 s. */
  readonly leaseMs?: number;
  /** The kinds of targets that clients may use; default only tasks. */
  readonly targets?: readonly AllowedTarget[];
  /** Replays the journal for clients that reconnect. */
  readonly replay?: Replay | undefined;
}

type Methods<Api> = Pick<Api, keyof Api>;

/**
 * Everything that a server offers. Must be closed before its runtime.
 *
 * Each method resolves when its effect is durable, and rejects with a `KronError`. Any of them may reject with `KRON_NOT_LEADER`
 * (`details.leaderId` and `details.leaderHttp`, null if unknown) or `KRON_OPTION_INVALID`, and changes also with `KRON_STOPPED`,
 * `KRON_DISK_FULL` or `KRON_BACKLOG_FULL`.
 */
export interface ServerApi extends Methods<EngineWorkApi> {
  readonly targets: readonly AllowedTarget[];
  /** Carries out an operation on timers or runs. It checks no rights. */
  ask<Name extends ImplementedName>(name: Name, input: InputOf<Name>, signal?: AbortSignal): Promise<AnswerOf<Name>>;
  /** A list in pages. */
  pages<Name extends ListName, Sent>(
    name: Name,
    input: InputOf<Name>,
    form: PageForm<OutputOf<Name>, Sent>,
  ): AsyncGenerator<Page<Sent>, void>;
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

/** Opens the API of a runtime, which can have one at a time. */
export function openApi(
  runtime: ServedRuntime,
  { leaseMs = defaultLeaseMs, targets = ["task"], replay }: ApiOptions = {},
): ServerApi {
  const work = new EngineWorkApi(runtime.engine, leaseMs);
  const feeds = new EventFeeds(runtime, replay);
  const figures = figuresOf(runtime);
  const leader = leaderAnswers(runtime);
  return {
    targets,
    ask: (name, input, signal) => {
      const answer = () => carryOut(runtime, name, input, signal);
      return operations[name].byLeader ? leader.of(answer) : answer();
    },
    pages: (name, input, form) => pagesOf(runtime, name, input, form),
    registerWorker: (worker) => leader.of(() => work.registerWorker(worker)),
    heartbeat: (workerId, tenant, progress, holds) =>
      leader.of(
        () => work.heartbeat(workerId, tenant, progress, holds),
        ({ known, stop }) => known && stop.every(({ reason }) => reason !== "lost"),
      ),
    claim: (request) => leader.of(() => work.claim(request)),
    report: (workerId, tenant, reports, requestId) =>
      leader.of(
        () => work.report(workerId, tenant, reports, requestId),
        (results) => results.every(({ ok }) => ok),
      ),
    workers: (tenant) => work.workers(tenant),
    events: (query, notify) => feeds.open(query, notify),
    caughtUp: () => leader.caughtUp(),
    status: () => statusOf(runtime),
    metrics: () => figures.read(),
    tenantFigures: async (tenant) => tenantFigures(runtime, tenant, await work.workers(tenant)),
    shutdown: () => void runtime.shutdown(runtime.drainMs()),
    close: () => {
      work.close();
      feeds.close();
    },
  };
}
