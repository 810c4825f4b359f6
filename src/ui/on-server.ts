/**
 * Serves the dashboard at a server's `/ui`, using the same tokens, roles, tenants, rate limits, and audit log as its
 * API.
 */

import type { IncomingMessage, RequestListener } from "node:http";
import { operations } from "../contract/operations.ts";
import { callParams } from "../contract/params.ts";
import { type HttpName, routes } from "../contract/routes.ts";
import { callOperation } from "../ipc/call-operation.ts";
import { createLocalCaller } from "../ipc/local-caller.ts";
import type { IpcMethod } from "../ipc/methods.ts";
import type { Logger } from "../ports.ts";
import { KronError } from "../primitives/errors.ts";
import type { AuditLog } from "../server/audit/audit-record.ts";
import { auditTarget } from "../server/audit/audit-target.ts";
import { allows, type Identity } from "../server/auth/identity.ts";
import { type HttpError, toHttpError } from "../server/http/call.ts";
import { admit, type GateDeps } from "../server/http/gate.ts";
import { systemClock } from "../system/system.ts";
import { handleNodeRequest } from "./adapters.ts";
import { getAuthorization, Handler, type Viewer } from "./handler.ts";

export interface ServerDashboardDeps {
  readonly title: string;
  readonly dataDir: string;
  /** The server's socket methods, which forward writes to the leader. */
  readonly methods: ReadonlyMap<string, IpcMethod>;
  readonly gate: GateDeps;
  readonly audit: AuditLog;
  readonly logger: Logger;
  readonly closing: AbortSignal;
  readonly pingStore?: (() => Promise<boolean>) | undefined;
}

const anonymous = { actor: "anonymous", role: "none", tenant: null } as const;

/** Creates the request listener for the dashboard. */
export function createServerDashboard(deps: ServerDashboardDeps): RequestListener {
  const { title, dataDir, methods, gate, audit, logger, closing, pingStore } = deps;
  const caller = createLocalCaller((name) => methods.get(name) as IpcMethod);

  const auditRejection = (
    action: string,
    identity: Identity | undefined,
    { status, audited }: HttpError,
    target?: string,
  ): void => {
    if (audited !== null) audit.record({ ...(identity ?? anonymous), ...audited, action, status, target });
  };

  const handler = new Handler<IncomingMessage, Viewer & { readonly identity: Identity }>({
    login: "token",
    hostNames: gate.hostNames,
    clock: systemClock(),
    logger,
    pingStore,
    about: () => ({ title, source: dataDir }),
    authenticate({ native: { headers, socket }, header }) {
      // The handler has already checked the origin, taking proxies into account.
      const incoming = {
        socket,
        headers: { ...headers, origin: undefined, authorization: getAuthorization({ header }) },
      };
      const { identity, rejection } = admit(gate, incoming, { role: "reader", scope: "tenant" });
      if (rejection !== undefined) auditRejection("ui", identity, rejection);
      if (rejection?.status === 429) throw new KronError("KRON_LIMIT_REACHED", "Too many requests");
      if (rejection !== undefined || identity === undefined) {
        // Only a valid token learns anything about itself.
        const message =
          identity === undefined
            ? "This token is unknown, expired, or revoked"
            : `This token has the ${identity.role} role, but the dashboard requires reader, operator, or admin`;
        throw new KronError("KRON_UNAUTHORIZED", message);
      }

      return { identity, name: identity.actor, tenant: identity.tenant, canChange: allows(identity.role, "operator") };
    },
    execute: (name, input, callerTenant, signal) =>
      callOperation(caller, name, callParams(input, callerTenant) as never, { signal }),
    async record({ identity }, { name, tenant, input }, error) {
      const target = auditTarget(input, tenant, name);
      const action = routes[name as HttpName]?.action ?? name;
      const kind = operations[name].audit;

      if (error !== undefined) auditRejection(action, identity, toHttpError(error), target);
      else if (kind !== "rejections")
        audit.record({ ...identity, action, status: 200, outcome: "ok", reason: null, target });
      if (kind === "change") await audit.flushed();
    },
  });

  return (request, response) => void handleNodeRequest(handler, { native: request, request, response, closing });
}
