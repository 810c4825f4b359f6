/** `kron-scheduler/ui`: the dashboard as a part of an application. docs/operations/dashboard.md shows it with each framework. */

import type { IncomingMessage, ServerResponse } from "node:http";
import { parseTimerId } from "./core/model/ids.ts";
import { isPlainObject, optionError, readChoice, readOptions, readText } from "./core/options/option-parser.ts";
import { type Kron, watch } from "./kron.ts";
import { describe } from "./primitives/describe.ts";
import { KronError, messageOf } from "./primitives/errors.ts";
import { withStackOfCall } from "./system/caller-stack.ts";
import { systemClock } from "./system/system.ts";
import { answerFetch, answerNode } from "./ui/adapters.ts";
import { Handler, type Viewer } from "./ui/handler.ts";

/** `reader` may look. `operator` may also pause, resume, cancel and run timers. */
export type DashboardRole = "reader" | "operator";

/** Somebody who may see the dashboard. */
export interface DashboardUser {
  /** Without this member, a user with a name or a tenant is a `reader`. Undefined and null are refused. */
  readonly role?: DashboardRole;
  /** Is recorded with the runs that this user starts. */
  readonly name?: string | undefined;
  /** The only tenant that this user may see. Leave the member out for all tenants; undefined and null are refused. */
  readonly tenant?: string;
}

/** What `authorize` says. `true` is a reader; `false`, null and undefined refuse. */
export type DashboardAccess = boolean | null | undefined | DashboardRole | DashboardUser;

/** The options of `dashboard()`. */
export interface DashboardOptions<FrameworkRequest> {
  /** Decides about each call, and every 5 seconds about an open page. It gets the request as the framework has passed it. */
  readonly authorize: (request: FrameworkRequest) => DashboardAccess | Promise<DashboardAccess>;
  /** The names under which the page may be opened without HTTPS, besides addresses and localhost. */
  readonly hostNames?: readonly string[] | undefined;
  /** Is shown at the top of the page. */
  readonly title?: string | undefined;
}

/** A request and its response in Fastify. */
interface Wrapped<Raw> {
  readonly raw: Raw;
}

/** A handler for `node:http`, Express, Fastify and NestJS. It answers every request that it gets, under any path, and never rejects. */
export interface Dashboard {
  (
    request: IncomingMessage | Wrapped<IncomingMessage>,
    response: ServerResponse | Wrapped<ServerResponse>,
  ): Promise<void>;
  /** The same for frameworks such as Next.js and Hono. */
  readonly fetch: (request: Request) => Promise<Response>;
}

/** The dashboard of `kron`. Throws `KRON_OPTION_INVALID`. */
export function dashboard<FrameworkRequest = IncomingMessage>(
  kron: Kron,
  options: DashboardOptions<FrameworkRequest>,
): Dashboard {
  try {
    checkDashboardOptions(options);
  } catch (error) {
    throw withStackOfCall(error, dashboard);
  }
  const { logger } = watch(kron);
  const { authorize, hostNames = [], title = "" } = options;
  const handler = new Handler<unknown>({
    login: "application",
    hostNames: new Set(hostNames.map((name) => name.toLowerCase())),
    clock: systemClock(),
    logger,
    about: () => ({ title, source: watch(kron).source ?? null }),
    admit: async ({ native }) => viewerOf(await authorize(native as FrameworkRequest)),
    async ask(name, input) {
      // A shutdown waits for open requests, so the stream of an open page must end.
      if (name === "pulse" && kron.state === "draining") throw new KronError("KRON_STOPPED", "Kron is shutting down");
      return watch(kron).ask(name, input as never);
    },
  });
  const handle = (...[native, reply]: Parameters<Dashboard>): Promise<void> => {
    // Fastify must know that it does not answer itself.
    (reply as { readonly hijack?: () => unknown }).hijack?.();
    const request = "raw" in native ? native.raw : native;
    const response = "raw" in reply ? reply.raw : reply;
    return answerNode(handler, { native, request, response, parsed: (native as { readonly body?: unknown }).body });
  };
  return Object.assign(handle, { fetch: (request: Request) => answerFetch(handler, request) });
}

function checkDashboardOptions(options: unknown): void {
  const names = new Set(["authorize", "hostNames", "title"]);
  const { authorize, hostNames = [], title = "" } = readOptions(options ?? {}, "the options of dashboard()", "", names);
  if (typeof authorize !== "function") {
    const hint = 'Say who may enter: authorize: (request) => request.user?.isAdmin && "operator"';
    throw optionError("authorize", `Expected authorize to be a function, got ${describe(authorize)}`, hint);
  }
  if (!Array.isArray(hostNames) || hostNames.some((name) => typeof name !== "string")) {
    throw optionError("hostNames", `Expected hostNames to be an array of strings, got ${describe(hostNames)}`);
  }
  if (typeof title !== "string") throw optionError("title", `Expected title to be a string, got ${describe(title)}`);
}

/** Anything unexpected is refused: a mistake in `authorize` must not let somebody in, or show all tenants. */
function viewerOf(access: DashboardAccess): Viewer {
  if (!access)
    throw new KronError("KRON_UNAUTHORIZED", "The application does not let you see the dashboard", {
      hint: "Log in to it",
    });
  try {
    const given = isPlainObject(access) ? access : { role: access === true ? "reader" : access };
    const user = readOptions(given, "the result", "", new Set(["role", "name", "tenant"]));
    // For a stranger, `{ role: user?.role }` and `{ name: user?.name }` have no value.
    const isReader = !("role" in given) && (user.name !== undefined || "tenant" in given);
    return {
      canChange: readChoice(isReader ? "reader" : user.role, "role", ["reader", "operator"]) === "operator",
      name: user.name === undefined ? null : readText(user.name, "name"),
      tenant: "tenant" in given ? parseTimerId(given.tenant) : null,
    };
  } catch (cause) {
    // This is no `KronError`, so it is logged, and the viewer does not see it.
    throw new TypeError(`Expected authorize to give a boolean, a role or { role, name, tenant }: ${messageOf(cause)}`, {
      cause,
    });
  }
}
