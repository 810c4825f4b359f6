/**
 * Calls server operations over HTTP. This module is loaded on the first request, because most apps that import the package never create a
 * client or worker.
 */

import type { IncomingMessage } from "node:http";
import { fromJson } from "../api/contract/json-codec.ts";
import type { ServerEvent } from "../api/contract/results.ts";
import { type HttpName, type RouteInput, type RouteOutput, requestOf, routes } from "../api/contract/routes.ts";
import { claims as claimsForm } from "../api/contract/run-schemas.ts";
import { event } from "../api/contract/server-schemas.ts";
import type { Claim, HeartbeatAnswer, ProgressReport, Report, ReportResult } from "../api/contract/work-api.ts";
import { formatRate, type TaskLimit } from "../core/policy/task-limit.ts";
import type { Clock, Random } from "../ports.ts";
import { isKronError } from "../primitives/errors.ts";
import { isJsonValue } from "../primitives/exact-json.ts";
import { HttpConnections } from "../system/net/http-connections.ts";
import { systemRandom } from "../system/system.ts";
import { pause } from "../system/waiting.ts";
import type { ConnectionSettings } from "./connection-options.ts";
import { Backoff, jsonOf, mayPass } from "./http-errors.ts";
import { type ApiRequest, HttpLink } from "./http-link.ts";
import type { WorkerIntroduction, WorkerWire, WorkRequest } from "./task-worker.ts";

/** A call's timeouts, retry safety and tenant. */
export interface CallTerms extends Pick<ApiRequest, "deadlineMs" | "answerMs" | "signal"> {
  /** Defaults to true. */
  readonly isRepeatable?: boolean;
  readonly tenant?: string | undefined;
}

type ItemOf<List> = List extends readonly (infer Item)[] ? Item : never;

const socketsMax = 64;
const pageItems = 1_000;

/** A connection to a server or a cluster. Connects lazily, on the first call. */
export class ServerCalls {
  readonly link: HttpLink;
  readonly #connections: HttpConnections;
  readonly #clock: Clock;

  constructor({ servers, token, tls }: ConnectionSettings, clock: Clock) {
    this.#clock = clock;
    this.#connections = new HttpConnections(tls, socketsMax);
    const parts = { connections: this.#connections, token, clock, random: systemRandom() };
    this.link = new HttpLink({ ...parts, addresses: servers });
  }

  /** Calls an operation. Rejects like `HttpLink.exchange`. */
  async ask<Name extends HttpName>(
    name: Name,
    input: RouteInput<Name>,
    { tenant, ...terms }: CallTerms,
  ): Promise<RouteOutput<Name>> {
    const answer = await this.link.exchange({ isRepeatable: true, ...requestOf(name, input, tenant), ...terms });
    return fromJson(routes[name].answer, jsonOf(answer)) as RouteOutput<Name>;
  }

  /** Fetches a list page by page, up to `limit` items. */
  async list<Name extends "timer.list" | "timer.history" | "run.list">(
    name: Name,
    input: RouteInput<Name>,
    { tenant, ...terms }: CallTerms,
    limit = Number.POSITIVE_INFINITY,
  ): Promise<ItemOf<RouteOutput<Name>>[]> {
    const items: ItemOf<RouteOutput<Name>>[] = [];
    let cursor: string | undefined;
    do {
      const page = { ...input, limit: Math.min(pageItems, limit - items.length), cursor };
      const answer = await this.link.exchange({ isRepeatable: true, ...requestOf(name, page, tenant), ...terms });
      items.push(...(fromJson(routes[name].answer, jsonOf(answer)) as ItemOf<RouteOutput<Name>>[]));
      cursor = nextCursor(answer.headers.link);
    } while (cursor !== undefined && items.length < limit);
    return items;
  }

  /** Streams new events until the signal is aborted or the consumer exits the loop. */
  events(input: RouteInput<"events">, tenant: string | undefined, parts: FeedParts): AsyncGenerator<ServerEvent> {
    return followEvents(this.link, this.#clock, { ...parts, path: requestOf("events", input, tenant).path });
  }

  /** Closes all connections, including busy ones. */
  close(): void {
    this.#connections.close();
  }
}

/** Extracts the cursor from `Link: </v1/timers?cursor=…>; rel="next"` (RFC 8288). */
function nextCursor(link: string | string[] | undefined): string | undefined {
  const found = /<([^>]*)>;\s*rel="?next"?/.exec(String(link ?? ""))?.[1];
  return found === undefined ? undefined : (new URL(found, "http://next").searchParams.get("cursor") ?? undefined);
}

interface FeedParts {
  readonly random: Random;
  readonly deadlineMs: number;
  /** Abort it to end the stream. */
  readonly signal: AbortSignal;
}

interface Message {
  readonly id: string | undefined;
  /** Undefined if the server only sent its current position. */
  readonly data: string | undefined;
}

/** Treat the connection as lost after this long without data. The server sends a keep-alive every few seconds. */
const silenceMsMax = 60_000;
const messageCharsMax = 1024 * 1024;

/**
 * Yields events, reconnecting as needed, until the signal is aborted or the consumer exits the loop. Throws if the server rejects the
 * request.
 */
async function* followEvents(
  link: HttpLink,
  clock: Clock,
  { random, path, deadlineMs, signal }: FeedParts & { readonly path: string },
): AsyncGenerator<ServerEvent, void, void> {
  const backoff = new Backoff(random);
  let lastEventId: string | undefined;
  while (!signal.aborted) {
    try {
      const request = { method: "GET", path, isRepeatable: true, isEndless: true } as const;
      const { stream } = await link.exchange({ ...request, deadlineMs, signal, lastEventId });
      if (stream === undefined) return;
      for await (const { id, data } of messagesOf(stream, clock, signal)) {
        backoff.succeeded();
        lastEventId = id ?? lastEventId;
        if (data !== undefined) yield { tenant: null, ...fromJson(event, JSON.parse(data)) } as ServerEvent;
      }
    } catch (error) {
      if (signal.aborted) return;
      if (isKronError(error) && !mayPass(error)) throw error;
    }
    await pause(clock, backoff.failed(), signal);
  }
}

/** Parses the subset of server-sent events (WHATWG HTML, section 9.2) that Kron's server uses. */
async function* messagesOf(stream: IncomingMessage, clock: Clock, signal: AbortSignal): AsyncGenerator<Message> {
  const end = (): void => void stream.destroy();
  let cancelWait = clock.wakeAfter(silenceMsMax, end, false);
  signal.addEventListener("abort", end);
  stream.setEncoding("utf8");
  let text = "";
  try {
    for await (const chunk of stream) {
      cancelWait();
      cancelWait = clock.wakeAfter(silenceMsMax, end, false);
      const blocks = (text + String(chunk)).split("\n\n");
      text = blocks.pop() ?? "";
      for (const block of blocks) {
        yield { id: fieldOf(block, "id"), data: fieldOf(block, "data") };
      }
      if (text.length > messageCharsMax) return;
    }
  } finally {
    cancelWait();
    signal.removeEventListener("abort", end);
    end();
  }
}

function fieldOf(block: string, name: string): string | undefined {
  const line = block.split("\n").find((one) => one.startsWith(`${name}:`));
  return line?.slice(name.length + 1).trimStart();
}

const deadlineMs = 10_000;
/** With several servers, one that takes longer than this to respond may be suspended or disconnected, so we try the next. */
const answerMs = 5_000;
const times = { deadlineMs, answerMs };

/** A worker's HTTP transport. */
export class HttpWorkerWire implements WorkerWire {
  readonly #calls: ServerCalls;

  constructor(calls: ServerCalls) {
    this.#calls = calls;
  }

  async register({ id, tasks, leaseMs, limits = [], tags = [], process }: WorkerIntroduction): Promise<void> {
    const more = {
      ...(limits.length > 0 && { limits: limits.map(writeLimit) }),
      ...(tags.length > 0 && { tags: tags.map(([task, ...own]) => ({ task, tags: own })) }),
    };
    await this.#calls.ask("worker.register", { workerId: id, tasks, leaseMs, process, ...more }, times);
  }

  async heartbeat(
    workerId: string,
    progress: readonly ProgressReport[],
    holds: readonly string[],
  ): Promise<HeartbeatAnswer> {
    const body = { workerId, holds, ...(progress.length > 0 && { progress }) };
    const { known, stop = [] } = await this.#calls.ask("worker.heartbeat", body, times);
    return { known: known !== false, stop };
  }

  async claim(request: WorkRequest, signal: AbortSignal): Promise<readonly Claim[]> {
    const { waitMs } = request;
    const answer = await this.#calls.link.request({
      ...requestOf("worker.poll", request),
      isRepeatable: true,
      signal,
      deadlineMs: waitMs + deadlineMs,
      answerMs: waitMs + answerMs,
    });
    return fromJson(claimsForm, answer).runs;
  }

  async report(workerId: string, reports: readonly Report[], requestId: string): Promise<readonly ReportResult[]> {
    return (await this.#calls.ask("run.complete", { workerId, requestId, runs: reports }, times)).runs;
  }

  carries(result: unknown): boolean {
    return isJsonValue(result);
  }

  async close(): Promise<void> {
    this.#calls.close();
  }
}

function writeLimit([task, concurrency, count, withinMs]: TaskLimit) {
  return { task, ...(concurrency > 0 && { concurrency }), ...(count > 0 && { rate: formatRate(count, withinMs) }) };
}
