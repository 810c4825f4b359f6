/** Serves one route: everything that all routes have in common before and after their handler. */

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

/** The parts that all routes need. */
export interface RouteParts {
  readonly gate: GateParts;
  readonly passes: Passes;
  readonly handlers: Handlers<HttpName>;
  /** Resolves when this node has every change that was acknowledged before. */
  readonly caughtUp: () => Promise<void>;
  /** Undefined without a cluster. */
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

/** The leader's answer to a forwarded request. */
interface Forwarded {
  readonly answer?: unknown;
  readonly refusal?: ConstructorParameters<typeof Refusal>;
}

const json = "application/json; charset=utf-8";
/** How long a forwarded poll waits for work. A call between nodes fails after 30 s. */
const forwardedMsMax = 20_000;

/** A route of the app. */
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

  /** Adds the route to `app`. */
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

  /** Decides about the request before its body is read. */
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
    // The body may have come long after the headers.
    confirm(pass);
    const answer = (await this.#handleOrForward(this.#call(request, reply, pass), forward)) ?? null;
    // A change that was made is answered, and a stream checks the pass itself.
    const hasEffect = this.#route.kind === "change" && !(this.#route.audit === "work" && isNoWork(answer));
    if (!hasEffect && !(answer instanceof Readable)) confirm(pass);
    await this.#audit(request, answer);
    const { payload, next, gaps } = sentOf(answer, this.#route, pass);
    if (next !== undefined) reply.header("link", nextLink(request.url, next));
    if (gaps?.prunedUntilMs !== undefined) reply.header("kron-pruned-until-ms", gaps.prunedUntilMs);
    if (gaps?.isDamaged) reply.header("kron-history-damaged", "true");
    // Clients of Kron for Python close the connection, and cannot read chunks.
    if (request.headers.connection === "close") reply.raw.removeHeader("transfer-encoding");
    return send(reply, 200, payload, this.#route.mediaType);
  }

  #handle(call: AnyCall): unknown {
    // The type follows from the name, but the compiler cannot follow it for a name that is a parameter.
    return (this.#parts.handlers[this.#name] as (call: AnyCall) => unknown)(call);
  }

  /** With `forward=true`, the handler runs on the leader. This node still checks the token, writes the audit log and answers. */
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
    // A caller that has left, or has lost its token, gets no work.
    const signal = this.#route.audit === "work" ? caller.signal : undefined;
    const led = await cluster.request(this.#route.id, text, signal).catch((error: unknown) => {
      if (signal?.aborted !== true) throw error;
      throw caller.pass.refusal() ?? new Refusal(503, { error: "the request was given up" }, {}, null);
    });
    if (signal !== undefined) confirm(caller.pass);
    const { answer, refusal } = JSON.parse(led as string) as Forwarded;
    if (refusal !== undefined) throw new Refusal(...refusal);
    return answer;
  }

  /** Runs the handler for another node, which has checked the request. Both ways it is JSON, as over HTTP. */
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

  /** Records the request in the audit log. For changes it resolves when the record is on disk, or the disk has refused it. */
  async #audit(request: FastifyRequest, answer: unknown): Promise<void> {
    const { audit } = this.#parts;
    const kind = this.#route.audit;
    if (kind === "refusals" || (kind === "work" && isNoWork(answer))) return;
    this.#record(request, 200, { outcome: "ok", reason: null });
    if (kind === "change") await audit.flushed();
  }

  /** Logs errors that are faults of the server. */
  #refusalOf(error: unknown): Refusal {
    const refusal = refusalOf(error);
    if (refusal.status >= 500 && !(error instanceof Refusal))
      this.#parts.logger.error({ err: error, route: this.#route.id }, "A request failed");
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

function pathInput({ params }: FastifyRequest): object {
  return Object.fromEntries(Object.entries(params as object).map(([name, value]) => [paramName(name), value]));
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

/** An application may have put a bigint into a payload. It is sent as digits, so that one payload does not make a whole list fail. */
function jsonText(schema: Schema<unknown>, answer: unknown): string {
  const value = toJson(schema, answer);
  try {
    return JSON.stringify(value);
  } catch {
    // A replacer is slow, so it is used only now.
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
    // The client decides how long the list takes. After the first page, an error cuts the connection.
    confirm(pass);
    yield before + jsonText(schema, page).slice(1, -1);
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

/** Throws a `Refusal` with the first error. In a query, it also converts numbers and flags, and makes a list of a single item. */
type Check = (value: unknown) => void;

// Formats are only documentation. In an enum, `null` stands beside its type.
const shared = { strict: true, allowUnionTypes: true, validateFormats: false, strictTypes: false } as const;

/** Creates checks from schemas. */
export class Validator {
  readonly #strict = new Ajv(shared);
  readonly #reading = new Ajv({ ...shared, coerceTypes: "array" });

  /** Refuses with 422, like Kron for Python. Without a schema, only an empty object or no body is valid. */
  body(schema: JsonSchema = noMembers): Check {
    return checkWith(this.#strict, schema, 422, "the body");
  }

  /** Refuses with 400. */
  query(schema: JsonSchema): Check {
    return checkWith(this.#reading, schema, 400, "the query");
  }
}

const noMembers: JsonSchema = { type: "object", properties: {}, additionalProperties: false };

/** A schema is compiled when it is first needed, because most servers use only a few routes. */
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
    const hint = Array.isArray(allowed) && { hint: `Write one of ${allowed.filter((one) => one !== null).join(", ")}` };
    const error = `${where} ${first?.message ?? "is not valid"}`;
    return new Refusal(status, { error, code: "KRON_OPTION_INVALID", ...hint });
  }
  const hint = place === "" ? optionHint(unknown, new Set(Object.keys(schema.properties as JsonSchema))) : undefined;
  const error = `${where} has a member that is not known: ${JSON.stringify(unknown.slice(0, 60))}`;
  return new Refusal(status, { error, code: "KRON_OPTION_INVALID", ...(hint !== undefined && { hint }) });
}
