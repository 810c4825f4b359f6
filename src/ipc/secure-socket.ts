/**
 * Connections between machines, using TLS 1.3 with a pre-shared key derived from the token. The key authenticates both sides, so no
 * certificates are needed. The server sends a one-line greeting, and then the session starts.
 */

import { isIP, type Socket } from "node:net";
import { connect, createServer, type Server } from "node:tls";
import { formatAddress, type NetworkAddress } from "../core/options/option-parser.ts";
import type { Clock } from "../ports.ts";
import { codeOf, KronError } from "../primitives/errors.ts";
import { pskClientOptions, pskServerOptions } from "../system/net/pre-shared-key.ts";
import { UnauthenticatedConnections } from "../system/net/unauthenticated-connections.ts";
import { systemClock } from "../system/system.ts";
import { resolvesWithin } from "../system/waiting.ts";
import { configureRemoteSocket } from "./endpoint.ts";

const backlog = 511;

/** A connection whose greeting has been received. */
export interface GreetedSocket {
  readonly socket: Socket;
  readonly greeting: string;
}

/**
 * Connects to a server on another machine. Rejects with `KRON_UNREACHABLE`, with the reason as its message and the socket error as its
 * cause.
 */
export async function dialSecure(
  { host, port }: NetworkAddress,
  token: Uint8Array,
  clock: Clock,
  deadlineMs: number,
): Promise<GreetedSocket> {
  const socket = connect({
    ...pskClientOptions(token),
    host,
    port,
    ...(isIP(host) === 0 && { servername: host }),
  });
  configureRemoteSocket(socket);
  let received = Buffer.alloc(0);
  let cause: Error | undefined;
  const greetedOrClosed = new Promise<void>((resolve) => {
    const read = (chunk: Buffer): void => {
      received = Buffer.concat([received, chunk]);
      if (!received.includes("\n")) return;
      socket.off("data", read);
      resolve();
    };
    socket.on("data", read).once("close", resolve);
    socket.on("error", (error) => {
      cause = error;
    });
  });
  const isInTime = await resolvesWithin(clock, greetedOrClosed, deadlineMs);
  if (received.includes("\n")) return { socket, greeting: received.toString() };
  socket.destroy();
  const reason =
    cause === undefined ? "it closed the connection" : `the connection failed (${codeOf(cause) ?? cause.message})`;
  throw new KronError("KRON_UNREACHABLE", isInTime ? reason : `it didn't respond within ${deadlineMs} ms`, { cause });
}

/** Listens for connections from other machines. Port 0 picks a free port. Rejects with `KRON_LISTEN_FAILED`. */
export function listenSecure(
  address: NetworkAddress,
  token: Uint8Array,
  accept: (socket: Socket) => void,
): Promise<Server> {
  const unauthenticated = new UnauthenticatedConnections(systemClock());
  const server = createServer(pskServerOptions(token), (socket) => {
    unauthenticated.markAuthenticated(socket);
    configureRemoteSocket(socket);
    socket.on("error", () => socket.destroy());
    accept(socket);
  });
  server.on("connection", (socket: Socket) => unauthenticated.add(socket));
  return new Promise((resolve, reject) => {
    // Stays attached, because a failed accept also emits "error", which would otherwise crash the process.
    server.on("error", (cause) => {
      reject(
        new KronError("KRON_LISTEN_FAILED", `Cannot listen on ${formatAddress(address)}: ${cause.message}`, {
          cause,
          hint: "Set store.listen to one of this machine's addresses, with a port that isn't in use",
        }),
      );
    });
    server.listen({ ...address, backlog, exclusive: true }, () => resolve(server));
  });
}
