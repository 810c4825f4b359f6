/**
 * Lets applications on other machines attach to the runtime of a server. They send a request to change the protocol, and then use that of
 * docs/ipc-protocol.md on the same connection.
 *
 *     GET /v1/attach
 *     Connection: Upgrade
 *     Upgrade: kron
 *     Authorization: Bearer …
 *
 * Its methods do not know tenants and roles, so they need the token of an admin without a tenant. The connection is cut as soon as the
 * token is no longer one. The application gets the reason when it connects again.
 */

import type { IncomingMessage, Server } from "node:http";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import type { CallAudit } from "../../api/network-methods.ts";
import { prepareRemote } from "../../ipc/endpoint.ts";
import type { CancelWait, Clock } from "../../ports.ts";
import type { AuditLog } from "../audit/audit-record.ts";
import { Refusal, refusalOf } from "./call.ts";
import { admit, arrivalOf, type GateParts, type Pass, type Passes } from "./gate.ts";

/** The parts that attaching needs. */
export interface AttachParts {
  readonly gate: GateParts;
  readonly passes: Passes;
  readonly audit: AuditLog;
  readonly clock: Clock;
  /** Throws `KRON_NOT_LEADER` on a node that does not lead. */
  readonly requireLeader: () => void;
  /** Serves a connection. */
  readonly attach: (socket: Socket, client: AttachedClient) => void;
}

/** The application at the other end of a connection. */
export interface AttachedClient {
  /** Whether its token is still valid. If not, the connection is cut. */
  readonly isAllowed: () => boolean;
  /** Records its calls under the name of its token. */
  readonly audit: CallAudit;
}

const path = "/v1/attach";
const access = { role: "admin", scope: "server" } as const;
const answer = "HTTP/1.1 101 Switching Protocols\r\nconnection: Upgrade\r\nupgrade: kron\r\n\r\n";
const roleCheckMs = 1_000;

/** The connections of attached applications. */
export class AttachedSockets {
  readonly #parts: AttachParts;
  readonly #sockets = new Set<Duplex>();
  #cancelCheck: CancelWait | undefined;

  constructor(parts: AttachParts) {
    this.#parts = parts;
  }

  /** Handles requests to change the protocol. `isSecure` says whether `server` speaks TLS. */
  serve(server: Server, isSecure: boolean): void {
    server.on("upgrade", (request: IncomingMessage, socket: Socket, head: Buffer) => {
      socket.on("error", () => socket.destroy());
      if (request.headers.upgrade?.toLowerCase() === "kron") this.#open(request, socket, head);
      else serveUnchanged(server, isSecure ? "secureConnection" : "connection", request, socket, head);
    });
  }

  #open(request: IncomingMessage, socket: Socket, head: Buffer): void {
    const { gate, passes, audit, requireLeader, attach } = this.#parts;
    const { url = "" } = request;
    const arrival = arrivalOf(request);
    const { identity, refusal } = admit(gate, arrival, access);
    const { actor = "anonymous", role = "none", tenant = null } = identity ?? {};
    try {
      if (refusal !== undefined || identity === undefined) throw refusal;
      if (url.split("?", 1)[0] !== path) throw new Refusal(404, { error: "not found" });
      requireLeader();
    } catch (error) {
      const { status, body, headers: more, audited } = refusalOf(error);
      if (audited !== null) audit.record({ ...audited, action: "app.attach", status, actor, role, tenant });
      refuse(socket, status, body, more);
      return;
    }
    const client = clientOf(socket, passes.issue(arrival, identity, access.role), audit);
    audit.record({ action: "app.attach", outcome: "ok", status: 101, actor, role, tenant, reason: null });
    socket.setTimeout(0);
    prepareRemote(socket);
    socket.write(answer);
    if (head.length > 0) socket.unshift(head);
    this.#sockets.add(socket);
    socket.once("close", () => this.#sockets.delete(socket));
    this.#checkLater();
    attach(socket, client);
  }

  /**
   * Only the leader of a cluster starts runs. When this node no longer leads, the connections are closed, and the applications find the new
   * leader.
   */
  #checkLater(): void {
    this.#cancelCheck ??= this.#parts.clock.wakeAfter(
      roleCheckMs,
      () => {
        this.#cancelCheck = undefined;
        try {
          this.#parts.requireLeader();
        } catch {
          for (const socket of this.#sockets) socket.destroy();
        }
        if (this.#sockets.size > 0) this.#checkLater();
      },
      false,
    );
  }
}

function clientOf(socket: Socket, pass: Pass, audit: AuditLog): AttachedClient {
  const record = (action: string, error?: unknown): void => {
    const { status = 200, audited } = error === undefined ? {} : refusalOf(error);
    audit.record({ action, status, outcome: "ok", reason: null, ...audited, ...pass.identity });
  };
  const isAllowed = (): boolean => {
    const refusal = pass.refusal();
    if (refusal !== undefined && !socket.destroyed) {
      record("app.attach", refusal);
      socket.destroy();
    }
    return refusal === undefined;
  };
  socket.once("close", pass.watch(isAllowed));
  return { isAllowed, audit: { record, flushed: () => audit.flushed() } };
}

function refuse(
  socket: Socket,
  status: number,
  body: Readonly<Record<string, unknown>>,
  headers: Readonly<Record<string, string>>,
): void {
  const text = JSON.stringify(body);
  const all = { ...headers, "content-type": "application/json", "content-length": Buffer.byteLength(text) };
  const lines = Object.entries(all).map(([name, value]) => `${name}: ${value}\r\n`);
  socket.end(`HTTP/1.1 ${status} Refused\r\nconnection: close\r\n${lines.join("")}\r\n${text}`);
}

/**
 * Some clients offer another protocol with each request; that of Java offers HTTP/2. A server may ignore the offer, so the request is
 * handled again without it.
 */
function serveUnchanged(
  server: Server,
  event: "connection" | "secureConnection",
  { method, url, httpVersion, rawHeaders }: IncomingMessage,
  socket: Socket,
  head: Buffer,
): void {
  const lines = [`${method} ${url} HTTP/${httpVersion}`];
  for (let at = 0; at < rawHeaders.length; at += 2) {
    const name = rawHeaders[at] ?? "";
    if (!["upgrade", "connection", "http2-settings"].includes(name.toLowerCase())) {
      lines.push(`${name}: ${rawHeaders[at + 1]}`);
    }
  }
  socket.unshift(Buffer.concat([Buffer.from(`${lines.join("\r\n")}\r\n\r\n`, "latin1"), head]));
  server.emit(event, socket);
}
