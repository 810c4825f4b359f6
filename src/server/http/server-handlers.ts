/** Server-level routes: health, metrics, cluster membership, the OpenAPI document, and the event stream. */

import { Readable } from "node:stream";
import { jsonSchemaOf, toJson } from "../../api/contract/json-codec.ts";
import type {
  ApiEvent,
  ApiEventType,
  EventFeed,
  EventsQuery,
  Sample,
  TakenEvents,
} from "../../api/contract/results.ts";
import { type HttpName, querySchema, type Route, routes } from "../../api/contract/routes.ts";
import type { JsonSchema } from "../../api/contract/schema.ts";
import { event, refusal } from "../../api/contract/server-schemas.ts";
import type { ServerApi } from "../../api/handlers/engine-api.ts";
import {
  counter,
  gauge,
  histogram,
  loadMetrics,
  metricsText,
  processMetrics,
  readyMetric,
  roleMetrics,
} from "../../api/telemetry/metrics.ts";
import { type ApiStatus, Buckets } from "../../api/telemetry/server-stats.ts";
import type { Tenant } from "../../core/model/ids.ts";
import type { CancelWait, Clock } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { type Handlers, type Pass, Refusal } from "./call.ts";

/** Dependencies of `serverHandlers`. */
export interface ServerFacts {
  readonly api: ServerApi;
  readonly clock: Clock;
  readonly nodeId: string;
  /** The address advertised to other machines, as `host:port`. */
  readonly httpAddress: string | undefined;
  readonly version: string;
  /** Permanently removes a node from the cluster. */
  readonly removeNode: (id: number) => Promise<void>;
  readonly figures: () => HttpFigures;
}

const roles: Readonly<Record<ApiStatus["role"], "Leader" | "Follower" | "Learner">> = {
  leader: "Leader",
  follower: "Follower",
  learner: "Learner",
};

type ServerRoute = Extract<HttpName, `server.${string}` | `cluster.${string}` | `runtime.${string}` | "events">;

/** Creates the handlers for the server, cluster, and event routes. */
export function serverHandlers(facts: ServerFacts): Handlers<ServerRoute> {
  const { api, clock, nodeId, httpAddress = null, version, figures, removeNode } = facts;
  return {
    "server.health": () => ({ status: "ok" }),
    "server.readiness"() {
      const { state, reason = null } = api.status();
      if (state === "ready") return { state, reason };
      throw new Refusal(503, { error: `the server is ${state}`, state, reason }, { "retry-after": "1" });
    },
    "server.metrics": ({ tenant, input }) => serverMetrics(api, figures(), tenant, input.maxTimers),
    "server.openapi": () => openApiDocument(version),
    async events({ tenant, input, caller }) {
      const { type, timerId: name, after: since = caller.lastEventId } = input;
      // The client may have seen events on another node that this one hasn't applied yet. If there's no leader, carry on anyway, because
      // browsers don't reconnect after an error response.
      if (since !== undefined) await api.caughtUp().catch(() => undefined);
      // Unknown types simply match nothing.
      const types = type === undefined ? undefined : (type.split(",") as ApiEventType[]);
      const stream = new EventStream({ api, clock, pass: caller.pass }, { tenant, types, name, since });
      if (caller.signal.aborted) stream.finish();
      else caller.signal.addEventListener("abort", () => stream.finish(), { once: true });
      return stream;
    },
    async "cluster.status"({ tenant }) {
      const status = api.status();
      const own = tenant === undefined ? undefined : await api.tenantFigures(tenant);
      const { timers, workers } = own === undefined ? status : { ...own, workers: own.workersAlive };
      const { state, reason = null, startedAtMs } = status;
      const index = own === undefined ? status.appliedIndex : null;
      const ownId = status.cluster?.nodeId ?? digitsOf(nodeId);
      const [leaderId, leaderHttp] =
        status.role === "leader" ? [ownId, httpAddress] : [status.leaderId, status.leaderHttp];
      return {
        nodeId,
        leaderId,
        leaderHttp,
        role: roles[status.role],
        state,
        reason,
        version,
        startedAtMs,
        timers,
        workers,
        pauses: await api.ask("pause.list", { tenant: tenant ?? undefined }),
        uptimeMs: Math.max(0, clock.nowMs() - startedAtMs),
        lastLogIndex: index,
        lastApplied: index === null ? null : { index, term: status.appliedTerm },
        term: status.cluster?.term ?? null,
        nodes: own === undefined ? (status.cluster?.nodes ?? []) : [],
        raft: "kron",
        raftNodeId: ownId,
      };
    },
    "cluster.join"() {
      // A node's identity is stored on its disk, so only the node itself can join.
      throw new KronError("KRON_CONFLICT", "Nodes can't be added through the API", {
        hint: "Run `kron server join <address>` on the new node, with the address of any cluster member",
      });
    },
    async "cluster.leave"({ input: { nodeId } }) {
      // Parse strictly, since a misread ID would permanently remove the wrong node.
      const id = /^\D*\d+$/.test(nodeId) ? digitsOf(nodeId) : null;
      if (id === null) throw new KronError("KRON_OPTION_INVALID", `Expected a numeric node ID, got ${nodeId}`);
      await removeNode(id);
      return { left: true };
    },
    "runtime.shutdown"() {
      api.shutdown();
      return { shutdown: "requested" };
    },
  };
}

/** Derives a numeric node ID the way Kron for Python does, from the digits in the node's name. */
function digitsOf(nodeId: string): number | null {
  const digits = Number(nodeId.replace(/\D/g, "") || Number.NaN);
  return Number.isSafeInteger(digits) ? digits : null;
}

const json = "application/json";
const refusals: Readonly<Record<string, string>> = {
  400: "Invalid request, such as a malformed cron expression or a stale fencing token",
  401: "Missing or invalid token",
  403: "The token doesn't have the required role",
  404: "Timer or run not found",
  409: "The change conflicts with the current state, or this node isn't the leader (see `leader_http`)",
  413: "Request body too large",
  415: "The request body isn't JSON",
  421: "The `Host` header doesn't match this server",
  422: "A field in the body is missing, unknown, or has the wrong type",
  429: "Too many requests; retry after the delay in `Retry-After`",
  431: "Too many headers, or headers too large",
  500: "Internal server error",
  503: "Temporarily unavailable; retry after the delay in `Retry-After`",
  504: "The leader was lost before it responded, so the change may or may not have been applied",
};

/** Builds the OpenAPI 3.1 document. */
function openApiDocument(version: string): JsonSchema {
  const paths: Record<string, Record<string, unknown>> = {};
  for (const route of Object.values(routes)) {
    const path = route.path.replace(/:(\w+)/g, "{$1}");
    paths[path] = { ...paths[path], [route.method.toLowerCase()]: operation(route) };
  }
  return {
    openapi: "3.1.0",
    info: {
      title: "Kron",
      version,
      description: "Durable cron and background jobs: the HTTP API for clients and workers",
    },
    components: {
      securitySchemes: { token: { type: "http", scheme: "bearer" } },
      schemas: { Refusal: jsonSchemaOf(refusal.json) },
    },
    security: [{ token: [] }],
    paths,
  };
}

function operation(route: Route): JsonSchema {
  const { id, role, summary, body, answer, mediaType = json } = route;
  const refused = Object.entries(refusals).filter(([status]) => body !== undefined || !["413", "415"].includes(status));
  return {
    operationId: id,
    summary,
    ...(role === "anyone" ? { security: [] } : { "x-role": role }),
    parameters: parametersOf(route),
    ...(body !== undefined && {
      requestBody: {
        required: body.json.required.length > 0,
        content: { [json]: { schema: jsonSchemaOf(body.json) } },
      },
    }),
    responses: {
      200: {
        description: "Success",
        content: { [mediaType]: { schema: jsonSchemaOf(answer.json) } },
      },
      ...Object.fromEntries(refused.map(([status, description]) => [status, refusalAnswer(description)])),
    },
  };
}

function parametersOf(route: Route): readonly JsonSchema[] {
  const inPath = [...route.path.matchAll(/:(\w+)/g)].map(([, name]) => ({
    name,
    in: "path",
    required: true,
    schema: { type: "string" },
  }));
  const inQuery = Object.entries(querySchema(route).properties as JsonSchema).map(([name, schema]) => ({
    name,
    in: "query",
    required: false,
    schema,
  }));
  return [...inPath, ...inQuery];
}

function refusalAnswer(description: string): JsonSchema {
  return { description, content: { [json]: { schema: { $ref: "#/components/schemas/Refusal" } } } };
}

// Server-sent events (WHATWG HTML, section 9.2). The stream pulls from the feed only as fast as the client reads. A slow client misses
// events and is told how many, without holding up anyone else.

/** The heartbeat interval, which shows proxies and clients that the connection is alive. */
const beatMs = 15_000;
/** A client that reads nothing for this many heartbeats is disconnected. */
const idleBeatsMax = 4;

/** Dependencies of `EventStream`. */
export interface EventStreamParts {
  readonly api: ServerApi;
  readonly clock: Clock;
  /** Used to recheck the client's token before each send. */
  readonly pass: Pick<Pass, "refusal">;
}

/** Streams events until the client disconnects or its token is no longer valid. */
export class EventStream extends Readable {
  readonly #parts: EventStreamParts;
  readonly #feed: EventFeed;
  #cancelBeat: CancelWait;
  #hasRoom = false;
  #idleBeats = 0;

  constructor(parts: EventStreamParts, query: EventsQuery) {
    super();
    this.#parts = parts;
    this.#feed = parts.api.events(query, () => this.#pass());
    this.#cancelBeat = this.#nextBeat();
    // Send the position immediately, so the client knows where its feed starts.
    this.push(`retry: 1000\n${positionText(this.#feed.position())}`);
  }

  override _read(): void {
    this.#hasRoom = true;
    this.#idleBeats = 0;
    this.#pass();
  }

  override _destroy(error: Error | null, done: (error?: Error | null) => void): void {
    this.#cancelBeat();
    this.#feed.close();
    done(error);
  }

  /** Ends the stream cleanly, so the client reconnects. */
  finish(): void {
    if (this.destroyed || this.readableEnded) return;
    // Prevent any push after the end of the stream.
    this.#hasRoom = false;
    this.#feed.close();
    this.push(null);
  }

  #pass(): void {
    if (!this.#hasRoom || this.destroyed) return;
    const taken = this.#feed.take();
    const { events, lostCount } = taken;
    if (events.length === 0 && lostCount === 0) return;
    this.#send((lostCount > 0 ? lostText(taken) : "") + events.map(eventText).join(""));
  }

  #send(text: string): void {
    // The client will get the error when it reconnects.
    if (this.#parts.pass.refusal() !== undefined) {
      this.finish();
      return;
    }
    this.#hasRoom = false;
    this.push(text);
  }

  #nextBeat(): CancelWait {
    return this.#parts.clock.wakeAfter(beatMs, () => this.#beat(), false);
  }

  #beat(): void {
    this.#cancelBeat = this.#nextBeat();
    this.#idleBeats += 1;
    if (this.#hasRoom) this.#send(positionText(this.#feed.position()));
    else if (this.#idleBeats > idleBeatsMax) this.destroy();
  }
}

/** Formats an event. Clients send its `id` back as `Last-Event-ID` when they reconnect. */
function eventText(one: ApiEvent): string {
  return `id: ${one.id}\nevent: ${one.type}\ndata: ${JSON.stringify(toJson(event, one))}\n\n`;
}

/** Formats the `LOST` event, which tells the client how many events it missed. */
function lostText({ lostCount: count, isExact }: TakenEvents): string {
  return `event: LOST\ndata: ${JSON.stringify(isExact ? { count } : { count, is_exact: false })}\n\n`;
}

/** Formats a message that only updates the client's resume position. */
function positionText(position: string | undefined): string {
  return position === undefined ? ":\n\n" : `id: ${position}\n\n`;
}

// Prometheus metrics for the scheduler and the HTTP server. See docs/operations/metrics.md.

/** HTTP server stats. */
interface HttpFigures {
  readonly requests: RequestTally;
  readonly connections: number;
}

/** Renders metrics in the Prometheus text format, restricted to `tenant` if there is one. */
async function serverMetrics(
  api: ServerApi,
  own: HttpFigures,
  tenant: Tenant | undefined,
  maxTimers?: number,
): Promise<string> {
  const metrics = await api.ask("runtime.metrics", { tenant: tenant === null ? "" : tenant, maxTimers });
  const { state, role, startedAtMs } = api.status();
  if (tenant !== undefined) {
    return metricsText([readyMetric(state === "ready"), ...loadMetrics(await api.tenantFigures(tenant)), ...metrics]);
  }
  return metricsText([
    ...roleMetrics(state === "ready", role === "leader"),
    ...metrics,
    counter("kron_http_requests_total", "HTTP requests by route and status.", own.requests.counts),
    histogram(
      "kron_http_request_seconds",
      "HTTP request duration, excluding worker polls and event streams.",
      own.requests.seconds.read(),
    ),
    gauge("kron_http_connections", "Open HTTP connections.", own.connections),
    ...processMetrics(startedAtMs),
  ]);
}

const boundsSeconds = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 5] as const;
/** Long polls and streams would skew the latency histogram. */
const waiting: ReadonlySet<string> = new Set([routes["worker.poll"].id, routes.events.id]);

/** Counts requests by route and status. */
export class RequestTally {
  readonly #counts = new Map<string, { readonly route: string; readonly status: number; count: number }>();
  /** Request durations, excluding worker polls and event streams. */
  readonly seconds = new Buckets(boundsSeconds);

  /** Records a request. `route` is its OpenAPI operation ID, or `none` if no route matched. */
  add(route: string, status: number, tookMs: number): void {
    const key = `${route} ${status}`;
    const counted = this.#counts.get(key);
    if (counted === undefined) this.#counts.set(key, { route, status, count: 1 });
    else counted.count += 1;
    if (!waiting.has(route)) this.seconds.add(tookMs / 1_000);
  }

  /** The counts as labeled samples. */
  get counts(): readonly Sample[] {
    return [...this.#counts.values()].map(({ route, status, count }) => ({
      labels: { route, status: String(status) },
      value: count,
    }));
  }
}
