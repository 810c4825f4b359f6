/**
 * A loopback network in which each node sits behind a TCP proxy that can delay or block traffic. Nodes use a separate
 * connection for each direction, so a link can be cut one way. The proxy terminates TLS, to find out who is calling.
 */

import type { Server, Socket } from "node:net";
import { connect, createServer } from "node:tls";
import { freePort } from "../../scripts/harness/free-port.ts";
import { deriveClusterKey } from "../../src/host/nodes/cluster-key.ts";
import { unpackValue } from "../../src/journal/format/codec.ts";
import { frameHeaderBytes } from "../../src/journal/format/frame.ts";
import { pskClientOptions, pskServerOptions } from "../../src/system/net/pre-shared-key.ts";
import { SlowLink } from "../support/link.ts";
import { clusterSecret, type NodeEndpoints, type NodeNetwork } from "./node-network.ts";

const host = "127.0.0.1";
const key = deriveClusterKey(clusterSecret);

/** Allocates loopback addresses for a node with no proxy in front of it. */
export async function allocateEndpoints(): Promise<NodeEndpoints> {
  const [http, raft] = [`${host}:${await freePort()}`, `${host}:${await freePort()}`];
  return { http, raft, address: raft, launcher: [] };
}

/** Identifies each node by the address of its proxy. */
export class ProxyNetwork implements NodeNetwork {
  readonly #links = new Map<string, SlowLink>();

  async allocate(): Promise<NodeEndpoints> {
    const endpoints = await allocateEndpoints();
    return { ...endpoints, address: await this.#startProxy(endpoints.raft) };
  }

  cut(from: NodeEndpoints, to: NodeEndpoints): void {
    this.#link(from.address, to.address).cut();
  }

  /** Holds back everything that `from` sends to `to`, whichever of them dialed. The other direction still works. */
  mute(from: NodeEndpoints, to: NodeEndpoints): void {
    this.#link(from.address, to.address).mute("client");
    this.#link(to.address, from.address).mute("server");
  }

  delay(from: NodeEndpoints, to: NodeEndpoints, ms: number): void {
    this.#link(from.address, to.address).delayMs = ms;
  }

  heal(): void {
    for (const link of this.#links.values()) link.restore();
  }

  close(): void {
    for (const link of this.#links.values()) link.close();
  }

  /** Starts a proxy to the node listening on `raft`, and returns the address that other nodes should use. */
  async #startProxy(raft: string): Promise<string> {
    const proxy = createServer(pskServerOptions(key), (clientSocket) => {
      clientSocket.on("error", ignore);
      clientSocket.once("data", (hello: Buffer) => {
        this.#join(
          clientSocket,
          hello,
          connect({ ...pskClientOptions(key), host, port: Number(raft.split(":")[1]) }),
          addressOf(proxy),
        );
      });
    });
    // The proxy never needs closing, because its connections end when the nodes exit.
    proxy.unref();
    await new Promise<void>((resolve) => proxy.listen(0, host, resolve));
    return addressOf(proxy);
  }

  #link(from: string, to: string): SlowLink {
    const key = `${from} ${to}`;
    const link = this.#links.get(key) ?? new SlowLink();
    this.#links.set(key, link);
    return link;
  }

  #join(clientSocket: Socket, hello: Buffer, serverSocket: Socket, to: string): void {
    clientSocket.pause();
    clientSocket.unshift(hello);
    this.#link(parseSender(hello), to).join(clientSocket, serverSocket);
  }
}

/** Parses the sender's address from a handshake. Returns an empty string if there is none, as in a join request. */
function parseSender(hello: Buffer): string {
  const fields = unpackValue(hello, frameHeaderBytes, frameHeaderBytes + hello.readUInt32LE(4));
  const address: unknown = Array.isArray(fields) ? fields[7] : undefined;
  return typeof address === "string" ? address : "";
}

function addressOf(proxy: Server): string {
  const address = proxy.address();
  return `${host}:${typeof address === "object" && address !== null ? address.port : 0}`;
}

function ignore(): void {
  // Connection errors are expected when a node is killed.
}
