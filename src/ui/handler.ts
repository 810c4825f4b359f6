/**
 * The dashboard's request handler. It serves the page and forwards the browser's calls to the operations in
 * `contract/operations.ts`, enforcing the viewer's role and tenant. `browser-protocol.ts` lists the requests.
 *
 * It's independent of any framework or authentication scheme. `kron ui` (`on-loopback.ts`), the server
 * (`on-server.ts`), and `dashboard()` (`../ui.ts`) each supply a `Backend`.
 */

import type { Operation } from "../contract/operations/operation.ts";
import { operations } from "../contract/operations.ts";
import { parseInput } from "../contract/params.ts";
import { encodeTenant, lookupId, noTenant, parseName, type Tenant, withoutTenant } from "../core/model/ids.ts";
import { maxPayloadBytes } from "../core/model/payload.ts";
import { optionError, validateOptions } from "../core/options/option-parser.ts";
import { TenantQuota } from "../core/policy/fair-share.ts";
import { applicationTargets } from "../core/policy/privileges.ts";
import { fromTaggedJson, stringifyJson } from "../core/values/json.ts";
import type { Clock, Logger } from "../ports.ts";
import { describe } from "../primitives/describe.ts";
import { isKronError, KronError, type KronErrorCode } from "../primitives/errors.ts";
import { isPlainObject, type RawOptions } from "../primitives/guards.ts";
import { stableHash } from "../primitives/hash.ts";
import { toHttpError } from "../server/http/call.ts";
import { isAllowedHostName, isOwnOrigin } from "../server/http/gate.ts";
import { resolvesWithin, sleep } from "../system/waiting.ts";
import { allowedOperations, type CallableName } from "./allowed-operations.ts";
import type { ErrorBody, Login, Pulse, Session } from "./browser-protocol.ts";
import { securityHeaders, serveAsset } from "./page.ts";
import { createStoreCheck } from "./store-check.ts";

/** A framework-independent request. `Native` is the framework's own request type. */
export interface DashboardRequest<Native> {
  readonly native: Native;
  readonly method: string;
  readonly query: URLSearchParams;
  /** `name` must be lowercase. */
  header(name: string): string | undefined;
  /** Rejects with `KRON_OPTION_INVALID` if the body is missing or too large, or like `parseUntrustedJson`. */
  json(maxBytes: number): Promise<unknown>;
  /** Aborted when the browser disconnects and, over `node:http`, once the response has been written. */
  readonly signal: AbortSignal;
}

/** A framework-independent response. A generator body is streamed line by line. */
export interface DashboardResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | Uint8Array | AsyncGenerator<string, void>;
}

/** An authenticated dashboard user. */
export interface Viewer {
  readonly name: string | null;
  readonly canChange: boolean;
  /** The tenant the viewer is restricted to, or null for all tenants. */
  readonly tenant: Tenant;
}

/** A call as the browser sent it, before validation. */
export interface DashboardCall {
  readonly name: CallableName;
  readonly tenant: string | null;
  /** Undefined if the body couldn't be parsed. */
  readonly input: unknown;
}

/** Supplies the handler with authentication and access to the scheduler. */
export interface Backend<Native, ViewerType extends Viewer = Viewer> {
  readonly login: Login;
  /**
   * Allowed host names, in addition to IP addresses and localhost. Undefined allows any name, for when a TLS
   * certificate vouches for it.
   */
  readonly hostNames: ReadonlySet<string> | undefined;
  /** A real clock, even if the scheduler uses a virtual one. */
  readonly clock: Clock;
  readonly logger: Pick<Logger, "error">;
  about(): Pick<Session, "title" | "source">;
  /** Authenticates a request. Rejects with `KRON_UNAUTHORIZED`. */
  authenticate(request: DashboardRequest<Native>): ViewerType | Promise<ViewerType>;
  /** Exchanges a one-time link's secret for a token. Throws `KRON_UNAUTHORIZED`. */
  redeem?(link: unknown): string;
  /** Executes an operation for a viewer's tenant. IDs are tenant-qualified, and streaming operations resolve to an array. */
  execute(name: CallableName, input: object, callerTenant: Tenant, signal: AbortSignal): Promise<unknown>;
  /** Resolves to whether the database responds. Only set with a store. */
  readonly pingStore?: (() => Promise<boolean>) | undefined;
  /** Audits a call, with its error if it failed. The response waits for this. */
  record?(viewer: ViewerType, call: DashboardCall, error: unknown): Promise<void>;
}

const maxBodyBytes = 3 * maxPayloadBytes;
/** Kept small because the login body is read before authentication. */
const maxLoginBytes = 1024;
const maxConcurrentCalls = 64;
const maxPulseStreams = 500;
const pulseMs = 1_000;
/** Longer than a handover in a deploy, and well within the time that the browser waits for a pulse. */
const leaderTimeoutMs = 4_000;
const deadlineMs = 60_000;
/**
 * With app-provided login, open streams are reauthenticated after this many pulses. Tokens are checked before every
 * pulse.
 */
const pulsesPerCheck = 5;
const maxListItems = 500;
/** The time budget for incremental queries. The browser shows the partial result and polls for the rest. */
const waitMs = 300;

export class Handler<Native, ViewerType extends Viewer = Viewer> {
  readonly #backend: Backend<Native, ViewerType>;
  readonly #calls = new TenantQuota(maxConcurrentCalls);
  readonly #streams = new TenantQuota(maxPulseStreams);
  readonly #requireStore: () => Promise<void>;

  constructor(backend: Backend<Native, ViewerType>) {
    this.#backend = backend;
    this.#requireStore = createStoreCheck(backend.clock, async () => (await backend.pingStore?.()) ?? true);
  }

  /** Never rejects. */
  async handle(request: DashboardRequest<Native>): Promise<DashboardResponse> {
    try {
      return await this.#route(request);
    } catch (error) {
      const { status, errorBody } = this.#toErrorResponse(error, request.signal);
      return json(errorBody, status);
    }
  }

  async #route(request: DashboardRequest<Native>): Promise<DashboardResponse> {
    const { method, query } = request;
    const backend = this.#backend;
    if (!isAllowedHost(request, backend))
      return json(createErrorBody("KRON_FORBIDDEN", "Unknown host name", hostHints[backend.login]), 421);

    if (method === "GET" || method === "HEAD") return serveAsset(query.get("file"), request);
    if (method !== "POST")
      return json(createErrorBody("KRON_OPTION_INVALID", `Expected GET or POST, got ${method}`), 405);
    if (!isSameOrigin(request, backend)) {
      const hint = "If you use a proxy, make sure it forwards the Host header";
      throw new KronError("KRON_FORBIDDEN", "Cross-site requests aren't allowed", { hint });
    }

    if (query.has("login") && backend.redeem !== undefined) {
      const body = await request.json(maxLoginBytes);
      return json({ token: backend.redeem(isPlainObject(body) ? body.link : undefined) });
    }

    const viewer = await backend.authenticate(request);
    if (query.has("session")) return forViewer(viewer, json(this.#session(viewer)));
    if (query.has("pulse")) return this.#openPulse(request, viewer);

    const name = allowedOperations.find((allowed) => allowed === query.get("call"));
    if (name === undefined) {
      throw optionError("call", `Unknown dashboard operation: ${describe(query.get("call"))}`);
    }

    const body = request.json(maxBodyBytes).then(fromTaggedJson);
    const call = { name, tenant: query.get("tenant"), input: await body.catch(() => undefined) };
    const output = await this.#call(request, viewer, name, body).catch(async (error: unknown) => {
      if (!request.signal.aborted || operations[name].kind === "change") await backend.record?.(viewer, call, error);
      throw error;
    });

    await backend.record?.(viewer, call, undefined);
    return forViewer(viewer, json(operations[name].kind === "stream" ? { items: output } : withoutTenant(output)));
  }

  #session({ name, canChange, tenant }: Viewer): Session {
    const { title, source } = this.#backend.about();
    const shown = tenant === null ? { title, source } : { title: tenant, source: null };
    return { login: this.#backend.login, name, canChange, tenant, ...shown };
  }

  async #call(
    request: DashboardRequest<Native>,
    viewer: Viewer,
    name: CallableName,
    body: Promise<unknown>,
  ): Promise<unknown> {
    const { role, scope }: Operation = operations[name];
    if (role !== "reader" && !viewer.canChange) {
      const details = { requiredRole: role };
      throw new KronError("KRON_FORBIDDEN", `${name} requires the ${role} role, but you have the reader role`, {
        details,
      });
    }
    if (scope === "server" && viewer.tenant !== null) {
      throw new KronError("KRON_FORBIDDEN", `${name} requires access to all tenants`);
    }

    const input = scopedInput(name, await body, resolveTenant(request, viewer), viewer);
    // Reauthenticate, since the body may have arrived long after the headers.
    if (this.#backend.login === "token") await this.#backend.authenticate(request);

    if (!this.#calls.tryAcquire(viewer.tenant)) throw tooMany("concurrent dashboard requests");
    try {
      return await this.#callWithDeadline(name, input, viewer.tenant, request.signal);
    } finally {
      this.#calls.release(viewer.tenant);
    }
  }

  async #callWithDeadline(
    name: CallableName,
    input: object,
    callerTenant: Tenant,
    signal: AbortSignal,
  ): Promise<unknown> {
    if (name !== "pulse") return this.#execute(name, input, callerTenant, signal);

    // The leader would go on answering from memory until its lease expires.
    await this.#requireStore();

    // During a failover, a call waits for the next leader. Meanwhile, the page mustn't go on saying that all is well.
    const { clock } = this.#backend;
    const pulse = this.#execute(name, input, callerTenant, signal);
    if (await resolvesWithin(clock, Promise.allSettled([pulse]), leaderTimeoutMs)) return pulse;
    return { nowMs: clock.nowMs(), revision: 0, isLive: true, lastAtMs: 0, lacksLeader: true } satisfies Pulse;
  }

  #execute(name: CallableName, input: object, callerTenant: Tenant, signal: AbortSignal): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const onTimeout = (): void =>
        reject(new KronError("KRON_REQUEST_TIMEOUT", `${name} timed out after ${deadlineMs} ms`));
      const cancel = this.#backend.clock.wakeAfter(deadlineMs, onTimeout, false);
      void this.#backend.execute(name, input, callerTenant, signal).then(resolve, reject).finally(cancel);
    });
  }

  #openPulse(request: DashboardRequest<Native>, viewer: Viewer): DashboardResponse {
    const input = { tenant: encodeTenant(resolveTenant(request, viewer)) };
    if (!this.#streams.canAcquire(viewer.tenant)) throw tooMany("open dashboards");

    // Stop proxies and compression middleware from buffering the stream.
    const unbuffered = { "cache-control": "no-store, no-transform", "x-accel-buffering": "no" };
    const headers = { ...securityHeaders, ...unbuffered, "content-type": "application/x-ndjson" };
    return { status: 200, headers, body: this.#pulses(request, input, viewer.tenant) };
  }

  async *#pulses(
    request: DashboardRequest<Native>,
    input: { readonly tenant: string },
    viewerTenant: Tenant,
  ): AsyncGenerator<string, void> {
    const { signal } = request;
    // Acquired here because `finally` never runs if the generator isn't started. If the quota has since filled, the
    // browser reconnects.
    if (!this.#streams.tryAcquire(viewerTenant)) return;

    try {
      for (let count = 1; !signal.aborted; count++) {
        yield `${JSON.stringify(await this.#callWithDeadline("pulse", input, viewerTenant, signal))}\n`;
        await sleep(this.#backend.clock, pulseMs, signal);
        if (signal.aborted || (count % pulsesPerCheck > 0 && this.#backend.login === "application")) continue;

        const viewer = await this.#backend.authenticate(request);
        if (encodeTenant(resolveTenant(request, viewer)) !== input.tenant) return;
      }
    } catch (error) {
      if (!signal.aborted) yield `${JSON.stringify(this.#toErrorResponse(error, signal).errorBody)}\n`;
    } finally {
      this.#streams.release(viewerTenant);
    }
  }

  /** Converts an error to a response. Unexpected errors are logged, and their messages are hidden from the browser. */
  #toErrorResponse(error: unknown, signal: AbortSignal): { readonly status: number; readonly errorBody: ErrorBody } {
    if (!isKronError(error)) {
      if (!signal.aborted) this.#backend.logger.error({ err: error }, "Dashboard request failed");
      return {
        status: 500,
        errorBody: createErrorBody("KRON_INTERNAL", "Internal error. See the server log for details"),
      };
    }

    const errorBody = createErrorBody(error.code, error.message, error.hint);
    if (error.code === "KRON_UNAUTHORIZED")
      return { status: 401, errorBody: { ...errorBody, login: this.#backend.login } };
    return { status: unavailableCodes.includes(error.code) ? 503 : toHttpError(error).status, errorBody };
  }
}

const unavailableCodes: readonly KronErrorCode[] = [
  "KRON_UNREACHABLE",
  "KRON_DISCONNECTED",
  "KRON_NOT_STARTED",
  "KRON_NOT_LEADER",
];

const hostHints: Readonly<Record<Login, string>> = {
  link: "Use the link printed by kron ui",
  token: "Use the server's IP address, or start it with --host-name",
  application: "Use HTTPS, or add the name to the hostNames option of dashboard()",
};

/**
 * Guards against DNS rebinding (see `isAllowedHostName`). Kron doesn't know a host app's domain names, so inside an app
 * it serves the page, which contains no data, under any name. It also accepts calls from any HTTPS origin, whose
 * certificate vouches for the name.
 */
function isAllowedHost(
  { method, header }: DashboardRequest<unknown>,
  { hostNames, login }: Pick<Backend<unknown>, "hostNames" | "login">,
): boolean {
  if (hostNames === undefined) return true;

  const origin = header("origin");
  if (login !== "application") return isAllowedHostName(header("host"), hostNames);
  if (method !== "POST" || origin?.startsWith("https://") === true) return true;
  // A proxy may rewrite `Host`, but not `Origin`.
  return isAllowedHostName(origin?.replace("http://", "") ?? header("host"), hostNames);
}

/**
 * Guards against CSRF. Browsers send `x-kron` cross-site only if CORS allows it, and they report where each request
 * came from.
 */
function isSameOrigin(
  { header }: DashboardRequest<unknown>,
  { hostNames, login }: Pick<Backend<unknown>, "hostNames" | "login">,
): boolean {
  if (header("x-kron") === undefined) return false;

  const site = header("sec-fetch-site");
  if (site !== undefined) return site === "same-origin";
  if (isOwnOrigin(header("origin"), header("host"))) return true;

  const forwarded = header("x-forwarded-host") ?? "";
  // If the host app's CORS policy allows any header, another site could forge `X-Forwarded-Host`.
  const isTrusted = login !== "application" || hostNames?.has(forwarded.replace(/:\d+$/, "")) === true;
  return isTrusted && isOwnOrigin(header("origin"), forwarded);
}

/**
 * Returns the viewer's token as an `Authorization` value. The page sends `x-kron-token`, but a proxy that logs users in
 * may send either.
 */
export function getAuthorization({ header }: Pick<DashboardRequest<unknown>, "header">): string | undefined {
  const token = header("x-kron-token");
  return token === undefined ? header("authorization") : `Bearer ${token}`;
}

/** Returns the tenant that a request targets. Throws `KRON_FORBIDDEN` or `KRON_ID_INVALID`. */
function resolveTenant({ query }: DashboardRequest<unknown>, viewer: Viewer): Tenant {
  const requested = query.get("tenant") || null;
  if (viewer.tenant === null) return requested && parseName(requested);
  if (requested === null || requested === viewer.tenant) return viewer.tenant;
  throw new KronError("KRON_FORBIDDEN", `You don't have access to tenant ${describe(requested)}`);
}

/** Validates an operation's input and restricts it to `tenant`. */
function scopedInput(name: CallableName, body: unknown, tenant: Tenant, viewer: Viewer): RawOptions {
  const input: Record<string, unknown> = { ...parseInput(name, body) };
  const { properties } = operations[name].input.json;

  for (const field of ["id", "timerId"]) {
    const id = input[field];
    // The empty ID never matches a timer.
    if (typeof id === "string") input[field] = lookupId(tenant, id) ?? "";
  }

  if ("tenant" in properties) input.tenant = tenant ?? (coversAllTenants(name, input) ? undefined : noTenant);

  // Other options could point a job at another task.
  if (name === "job.update") validateOptions(input.options, "the options", "", new Set(["payload", "group", "cost"]));
  if ("wait" in properties) input.wait = typeof input.wait === "number" ? Math.min(input.wait, waitMs) : waitMs;
  if ("targets" in properties) input.targets = applicationTargets;
  if ("by" in properties) input.by = viewer.name?.slice(0, 100) ?? "dashboard";
  if (operations[name].kind === "stream") input.limit = Math.min(Number(input.limit ?? maxListItems), maxListItems);
  return input;
}

/**
 * Without a tenant, pauses and limits apply to every tenant, so a queue's load includes them all, unless the call asks for
 * `noTenant`. Other operations see only timers that have no tenant.
 */
function coversAllTenants(name: CallableName, input: RawOptions): boolean {
  if (operations[name].kind === "change") return /^(?:all|queue)\./.test(name);
  if (input.tenant === noTenant) return false;
  if (name === "activity") return input.queue !== undefined || input.byQueue === true;
  return name === "queue.list" || name === "queue.get" || name === "group.match";
}

/** Says who a response is for, so that a page that was opened by someone else doesn't show it. */
function forViewer({ name, canChange, tenant }: Viewer, response: DashboardResponse): DashboardResponse {
  const viewer = stableHash(JSON.stringify([name, canChange, tenant]));
  return { ...response, headers: { ...response.headers, "x-kron-viewer": String(viewer) } };
}

function tooMany(what: string): KronError {
  return new KronError("KRON_LIMIT_REACHED", `Too many ${what}`, {
    hint: "Try again in a moment",
  });
}

function createErrorBody(code: KronErrorCode, message: string, hint?: string): ErrorBody {
  return { error: { code, message, hint } };
}

/** Uses tagged JSON, so that a payload keeps its types when the browser sends it back. */
function json(value: unknown, status = 200): DashboardResponse {
  const headers = {
    ...securityHeaders,
    "cache-control": "no-store",
    "content-type": "application/json; charset=utf-8",
  };
  return { status, headers, body: stringifyJson(value ?? null, "tagged") };
}
