import type { Server, Socket } from "node:net";
import { addressKey } from "../../system/net/address-key.ts";
import type { UnauthenticatedLimits } from "../../system/net/unauthenticated-connections.ts";
import { isLoopback } from "./addresses.ts";

/** Size, time, and connection limits for a server. */
export interface HttpLimits {
  readonly maxHeaderBytes: number;
  readonly maxHeaders: number;
  /** The timeout for receiving all headers. */
  readonly headersTimeoutMs: number;
  /** The timeout for receiving an entire request. */
  readonly requestTimeoutMs: number;
  /** The keep-alive timeout between requests. */
  readonly idleTimeoutMs: number;
  readonly handshakeTimeoutMs: number;
  readonly maxConnections: number;
  /** Loopback connections are exempt, since they may come from a proxy that serves every client. */
  readonly maxConnectionsPerAddress: number;
  readonly unauthenticated: UnauthenticatedLimits;
  /** How often timeouts are checked. */
  readonly checkIntervalMs: number;
}

/** The default limits. */
export const httpLimits: HttpLimits = {
  maxHeaderBytes: 8 * 1024,
  maxHeaders: 100,
  headersTimeoutMs: 5_000,
  requestTimeoutMs: 30_000,
  idleTimeoutMs: 10_000,
  handshakeTimeoutMs: 5_000,
  maxConnections: 4_096,
  maxConnectionsPerAddress: 1_024,
  unauthenticated: { maxConnections: 512, timeoutMs: 30_000 },
  checkIntervalMs: 1_000,
};

/**
 * Closes new connections from an address that already has `max`, so one client can't use them all. `onRejected` is
 * called once per address, and not again until all of its connections have closed.
 */
export function limitConnectionsPerAddress(server: Server, max: number, onRejected: (address: string) => void): void {
  const open = new Map<string, { count: number; isReported: boolean }>();
  server.on("connection", (socket: Socket) => {
    const { remoteAddress } = socket;
    if (remoteAddress === undefined || isLoopback(remoteAddress)) return;

    const address = addressKey(remoteAddress);
    const entry = open.get(address) ?? { count: 0, isReported: false };
    if (entry.count >= max) {
      socket.destroy();
      if (!entry.isReported) onRejected(address);
      entry.isReported = true;
      return;
    }

    entry.count += 1;
    open.set(address, entry);
    socket.once("close", () => {
      entry.count -= 1;
      if (entry.count === 0) open.delete(address);
    });
  });
}
