/**
 * Limits the number and lifetime of a listener's unauthenticated connections.
 *
 * At the limit, we close the oldest connection from the address that has the most. Rejecting the newcomer instead would
 * let anyone lock everyone else out by holding idle sockets. This way an address can only displace its own connections,
 * or those of an address with at least as many, and clients that share an address (behind a proxy, or on a Unix socket)
 * still get in if they authenticate promptly.
 */

import type { Socket } from "node:net";
import { pickEviction } from "../../core/policy/fair-share.ts";
import type { CancelWait, Clock } from "../../ports.ts";
import { addressKey } from "./address-key.ts";

export interface UnauthenticatedLimits {
  readonly maxConnections: number;
  /** How long a connection has to authenticate. */
  readonly timeoutMs: number;
}

const defaultLimits: UnauthenticatedLimits = { maxConnections: 256, timeoutMs: 10_000 };
/**
 * We count sweeps rather than elapsed time, so a blocked event loop doesn't time out clients that responded promptly.
 */
const sweepsPerTimeout = 10;

interface Entry {
  readonly socket: Socket;
  /** The remote address's `addressKey`. `pickEviction` groups connections by it. */
  readonly owner: string;
  readonly onClose: () => void;
  sweeps: number;
}

/** A TCP socket and the TLS socket that wraps it are interchangeable in all methods. */
export class UnauthenticatedConnections {
  readonly #clock: Clock;
  readonly #limits: UnauthenticatedLimits;
  /** Oldest first. */
  readonly #entries = new Map<string | Socket, Entry>();
  #cancelSweep: CancelWait | undefined;

  constructor(clock: Clock, limits = defaultLimits) {
    this.#clock = clock;
    this.#limits = limits;
  }

  /** Starts the connection's timeout, unless it's already running. May close another connection to make room. */
  add(socket: Socket): void {
    const key = connectionKey(socket);
    const existing = this.#entries.get(key);
    if (socket.destroyed || existing?.socket.destroyed === false) return;

    // A client can reuse its port before the previous connection has emitted `close`.
    this.#remove(key);
    if (this.#entries.size >= this.#limits.maxConnections) this.#close(pickEviction(this.#entries));

    const onClose = (): void => this.#remove(key);
    this.#entries.set(key, { socket, owner: addressKey(socket.remoteAddress ?? ""), onClose, sweeps: 0 });
    socket.on("close", onClose);
    this.#scheduleSweep();
  }

  /** Exempts the connection from the limits. */
  markAuthenticated(socket: Socket): void {
    this.#remove(connectionKey(socket));
  }

  /** Approximately how long the connection has been unauthenticated, or 0 if it's authenticated. */
  ageMs(socket: Socket): number {
    return ((this.#entries.get(connectionKey(socket))?.sweeps ?? 0) * this.#limits.timeoutMs) / sweepsPerTimeout;
  }

  closeAll(): void {
    for (const key of this.#entries.keys()) this.#close(key);
  }

  #scheduleSweep(): void {
    this.#cancelSweep ??= this.#clock.wakeAfter(this.#limits.timeoutMs / sweepsPerTimeout, () => this.#sweep(), false);
  }

  #sweep(): void {
    this.#cancelSweep = undefined;
    for (const [key, entry] of this.#entries) {
      entry.sweeps += 1;
      if (entry.sweeps > sweepsPerTimeout) this.#close(key);
    }
    if (this.#entries.size > 0) this.#scheduleSweep();
  }

  #close(key: string | Socket): void {
    this.#entries.get(key)?.socket.destroy();
    this.#remove(key);
  }

  #remove(key: string | Socket): void {
    const entry = this.#entries.get(key);
    entry?.socket.off("close", entry.onClose);
    this.#entries.delete(key);
  }
}

/**
 * Node has no public link from a TLS socket to its TCP socket, so we match them by their endpoints. Unix sockets have
 * none.
 */
function connectionKey(socket: Socket): string | Socket {
  const { remoteAddress, remotePort } = socket;
  return remotePort === undefined ? socket : `${remoteAddress} ${remotePort}`;
}
