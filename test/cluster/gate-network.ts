/**
 * A network of gates on loopback: each node is reached through a gate, which can hold back what another one sends it. Nodes have a
 * connection for each direction, so that one can be cut without the other.
 */

import { connect, createServer, type Server, type Socket } from "node:net";
import { unpackValue } from "../../src/journal/format/codec.ts";
import { frameHeaderBytes } from "../../src/journal/format/frame.ts";
import { freePort } from "../support/free-port.ts";
import { SlowLink } from "../support/link.ts";
import type { NodeNetwork, NodePlace } from "./node-network.ts";

const host = "127.0.0.1";

/** A place on loopback with nothing before it. */
export async function openPlace(): Promise<NodePlace> {
  const [http, raft] = [`${host}:${await freePort()}`, `${host}:${await freePort()}`];
  return { http, raft, address: raft, launcher: [] };
}

/** Links by the addresses of gates, which are also the names of the nodes behind them. */
export class GateNetwork implements NodeNetwork {
  readonly #links = new Map<string, SlowLink>();

  async place(): Promise<NodePlace> {
    const place = await openPlace();
    return { ...place, address: await this.#open(place.raft) };
  }

  cut(from: NodePlace, to: NodePlace): void {
    this.#link(from.address, to.address).cut();
  }

  delay(from: NodePlace, to: NodePlace, ms: number): void {
    this.#link(from.address, to.address).delayMs = ms;
  }

  mend(): void {
    for (const link of this.#links.values()) link.mend();
  }

  /** Opens a gate to the node that listens at `raft`; gives the address by which others shall reach it. */
  async #open(raft: string): Promise<string> {
    const gate = createServer((near) => {
      near.on("error", ignore);
      near.once("data", (hello: Buffer) => {
        this.#join(near, hello, connect({ host, port: Number(raft.split(":")[1]) }), addressOf(gate));
      });
    });
    // It need not be closed: after the nodes have ended, there are no connections.
    gate.unref();
    await new Promise<void>((resolve) => gate.listen(0, host, resolve));
    return addressOf(gate);
  }

  #link(from: string, to: string): SlowLink {
    const key = `${from} ${to}`;
    const link = this.#links.get(key) ?? new SlowLink();
    this.#links.set(key, link);
    return link;
  }

  #join(near: Socket, hello: Buffer, far: Socket, to: string): void {
    near.pause();
    near.unshift(hello);
    this.#link(diallerOf(hello), to).join(near, far);
  }
}

/** The gate of the node that connects, by its greeting; undefined for requests such as that to join, which have no sender. */
function diallerOf(hello: Buffer): string {
  const fields = unpackValue(hello, frameHeaderBytes, frameHeaderBytes + hello.readUInt32LE(4));
  const address: unknown = Array.isArray(fields) ? fields[7] : undefined;
  return typeof address === "string" ? address : "";
}

function addressOf(gate: Server): string {
  const address = gate.address();
  return `${host}:${typeof address === "object" && address !== null ? address.port : 0}`;
}

function ignore(): void {
  // Connections end with the processes that have them.
}
