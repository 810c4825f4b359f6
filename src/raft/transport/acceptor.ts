/** A node's listening port. It completes TLS and the handshake, and passes on authenticated connections. */

import type { Server, Socket } from "node:net";
import { createServer as createTlsServer } from "node:tls";
import { parseAddress } from "../../core/options/option-parser.ts";
import type { Logger } from "../../ports.ts";
import { codeOf, isKronError, KronError, messageOf } from "../../primitives/errors.ts";
import { resolveListenHost } from "../../system/net/listen-host.ts";
import { isWrongSecret, pskServerOptions } from "../../system/net/pre-shared-key.ts";
import { UnauthenticatedConnections } from "../../system/net/unauthenticated-connections.ts";
import { FrameSocket } from "./frame-socket.ts";
import { type HandshakeContext, type NodeHello, serverHandshake } from "./handshake.ts";

const maxConnections = 1_024;
/** Rejected nodes keep retrying, so we rate-limit the log message. */
const logEveryMs = 10_000;

interface AcceptorContext extends HandshakeContext {
  readonly logger: Logger;
  /** Returns the error to reject an authenticated node with, or undefined to accept it. */
  readonly authorize: (hello: NodeHello, format: number) => KronError | undefined;
  readonly onLink: (link: FrameSocket, hello: NodeHello) => void;
}

/** Listens for other nodes and their apps. */
export class Acceptor {
  readonly #context: AcceptorContext;
  readonly #server: Server;
  readonly #links = new Set<FrameSocket>();
  readonly #unauthenticated: UnauthenticatedConnections;
  #muteLogUntilMs = 0;

  private constructor(context: AcceptorContext) {
    this.#context = context;
    this.#server = createTlsServer(pskServerOptions(context.credentials.key), (socket) => void this.#accept(socket));
    this.#server.maxConnections = maxConnections;

    this.#unauthenticated = new UnauthenticatedConnections(context.clock);
    this.#server.on("connection", (socket) => this.#unauthenticated.add(socket));
    this.#server.on("tlsClientError", (error, socket: Socket) => {
      const reason = isWrongSecret(error) ? "It has a different cluster secret" : error.message;
      if (codeOf(error) !== "ECONNRESET") this.#logRejection(socket.remoteAddress, reason);
      socket.destroy();
    });
  }

  /** Listens on `address` (`host:port`). Rejects with `KRON_LISTEN_FAILED`. */
  static async listen(address: string, context: AcceptorContext): Promise<Acceptor> {
    const { host: name, port } = parseAddress(address, "a node address");
    const host = await resolveListenHost(name);
    const acceptor = new Acceptor(context);

    await new Promise<void>((resolve, reject) => {
      // Stays attached, because a failed accept also emits "error", which would otherwise crash the process.
      acceptor.#server.on("error", (cause) => {
        reject(
          new KronError("KRON_LISTEN_FAILED", `Cannot listen on ${address}: ${cause.message}`, {
            cause,
            hint: "Check that this node has its own ID, and that the address belongs to this machine",
          }),
        );
      });
      acceptor.#server.listen({ host, port }, resolve);
    });
    return acceptor;
  }

  /** The bound port, which the OS picks if port 0 was requested. */
  get port(): number {
    const address = this.#server.address();
    return address === null || typeof address === "string" ? 0 : address.port;
  }

  /** Closes all connections and stops listening. */
  close(): Promise<void> {
    this.#unauthenticated.closeAll();
    for (const link of this.#links) link.destroy();
    return new Promise((resolve) => this.#server.close(() => resolve()));
  }

  async #accept(socket: Socket): Promise<void> {
    const link = new FrameSocket(socket);
    this.#links.add(link);
    socket.once("close", () => this.#links.delete(link));

    const { remoteAddress } = socket;
    try {
      const hello = await serverHandshake(link, this.#context, this.#context.authorize);
      this.#unauthenticated.markAuthenticated(socket);
      this.#context.onLink(link, hello);
    } catch (error) {
      // A peer that knows the key has already been sent the reason. Anyone else gets no explanation.
      // It's routine for a node to arrive too early, or for an app to arrive after an election.
      const isRoutine = isKronError(error, "KRON_NOT_STARTED") || isKronError(error, "KRON_NOT_LEADER");
      if (!isRoutine) this.#logRejection(remoteAddress, messageOf(error));
      link.end();
      link.socket.destroySoon();
    }
  }

  #logRejection(address: string | undefined, reason: string): void {
    const { clock, logger } = this.#context;
    const nowMs = clock.monotonicMs();
    if (nowMs < this.#muteLogUntilMs) return;

    this.#muteLogUntilMs = nowMs + logEveryMs;
    logger.warn({ address, reason }, "Rejected a connection from another node");
  }
}
