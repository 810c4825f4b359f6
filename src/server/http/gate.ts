/**
 * Decides about each request before its body is read, by the route that it matches, and again while it stays open. Requests without a
 * route also need a valid token, so that strangers do not learn which paths exist.
 */

import { isIP, type Socket } from "node:net";
import type { Route } from "../../api/contract/routes.ts";
import type { CancelWait, Clock } from "../../ports.ts";
import { addressKey } from "../../system/net/address-key.ts";
import { type Authenticator, allows, type Identity, type NoIdentity, type Role } from "../auth/identity.ts";
import type { RateLimiter } from "../auth/rate-limit.ts";
import { type Pass, Refusal } from "./call.ts";
import { markAuthenticated } from "./connection-limits.ts";

/** The parts of a request that the decision needs. */
interface Arrival {
  readonly headers: {
    readonly host?: string | undefined;
    readonly origin?: string | undefined;
    readonly authorization?: string | undefined;
  };
  readonly socket: Socket;
}

/** The parts that the decision needs. */
export interface GateParts {
  readonly authenticator: Authenticator;
  /** Limits requests without a valid token, by address. */
  readonly strangers: RateLimiter;
  /** Limits all other requests, by the name of their token. */
  readonly callers: RateLimiter;
  /** The valid host names of the server, besides addresses; undefined: any, if certificates protect it. */
  readonly hostNames: ReadonlySet<string> | undefined;
}

/** The decision: accepted if there is no refusal. The identity is set if the token is valid. */
export interface Admission {
  readonly identity: Identity | undefined;
  readonly refusal: Refusal | undefined;
}

/** For routes that need no token. */
const anonymous: Identity = { actor: "anonymous", role: "reader", tenant: null };

/** Decides about a request. `route` is undefined if none matches. */
export function admit(
  parts: GateParts,
  { headers, socket }: Arrival,
  route: Pick<Route, "role" | "scope"> | undefined,
): Admission {
  const { hostNames, authenticator, strangers, callers } = parts;
  if (hostNames !== undefined && !isOurHost(headers.host, hostNames)) {
    const hint = "Use the address of the server, or start it with --host-name";
    return refused(421, "unknown host name", { hint });
  }
  if (!isOwnOrigin(headers.origin, headers.host)) return refused(403, "requests from other sites are refused");
  // Clients without a token may share the address of a load balancer. Their requests must not make its health checks fail.
  if (route?.role === "anyone") return { identity: anonymous, refusal: undefined };
  const found = authenticator.authenticate(headers.authorization);
  if ("refusal" in found) {
    // Requests beyond the rate limit are not recorded, as they would fill the audit log.
    const { refusal } = takeTurn(strangers, `address:${addressKey(socket.remoteAddress ?? "unknown")}`, anonymous);
    if (refusal !== undefined) return { identity: undefined, refusal };
    return { identity: undefined, refusal: unauthorized(found.refusal) };
  }
  const turn = takeTurn(callers, `token:${found.actor}`, found);
  if (turn.refusal !== undefined) return turn;
  if (!markAuthenticated(socket, found.tenant)) {
    return refused(429, "too many open connections for this tenant", {}, { "retry-after": "1", connection: "close" });
  }
  if (route === undefined) return turn;
  const { role, scope } = route;
  const isInScope = scope !== "server" || found.tenant === null;
  if (allows(found.role, role) && isInScope) return turn;
  const body = { error: "forbidden", required_role: role, ...(!isInScope && { hint: "Use a token without a tenant" }) };
  return { identity: found, refusal: new Refusal(403, body, {}, { outcome: "forbidden", reason: role }) };
}

/** The answer to a request without a valid token. Only the audit log gets the reason. */
export function unauthorized(reason: string): Refusal {
  const headers = { "www-authenticate": 'Bearer realm="kron"' };
  return new Refusal(401, { error: "unauthorized" }, headers, { outcome: "unauthorized", reason });
}

function takeTurn(limiter: RateLimiter, key: string, identity: Identity): Admission {
  const turn = limiter.take(key);
  if (turn.ok) return { identity, refusal: undefined };
  const seconds = Math.max(1, Math.ceil(turn.retryAfterMs / 1_000));
  return refused(429, "too many requests", {}, { "retry-after": String(seconds) });
}

function refused(
  status: number,
  error: string,
  more: Readonly<Record<string, unknown>> = {},
  headers: Readonly<Record<string, string>> = {},
): Admission {
  return { identity: undefined, refusal: new Refusal(status, { error, ...more }, headers, null) };
}

/**
 * Whether `host` is one of `names` (lower case), or an address. A hostile website can make its own name lead to this machine, and so let
 * browsers reach servers that listen only here (DNS rebinding). But the browser still sends that name, and addresses cannot be redirected.
 */
export function isOurHost(host: string | undefined, names: ReadonlySet<string>): boolean {
  // Only HTTP/1.0 has no host, and no browser uses it.
  if (host === undefined) return true;
  const name = /^(\[[^\]]*\]|[^:]*)(?::\d+)?$/.exec(host)?.[1]?.toLowerCase() ?? "";
  if (name === "localhost" || names.has(name)) return true;
  return isIP(name.replace(/^\[|\]$/g, "")) !== 0;
}

/** Whether the request comes from a page of this server, or not from a browser. */
export function isOwnOrigin(origin: string | undefined, host: string | undefined): boolean {
  if (origin === undefined) return true;
  return host !== undefined && /^https?:\/\/(.*)$/.exec(origin)?.[1] === host;
}

// Checks the tokens of requests that stay open: polls, streams, long lists and slow bodies. A token may be revoked,
// expire or lose rights meanwhile. So it is checked again before anything is done or sent, and from time to time while nothing is.

/** A check counts for this time, so most requests need no second one. */
const freshMs = 1;
/** Time between two checks of the requests that wait. */
const watchMs = 250;

type Found = Map<string | undefined, Identity | NoIdentity>;

/** The passes of one server. */
export class Passes {
  readonly #authenticator: Authenticator;
  readonly #clock: Clock;
  readonly #watched = new Set<(found: Found) => void>();
  #cancelWait: CancelWait | undefined;

  constructor(authenticator: Authenticator, clock: Clock) {
    this.#authenticator = authenticator;
    this.#clock = clock;
  }

  /** The pass of a request that was admitted now with the identity `admitted`, for a route that needs `required`. */
  issue({ headers: { authorization } }: Arrival, admitted: Identity, required: Role | "anyone"): Pass {
    let checkedAtMs = this.#clock.monotonicMs();
    let refusal: Refusal | undefined;
    const check = (known?: Found): Refusal | undefined => {
      const nowMs = this.#clock.monotonicMs();
      if (refusal !== undefined || required === "anyone" || nowMs - checkedAtMs < freshMs) return refusal;
      checkedAtMs = nowMs;
      const found = known?.get(authorization) ?? this.#authenticator.authenticate(authorization);
      known?.set(authorization, found);
      if ("refusal" in found) refusal = unauthorized(found.refusal);
      else if (allows(found.role, required) && [null, admitted.tenant].includes(found.tenant)) {
        // The request keeps its tenant, also if the token now has all.
        pass.identity = { ...found, tenant: admitted.tenant };
      } else refusal = unauthorized("the token has another role or tenant now");
      return refusal;
    };
    const pass = {
      identity: admitted,
      refusal: () => check(),
      watch: (end: (refusal: Refusal) => void) => {
        const watcher = (known: Found): void => {
          const found = check(known);
          if (found !== undefined && this.#watched.delete(watcher)) end(found);
        };
        this.#watched.add(watcher);
        this.#checkLater();
        return () => void this.#watched.delete(watcher);
      },
    };
    return pass;
  }

  #checkLater(): void {
    const checkAll = (): void => {
      this.#cancelWait = undefined;
      // Thousands of workers may share one token.
      const known: Found = new Map();
      for (const watcher of this.#watched) watcher(known);
      if (this.#watched.size > 0) this.#checkLater();
    };
    this.#cancelWait ??= this.#clock.wakeAfter(watchMs, checkAll, false);
  }
}

/** Throws the refusal of a pass, if it has one. */
export function confirm(pass: Pick<Pass, "refusal">): void {
  const refusal = pass.refusal();
  if (refusal !== undefined) throw refusal;
}
