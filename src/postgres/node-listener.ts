/** Where a process listens for the other nodes: one port for all spaces that it owns. */

import { type AddressInfo, isIPv4, type Server, type Socket } from "node:net";
import { networkInterfaces } from "node:os";
import type { NetworkAddress } from "../core/options/option-reader.ts";
import { listenSecure } from "../ipc/secure-socket.ts";
import type { IpcServer } from "../ipc/server.ts";
import type { Database } from "./database.ts";

/** The parts that `NodeListener` needs. */
export interface NodeListenerParts {
  /** By default any free port at the address from which this machine reaches the database. */
  readonly listen: NetworkAddress | undefined;
  readonly database: Database;
  /** Proves that a client belongs to the store. */
  readonly secret: Uint8Array;
  /** What this process tells each client about itself. Never rejects. */
  readonly introduce: () => Promise<object>;
}

interface Listening {
  readonly server: Server;
  readonly address: NetworkAddress;
}

/** Listens while this process takes or owns a space. */
export class NodeListener {
  readonly #parts: NodeListenerParts;
  /** A space has no server while its state is read. */
  readonly #servers = new Map<number, IpcServer | undefined>();
  #listening: Promise<Listening> | undefined;

  constructor(parts: NodeListenerParts) {
    this.#parts = parts;
  }

  /** Listens for a space until `stop`, and returns the address. Rejects with `KRON_LISTEN_FAILED` and errors of the database. */
  async open(space: number): Promise<NetworkAddress> {
    this.#servers.set(space, undefined);
    this.#listening ??= this.#listen();
    const listening = this.#listening;
    try {
      return (await listening).address;
    } catch (error) {
      if (this.#listening === listening) this.#listening = undefined;
      throw error;
    }
  }

  /** Lets other processes reach the runtime of a space that is open. */
  serve(space: number, server: IpcServer): void {
    if (this.#servers.has(space)) this.#servers.set(space, server);
  }

  /** Ends that. */
  stop(space: number): void {
    this.#servers.delete(space);
    if (this.#servers.size > 0) return;
    // The caller of `open` has the error.
    this.#listening?.then(({ server }) => server.close()).catch(() => undefined);
    this.#listening = undefined;
  }

  /** The address of this machine at which it listens. Rejects with errors of the database. */
  async findHost(): Promise<string> {
    const { listen, database } = this.#parts;
    if (listen === undefined) return (await database.localAddress()) ?? "127.0.0.1";
    const isEverywhere = listen.host === "0.0.0.0" || listen.host === "::";
    return isEverywhere ? outerHost(listen.host, await database.localAddress()) : listen.host;
  }

  async #listen(): Promise<Listening> {
    const host = await this.findHost();
    const { listen = { host, port: 0 }, secret } = this.#parts;
    const server = await listenSecure(listen, secret, (socket, space) => void this.#greet(socket, space));
    server.unref();
    return { server, address: { host, port: (server.address() as AddressInfo).port } };
  }

  async #greet(socket: Socket, space: number): Promise<void> {
    socket.unref();
    const about = await this.#parts.introduce();
    if (socket.destroyed) return;
    const server = this.#servers.get(space);
    socket.write(`${JSON.stringify({ ...about, isServing: server !== undefined })}\n`);
    if (server === undefined) socket.destroySoon();
    else server.admit(socket);
  }
}

/** Whether only the same machine can reach this host. */
export function isLoopback(host: string): boolean {
  return /^(127\.|::1$|localhost$)/.test(host);
}

/** An address for other machines, if this one listens on all that `wildcard` stands for. `local` is the one that reaches the database. */
function outerHost(wildcard: string, local: string | undefined): string {
  if (local !== undefined && !isLoopback(local) && (wildcard === "::" || isIPv4(local))) return local;
  const all = Object.values(networkInterfaces()).flat();
  return all.find((one) => one?.family === "IPv4" && !one.internal)?.address ?? "127.0.0.1";
}
