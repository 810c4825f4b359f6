/** Serves one route: everything that all routes have in common before and after their handler. */

import { Readable } from "node:stream";
import type { FastifyInstance, FastifyReply, FastifyRequest } from "fastify";
import type { Page } from "../../api/api-views.ts";
import { fromJson, jsonSchemaOf, toJson } from "../../api/json-form.ts";
import { type HttpName, paramName, querySchema, type Route, routes } from "../../api/routes.ts";
import type { Schema } from "../../api/schema.ts";
import type { Tenant } from "../../core/tenant.ts";
import type { Logger } from "../../ports.ts";
import type { AuditLog } from "../audit/audit-event.ts";
import type { Identity } from "../auth/identity.ts";
import { type Call, type Handlers, type WaitingCallers, waitingCaller } from "./call.ts";
import { admit, arrivalOf, type GateParts } from "./gate.ts";
import type { LeaderLink } from "./leader-link.ts";
import { confirm, type Pass, type Passes } from "./passes.ts";
import { otherTenant, Refusal, refusalOf } from "./refusal.ts";
import type { RequestTally } from "./server-metrics.ts";
import type { Check, Validator } from "./validation.ts";

/** The parts that all routes need. */
export interface RouteParts {
  readonly gate: GateParts;
  readonly passes: Passes;
  readonly handlers: Handlers<HttpName>;
  /** Resolves when this node has every change that was acknowledged before. */
  readonly caughtUp: () => Promise<void>;
  readonly leader: LeaderLink;
  readonly audit: AuditLog;
  readonly tally: RequestTally;
  readonly logger: Logger;
  readonly waiting: WaitingCallers;
}

interface Query {
  readonly tenant_id?: string;
  readonly consistency?: "linearizable" | "stale";
  readonly forward?: boolean;
}

const json = "application/json; charset=utf-8";

/** A route of the app. */
export class ServedRoute {
  readonly #parts: RouteParts;
  readonly #name: HttpName;
  readonly #route: Route;
  readonly #admitted = new WeakMap<FastifyRequest, Pass>();
  readonly #checkQuery: Check;
  readonly #checkBody: Check;

  constructor(parts: RouteParts, validator: Validator, name: HttpName) {
    const route = routes[name];
    this.#parts = parts;
    this.#name = name;
    this.#route = route;
    this.#checkQuery = validator.query(querySchema(route));
    this.#checkBody = validator.body(route.body && jsonSchemaOf(route.body.json));
  }

  /** Adds the route to `app`. */
  serve(app: FastifyInstance): void {
    const { method, path, mediaType } = this.#route;
    app.route({
      method,
      url: path,
      exposeHeadRoute: method === "GET" && mediaType !== "text/event-stream",
      onRequest: (request, _reply, done) => done(this.#letIn(request)),
      handler: (request, reply) => this.#answerOrForward(request, reply),
      errorHandler: (error, request, reply) => this.#refuse(error, request, reply),
      onResponse: (_request, reply, done) => {
        this.#parts.tally.add(this.#route.id, reply.statusCode, reply.elapsedTime);
        done();
      },
    });
  }

  /** Decides about the request before its body is read. */
  #letIn(request: FastifyRequest): Refusal | undefined {
    const { gate, passes } = this.#parts;
    const arrival = arrivalOf(request);
    const { identity, refusal } = admit(gate, arrival, this.#route);
    if (identity !== undefined) this.#admitted.set(request, passes.issue(arrival, identity, this.#route.role));
    return refusal;
  }

  async #answerOrForward(request: FastifyRequest, reply: FastifyReply): Promise<FastifyReply> {
    try {
      return await this.#answer(request, reply);
    } catch (error) {
      const answer = await this.#parts.leader.ask(request, error);
      if (answer === undefined) throw error;
      return send(reply.headers(answer.headers), answer.status, answer.body, answer.headers["content-type"]);
    }
  }

  async #answer(request: FastifyRequest, reply: FastifyReply): Promise<FastifyReply> {
    const { handlers } = this.#parts;
    if (Object.values(request.params as object).includes("")) throw new Refusal(404, { error: "not found" });
    this.#checkQuery(request.query);
    this.#checkBody(request.body);
    const { consistency } = (request.query ?? {}) as Query;
    if (this.#route.isFresh && consistency !== "stale") await this.#parts.caughtUp();
    // The type follows from the name, but the compiler cannot follow it for a name that is a parameter.
    const handle = handlers[this.#name] as (call: unknown) => unknown;
    const pass = this.#admitted.get(request) as Pass;
    // The body may have come long after the headers.
    confirm(pass);
    const answer = (await handle(this.#call(request, reply, pass))) ?? null;
    // A change that was made is answered, and a stream checks the pass itself.
    const hasEffect = this.#route.kind === "change" && !(this.#route.audit === "work" && isNoWork(answer));
    if (!hasEffect && !(answer instanceof Readable)) confirm(pass);
    await this.#audit(request, answer);
    const { payload, next } = sentOf(answer, this.#route, pass);
    if (next !== undefined) reply.header("link", nextLink(request.url, next));
    // Clients of Kron 0.1 close the connection, and cannot read chunks.
    if (request.headers.connection === "close") reply.raw.removeHeader("transfer-encoding");
    return send(reply, 200, payload, this.#route.mediaType);
  }

  #call(
    request: FastifyRequest,
    reply: FastifyReply,
    pass: Pass,
  ): Omit<Call<HttpName>, "input"> & { readonly input: object } {
    const { identity } = pass;
    const { tenant_id: named } = (request.query ?? {}) as Query;
    const lastEventId = request.headers["last-event-id"];
    const caller = waitingCaller(reply.raw, {
      pass,
      lastEventId: typeof lastEventId === "string" ? lastEventId : undefined,
      isAnonymousProgram: request.headers.connection === "close" && request.headers["user-agent"] === undefined,
      waiting: this.#parts.waiting,
    });
    const body = (request.body ?? {}) as object;
    const params = Object.entries(request.params as object).map(([name, value]) => [paramName(name), value]);
    const { query: inQuery, body: inBody } = this.#route;
    const input = {
      ...(inQuery && fromJson(inQuery, request.query ?? {})),
      ...(inBody && fromJson(inBody, body)),
      ...Object.fromEntries(params),
    };
    const nulls = Object.entries(body).flatMap(([name, value]) => (value === null ? [name] : []));
    return { identity, tenant: tenantOf(identity, named), input, nulls, caller };
  }

  /** Records the request in the audit log. For changes it resolves when the record is on disk, or the disk has refused it. */
  async #audit(request: FastifyRequest, answer: unknown): Promise<void> {
    const { audit } = this.#parts;
    const kind = this.#route.audit;
    if (kind === "refusals" || (kind === "work" && isNoWork(answer))) return;
    this.#record(request, 200, { outcome: "ok", reason: null });
    if (kind === "change") await audit.flushed();
  }

  #refuse(error: unknown, request: FastifyRequest, reply: FastifyReply): void {
    const refusal = refusalOf(error);
    if (refusal.status >= 500 && !(error instanceof Refusal))
      this.#parts.logger.error({ err: error, route: this.#route.id }, "A request failed");
    if (refusal.audited !== null && this.#route.role !== "anyone")
      this.#record(request, refusal.status, refusal.audited);
    refuse(reply, refusal);
  }

  #record(
    request: FastifyRequest,
    status: number,
    audited: { readonly outcome: "ok" | "forbidden" | "unauthorized" | "error"; readonly reason: string | null },
  ): void {
    const { actor = "anonymous", role = "none", tenant = null } = this.#admitted.get(request)?.identity ?? {};
    this.#parts.audit.record({ ...audited, action: this.#route.action, status, actor, role, tenant });
  }
}

/** Sends a refusal as JSON. */
export function refuse(reply: FastifyReply, { status, body, headers }: Refusal): FastifyReply {
  return send(reply.headers(headers), status, JSON.stringify(body));
}

function send(reply: FastifyReply, status: number, payload: unknown, mediaType = json): FastifyReply {
  return reply
    .code(status)
    .headers({ "cache-control": "no-store", "x-content-type-options": "nosniff" })
    .type(mediaType)
    .send(payload);
}

function tenantOf({ tenant }: Identity, named: string | undefined): Tenant | undefined {
  if (tenant === null) return named;
  if (named !== undefined && named !== tenant) throw otherTenant();
  return tenant;
}

/** Whether the answer to a poll has no run. */
function isNoWork(answer: unknown): boolean {
  return answer === null || (answer as { readonly runs?: readonly unknown[] }).runs?.length === 0;
}

/** The text or stream to send, and the cursor of the next page. */
interface Sent {
  readonly payload: string | Readable;
  readonly next?: string | undefined;
}

function sentOf(answer: unknown, { answer: schema, mediaType }: Route, pass: Pass): Sent {
  if (answer instanceof Readable || (typeof answer === "string" && mediaType !== undefined)) return { payload: answer };
  if (schema.json.type !== "array" || Array.isArray(answer)) return { payload: JSON.stringify(toJson(schema, answer)) };
  if (Symbol.asyncIterator in (answer as object)) {
    const pages = answer as AsyncIterable<readonly unknown[]>;
    return { payload: Readable.from(arrayText(pages, schema, pass), { highWaterMark: 1 }) };
  }
  const { items, next } = answer as Page<unknown>;
  return { payload: JSON.stringify(toJson(schema, items)), next };
}

async function* arrayText(
  pages: AsyncIterable<readonly unknown[]>,
  schema: Schema<unknown>,
  pass: Pass,
): AsyncGenerator<string> {
  let before = "[";
  for await (const page of pages) {
    if (page.length === 0) continue;
    // The client decides how long the list takes. After the first page, an error cuts the connection.
    confirm(pass);
    yield before + JSON.stringify(toJson(schema, page)).slice(1, -1);
    before = ",";
  }
  yield before === "[" ? "[]" : "]";
}

/** The header `Link` for the page after that of `url` (RFC 8288). */
function nextLink(url: string, next: string): string {
  const [path = "", query] = url.split("?", 2);
  const parameters = new URLSearchParams(query);
  parameters.set("cursor", next);
  return `<${path}?${parameters}>; rel="next"`;
}
