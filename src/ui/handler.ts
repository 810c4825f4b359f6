/**
 * The dashboard's request handler. It serves the page and forwards the browser's calls to the operations in `api/contract/operations.ts`,
 * enforcing the viewer's role and tenant. `browser-protocol.ts` lists the requests.
 *
 * It's independent of any framework or authentication scheme. `kron ui` (`on-loopback.ts`), the server (`on-server.ts`), and `dashboard()`
 * (`../ui.ts`) each supply a `Backend`.
 */

import { type Operation, operations } from "../api/contract/operations.ts";
import { readInput } from "../api/contract/params.ts";
import type { ImplementedName } from "../api/handlers/handlers.ts";
import { lookupId, parseTimerId, type Tenant, withName } from "../core/model/ids.ts";
import { isPlainObject, optionError, type RawOptions } from "../core/options/option-parser.ts";
import { TenantQuota } from "../core/policy/fair-share.ts";
import { applicationTargets } from "../core/policy/privileges.ts";
import type { Clock, Logger } from "../ports.ts";
import { describe } from "../primitives/describe.ts";
import { isKronError, KronError, type KronErrorCode } from "../primitives/errors.ts";
import { refusalOf } from "../server/http/call.ts";
import { isOurHost, isOwnOrigin } from "../server/http/gate.ts";
import { packageVersion } from "../system/version.ts";
import { pause } from "../system/waiting.ts";
import type { Login, Refused, Session } from "./browser-protocol.ts";
import { fileAnswer, securityHeaders } from "./page.ts";

/** A framework-independent request. `Native` is the framework's own request type. */
export interface Arrival<Native> {
  readonly native: Native;
  readonly method: string;
  readonly query: URLSearchParams;
  /** `name` must be lowercase. */
  header(name: string): string | undefined;
  /** Reads the body as JSON. Rejects with `KRON_OPTION_INVALID` if it's malformed or too large. */
  json(maxBytes: number): Promise<unknown>;
  /** Aborted when the browser disconnects. */
  readonly signal: AbortSignal;
}

/** A framework-independent response. A generator body is streamed line by line. */
export interface Answer {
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

/**
 * The allowlist of operations that the browser may call. None of them creates a timer or changes a definition, so a stolen login can't be
 * used to run arbitrary code.
 */
export const callable = [
  ...(["timer.get", "timer.next", "timer.history", "run.list", "run.status"] as const),
  ...(["timer.pause", "timer.resume", "timer.cancel", "timer.trigger", "timer.retry"] as const),
  ...(["run.cancel", "run.retry", "selection.change", "all.pause", "all.resume"] as const),
  ...(["overview", "timeline", "timer.table", "failure.list", "run.explain", "process.list"] as const),
  ...(["search", "tenant.list", "pulse"] as const),
] satisfies readonly ImplementedName[];

/** The name of an operation in `callable`. */
export type CallableName = (typeof callable)[number];

/** A call as the browser sent it, before validation. */
export interface DashboardCall {
  readonly name: CallableName;
  readonly tenant: string | null;
  /** Undefined if the body couldn't be parsed. */
  readonly input: unknown;
}

/** Supplies the handler with authentication and access to the scheduler. */
export interface Backend<Native, Who extends Viewer = Viewer> {
  readonly login: Login;
  /**
   * Allowed host names, in addition to IP addresses and localhost. Undefined allows any name, for when a TLS certificate vouches for it.
   */
  readonly hostNames: ReadonlySet<string> | undefined;
  /** A real clock, even if the scheduler uses a virtual one. */
  readonly clock: Clock;
  readonly logger: Pick<Logger, "error">;
  about(): Pick<Session, "title" | "source">;
  /** Authenticates a request. Rejects with `KRON_UNAUTHORIZED`. */
  admit(arrival: Arrival<Native>): Who | Promise<Who>;
  /** Exchanges a one-time link's secret for a token. Throws `KRON_UNAUTHORIZED`. */
  redeem?(link: unknown): string;
  /** Executes an operation. IDs are tenant-qualified, and streaming operations resolve to an array. */
  ask(name: CallableName, input: object, signal: AbortSignal): Promise<unknown>;
  /** Audits a call, with its error if it failed. The response waits for this. */
  record?(viewer: Who, call: DashboardCall, error: unknown): Promise<void>;
}

const maxBodyBytes = 1024 * 1024;
/** The only body that is read before authentication. */
const maxLoginBytes = 1024;
const callsMax = 64;
const pulsesMax = 500;
const pulseMs = 1_000;
const deadlineMs = 60_000;
/** With app-provided login, open streams are reauthenticated after this many pulses. Tokens are checked before every pulse. */
const pulsesPerCheck = 5;
const listedMax = 500;
/** The time budget for incremental queries. The browser shows the partial result and polls for the rest. */
const waitMs = 300;

/** Handles the requests for one dashboard. */
export class Handler<Native, Who extends Viewer = Viewer> {
  readonly #backend: Backend<Native, Who>;
  readonly #calls = new TenantQuota(callsMax);
  readonly #streams = new TenantQuota(pulsesMax);

  constructor(backend: Backend<Native, Who>) {
    this.#backend = backend;
  }

  /** Never rejects. */
  async answer(arrival: Arrival<Native>): Promise<Answer> {
    try {
      return await this.#route(arrival);
    } catch (error) {
      const { status, refused } = this.#refusal(error, arrival.signal);
      return json(refused, status);
    }
  }

  async #route(arrival: Arrival<Native>): Promise<Answer> {
    const { method, query } = arrival;
    const backend = this.#backend;
    if (!isForUs(arrival, backend))
      return json(refusedAs("KRON_FORBIDDEN", "Unknown host name", hostHints[backend.login]), 421);
    if (method === "GET" || method === "HEAD") return fileAnswer(query.get("file"), arrival);
    if (method !== "POST") return json(refusedAs("KRON_OPTION_INVALID", `Expected GET or POST, got ${method}`), 405);
    if (!isFromOurPage(arrival, backend)) {
      const hint = "If you use a proxy, make sure it forwards the Host header";
      throw new KronError("KRON_FORBIDDEN", "Cross-site requests aren't allowed", { hint });
    }
    if (query.has("login") && backend.redeem !== undefined) {
      const body = await arrival.json(maxLoginBytes);
      return json({ token: backend.redeem(isPlainObject(body) ? body.link : undefined) });
    }
    const viewer = await backend.admit(arrival);
    if (query.has("session")) return json(this.#session(viewer));
    if (query.has("pulse")) return this.#openPulse(arrival, viewer);
    const name = callable.find((one) => one === query.get("call"));
    if (name === undefined) {
      throw optionError("call", `Unknown dashboard operation: ${describe(query.get("call"))}`);
    }
    const body = arrival.json(maxBodyBytes);
    const call = { name, tenant: query.get("tenant"), input: await body.catch(() => undefined) };
    const output = await this.#call(arrival, viewer, name, body).catch(async (error: unknown) => {
      if (!arrival.signal.aborted || operations[name].kind === "change") await backend.record?.(viewer, call, error);
      throw error;
    });
    await backend.record?.(viewer, call, undefined);
    return json(operations[name].kind === "stream" ? { items: output } : withName(output));
  }

  #session({ name, canChange, tenant }: Viewer): Session {
    const { title, source } = this.#backend.about();
    const shown = tenant === null ? { title, source } : { title: tenant, source: null };
    return { login: this.#backend.login, name, canChange, tenant, ...shown, version: packageVersion() };
  }

  async #call(arrival: Arrival<Native>, viewer: Viewer, name: CallableName, body: Promise<unknown>): Promise<unknown> {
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
    const input = scopedInput(name, await body, tenantOf(arrival, viewer), viewer);
    // Reauthenticate, since the body may have arrived long after the headers.
    if (this.#backend.login === "token") await this.#backend.admit(arrival);
    if (!this.#calls.tryAcquire(viewer.tenant)) throw tooMany("concurrent dashboard requests");
    try {
      return await this.#ask(name, input, arrival.signal);
    } finally {
      this.#calls.release(viewer.tenant);
    }
  }

  #ask(name: CallableName, input: object, signal: AbortSignal): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const late = (): void => reject(new KronError("KRON_DEADLINE", `${name} timed out after ${deadlineMs} ms`));
      const cancel = this.#backend.clock.wakeAfter(deadlineMs, late, false);
      void this.#backend.ask(name, input, signal).then(resolve, reject).finally(cancel);
    });
  }

  #openPulse(arrival: Arrival<Native>, viewer: Viewer): Answer {
    const input = { tenant: tenantOf(arrival, viewer) ?? "" };
    if (!this.#streams.canAcquire(viewer.tenant)) throw tooMany("open dashboards");
    // Stop proxies and compression middleware from buffering the stream.
    const unbuffered = { "cache-control": "no-store, no-transform", "x-accel-buffering": "no" };
    const headers = { ...securityHeaders, ...unbuffered, "content-type": "application/x-ndjson" };
    return { status: 200, headers, body: this.#pulses(arrival, input, viewer.tenant) };
  }

  async *#pulses(
    arrival: Arrival<Native>,
    input: { readonly tenant: string },
    owner: Tenant,
  ): AsyncGenerator<string, void> {
    const { signal } = arrival;
    // Acquired here because `finally` never runs if the generator isn't started. When this loses a race, the browser reconnects.
    if (!this.#streams.tryAcquire(owner)) return;
    try {
      for (let count = 1; !signal.aborted; count++) {
        yield `${JSON.stringify(await this.#ask("pulse", input, signal))}\n`;
        await pause(this.#backend.clock, pulseMs, signal);
        if (signal.aborted || (count % pulsesPerCheck > 0 && this.#backend.login === "application")) continue;
        const viewer = await this.#backend.admit(arrival);
        if ((tenantOf(arrival, viewer) ?? "") !== input.tenant) return;
      }
    } catch (error) {
      if (!signal.aborted) yield `${JSON.stringify(this.#refusal(error, signal).refused)}\n`;
    } finally {
      this.#streams.release(owner);
    }
  }

  /** Converts an error to a response. Unexpected errors are logged, and their messages are hidden from the browser. */
  #refusal(error: unknown, signal: AbortSignal): { readonly status: number; readonly refused: Refused } {
    if (!isKronError(error)) {
      if (!signal.aborted) this.#backend.logger.error({ err: error }, "Dashboard request failed");
      return { status: 500, refused: refusedAs("KRON_INTERNAL", "Internal error. See the server log for details") };
    }
    const refused = refusedAs(error.code, error.message, error.hint);
    if (error.code === "KRON_UNAUTHORIZED") return { status: 401, refused: { ...refused, login: this.#backend.login } };
    return { status: awayCodes.includes(error.code) ? 503 : refusalOf(error).status, refused };
  }
}

const awayCodes: readonly KronErrorCode[] = [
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
 * Guards against DNS rebinding (see `isOurHost`). Kron doesn't know a host app's domain names, so in that mode it serves the page, which
 * contains no data, under any name. It also accepts calls from any HTTPS origin, whose certificate vouches for the name.
 */
function isForUs(
  { method, header }: Arrival<unknown>,
  { hostNames, login }: Pick<Backend<unknown>, "hostNames" | "login">,
): boolean {
  if (hostNames === undefined) return true;
  const origin = header("origin");
  if (login !== "application") return isOurHost(header("host"), hostNames);
  if (method !== "POST" || origin?.startsWith("https://") === true) return true;
  // A proxy may rewrite `Host`, but not `Origin`.
  return isOurHost(origin?.replace("http://", "") ?? header("host"), hostNames);
}

/** Guards against CSRF. Browsers send `x-kron` cross-site only if CORS allows it, and they report where each request came from. */
function isFromOurPage(
  { header }: Arrival<unknown>,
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

/** Returns the viewer's token as an `Authorization` value. The page sends `x-kron-token`, but a proxy that logs users in may send either. */
export function authorizationOf({ header }: Pick<Arrival<unknown>, "header">): string | undefined {
  const token = header("x-kron-token");
  return token === undefined ? header("authorization") : `Bearer ${token}`;
}

/** Returns the tenant that a request targets. Throws `KRON_FORBIDDEN` or `KRON_ID_INVALID`. */
function tenantOf({ query }: Arrival<unknown>, viewer: Viewer): Tenant {
  const named = query.get("tenant") || null;
  if (viewer.tenant === null) return named && parseTimerId(named);
  if (named === null || named === viewer.tenant) return viewer.tenant;
  throw new KronError("KRON_FORBIDDEN", `You don't have access to tenant ${describe(named)}`);
}

/** Validates an operation's input and restricts it to `tenant`. */
function scopedInput(name: CallableName, given: unknown, tenant: Tenant, viewer: Viewer): RawOptions {
  const input: Record<string, unknown> = { ...readInput(name, given) };
  const { properties } = operations[name].input.json;
  for (const member of ["id", "timerId"]) {
    const id = input[member];
    // The empty ID never matches a timer.
    if (typeof id === "string") input[member] = lookupId(tenant, id) ?? "";
  }
  // Without a tenant, `all.pause` and `all.resume` apply to every tenant. Other operations see only timers that have no tenant.
  if ("tenant" in properties) input.tenant = tenant ?? (name.startsWith("all.") ? undefined : "");
  if ("wait" in properties) input.wait = typeof input.wait === "number" ? Math.min(input.wait, waitMs) : waitMs;
  if ("targets" in properties) input.targets = applicationTargets;
  if ("by" in properties) input.by = viewer.name?.slice(0, 100) ?? "dashboard";
  if (operations[name].kind === "stream") input.limit = Math.min(Number(input.limit ?? listedMax), listedMax);
  return input;
}

function tooMany(what: string): KronError {
  return new KronError("KRON_QUEUE_FULL", `Too many ${what}`, {
    hint: "Try again in a moment",
  });
}

function refusedAs(code: KronErrorCode, message: string, hint?: string): Refused {
  return { error: { code, message, hint } };
}

function json(value: unknown, status = 200): Answer {
  const headers = {
    ...securityHeaders,
    "cache-control": "no-store",
    "content-type": "application/json; charset=utf-8",
  };
  return { status, headers, body: JSON.stringify(value ?? null, jsonValue) };
}

/** A `JSON.stringify` replacer for payload values that JSON can't represent. */
function jsonValue(this: Readonly<Record<string, unknown>>, key: string, value: unknown): unknown {
  const given = this[key];
  if (given instanceof Uint8Array) return { base64: Buffer.from(given).toString("base64") };
  return typeof value === "bigint" ? value.toString() : value;
}
