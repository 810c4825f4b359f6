/**
 * `kron-scheduler/ui`: mount the dashboard in your own app. See docs/operations/dashboard.md.
 */

import type { IncomingMessage, ServerResponse } from "node:http";
import { internalsOf } from "./app/kron-internals.ts";
import { parseName } from "./core/model/ids.ts";
import { optionError, parseChoice, parseNonEmptyString, validateOptions } from "./core/options/option-parser.ts";
import type { Kron } from "./kron.ts";
import { describe } from "./primitives/describe.ts";
import { KronError, messageOf } from "./primitives/errors.ts";
import { isPlainObject } from "./primitives/guards.ts";
import { withCallerStack } from "./system/caller-stack.ts";
import { systemClock } from "./system/system.ts";
import { checkNodeVersion } from "./system/version.ts";
import { handleFetchRequest, handleNodeRequest } from "./ui/adapters.ts";
import { Handler, type Viewer } from "./ui/handler.ts";

checkNodeVersion();

/**
 * A `reader` has read-only access. An `operator` can also act on timers, jobs, and queues, such as pausing or retrying
 * them.
 */
export type DashboardRole = "reader" | "operator";

/** A user who's allowed to see the dashboard. */
export interface DashboardUser {
  /**
   * If you omit this property, a user with a `name` or `tenant` is a `reader`. An explicit undefined or null denies
   * access.
   */
  readonly role?: DashboardRole;
  /** Recorded with the runs that this user triggers. */
  readonly name?: string | undefined;
  /**
   * Restricts the user to one tenant. Omit the property to allow all tenants. An explicit undefined or null denies
   * access.
   */
  readonly tenant?: string;
}

/** What `authorize` returns. `true` grants read-only access. `false`, null, and undefined deny access. */
export type DashboardAccess = boolean | null | undefined | DashboardRole | DashboardUser;

/** Options for `dashboard()`. */
export interface DashboardOptions<FrameworkRequest> {
  /**
   * Decides who gets access. Called with your framework's request object on every API call, and at least every 5
   * seconds while a page is open.
   */
  readonly authorize: (request: FrameworkRequest) => DashboardAccess | Promise<DashboardAccess>;
  /** Host names that may serve the page over plain HTTP. IP addresses and localhost are always allowed. */
  readonly hostNames?: readonly string[] | undefined;
  /** Shown at the top of the page. A user who's restricted to a tenant sees the tenant's name instead. */
  readonly title?: string | undefined;
}

/** Fastify's wrapper around a request or response. */
interface Wrapped<Raw> {
  readonly raw: Raw;
}

/**
 * A request handler for `node:http`, Express, Fastify, and NestJS. You can mount it at any path. It responds to every
 * request it receives, and never rejects.
 */
export interface Dashboard {
  (
    request: IncomingMessage | Wrapped<IncomingMessage>,
    response: ServerResponse | Wrapped<ServerResponse>,
  ): Promise<void>;
  /** A Fetch API version of the handler, for frameworks such as Next.js and Hono. */
  readonly fetch: (request: Request) => Promise<Response>;
}

/** Creates a request handler that serves the dashboard for `kron`. Throws `KRON_OPTION_INVALID`. */
export function dashboard<FrameworkRequest = IncomingMessage>(
  kron: Kron,
  options: DashboardOptions<FrameworkRequest>,
): Dashboard {
  try {
    validateDashboardOptions(options);
    internalsOf(kron); // Throws unless it's a Kron.
  } catch (error) {
    throw withCallerStack(error, dashboard);
  }
  const { authorize, hostNames = [], title = "" } = options;

  const handler = new Handler<unknown>({
    login: "application",
    hostNames: new Set(hostNames.map((name) => name.toLowerCase())),
    clock: systemClock(),
    logger: { error: (...args) => internalsOf(kron).logger.error(...args) },
    about: () => ({ title, source: internalsOf(kron).source ?? null }),
    authenticate: async ({ native }) => toViewer(await authorize(native as FrameworkRequest)),
    pingStore: () => internalsOf(kron).pingStore(),
    async execute(name, input, callerTenant) {
      // A shutdown waits for in-flight requests, so an open page's event stream has to end.
      if (name === "pulse" && kron.state === "draining") throw new KronError("KRON_STOPPED", "Kron is shutting down");
      return internalsOf(kron).execute(name, input as never, callerTenant);
    },
  });

  const handle = (...[native, reply]: Parameters<Dashboard>): Promise<void> => {
    // Tell Fastify not to send a response of its own.
    (reply as { readonly hijack?: () => unknown }).hijack?.();
    const request = "raw" in native ? native.raw : native;
    const response = "raw" in reply ? reply.raw : reply;
    return handleNodeRequest(handler, {
      native,
      request,
      response,
      parsed: (native as { readonly body?: unknown }).body,
    });
  };

  return Object.assign(handle, { fetch: (request: Request) => handleFetchRequest(handler, request) });
}

function validateDashboardOptions(options: unknown): void {
  const names = new Set(["authorize", "hostNames", "title"]);
  const {
    authorize,
    hostNames = [],
    title = "",
  } = validateOptions(options ?? {}, "the dashboard() options", "", names);

  if (typeof authorize !== "function") {
    const hint = 'Decide who gets access, for example: authorize: (request) => request.user?.isAdmin && "operator"';
    throw optionError("authorize", `Expected authorize to be a function, got ${describe(authorize)}`, hint);
  }
  if (!Array.isArray(hostNames) || hostNames.some((name) => typeof name !== "string")) {
    throw optionError("hostNames", `Expected hostNames to be an array of strings, got ${describe(hostNames)}`);
  }
  if (typeof title !== "string") throw optionError("title", `Expected title to be a string, got ${describe(title)}`);
}

/** Fails closed on anything unexpected. A bug in `authorize` must not grant access or expose other tenants. */
function toViewer(access: DashboardAccess): Viewer {
  if (!access)
    throw new KronError("KRON_UNAUTHORIZED", "You don't have access to this dashboard", {
      hint: "Log in to the application first",
    });

  try {
    const rawUser = isPlainObject(access) ? access : { role: access === true ? "reader" : access };
    const user = validateOptions(rawUser, "the result", "", new Set(["role", "name", "tenant"]));
    // For an anonymous user, `{ role: user?.role }` and `{ name: user?.name }` hold undefined, and must not grant
    // access.
    const isReader = !("role" in rawUser) && (user.name !== undefined || "tenant" in rawUser);
    return {
      canChange: parseChoice(isReader ? "reader" : user.role, "role", ["reader", "operator"]) === "operator",
      name: user.name === undefined ? null : parseNonEmptyString(user.name, "name"),
      tenant: "tenant" in rawUser ? parseName(rawUser.tenant) : null,
    };
  } catch (cause) {
    // Not a `KronError`, so it's logged rather than shown to the user.
    throw new TypeError(`authorize must return a boolean, a role, or { role, name, tenant }: ${messageOf(cause)}`, {
      cause,
    });
  }
}
