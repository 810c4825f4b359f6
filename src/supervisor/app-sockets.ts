/**
 * The sockets that the processes of an app share. The supervisor binds them but accepts no connections. The system
 * passes each connection directly to a process that accepts it, and queues it while there is none.
 *
 * A Unix socket has two names, which are links to one file. Apps remove their name before they listen and when they
 * end; the spare name is used to restore it.
 */

import { linkSync, rmSync, statSync, unlinkSync } from "node:fs";
import net from "node:net";
import { relative } from "node:path";
import type { CancelWait, Clock } from "../ports.ts";
import type { Binding } from "./app-channel.ts";

/** A socket as Node has it inside, and as the channel passes it on. */
export interface BoundSocket {
  close(): void;
  /** Missing for Unix sockets. */
  getsockname?(name: { port?: number }): unknown;
}

/**
 * Node's internal function to bind without listening, which `node:cluster` uses. A returned number is an error code.
 */
type Bind = (
  address: string | null,
  port: number,
  addressType: number,
  fd: undefined,
  flags?: number,
) => BoundSocket | number;
const { _createServerHandle: bind } = net as unknown as { readonly _createServerHandle: Bind };

/** How long connections wait when no process accepts them and none is starting. Then they are refused. */
const unusedMs = 5_000;
const pathBytesMax = process.platform === "linux" ? 107 : 103;

interface Shared {
  /** -1 for a Unix socket. */
  readonly port: number;
  /** The file of a Unix socket. */
  readonly path: string | undefined;
  readonly socket: BoundSocket;
  users: number;
  cancelClose: CancelWait | undefined;
}

/** The sockets of an app. */
export class AppSockets {
  readonly #clock: Clock;
  readonly #isStarting: () => boolean;
  readonly #sockets = new Map<string, Shared>();

  /** `isStarting`: whether a process of the app is starting, or will soon replace one that has ended. */
  constructor(clock: Clock, isStarting: () => boolean) {
    this.#clock = clock;
    this.#isStarting = isStarting;
  }

  /** The socket of a binding, with one more user; undefined when it cannot be bound. */
  use(binding: Binding): BoundSocket | undefined {
    const key = JSON.stringify(binding);
    let shared = this.#sockets.get(key);
    if (shared === undefined) {
      const [address, port, type, flags] = binding;
      // After a restart, an app may bind the same port with other options.
      for (const [other, { port: taken, users }] of this.#sockets)
        if (taken === port && port > 0 && users === 0) this.#close(other);
      shared = port === -1 ? bindPath(address ?? "") : bindPort(address, port, type, flags);
      if (shared === undefined) return undefined;
      this.#sockets.set(key, shared);
    }
    restoreFile(shared);
    shared.cancelClose?.();
    shared.users += 1;
    return shared.socket;
  }

  /** Removes one user: a process that closed its server, or one that has ended or will end, and may be replaced. */
  release(binding: Binding, why: "closed" | "ended"): void {
    const key = JSON.stringify(binding);
    const shared = this.#sockets.get(key);
    if (shared === undefined) return;
    shared.users -= 1;
    if (shared.users > 0) restoreFile(shared);
    else if (why === "closed") this.#close(key);
    else this.#closeLater(key, shared);
  }

  /** Closes all. */
  close(): void {
    for (const key of this.#sockets.keys()) this.#close(key);
  }

  #closeLater(key: string, shared: Shared): void {
    shared.cancelClose = this.#clock.wakeAfter(unusedMs, () => {
      if (this.#isStarting()) this.#closeLater(key, shared);
      else this.#close(key);
    });
  }

  #close(key: string): void {
    const shared = this.#sockets.get(key);
    if (shared === undefined) return;
    shared.cancelClose?.();
    if (shared.path !== undefined && isSameFile(shared.path, spareName(shared.path)))
      rmSync(shared.path, { force: true });
    // Closing also removes the spare name, as the socket was bound to it.
    shared.socket.close();
    this.#sockets.delete(key);
  }
}

function bindPort(address: string | null, port: number, addressType: number, flags: number): Shared | undefined {
  const socket = bind(address, port, addressType, undefined, flags);
  if (typeof socket === "number") return undefined;
  // libuv reports a port in use only on listen(). Without this check the socket would listen on a random port.
  const name: { port?: number } = {};
  socket.getsockname?.(name);
  if (name.port === port) return newShared(port, undefined, socket);
  socket.close();
  return undefined;
}

function bindPath(name: string): Shared | undefined {
  const [port, addressType] = [-1, -1];
  // An abstract name has no file.
  if (name.startsWith("\0")) {
    const socket = bind(name, port, addressType, undefined);
    return typeof socket === "number" ? undefined : newShared(port, undefined, socket);
  }
  const path = shortPath(name);
  if (Buffer.byteLength(path) >= pathBytesMax) return undefined;
  const spare = spareName(path);
  try {
    // Left by a supervisor that was killed.
    unlinkSync(spare);
  } catch {
    // There is none, or the next call fails too.
  }
  const socket = bind(spare, port, addressType, undefined);
  if (typeof socket === "number") return undefined;
  try {
    linkSync(spare, path);
    return newShared(port, path, socket);
  } catch {
    // The name is taken, or the file system has no hard links: the app binds by itself, and gets the system's error.
    socket.close();
    return undefined;
  }
}

function newShared(port: number, path: string | undefined, socket: BoundSocket): Shared {
  return { port, path, socket, users: 0, cancelClose: undefined };
}

/** The path of a socket is limited, so a long one is taken from the working directory. */
function shortPath(path: string): string {
  return Buffer.byteLength(path) < pathBytesMax ? path : relative(".", path);
}

function spareName(path: string): string {
  return `${path}~`;
}

/** Restores the name of a Unix socket that an app has removed. */
function restoreFile({ path }: Shared): void {
  if (path === undefined) return;
  try {
    linkSync(spareName(path), path);
  } catch {
    // The name still exists.
  }
}

function isSameFile(path: string, other: string): boolean {
  const [one, two] = [path, other].map((name) => statSync(name, { throwIfNoEntry: false }));
  return one !== undefined && one.ino === two?.ino && one.dev === two.dev;
}
