/** Serves the dashboard at a server's `/ui`, using the same tokens, roles, tenants, rate limits, and audit log as its API. */

import type { IncomingMessage, RequestListener } from "node:http";
import { ask } from "../api/contract/call-operation.ts";
import { operations } from "../api/contract/operations.ts";
import { type HttpName, routes } from "../api/contract/routes.ts";
import { localCaller } from "../api/handlers/local-caller.ts";
import type { IpcMethod } from "../ipc/methods.ts";
import type { Logger } from "../ports.ts";
import { KronError } from "../primitives/errors.ts";
import type { AuditLog } from "../server/audit/audit-record.ts";
import { auditTarget } from "../server/audit/audit-target.ts";
import { allows, type Identity } from "../server/auth/identity.ts";
import { type Refusal, refusalOf } from "../server/http/call.ts";
import { admit, type GateParts } from "../server/http/gate.ts";
import { systemClock } from "../system/system.ts";
import { answerNode } from "./adapters.ts";
import { authorizationOf, Handler, type Viewer } from "./handler.ts";

/** The server components that the dashboard uses. */
export interface ServerDashboardParts {
  readonly title: string;
  readonly dataDir: string;
  /** The server's socket methods, which forward writes to the leader. */
  readonly methods: ReadonlyMap<string, IpcMethod>;
  readonly gate: GateParts;
  readonly audit: AuditLog;
  readonly logger: Logger;
  readonly closing: AbortSignal;
}

const stranger = { actor: "anonymous", role: "none", tenant: null } as const;

/** Creates the request listener for the dashboard. */
export function serverDashboard(parts: ServerDashboardParts): RequestListener {
  const { title, dataDir, methods, gate, audit, logger, closing } = parts;
  const caller = localCaller((name) => methods.get(name) as IpcMethod);
  const refused = (
    action: string,
    identity: Identity | undefined,
    { status, audited }: Refusal,
    target?: string,
  ): void => {
    if (audited !== null) audit.record({ ...(identity ?? stranger), ...audited, action, status, target });
  };
  const handler = new Handler<IncomingMessage, Viewer & { readonly identity: Identity }>({
    login: "token",
    hostNames: gate.hostNames,
    clock: systemClock(),
    logger,
    about: () => ({ title, source: dataDir }),
    admit({ native: { headers, socket }, header }) {
      // The handler has already checked the origin, taking proxies into account.
      const arrival = {
        socket,
        headers: { ...headers, origin: undefined, authorization: authorizationOf({ header }) },
      };
      const { identity, refusal } = admit(gate, arrival, { role: "reader", scope: "tenant" });
      if (refusal !== undefined) refused("ui", identity, refusal);
      if (refusal?.status === 429) throw new KronError("KRON_QUEUE_FULL", "Too many requests");
      if (refusal !== undefined || identity === undefined) {
        const hint = "Create one with: kron token create <name> --role reader";
        throw new KronError("KRON_UNAUTHORIZED", "A token with the reader, operator, or admin role is required", {
          hint,
        });
      }
      return { identity, name: identity.actor, tenant: identity.tenant, canChange: allows(identity.role, "operator") };
    },
    ask: (name, input, signal) => ask(caller, name, input as never, { signal }),
    async record({ identity }, { name, tenant, input }, error) {
      const target = auditTarget(input, tenant);
      const action = routes[name as HttpName]?.action ?? name;
      const kind = operations[name].audit;
      if (error !== undefined) refused(action, identity, refusalOf(error), target);
      else if (kind !== "refusals")
        audit.record({ ...identity, action, status: 200, outcome: "ok", reason: null, target });
      if (kind === "change") await audit.flushed();
    },
  });
  return (request, response) => void answerNode(handler, { native: request, request, response, closing });
}
