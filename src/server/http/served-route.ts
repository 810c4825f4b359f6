/** The request pipeline shared by all routes: admission, validation, forwarding to the leader, auditing, and serialization. */

import { Readable } from "node:stream";
import { Ajv, type ErrorObject, type ValidateFunction } from "ajv";
import type { FastifyInstance, FastifyReply, FastifyRequest } from "fastify";
import { fromJson, jsonSchemaOf, toJson } from "../../api/contract/json-codec.ts";
import type { Page } from "../../api/contract/results.ts";
import { type HttpName, paramName, querySchema, type Route, routes } from "../../api/contract/routes.ts";
import type { JsonSchema, Schema } from "../../api/contract/schema.ts";
import type { Tenant } from "../../core/model/ids.ts";
import { optionHint } from "../../core/options/option-parser.ts";
import type { ClusterControl } from "../../engine/cluster-control.ts";
import type { Logger } from "../../ports.ts";
import { isKronError } from "../../primitives/errors.ts";
import type { AuditLog } from "../audit/audit-record.ts";
import { auditTarget } from "../audit/audit-target.ts";
import type { Identity } from "../auth/identity.ts";
import {
  type Call,
  type Handlers,
  otherTenant,
  type Pass,
  Refusal,
  refusalOf,
  type WaitingCallers,
  waitingCaller,
} from "./call.ts";
import { admit, confirm, type GateParts, type Passes } from "./gate.ts";
import { isFromPython, pythonRefusal } from "./kron-python.ts";
import type { RequestTally } from "./server-handlers.ts";

/** Dependencies shared by all routes. */
export interface RouteParts {
  readonly gate: GateParts;
  readonly passes: Passes;
  readonly handlers: Handlers<HttpName>;
  /** Resolves once this node has applied every change acknowledged before the call. */
  readonly caughtUp: () => Promise<void>;
  /** Undefined outside a cluster. */
  readonly cluster: Pick<ClusterControl, "request" | "answerRequests"> | undefined;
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

type AnyCall = Omit<Call<HttpName>, "input"> & { readonly input: object };

/** The leader's response to a forwarded request. */
interface Forwarded {
  readonly answer?: unknown;
  readonly refusal?: ConstructorParameters<typeof Refusal>;
}

const json = "application/json; charset=utf-8";
/** Caps a forwarded long poll, because calls between nodes time out after 30 seconds. */
const forwardedMsMax = 20_000;

/** Serves one route. */
export class ServedRoute {
  readonly #parts: RouteParts;
  readonly #name: HttpName;
  readonly #route: Route;
  readonly #admitted = new WeakMap<FastifyRequest, Pass>();
  /** The parsed input of requests that passed validation. */
  readonly #inputs = new WeakMap<FastifyRequest, object>();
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

  /** Registers the route with `app`. */
  serve(app: FastifyInstance): void {
    const { id, method, path, mediaType, byLeader } = this.#route;
    if (byLeader) this.#parts.cluster?.answerRequests(id, (text, signal) => this.#answerNode(text, signal));
    app.route({
      method,
      url: path,
      exposeHeadRoute: method === "GET" && mediaType !== "text/event-stream",
      onRequest: (request, _reply, done) => done(this.#letIn(request)),
      handler: (request, reply) => this.#answer(request, reply),
      errorHandler: (error, request, reply) => this.#refuse(error, request, reply),
      onResponse: (_request, reply, done) => {
        this.#parts.tally.add(this.#route.id, reply.statusCode, reply.elapsedTime);
        done();
      },
    });
  }

  /** Admits or rejects the request before its body is read. */
  #letIn(request: FastifyRequest): Refusal | undefined {
    const { gate, passes } = this.#parts;
    const { identity, refusal } = admit(gate, request, this.#route);
    if (identity !== undefined) this.#admitted.set(request, passes.issue(request, identity, this.#route.role));
    return refusal;
  }

  async #answer(request: FastifyRequest, reply: FastifyReply): Promise<FastifyReply> {
    if (Object.values(request.params as object).includes("")) throw new Refusal(404, { error: "not found" });
    this.#checkQuery(request.query);
    this.#checkBody(request.body);
    const { consistency, forward = false } = (request.query ?? {}) as Query;
    if (this.#route.isFresh && consistency !== "stale") await this.#parts.caughtUp();
    const pass = this.#admitted.get(request) as Pass;
    // Recheck the token, since the body may have arrived long after the headers.
    confirm(pass);
    const answer = (await this.#handleOrForward(this.#call(request, reply, pass), forward)) ?? null;
    // Recheck again before sending data. A change that has already been applied is always acknowledged, and streams do their own checks.
    const hasEffect = this.#route.kind === "change" && !(this.#route.audit === "work" && isNoWork(answer));
    if (!hasEffect && !(answer instanceof Readable)) confirm(pass);
    await this.#audit(request, answer);
    const { payload, next, gaps } = sentOf(answer, this.#route, pass);
    if (next !== undefined) reply.header("link", nextLink(request.url, next));
    if (gaps?.prunedUntilMs !== undefined) reply.header("kron-pruned-until-ms", gaps.prunedUntilMs);
    if (gaps?.isDamaged) reply.header("kron-history-damaged", "true");
    // Kron for Python clients can't read chunked encoding, but they do read until the connection closes.
    if (request.headers.connection === "close") reply.raw.removeHeader("transfer-encoding");
    return send(reply, 200, payload, this.#route.mediaType);
  }

  #handle(call: AnyCall): unknown {
    // The name determines the handler's type, but TypeScript can't correlate the two here.
    return (this.#parts.handlers[this.#name] as (call: AnyCall) => unknown)(call);
  }

  /** With `forward=true`, a follower runs the handler on the leader. It still authenticates, audits, and responds itself. */
  async #handleOrForward(call: AnyCall, isForwarded: boolean): Promise<unknown> {
    const { cluster } = this.#parts;
    try {
      return await this.#handle(call);
    } catch (error) {
      if (!isForwarded || cluster === undefined || !isKronError(error, "KRON_NOT_LEADER")) throw error;
    }
    const { caller, input, ...asked } = call;
    const { waitMs } = input as { readonly waitMs?: number };
    const text = JSON.stringify({ ...asked, input: { ...input, waitMs: waitMs && Math.min(waitMs, forwardedMsMax) } });
    // Don't claim work for a client that has disconnected or lost its token.
    const signal = this.#route.audit === "work" ? caller.signal : undefined;
    const led = await cluster.request(this.#route.id, text, signal).catch((error: unknown) => {
      if (signal?.aborted !== true) throw error;
      throw caller.pass.refusal() ?? new Refusal(503, { error: "the request was aborted" }, {}, null);
    });
    if (signal !== undefined) confirm(caller.pass);
    const { answer, refusal } = JSON.parse(led as string) as Forwarded;
    if (refusal !== undefined) throw new Refusal(...refusal);
    return answer;
  }

  /** Runs the handler for a request that another node has validated and forwarded. Both directions use JSON, as over HTTP. */
  async #answerNode(text: unknown, signal: AbortSignal): Promise<string> {
    const asked = JSON.parse(text as string) as Omit<AnyCall, "caller">;
    const nothing = (): undefined => undefined;
    const pass = { identity: asked.identity, refusal: nothing, watch: () => nothing };
    const caller = { signal, pass, lastEventId: undefined, onUndelivered: nothing };
    try {
      return JSON.stringify({ answer: await this.#handle({ ...asked, caller }) });
    } catch (error) {
      if (isKronError(error, "KRON_NOT_LEADER")) throw error;
      const { status, body, headers, audited } = this.#refusalOf(error);
      return JSON.stringify({ refusal: [status, body, headers, audited] });
    }
  }

  #call(request: FastifyRequest, reply: FastifyReply, pass: Pass): AnyCall {
    const { identity } = pass;
    const { tenant_id: named } = (request.query ?? {}) as Query;
    const lastEventId = request.headers["last-event-id"];
    const caller = waitingCaller(reply.raw, {
      pass,
      lastEventId: typeof lastEventId === "string" ? lastEventId : undefined,
      waiting: this.#parts.waiting,
    });
    const body = (request.body ?? {}) as object;
    const { query: inQuery, body: inBody } = this.#route;
    const input = {
      ...(inQuery && fromJson(inQuery, request.query ?? {})),
      ...(inBody && fromJson(inBody, body)),
      ...pathInput(request),
    };
    this.#inputs.set(request, input);
    const nulls = Object.entries(body).flatMap(([name, value]) => (value === null ? [name] : []));
    const isPython = isFromPython(request.raw);
    return { identity, tenant: tenantOf(identity, named), input, nulls, isPython, caller };
  }

  /** Audits a successful request. For changes, waits until the record is on disk or the write has failed. */
  async #audit(request: FastifyRequest, answer: unknown): Promise<void> {
    const { audit } = this.#parts;
    const kind = this.#route.audit;
    if (kind === "refusals" || (kind === "work" && isNoWork(answer))) return;
    this.#record(request, 200, { outcome: "ok", reason: null });
    if (kind === "change") await audit.flushed();
  }

  /** Converts an error to a response, and logs it if it's a server error. */
  #refusalOf(error: unknown): Refusal {
    const refusal = refusalOf(error);
    if (refusal.status >= 500 && !(error instanceof Refusal))
      this.#parts.logger.error({ err: error, route: this.#route.id }, "Request failed");
    return refusal;
  }

  #refuse(error: unknown, request: FastifyRequest, reply: FastifyReply): void {
    const refusal = this.#refusalOf(error);
    if (refusal.audited !== null && this.#route.role !== "anyone")
      this.#record(request, refusal.status, refusal.audited);
    refuse(reply, isFromPython(request.raw) ? pythonRefusal(refusal) : refusal);
  }

  #record(
    request: FastifyRequest,
    status: number,
    audited: { readonly outcome: "ok" | "forbidden" | "unauthorized" | "error"; readonly reason: string | null },
  ): void {
    const identity = this.#admitted.get(request)?.identity;
    const { actor = "anonymous", role = "none", tenant = null } = identity ?? {};
    const input: { readonly tenantId?: string } = this.#inputs.get(request) ?? pathInput(request);
    // Anonymous clients don't get to write their own text into the log.
    const target = identity && auditTarget(input, (request.query as Query).tenant_id ?? input.tenantId);
    this.#parts.audit.record({ ...audited, action: this.#route.action, status, actor, role, tenant, target });
  }
}

/** Sends an error response as JSON. */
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

function pathInput({ params }: FastifyRequest): object {
  return Object.fromEntries(Object.entries(params as object).map(([name, value]) => [paramName(name), value]));
}

function tenantOf({ tenant }: Identity, named: string | undefined): Tenant | undefined {
  if (tenant === null) return named;
  if (named !== undefined && named !== tenant) throw otherTenant();
  return tenant;
}

/** Whether a poll returned no runs. */
function isNoWork(answer: unknown): boolean {
  return answer === null || (answer as { readonly runs?: readonly unknown[] }).runs?.length === 0;
}

/** A serialized response body and its pagination metadata. */
interface Sent {
  readonly payload: string | Readable;
  readonly next?: string | undefined;
  readonly gaps?: Page<unknown>["gaps"] | undefined;
}

function sentOf(answer: unknown, { answer: schema, mediaType }: Route, pass: Pass): Sent {
  if (answer instanceof Readable || (typeof answer === "string" && mediaType !== undefined)) return { payload: answer };
  if (schema.json.type !== "array" || Array.isArray(answer)) return { payload: jsonText(schema, answer) };
  if (Symbol.asyncIterator in (answer as object)) {
    const pages = answer as AsyncIterable<readonly unknown[]>;
    return { payload: Readable.from(arrayText(pages, schema, pass), { highWaterMark: 1 }) };
  }
  const { items, next, gaps } = answer as Page<unknown>;
  return { payload: jsonText(schema, items), next, gaps };
}

/** Serializes a response. A bigint in a payload is sent as a string, so that one payload can't break a whole list. */
function jsonText(schema: Schema<unknown>, answer: unknown): string {
  const value = toJson(schema, answer);
  try {
    return JSON.stringify(value);
  } catch {
    // A replacer is slow, so use it only as a fallback.
    return JSON.stringify(value, (_, member: unknown) => (typeof member === "bigint" ? String(member) : member));
  }
}

async function* arrayText(
  pages: AsyncIterable<readonly unknown[]>,
  schema: Schema<unknown>,
  pass: Pass,
): AsyncGenerator<string> {
  let before = "[";
  for await (const page of pages) {
    if (page.length === 0) continue;
    // A slow client can stretch this out indefinitely, so recheck the token for each page. After the first page, an error aborts the
    // connection.
    confirm(pass);
    yield before + jsonText(schema, page).slice(1, -1);
    before = ",";
  }
  yield before === "[" ? "[]" : "]";
}

/** Builds the `Link` header for the next page (RFC 8288). */
function nextLink(url: string, next: string): string {
  const [path = "", query] = url.split("?", 2);
  const parameters = new URLSearchParams(query);
  parameters.set("cursor", next);
  return `<${path}?${parameters}>; rel="next"`;
}

/**
 * Throws a `Refusal` describing the first validation error. Query checks also coerce numbers, booleans, and single values to arrays, in
 * place.
 */
type Check = (value: unknown) => void;

// Formats are only for documentation, and nullable enums use union types.
const shared = { strict: true, allowUnionTypes: true, validateFormats: false, strictTypes: false } as const;

/** Creates validators from JSON schemas. */
export class Validator {
  readonly #strict = new Ajv(shared);
  readonly #reading = new Ajv({ ...shared, coerceTypes: "array" });

  /** Rejects with 422, like Kron for Python. Without a schema, the body must be absent or an empty object. */
  body(schema: JsonSchema = noMembers): Check {
    return checkWith(this.#strict, schema, 422, "the body");
  }

  /** Rejects with 400. */
  query(schema: JsonSchema): Check {
    return checkWith(this.#reading, schema, 400, "the query");
  }
}

const noMembers: JsonSchema = { type: "object", properties: {}, additionalProperties: false };

/** Compiles the schema on first use, because most servers use only a few routes. */
function checkWith(ajv: Ajv, schema: JsonSchema, status: number, what: string): Check {
  let isValid: ValidateFunction | undefined;
  return (value = {}) => {
    isValid ??= ajv.compile(schema);
    if (!isValid(value)) throw wrong(status, what, isValid.errors, schema);
  };
}

function wrong(
  status: number,
  what: string,
  errors: readonly ErrorObject[] | null | undefined,
  schema: JsonSchema,
): Refusal {
  const [first] = errors ?? [];
  const unknown: unknown = first?.params.additionalProperty;
  const place = (first?.instancePath ?? "").replace(/^\//, "").replaceAll("/", ".");
  const where = place === "" ? what : `${place} in ${what}`;
  if (typeof unknown !== "string") {
    const allowed: unknown = first?.params.allowedValues;
    const hint = Array.isArray(allowed) && { hint: `Use one of ${allowed.filter((one) => one !== null).join(", ")}` };
    const error = `${where} ${first?.message ?? "is not valid"}`;
    return new Refusal(status, { error, code: "KRON_OPTION_INVALID", ...hint });
  }
  const hint = place === "" ? optionHint(unknown, new Set(Object.keys(schema.properties as JsonSchema))) : undefined;
  const error = `${where} has an unknown field: ${JSON.stringify(unknown.slice(0, 60))}`;
  return new Refusal(status, { error, code: "KRON_OPTION_INVALID", ...(hint !== undefined && { hint }) });
}
