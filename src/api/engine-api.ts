/** The API that a server exposes to clients and workers, backed by a runtime's engine. */

import type { Operation } from "../contract/operations/operation.ts";
import { type InputOf, type ListName, type OutputOf, operations, type ResponseOf } from "../contract/operations.ts";
import type { EventFeed, EventsQuery, Page } from "../contract/results/results.ts";
import type { WorkerInfo } from "../contract/work-api.ts";
import type { Tenant } from "../core/model/ids.ts";
import { executeOperation, type HandlerName } from "./handlers.ts";
import { createLeaderGuard } from "./leader-guard.ts";
import { listReaderOf } from "./leader-lists.ts";
import { type PageOptions, paginate } from "./lists.ts";
import { type Barrier, noBarrier } from "./shared/barrier.ts";
import { readFromLeader } from "./shared/leader-reads.ts";
import type { ServedRuntime } from "./shared/served-runtime.ts";
import { EventFeeds, type Replay } from "./telemetry/event-feeds.ts";
import {
  type ApiMetrics,
  type ApiStatus,
  serverStatus,
  statsOf,
  type TenantStats,
  tenantStats,
} from "./telemetry/server-stats.ts";
import { defaultLeaseMs, EngineWorkApi, listWorkers } from "./workers/engine-work-api.ts";

/**
 * A target kind that clients may use. Workers execute `task`. The server executes the others, with its own privileges.
 */
export type AllowedTarget = "task" | "http" | "command" | "module";

export interface ApiOptions {
  /** The lease duration for workers that don't specify one. Default: 30 seconds. */
  readonly leaseMs?: number;
  /** The target kinds that clients may use. Defaults to tasks only. */
  readonly targets?: readonly AllowedTarget[];
  /** Replays the journal for clients that reconnect. */
  readonly replay?: Replay | undefined;
  /** Set if the runtime reads an outbox. */
  readonly barrier?: Barrier | undefined;
}

type Methods<Api> = Pick<Api, keyof Api>;

/**
 * The server's API. Close it before closing its runtime.
 *
 * Each method resolves once its effect is durable, and rejects with a `KronError`. Any method may reject with
 * `KRON_NOT_LEADER` (with `details.leaderId` and `details.leaderHttp`, null if unknown) or `KRON_OPTION_INVALID`.
 * Writes may also reject with `KRON_STOPPED`, `KRON_DISK_FULL` or `KRON_TOO_MANY_WRITES`.
 */
export interface ServerApi extends Methods<EngineWorkApi> {
  readonly targets: readonly AllowedTarget[];
  /** The same API, except that a follower serves reads from its own state instead of forwarding them to the leader. */
  withLocalReads(): ServerApi;
  /** Lists the workers of one tenant, or of all, including recently lost ones. */
  workers(tenant?: Tenant): Promise<readonly WorkerInfo[]>;
  /** Executes an operation on items or runs, as `executeOperation` does. Doesn't check permissions. */
  call<Name extends HandlerName>(
    name: Name,
    input: InputOf<Name>,
    callerTenant: Tenant,
    signal?: AbortSignal,
  ): Promise<ResponseOf<Name>>;
  /** Yields a list page by page. */
  pages<Name extends ListName, Sent>(
    name: Name,
    input: InputOf<Name>,
    pageOptions: PageOptions<OutputOf<Name>, Sent>,
  ): AsyncGenerator<Page<Sent>, void>;
  /** Opens a feed. `notify` is called when the first event arrives after `take` has returned all earlier ones. */
  events(query: EventsQuery, notify: () => void): EventFeed;
  /**
   * Resolves once this node has applied every change that any node has already acknowledged. Rejects with
   * `KRON_REQUEST_TIMEOUT` if a majority doesn't confirm that in time.
   */
  catchUp(): Promise<void>;
  status(): ApiStatus;
  metrics(): ApiMetrics;
  /** Returns one tenant's stats. Null selects items and workers without a tenant. */
  tenantStats(tenant: Tenant): Promise<TenantStats>;
  /** Starts a shutdown without waiting for it. */
  shutdown(): void;
  /** Closes all feeds, and resolves pending polls with no runs. */
  close(): void;
}

/** Opens a runtime's API. Only one can be open at a time. */
export function openApi(
  runtime: ServedRuntime,
  { leaseMs = defaultLeaseMs, targets = ["task"], replay, barrier = noBarrier }: ApiOptions = {},
): ServerApi {
  const work = new EngineWorkApi(runtime.engine, leaseMs);
  const feeds = new EventFeeds(runtime, replay);
  const stats = statsOf(runtime);
  const leader = createLeaderGuard(runtime);

  const createReads = (source: ServedRuntime): Pick<ServerApi, "call" | "pages" | "workers"> => ({
    call: (name, input, callerTenant, signal) => {
      const { kind, requiresLeader, isLocal, outboxWait }: Operation = operations[name];
      const execute = () => executeOperation(runtime, name, input, callerTenant, signal);
      const route = () => {
        if (requiresLeader) return leader.run(execute);
        return isLocal || kind === "change" ? execute() : readFromLeader(source, name, input, signal, execute);
      };
      return barrier.run(outboxWait, route, { signal });
    },
    async *pages(name, input, pageOptions) {
      await barrier.run(operations[name].outboxWait, async () => undefined);
      yield* paginate(runtime, name, input, pageOptions, undefined, listReaderOf(source));
    },
    workers: (tenant) =>
      readFromLeader(source, "worker.list", { tenant }, undefined, async () => listWorkers(runtime, { tenant })),
  });

  const api: ServerApi = {
    targets,
    ...createReads(runtime),
    withLocalReads: () => ({ ...api, ...createReads({ ...runtime, cluster: () => undefined }) }),
    registerWorker: (worker) => leader.run(() => work.registerWorker(worker)),
    heartbeat: (workerId, tenant, progress, holds) =>
      leader.run(
        () => work.heartbeat(workerId, tenant, progress, holds),
        ({ known, stop }) => known && stop.every(({ reason }) => reason !== "lost"),
      ),
    saveCursor: (tenant, request) =>
      leader.run(
        () => work.saveCursor(tenant, request),
        (saved) => saved !== undefined,
      ),
    claim: (request) => leader.run(() => work.claim(request)),
    holdPrefetchSession: (tenant, session, signal) =>
      leader.run(() => work.holdPrefetchSession(tenant, session, signal)),
    releaseUndelivered: (claims) => work.releaseUndelivered(claims),
    report: (workerId, tenant, reports, requestId) =>
      leader.run(
        () => work.report(workerId, tenant, reports, requestId),
        (results) => results.every(({ ok }) => ok),
      ),
    events: (query, notify) => feeds.open(query, notify),
    catchUp: () => leader.catchUp(),
    status: () => serverStatus(runtime),
    metrics: () => stats.read(),
    tenantStats: async (tenant) => tenantStats(runtime, tenant, await api.workers(tenant)),
    shutdown: () => void runtime.shutdown(runtime.drainMs()),
    close: () => {
      work.close();
      feeds.close();
    },
  };
  return api;
}
