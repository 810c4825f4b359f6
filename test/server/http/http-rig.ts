/** A server over an API, with a token for each role, and requests to it. */

import { once } from "node:events";
import { type IncomingHttpHeaders, type IncomingMessage, request } from "node:http";
import * as assert from "uvu/assert";
import type { ServerApi } from "../../../src/api/handlers/engine-api.ts";
import type { AuditEvent } from "../../../src/server/audit/audit-record.ts";
import { type Authenticator, type Role, roles } from "../../../src/server/auth/identity.ts";
import { makeRateLimiter, type RateLimit } from "../../../src/server/auth/rate-limit.ts";
import { HttpServer, type HttpServerParts } from "../../../src/server/http/http-server.ts";
import { systemClock } from "../../../src/system/system.ts";
import { openTestApi, silent, type TestApi } from "./open-api.ts";

/** What is asked. A body that is no text is sent as JSON. */
export interface Question {
  /** `reader`, or `reader@acme` for one of a tenant. */
  readonly token?: string | undefined;
  readonly body?: unknown;
  readonly headers?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal;
  /** Sends the headers of Kron for Python. */
  readonly isPython?: boolean;
}

/** What was answered. */
export interface Answer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly text: string;
  /** The JSON of the text; undefined when it is none. */
  readonly json: unknown;
}

/** A server to be asked. */
export interface HttpRig {
  readonly server: HttpServer;
  readonly api: ServerApi;
  readonly port: number;
  /** The events of the audit log. */
  readonly audited: readonly AuditEvent[];
  /** The nodes that were to leave. */
  readonly removed: readonly number[];
  ask(method: string, path: string, question?: Question): Promise<Answer>;
  close(): Promise<void>;
}

/** What may be different. */
export interface RigOptions
  extends Partial<Pick<HttpServerParts, "credentials" | "clock" | "api" | "limits" | "cluster">> {
  /** Default `byName`. */
  readonly authenticator?: Authenticator;
  readonly limit?: RateLimit;
}

const plenty: RateLimit = { perSecond: 1e6, burst: 1e6, keysMax: 1_000 };

/** The name of the role is the token; `@` and a tenant may follow. */
export const byName: Authenticator = {
  authenticate(authorization) {
    const [, name = "", tenant = null] = /^Bearer (\w+)(?:@(\w+))?$/.exec(authorization ?? "") ?? [];
    const role = roles.find((one) => one === name) as Role | undefined;
    return role === undefined ? { refusal: "unknown token" } : { actor: name, role, tenant };
  },
};

/** Starts a server on a free port of this machine. */
export async function startRig(options: RigOptions = {}): Promise<HttpRig> {
  const { clock = systemClock(), limit = plenty, credentials, limits, authenticator = byName } = options;
  const own = options.api === undefined ? await openTestApi({ targets: ["task", "command"] }) : undefined;
  const api = options.api ?? (own as TestApi).api;
  const audited: AuditEvent[] = [];
  const removed: number[] = [];
  const limiter = makeRateLimiter(limit, clock);
  const server = await HttpServer.listen(
    {
      api,
      clock,
      cluster: options.cluster,
      nodeId: "n1",
      version: "1.2.3",
      removeNode: async (id) => void removed.push(id),
      gate: { authenticator, strangers: limiter, callers: limiter, hostNames: new Set(["kron.test"]) },
      audit: {
        record: (event) => void audited.push(event),
        flushed: () => Promise.resolve(),
        close: () => Promise.resolve(),
      },
      logger: silent,
      ...(credentials !== undefined && { credentials }),
      ...(limits !== undefined && { limits }),
    },
    { host: "127.0.0.1", port: 0 },
  );
  const { port } = server.address;
  return {
    server,
    api,
    port,
    audited,
    removed,
    ask: (method, path, question) => ask(port, method, path, question),
    async close() {
      await server.close(0);
      await own?.close();
    },
  };
}

/** One request over a connection of its own. Rejects when there is no answer. */
export function ask(port: number, method: string, path: string, question: Question = {}): Promise<Answer> {
  const { token, body, headers, signal, isPython = false } = question;
  const text = body === undefined || typeof body === "string" ? body : JSON.stringify(body);
  return new Promise((resolve, reject) => {
    const sent = request({
      host: "127.0.0.1",
      port,
      method,
      path,
      agent: false,
      ...(signal !== undefined && { signal }),
      headers: {
        ...(isPython ? { "content-length": 0 } : { "user-agent": "test" }),
        ...(token !== undefined && { authorization: `Bearer ${token}` }),
        ...(text !== undefined && { "content-type": "application/json", "content-length": Buffer.byteLength(text) }),
        ...headers,
      },
    });
    sent.once("error", reject);
    sent.once("response", (response) => {
      const chunks: Buffer[] = [];
      response.on("data", (chunk: Buffer) => chunks.push(chunk));
      response.once("error", reject);
      response.once("end", () => {
        const answered = Buffer.concat(chunks).toString();
        const { statusCode: status = 0, headers: received } = response;
        resolve({ status, headers: received, text: answered, json: parsed(answered) });
      });
    });
    sent.end(text);
  });
}

function parsed(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** A stream of events, read as it comes. */
export async function follow(port: number, path: string, headers: Readonly<Record<string, string>> = {}) {
  const all = { authorization: "Bearer reader", ...headers };
  const sent = request({ host: "127.0.0.1", port, path, headers: all, agent: false }).end();
  const [response] = (await once(sent, "response")) as [IncomingMessage];
  assert.match(String(response.headers["content-type"]), /^text\/event-stream/);
  let text = "";
  response.setEncoding("utf8").on("data", (chunk) => {
    text += chunk;
  });
  // The request may be given up on purpose.
  response.on("error", () => undefined);
  return {
    response,
    text: () => text,
    /** The `id` that came last. */
    lastId: () => [...text.matchAll(/^id: (.+)$/gm)].at(-1)?.[1] ?? "",
    async until(pattern: RegExp): Promise<void> {
      while (!pattern.test(text)) await once(response, "data");
    },
  };
}
