/**
 * The handler of the dashboard. It serves the page, and passes the browser's calls on to the operations of `api/contract/operations.ts`, within the
 * role and the tenant of the viewer. `browser-protocol.ts` lists the requests.
 *
 * It knows no framework, and not who may enter. `kron ui` (`on-loopback.ts`), a server (`on-server.ts`) and `dashboard()` (`../ui.ts`) each
 * give it a `Backend`.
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

/** A request. `Native` is its type in the framework. */
export interface Arrival<Native> {
  readonly native: Native;
  readonly method: string;
  readonly query: URLSearchParams;
  /** `name` is in lower case. */
  header(name: string): string | undefined;
  /** The JSON of the body. Rejects with `KRON_OPTION_INVALID`. */
  json(maxBytes: number): Promise<unknown>;
  /** Aborted when the browser no longer waits. */
  readonly signal: AbortSignal;
}

/** An answer. A body that is a generator is sent line by line. */
export interface Answer {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | Uint8Array | AsyncGenerator<string, void>;
}

/** Somebody who may see the dashboard. */
export interface Viewer {
  readonly name: string | null;
  readonly canChange: boolean;
  /** The only tenant that the viewer may see; null for all. */
  readonly tenant: Tenant;
}

/**
 * All that the browser may call. Nothing here makes a timer or changes its definition, so a stolen login cannot make Kron execute other
 * code.
 */
export const callable = [
  ...(["timer.get", "timer.next", "timer.history", "run.list", "run.status"] as const),
  ...(["timer.pause", "timer.resume", "timer.cancel", "timer.trigger", "timer.retry"] as const),
  ...(["run.cancel", "run.retry", "selection.change", "all.pause", "all.resume"] as const),
  ...(["overview", "timeline", "timer.table", "failure.list", "run.explain", "process.list"] as const),
  ...(["search", "tenant.list", "pulse"] as const),
] satisfies readonly ImplementedName[];

/** The name of such an operation. */
export type CallableName = (typeof callable)[number];

/** A call as the browser sent it, before validation. */
export interface DashboardCall {
  readonly name: CallableName;
  readonly tenant: string | null;
  /** Undefined if the body couldn't be parsed. */
  readonly input: unknown;
}

/** What the handler needs of its surroundings. */
export interface Backend<Native, Who extends Viewer = Viewer> {
  readonly login: Login;
  /** The valid host names, besides addresses and localhost; undefined: any, as a certificate proves the name. */
  readonly hostNames: ReadonlySet<string> | undefined;
  /** Real time. */
  readonly clock: Clock;
  readonly logger: Pick<Logger, "error">;
  about(): Pick<Session, "title" | "source">;
  /** Who asks. Rejects with `KRON_UNAUTHORIZED` for a stranger. */
  admit(arrival: Arrival<Native>): Who | Promise<Who>;
  /** Gives a token for the secret of a link. Throws `KRON_UNAUTHORIZED`. */
  redeem?(link: unknown): string;
  /** Carries out an operation. Ids include their tenant, and a list is answered as a whole. */
  ask(name: CallableName, input: object, signal: AbortSignal): Promise<unknown>;
  /** Records a call, with its error if it has failed. The answer waits for this. */
  record?(viewer: Who, call: DashboardCall, error: unknown): Promise<void>;
}

const maxBodyBytes = 1024 * 1024;
/** The only body that is read before authentication. */
const maxLoginBytes = 1024;
const callsMax = 64;
const pulsesMax = 500;
const pulseMs = 1_000;
const deadlineMs = 60_000;
/** An application checks the viewer of an open stream again after this many pulses. A token is checked before each. */
const pulsesPerCheck = 5;
const listedMax = 500;
/** A screen shows what is counted after this time at the latest, and asks again for the rest. */
const waitMs = 300;

/** Answers the requests of one dashboard. */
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
      const hint = "A proxy must pass on the header Host";
      throw new KronError("KRON_FORBIDDEN", "Requests from other sites are refused", { hint });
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
      throw optionError("call", `Expected an operation of the dashboard, got ${describe(query.get("call"))}`);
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
      throw new KronError("KRON_FORBIDDEN", `Expected the role ${role} for ${name}, got reader`, { details });
    }
    if (scope === "server" && viewer.tenant !== null) {
      throw new KronError("KRON_FORBIDDEN", `Expected a viewer of all tenants for ${name}`);
    }
    const input = scopedInput(name, await body, tenantOf(arrival, viewer), viewer);
    // The body may have come long after the headers.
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
      const late = (): void => reject(new KronError("KRON_DEADLINE", `${name} was not answered in ${deadlineMs} ms`));
      const cancel = this.#backend.clock.wakeAfter(deadlineMs, late, false);
      void this.#backend.ask(name, input, signal).then(resolve, reject).finally(cancel);
    });
  }

  #openPulse(arrival: Arrival<Native>, viewer: Viewer): Answer {
    const input = { tenant: tenantOf(arrival, viewer) ?? "" };
    if (!this.#streams.canAcquire(viewer.tenant)) throw tooMany("open dashboards");
    // Proxies and compression would otherwise collect the lines.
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

  /** Errors that are not Kron's own are logged, and the browser does not learn their text. */
  #refusal(error: unknown, signal: AbortSignal): { readonly status: number; readonly refused: Refused } {
    if (!isKronError(error)) {
      if (!signal.aborted) this.#backend.logger.error({ err: error }, "A request of the dashboard failed");
      return { status: 500, refused: refusedAs("KRON_INTERNAL", "The request failed; the log has the reason") };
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
  link: "Use the link that kron ui has printed",
  token: "Use the address of the server, or start it with --host-name",
  application: "Use HTTPS, or add the name to the option hostNames of dashboard()",
};

/**
 * Refuses DNS rebinding, see `isOurHost`. Kron does not know the names of an application. There the page itself, which has no data, is
 * served under any name, and so are calls from a page that came by HTTPS: its certificate has proved the name.
 */
function isForUs(
  { method, header }: Arrival<unknown>,
  { hostNames, login }: Pick<Backend<unknown>, "hostNames" | "login">,
): boolean {
  if (hostNames === undefined) return true;
  const origin = header("origin");
  if (login !== "application") return isOurHost(header("host"), hostNames);
  if (method !== "POST" || origin?.startsWith("https://") === true) return true;
  // A proxy may have changed the host, but not the origin.
  return isOurHost(origin?.replace("http://", "") ?? header("host"), hostNames);
}

/** Refuses cross-site requests. A browser sends `x-kron` to another site only if that has allowed it, and says where a request comes from. */
function isFromOurPage(
  { header }: Arrival<unknown>,
  { hostNames, login }: Pick<Backend<unknown>, "hostNames" | "login">,
): boolean {
  if (header("x-kron") === undefined) return false;
  const site = header("sec-fetch-site");
  if (site !== undefined) return site === "same-origin";
  if (isOwnOrigin(header("origin"), header("host"))) return true;
  const forwarded = header("x-forwarded-host") ?? "";
  // An application may allow every header to other sites (CORS). Such a site could then name itself here.
  const isTrusted = login !== "application" || hostNames?.has(forwarded.replace(/:\d+$/, "")) === true;
  return isTrusted && isOwnOrigin(header("origin"), forwarded);
}

/** Returns the viewer's token as an `Authorization` value. The page sends `x-kron-token`, but a proxy that logs users in may send either. */
export function authorizationOf({ header }: Pick<Arrival<unknown>, "header">): string | undefined {
  const token = header("x-kron-token");
  return token === undefined ? header("authorization") : `Bearer ${token}`;
}

/** The tenant that a request is about. Throws `KRON_FORBIDDEN` and `KRON_ID_INVALID`. */
function tenantOf({ query }: Arrival<unknown>, viewer: Viewer): Tenant {
  const named = query.get("tenant") || null;
  if (viewer.tenant === null) return named && parseTimerId(named);
  if (named === null || named === viewer.tenant) return viewer.tenant;
  throw new KronError("KRON_FORBIDDEN", `Expected the tenant of the viewer, got ${describe(named)}`);
}

/** The checked input of an operation, which reaches only `tenant`. */
function scopedInput(name: CallableName, given: unknown, tenant: Tenant, viewer: Viewer): RawOptions {
  const input: Record<string, unknown> = { ...readInput(name, given) };
  const { properties } = operations[name].input.json;
  for (const member of ["id", "timerId"]) {
    const id = input[member];
    // No timer has the empty id.
    if (typeof id === "string") input[member] = lookupId(tenant, id) ?? "";
  }
  // Without a tenant, these two are about everything, and the others about the timers that have none.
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

/** Payloads may have values that JSON has not. */
function jsonValue(this: Readonly<Record<string, unknown>>, key: string, value: unknown): unknown {
  const given = this[key];
  if (given instanceof Uint8Array) return { base64: Buffer.from(given).toString("base64") };
  return typeof value === "bigint" ? value.toString() : value;
}
