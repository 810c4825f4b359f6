/**
 * Connections between machines: TLS 1.3 with a key that both sides derive from the token, so that no certificates are needed. The key
 * identifies both sides. The server speaks first, with one line, the greeting. Then the session begins.
 */

import { createHmac } from "node:crypto";
import { isIP, type Socket } from "node:net";
import { connect, createServer, type Server } from "node:tls";
import { addressText, type NetworkAddress } from "../core/options/option-parser.ts";
import type { Clock } from "../ports.ts";
import { codeOf, KronError } from "../primitives/errors.ts";
import { UnauthenticatedConnections } from "../system/net/unauthenticated-connections.ts";
import { systemClock } from "../system/system.ts";
import { within } from "../system/waiting.ts";
import { prepareRemote } from "./endpoint.ts";

const suite = { ciphers: "TLS_AES_128_GCM_SHA256", minVersion: "TLSv1.3" } as const;
const backlog = 511;

/** A connection after its greeting. */
export interface Greeted {
  readonly socket: Socket;
  readonly greeting: string;
}

/**
 * Connects to a server on another machine. Rejects with `KRON_UNREACHABLE`, whose message says why; its cause is
 * the error of the socket.
 */
export async function dialSecure(
  { host, port }: NetworkAddress,
  token: Uint8Array,
  clock: Clock,
  deadlineMs: number,
): Promise<Greeted> {
  const socket = connect({
    ...suite,
    host,
    port,
    // Called only if the server shows a certificate instead of the key.
    checkServerIdentity: () => new Error("The server does not have the key"),
    ...(isIP(host) === 0 && { servername: host }),
    pskCallback: () => ({ psk: keyOf(token), identity: "kron" }),
  });
  prepareRemote(socket);
  let received = Buffer.alloc(0);
  let cause: Error | undefined;
  const ended = new Promise<void>((resolve) => {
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
  const isInTime = await within(clock, ended, deadlineMs);
  if (received.includes("\n")) return { socket, greeting: received.toString() };
  socket.destroy();
  const failed = cause === undefined ? "it hung up" : `the connection failed (${codeOf(cause) ?? cause.message})`;
  throw new KronError("KRON_UNREACHABLE", isInTime ? failed : `it did not answer within ${deadlineMs} ms`, { cause });
}

/** Listens for other machines; port 0 for any free port. Rejects with `KRON_LISTEN_FAILED`. */
export function listenSecure(
  address: NetworkAddress,
  token: Uint8Array,
  accept: (socket: Socket) => void,
): Promise<Server> {
  const unauthenticated = new UnauthenticatedConnections(systemClock());
  const server = createServer({ ...suite, pskCallback: () => keyOf(token) }, (socket) => {
    unauthenticated.markAuthenticated(socket);
    prepareRemote(socket);
    socket.on("error", () => socket.destroy());
    accept(socket);
  });
  server.on("connection", (socket: Socket) => unauthenticated.add(socket));
  return new Promise((resolve, reject) => {
    server.once("error", (cause) => {
      reject(
        new KronError("KRON_LISTEN_FAILED", `Cannot listen on ${addressText(address)}: ${cause.message}`, {
          cause,
          hint: "Give the option store.listen an address of this machine, with a port that no other process uses",
        }),
      );
    });
    server.listen({ ...address, backlog, exclusive: true }, () => resolve(server));
  });
}

/** The key of the connections between those who know `token`. */
function keyOf(token: Uint8Array): Buffer {
  return createHmac("sha256", token).update("kron tls").digest();
}
