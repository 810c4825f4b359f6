/** The socket on which the leader accepts connections from other nodes. */

import { type AddressInfo, isIPv4, type Server, type Socket } from "node:net";
import { networkInterfaces } from "node:os";
import type { NetworkAddress } from "../core/options/option-parser.ts";
import { listenSecure } from "../ipc/secure-socket.ts";
import type { IpcServer } from "../ipc/server.ts";
import type { Database } from "./database.ts";

/** Dependencies for `NodeListener`. */
export interface NodeListenerDeps {
  /** Defaults to any free port on the local address that this machine uses to reach the database. */
  readonly listen: NetworkAddress | undefined;
  readonly database: Database;
  /** Authenticates clients as members of the store. */
  readonly secret: Uint8Array;
  /** Returns the greeting that this process sends each client. Never rejects. */
  readonly createGreeting: () => Promise<object>;
}

interface Listening {
  readonly server: Server;
  readonly address: NetworkAddress;
}

/** Listens while this process is the leader, or is trying to become it. */
export class NodeListener {
  readonly #deps: NodeListenerDeps;
  /** Undefined while the state is still loading. */
  #server: IpcServer | undefined;
  #listening: Promise<Listening> | undefined;

  constructor(deps: NodeListenerDeps) {
    this.#deps = deps;
  }

  /** Starts listening and returns the address. Rejects with `KRON_LISTEN_FAILED` or a database error. */
  async open(): Promise<NetworkAddress> {
    this.#listening ??= this.#listen();
    const listening = this.#listening;
    try {
      return (await listening).address;
    } catch (error) {
      if (this.#listening === listening) this.#listening = undefined;
      throw error;
    }
  }

  /** Starts admitting clients to `server`. Has no effect after `stop`. */
  serve(server: IpcServer): void {
    if (this.#listening !== undefined) this.#server = server;
  }

  stop(): void {
    this.#server = undefined;
    // `open` has already reported the error.
    this.#listening?.then(({ server }) => server.close()).catch(() => undefined);
    this.#listening = undefined;
  }

  /** The host at which other nodes can reach this listener. Rejects with database errors. */
  async #findHost(): Promise<string> {
    const { listen, database } = this.#deps;
    if (listen === undefined) return (await database.localAddress()) ?? "127.0.0.1";
    const isWildcard = listen.host === "0.0.0.0" || listen.host === "::";
    return isWildcard ? externalHost(listen.host, await database.localAddress()) : listen.host;
  }

  async #listen(): Promise<Listening> {
    const host = await this.#findHost();
    const { listen = { host, port: 0 }, secret } = this.#deps;
    const server = await listenSecure(listen, secret, (socket) => void this.#greet(socket));
    server.unref();
    return { server, address: { host, port: (server.address() as AddressInfo).port } };
  }

  async #greet(socket: Socket): Promise<void> {
    socket.unref();
    const greeting = await this.#deps.createGreeting();
    if (socket.destroyed) return;
    const server = this.#server;
    socket.write(`${JSON.stringify({ ...greeting, isServing: server !== undefined })}\n`);
    if (server === undefined) socket.destroySoon();
    else server.admit(socket);
  }
}

/** Whether `host` is a loopback address. */
export function isLoopback(host: string): boolean {
  return /^(127\.|::1$|localhost$)/.test(host);
}

/** Picks an address that other machines can use when we listen on `wildcard`. Prefers `local`, the one we use to reach the database. */
function externalHost(wildcard: string, local: string | undefined): string {
  if (local !== undefined && !isLoopback(local) && (wildcard === "::" || isIPv4(local))) return local;
  const interfaces = Object.values(networkInterfaces()).flat();
  return interfaces.find((info) => info?.family === "IPv4" && !info.internal)?.address ?? "127.0.0.1";
}
