/** Server-level routes: health, metrics, cluster membership, the OpenAPI document, and the event stream. */

import { Readable } from "node:stream";
import type { ServerApi } from "../../api/engine-api.ts";
import { Buckets } from "../../api/telemetry/buckets.ts";
import {
  counter,
  formatMetrics,
  gauge,
  histogram,
  loadMetrics,
  processMetrics,
  readyMetric,
  roleMetrics,
} from "../../api/telemetry/metrics.ts";
import type { ApiStatus } from "../../api/telemetry/server-stats.ts";
import type {
  ApiEvent,
  ApiEventType,
  EventBatch,
  EventFeed,
  EventsQuery,
  Sample,
} from "../../contract/results/results.ts";
import { type HttpName, routes } from "../../contract/routes.ts";
import { toJson } from "../../contract/schemas/json-codec.ts";
import { event } from "../../contract/schemas/server-schemas.ts";
import { encodeTenantScope, type TenantScope } from "../../core/model/ids.ts";
import { type JsonStyle, stringifyJson } from "../../core/values/json.ts";
import { clusterHealthOf, type NodeView } from "../../core/views/cluster-view.ts";
import type { CancelWait, Clock } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { type Handlers, HttpError, type OpenSession } from "./call.ts";
import { openApiDocument } from "./openapi-document.ts";

export interface ServerHandlerDeps {
  readonly api: ServerApi;
  readonly clock: Clock;
  readonly nodeId: string;
  /** The address advertised to other machines, as `host:port`. */
  readonly httpAddress?: string | undefined;
  readonly version: string;
  /** Permanently removes a node from the cluster. */
  readonly removeNode: (id: number) => Promise<void>;
  readonly stats: () => HttpStats;
}

const roles: Readonly<Record<ApiStatus["role"], "Leader" | "Follower" | "Learner">> = {
  leader: "Leader",
  follower: "Follower",
  learner: "Learner",
};

type ServerRoute = Extract<HttpName, `server.${string}` | `cluster.${string}` | `runtime.${string}` | "events">;

/** Creates the handlers for the server, cluster, and event routes. */
export function serverHandlers(deps: ServerHandlerDeps): Handlers<ServerRoute> {
  const { api, clock, nodeId, httpAddress = null, version, stats, removeNode } = deps;

  return {
    "server.health": () => ({ status: "ok" }),
    "server.readiness"() {
      const { state, reason = null, cluster, isClockBehind } = api.status();
      const clock = isClockBehind && { clock: "behind" as const };
      if (state === "ready")
        return { state, reason, ...clock, ...(cluster && { cluster: clusterHealthOf(cluster).status }) };
      throw new HttpError(503, { error: "the server is not ready", state, reason }, { "retry-after": "1" });
    },
    "server.metrics": ({ tenant, input }) => serverMetrics(api, stats(), tenant, input.maxTimers),
    "server.openapi": () => openApiDocument(version),
    async events({ tenant, input, caller, jsonStyle }) {
      const { type, timerId: name, jobId, after: since = caller.lastEventId } = input;
      // The client may have seen events on another node that this one hasn't applied yet. If there's no leader, carry
      // on anyway, because browsers don't reconnect after an error response.
      if (since !== undefined) await api.catchUp().catch(() => undefined);

      // Unknown types simply match nothing.
      const types = type === undefined ? undefined : (type.split(",") as ApiEventType[]);
      const stream = new EventStream(
        { api, clock, session: caller.session, jsonStyle },
        { tenant, types, name, jobId, since },
      );

      if (caller.signal.aborted) stream.finish();
      else caller.signal.addEventListener("abort", () => stream.finish(), { once: true });
      return stream;
    },
    async "cluster.status"({ tenant }) {
      const status = api.status();
      const tenantStats = tenant === undefined ? undefined : await api.tenantStats(tenant);
      const { timers, workers } =
        tenantStats === undefined ? status : { ...tenantStats, workers: tenantStats.workersAlive };
      const { state, reason = null, startedAtMs } = status;
      const index = tenantStats === undefined ? status.appliedIndex : null;
      const ownId = status.cluster?.nodeId ?? numericNodeId(nodeId);
      const isLeader = status.role === "leader";

      return {
        nodeId,
        leaderId: isLeader ? ownId : status.leaderId,
        leaderHttp: isLeader ? httpAddress : status.leaderHttp,
        role: roles[status.role],
        state,
        reason,
        version,
        startedAtMs,
        timers,
        workers,
        pauses: await api.call("pause.list", { tenant: tenant ?? undefined }, tenant ?? null),
        uptimeMs: Math.max(0, clock.nowMs() - startedAtMs),
        lastLogIndex: index,
        lastApplied: index === null ? null : { index, term: status.appliedTerm },
        term: status.cluster?.term ?? null,
        nodes: tenantStats === undefined ? (status.cluster?.nodes ?? []) : [],
        raft: "kron",
        raftNodeId: ownId,
      };
    },
    "cluster.join"() {
      // A node's identity is stored on its disk, so only the node itself can join.
      throw new KronError("KRON_CONFLICT", "Nodes can't be added through the API", {
        hint: "Run `kron cluster join <address>` on the new node, with the address of any cluster member",
      });
    },
    async "cluster.leave"({ input: { nodeId } }) {
      await removeNode(findNodeId(api.status().cluster?.nodes ?? [], nodeId));
      return { left: true };
    },
    "runtime.shutdown"() {
      api.shutdown();
      return { shutdown: "requested" };
    },
  };
}

/** Resolves a node's name or number. It's strict, because a misread ID would permanently remove the wrong node. */
function findNodeId(nodes: readonly NodeView[], text: string): number {
  const named = nodes.find(({ name }) => name === text);
  if (named !== undefined) return named.id;

  const id = /^\D*\d+$/.test(text) ? numericNodeId(text) : null;
  // "n3" means node 3 only if that node has no name of its own.
  const hasOtherName = nodes.some((node) => node.id === id && node.name !== undefined);
  if (id !== null && (text === String(id) || !hasOtherName)) return id;
  throw new KronError("KRON_OPTION_INVALID", `Expected a node's name or number, got ${text}`);
}

/** Derives a numeric node ID the way Kron for Python does, from the digits in the node's name. */
function numericNodeId(nodeId: string): number | null {
  const digits = Number(nodeId.replace(/\D/g, "") || Number.NaN);
  return Number.isSafeInteger(digits) ? digits : null;
}

// Server-sent events (WHATWG HTML, section 9.2). The stream pulls from the feed only as fast as the client reads. A
// slow client misses events and gets a count of them, without holding up anyone else.

/** The heartbeat interval, which shows proxies and clients that the connection is alive. */
const heartbeatMs = 15_000;
/** A client that reads nothing for more than this many heartbeats is disconnected. */
const maxIdleHeartbeats = 4;

export interface EventStreamDeps {
  readonly api: ServerApi;
  readonly clock: Clock;
  /** Used to recheck the client's token before each send. */
  readonly session: Pick<OpenSession, "recheck">;
  readonly jsonStyle: JsonStyle;
}

/** Streams events until the client disconnects or its token is no longer valid. */
export class EventStream extends Readable {
  readonly #deps: EventStreamDeps;
  readonly #feed: EventFeed;
  #cancelHeartbeat: CancelWait;
  #canPush = false;
  #idleHeartbeats = 0;

  constructor(deps: EventStreamDeps, query: EventsQuery) {
    super();
    this.#deps = deps;
    this.#feed = deps.api.events(query, () => this.#flush());
    this.#cancelHeartbeat = this.#scheduleHeartbeat();
    // Send the position immediately, so the client knows where its feed starts.
    this.push(`retry: 1000\n${formatPosition(this.#feed.position())}`);
  }

  override _read(): void {
    this.#canPush = true;
    this.#idleHeartbeats = 0;
    this.#flush();
  }

  override _destroy(error: Error | null, done: (error?: Error | null) => void): void {
    this.#cancelHeartbeat();
    this.#feed.close();
    done(error);
  }

  /** Ends the stream cleanly, so the client reconnects. */
  finish(): void {
    if (this.destroyed || this.readableEnded) return;
    // Prevent any push after the end of the stream.
    this.#canPush = false;
    this.#feed.close();
    this.push(null);
  }

  #flush(): void {
    if (!this.#canPush || this.destroyed) return;

    const taken = this.#feed.take();
    const { events, lostCount } = taken;
    if (events.length === 0 && lostCount === 0) return;

    const messages = events.map((apiEvent) => formatEvent(apiEvent, this.#deps.jsonStyle));
    this.#send((lostCount > 0 ? formatLostEvent(taken) : "") + messages.join(""));
  }

  #send(text: string): void {
    // The client will get the error when it reconnects.
    if (this.#deps.session.recheck() !== undefined) {
      this.finish();
      return;
    }
    this.#canPush = false;
    this.push(text);
  }

  #scheduleHeartbeat(): CancelWait {
    return this.#deps.clock.wakeAfter(heartbeatMs, () => this.#onHeartbeat(), false);
  }

  #onHeartbeat(): void {
    this.#cancelHeartbeat = this.#scheduleHeartbeat();
    this.#idleHeartbeats += 1;
    if (this.#canPush) this.#send(formatPosition(this.#feed.position()));
    else if (this.#idleHeartbeats > maxIdleHeartbeats) this.destroy();
  }
}

/** Formats an event. Clients send its `id` back as `Last-Event-ID` when they reconnect. */
function formatEvent(apiEvent: ApiEvent, style: JsonStyle): string {
  return `id: ${apiEvent.id}\nevent: ${apiEvent.type}\ndata: ${stringifyJson(toJson(event, apiEvent), style)}\n\n`;
}

/** Formats the `LOST` event, which tells the client how many events it missed. */
function formatLostEvent({ lostCount: count, isExact }: EventBatch): string {
  const lost = toJson(event, { type: "LOST", count, ...(!isExact && { isExact }) });
  return `event: LOST\ndata: ${JSON.stringify(lost)}\n\n`;
}

/** Formats a message that only updates the client's resume position. */
function formatPosition(position: string | undefined): string {
  return position === undefined ? ":\n\n" : `id: ${position}\n\n`;
}

// Prometheus metrics for the scheduler and the HTTP server. See docs/operations/metrics.md.

interface HttpStats {
  readonly requests: RequestCounters;
  readonly connections: number;
}

/** Renders metrics in the Prometheus text format, restricted to `tenant` if there is one. */
async function serverMetrics(
  api: ServerApi,
  http: HttpStats,
  tenant: TenantScope,
  maxTimers?: number,
): Promise<string> {
  const metrics = await api.call("runtime.metrics", { tenant: encodeTenantScope(tenant), maxTimers }, tenant ?? null);
  const { state, role, startedAtMs } = api.status();
  if (tenant !== undefined) {
    return formatMetrics([readyMetric(state === "ready"), ...loadMetrics(await api.tenantStats(tenant)), ...metrics]);
  }

  return formatMetrics([
    ...roleMetrics(state === "ready", role === "leader"),
    ...metrics,
    counter("kron_http_requests_total", "HTTP requests by route and status.", http.requests.counts),
    histogram(
      "kron_http_request_seconds",
      "HTTP request duration, excluding long polls and event streams.",
      http.requests.seconds.read(),
    ),
    gauge("kron_http_connections", "Open HTTP connections.", http.connections),
    ...processMetrics(startedAtMs),
  ]);
}

const boundsSeconds = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 5] as const;
/** Long polls and streams would skew the latency histogram. */
const longLivedRoutes: ReadonlySet<string> = new Set([
  routes["worker.poll"].id,
  routes["worker.prefetch"].id,
  routes["job.wait"].id,
  routes.events.id,
]);

/** Counts requests by route and status. */
export class RequestCounters {
  readonly #counts = new Map<string, { readonly route: string; readonly status: number; count: number }>();
  /** Request durations, excluding long polls and event streams. */
  readonly seconds = new Buckets(boundsSeconds);

  /** Records a request. `route` is its OpenAPI operation ID, or `none` if no route matched. */
  add(route: string, status: number, durationMs: number): void {
    const key = `${route} ${status}`;
    const entry = this.#counts.get(key);
    if (entry === undefined) this.#counts.set(key, { route, status, count: 1 });
    else entry.count += 1;
    if (!longLivedRoutes.has(route)) this.seconds.add(durationMs / 1_000);
  }

  /** The counts as labeled samples. */
  get counts(): readonly Sample[] {
    return [...this.#counts.values()].map(({ route, status, count }) => ({
      labels: { route, status: String(status) },
      value: count,
    }));
  }
}
