/** The routes of the server itself: its health, its metrics, its cluster, its OpenAPI document and its stream of events. */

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

/** What the handlers need. */
export interface ServerFacts {
  readonly api: ServerApi;
  readonly clock: Clock;
  readonly nodeId: string;
  /** The server's address for other machines, as `host:port`. */
  readonly httpAddress: string | undefined;
  readonly version: string;
  /** Removes the node with this number from the cluster for good. */
  readonly removeNode: (id: number) => Promise<void>;
  readonly figures: () => HttpFigures;
}

const roles: Readonly<Record<ApiStatus["role"], "Leader" | "Follower" | "Learner">> = {
  leader: "Leader",
  follower: "Follower",
  learner: "Learner",
};

type ServerRoute = Extract<HttpName, `server.${string}` | `cluster.${string}` | `runtime.${string}` | "events">;

/** Handlers of the server itself, its cluster and its events. */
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
      // The reader may have events of another node that this one does not have yet. Without a leader, it continues anyway, because browsers
      // do not connect again after a refusal.
      if (since !== undefined) await api.caughtUp().catch(() => undefined);
      // Unknown names match no event.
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
      // A node is identified by its disk, which only the node itself can read.
      throw new KronError("KRON_CONFLICT", "A node can only join by itself", {
        hint: "Start it with `kron server join <address>`, with the address of any node",
      });
    },
    async "cluster.leave"({ input: { nodeId } }) {
      // A wrong number would remove another node for good.
      const id = /^\D*\d+$/.test(nodeId) ? digitsOf(nodeId) : null;
      if (id === null) throw new KronError("KRON_OPTION_INVALID", `Expected the number of a node, got ${nodeId}`);
      await removeNode(id);
      return { left: true };
    },
    "runtime.shutdown"() {
      api.shutdown();
      return { shutdown: "requested" };
    },
  };
}

/** The number of a node in Kron for Python: the digits of its name. */
function digitsOf(nodeId: string): number | null {
  const digits = Number(nodeId.replace(/\D/g, "") || Number.NaN);
  return Number.isSafeInteger(digits) ? digits : null;
}

const json = "application/json";
const refusals: Readonly<Record<string, string>> = {
  400: "The request cannot be done, for instance because of a wrong cron expression or an old fencing token",
  401: "There is no valid token",
  403: "The token does not have the role",
  404: "There is no such timer or run",
  409: "The state does not allow the change, or another node is the leader: `leader_http` has its address",
  413: "The body is too large",
  415: "The body is not JSON",
  421: "The name in `Host` is not a name of the server",
  422: "A member of the body is missing, unknown or of a wrong type",
  429: "Too many requests; `Retry-After` says how long to wait",
  431: "The headers are too large, or too many",
  500: "An internal error of the server",
  503: "Try again later; `Retry-After` says how long to wait",
  504: "The leader was lost before it answered: the change may have been made or not",
};

/** The document (OpenAPI 3.1) for a server of this version. */
function openApiDocument(version: string): JsonSchema {
  const paths: Record<string, Record<string, unknown>> = {};
  for (const route of Object.values(routes)) {
    const path = route.path.replace(/:(\w+)/g, "{$1}");
    paths[path] = { ...paths[path], [route.method.toLowerCase()]: operation(route) };
  }
  return {
    openapi: "3.1.0",
    info: { title: "Kron", version, description: "Durable timers, and the workers that execute their runs" },
    components: {
      securitySchemes: { token: { type: "http", scheme: "bearer" } },
      schemas: { Refusal: jsonSchemaOf(refusal.json) },
    },
    security: [{ token: [] }],
    paths,
  };
}

function operation(route: Route): JsonSchema {
  const { id, role, summary, body, answer, mediaType = json, method } = route;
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
        description: method === "GET" ? "The answer" : "Done",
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

// Server-sent events (WHATWG HTML, section 9.2). The stream reads the feed only as fast as its reader does. A reader that is too slow
// misses events and gets their number, and does not delay others.

/** How often something is sent, so that proxies and readers see that the connection works. */
const beatMs = 15_000;
/** A reader that reads nothing for this many beats counts as gone. */
const idleBeatsMax = 4;

/** What a stream needs. */
export interface EventStreamParts {
  readonly api: ServerApi;
  readonly clock: Clock;
  /** Says whether the reader may still see events. */
  readonly pass: Pick<Pass, "refusal">;
}

/** Sends events until the reader disconnects or loses its rights. */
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
    // Sent at once, so that the reader knows when the feed begins.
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

  /** Ends the stream properly, so that the reader connects again. */
  finish(): void {
    if (this.destroyed || this.readableEnded) return;
    // No event may follow the end.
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
    // The reader gets the reason when it connects again.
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

/** One event. A reader sends its `id` as `Last-Event-ID` when it connects again. */
function eventText(one: ApiEvent): string {
  return `id: ${one.id}\nevent: ${one.type}\ndata: ${JSON.stringify(toJson(event, one))}\n\n`;
}

/** The number of events that the reader has missed. */
function lostText({ lostCount: count, isExact }: TakenEvents): string {
  return `event: LOST\ndata: ${JSON.stringify(isExact ? { count } : { count, is_exact: false })}\n\n`;
}

/** The reader's position in the feed, without an event. It continues there when it connects again. */
function positionText(position: string | undefined): string {
  return position === undefined ? ":\n\n" : `id: ${position}\n\n`;
}

// The metrics of a server: those of its runtime, and those of its requests. docs/operations/metrics.md lists them.

/** Figures of the HTTP server. */
interface HttpFigures {
  readonly requests: RequestTally;
  readonly connections: number;
}

/** The text for Prometheus: everything, or only what belongs to a tenant. */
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
    counter("kron_http_requests_total", "Requests by route and status.", own.requests.counts),
    histogram("kron_http_request_seconds", "Requests that do not wait for work.", own.requests.seconds.read()),
    gauge("kron_http_connections", "Open connections.", own.connections),
    ...processMetrics(startedAtMs),
  ]);
}

const boundsSeconds = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 5] as const;
/** Requests that wait for something say nothing about the speed of the server. */
const waiting: ReadonlySet<string> = new Set([routes["worker.poll"].id, routes.events.id]);

/** Counts requests by route and status. */
export class RequestTally {
  readonly #counts = new Map<string, { readonly route: string; readonly status: number; count: number }>();
  /** The durations of requests that did not wait for something. */
  readonly seconds = new Buckets(boundsSeconds);

  /** Counts a request. `route` is its name in the OpenAPI document, or `none`. */
  add(route: string, status: number, tookMs: number): void {
    const key = `${route} ${status}`;
    const counted = this.#counts.get(key);
    if (counted === undefined) this.#counts.set(key, { route, status, count: 1 });
    else counted.count += 1;
    if (!waiting.has(route)) this.seconds.add(tookMs / 1_000);
  }

  /** The counts with their labels. */
  get counts(): readonly Sample[] {
    return [...this.#counts.values()].map(({ route, status, count }) => ({
      labels: { route, status: String(status) },
      value: count,
    }));
  }
}
