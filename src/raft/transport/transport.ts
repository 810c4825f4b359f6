/**
 * Connects the nodes of a cluster. Each node has one connection to each other node for messages, and further ones for
 * snapshots and for requests, such as to join. docs/internals/raft-protocol.md describes the bytes.
 */

import { BlockList, createServer as createTcpServer, isIP, type Server, type Socket } from "node:net";
import { createServer as createTlsServer, TLSSocket } from "node:tls";
import { addressText, parseAddress } from "../../core/options/option-parser.ts";
import { packCopy } from "../../journal/format/codec.ts";
import { FRAME_KIND } from "../../journal/format/frame.ts";
import type { Clock, Logger } from "../../ports.ts";
import { KronError, messageOf } from "../../primitives/errors.ts";
import { UnauthenticatedConnections } from "../../system/net/unauthenticated-connections.ts";
import { memberIds } from "../core/membership.ts";
import type { Message } from "../core/message.ts";
import type { Members } from "../log/members.ts";
import { FrameSocket, fieldsOf, type NodeFrame } from "./frame-socket.ts";
import {
  dial,
  type HandshakeContext,
  isFinal,
  type NodeHello,
  type NodeTls,
  nextFrame,
  outdatedError,
  refusalOf,
  refuse,
  replacedError,
  welcome,
} from "./handshake.ts";
import { decodeMessages } from "./message-codec.ts";
import { PeerLink, receiptMs } from "./peer-link.ts";
import { type SnapshotSource, serveSnapshot } from "./snapshot-transfer.ts";

/** What `Transport` needs. */
export interface TransportOptions extends HandshakeContext {
  /** `host:port` to listen at. */
  readonly listen: string;
  /** The address for the other nodes, if it differs. */
  readonly address?: string | undefined;
  /** Logs which nodes cannot be reached or were refused, and why. */
  readonly logger: Logger;
  /** The members as this node knows them now. */
  readonly members: () => Members;
  /** The format of the log. Nodes that cannot read it are refused. */
  readonly format: () => number;
  /** Called with messages from another node, in order. */
  readonly onMessages: (messages: readonly Message[]) => void;
  /** Called when messages to this node were dropped. */
  readonly onUnreachable: (id: number) => void;
  /** Called when the process of this node has ended. */
  readonly onGone: (id: number) => void;
  /** Called when the other nodes report that this one is no member any more, or cannot read the log. */
  readonly onReplaced: (error: KronError) => void;
  /** Answers requests of other nodes. An error is sent to them. `signal` is aborted when the connection ends. */
  readonly onCall: (method: string, params: unknown, signal: AbortSignal) => Promise<unknown>;
  readonly snapshots: SnapshotSource;
}

/** Maximum time of a request to another node. */
const callMs = 30_000;
const nothing = new Uint8Array(0);

/** All connections of one node. */
export class Transport {
  readonly #options: TransportOptions;
  readonly #links = new Map<number, PeerLink>();
  /** Addresses that nodes have reported. */
  readonly #heard = new Map<number, string>();
  #acceptor: Acceptor | undefined;

  private constructor(options: TransportOptions) {
    this.#options = options;
  }

  /** Listens. Rejects as `Acceptor.listen` does. */
  static async listen(options: TransportOptions): Promise<Transport> {
    const transport = new Transport(options);
    transport.#acceptor = await Acceptor.listen(options.listen, {
      ...options,
      judge: (hello, format) => transport.#judge(hello, format),
      onLink: (link, hello) => transport.#onLink(link, hello),
    });
    return transport;
  }

  /** Where others reach this node. */
  get address(): string {
    const { address, listen } = this.#options;
    if (address !== undefined) return address;
    const { host } = parseAddress(listen, "the address of a node");
    return addressText({ host, port: this.#acceptor?.port ?? 0 });
  }

  /**
   * The address of a node: the one it reported when it dialled, as it may have moved, otherwise the one in the list of
   * members.
   */
  addressOf(id: number): string | undefined {
    return this.#heard.get(id) ?? this.#options.members().nodes.get(id)?.address;
  }

  /** Whether messages to this node can be sent at once. */
  isUp(id: number): boolean {
    return this.#links.get(id)?.isUp ?? false;
  }

  /** The latest format that all other members read; 0 while one is not connected, as it may come back with another version. */
  readableFormat(): number {
    const { members, credentials } = this.#options;
    const others = memberIds(members().confState).filter((id) => id !== credentials.id);
    return Math.min(...others.map((id) => this.#links.get(id)?.format ?? 0));
  }

  /** Sends each message to its node. Messages that cannot be sent are dropped. */
  send(messages: readonly Message[]): void {
    const byNode = new Map<number, Message[]>();
    for (const message of messages) {
      const list = byNode.get(message.to);
      if (list === undefined) byNode.set(message.to, [message]);
      else list.push(message);
    }
    for (const [id, list] of byNode) this.#linkOf(id)?.send(list);
  }

  /** Dials all other nodes, which then know that this one is up. */
  dialAll(): void {
    const { members, credentials } = this.#options;
    for (const id of memberIds(members().confState)) if (id !== credentials.id) this.#linkOf(id);
  }

  /** Closes links to nodes that have left or have a new address. */
  refresh(): void {
    for (const [id, link] of this.#links) {
      if (this.addressOf(id) === link.address) continue;
      link.close();
      this.#links.delete(id);
    }
  }

  async close(): Promise<void> {
    for (const link of this.#links.values()) link.close();
    this.#links.clear();
    await this.#acceptor?.close();
  }

  #linkOf(to: number): PeerLink | undefined {
    const known = this.#links.get(to);
    if (known !== undefined) return known;
    const address = this.addressOf(to);
    if (address === undefined) return undefined;
    const { onUnreachable, onGone, onReplaced, members } = this.#options;
    const link = new PeerLink({
      ...this.#options,
      to,
      address,
      ownAddress: this.address,
      incarnation: () => members().nodes.get(to)?.incarnation,
      onUnreachable: () => onUnreachable(to),
      onGone: () => onGone(to),
      onRefused: onReplaced,
    });
    this.#links.set(to, link);
    return link;
  }

  /** The reason to refuse a node that knows the key. */
  #judge({ purpose, cluster, from, incarnation, to }: NodeHello, readable: number): KronError | undefined {
    const { credentials, members, format } = this.#options;
    const outdated = readable < format() ? outdatedError(format()) : undefined;
    if (purpose === "call" && from === 0) return outdated;
    if (cluster !== credentials.cluster) return new KronError("KRON_UNAUTHORIZED", "This is another cluster");
    if (to !== 0 && to !== credentials.id) {
      return new KronError("KRON_UNAUTHORIZED", `This is node ${credentials.id}, not ${to}`);
    }
    const { nodes, confState, lastId } = members();
    const known = nodes.get(from);
    const isGone = from <= lastId && !memberIds(confState).includes(from);
    if (!isGone && (known === undefined || known.incarnation === incarnation)) return outdated;
    return replacedError(from, isGone ? "has left the cluster" : "is on another disk than before");
  }

  #onLink(link: FrameSocket, { purpose, from, address }: NodeHello): void {
    const { credentials, onMessages, snapshots, onReplaced } = this.#options;
    if (purpose === "fetch") serveSnapshot(link, snapshots);
    else if (purpose === "call") link.onFrame((frame) => void this.#answer(link, frame));
    else {
      this.#heard.set(from, address);
      this.refresh();
      this.#links.get(from)?.dialNow();
      const acknowledge = receiptsFor(link, this.#options.clock);
      link.onFrame((frame) => {
        const { kind, body } = frame;
        // The dialling node found another node here than it expected.
        if (kind === FRAME_KIND.nodeRefusal) {
          const error = refusalOf(frame);
          if (isFinal(error)) onReplaced(error);
          return;
        }
        if (kind !== FRAME_KIND.raft) throw new KronError("KRON_FRAME_INVALID", `Expected messages, got kind ${kind}`);
        acknowledge();
        onMessages(decodeMessages(body, from, credentials.id));
      });
    }
  }

  async #answer(link: FrameSocket, frame: NodeFrame): Promise<void> {
    try {
      const [method, params] = fieldsOf(frame);
      if (frame.kind !== FRAME_KIND.nodeCall || typeof method !== "string") {
        throw new KronError("KRON_FRAME_INVALID", "Expected a request");
      }
      const gone = new AbortController();
      link.socket.once("close", () => gone.abort());
      link.send(FRAME_KIND.nodeAnswer, packCopy([await this.#options.onCall(method, params, gone.signal)]));
    } catch (error) {
      refuse(link, error instanceof KronError ? error : new KronError("KRON_INTERNAL", "The request failed"));
    }
  }
}

/** Returns a function to call with each message. It sends a receipt to the dialling node now and then. */
function receiptsFor(link: FrameSocket, clock: Clock): () => void {
  let nextMs = 0;
  return () => {
    const nowMs = clock.monotonicMs();
    if (nowMs < nextMs) return;
    nextMs = nowMs + receiptMs;
    link.send(FRAME_KIND.nodeReceipt, nothing);
  };
}

/**
 * Sends one request to the node at `address`. Rejects with the error of that node, `KRON_UNREACHABLE`, `KRON_DEADLINE`
 * and `KRON_UNAUTHORIZED`.
 */
export async function callNode(
  address: string,
  context: HandshakeContext,
  method: string,
  params: unknown,
): Promise<unknown> {
  const { cluster, id: from, incarnation } = context.credentials;
  const hello = { purpose: "call", cluster, from, incarnation, to: 0, address: "" } as const;
  const { link } = await dial(address, context, hello);
  try {
    link.send(FRAME_KIND.nodeCall, packCopy([method, params]));
    return fieldsOf(await nextFrame(link, context.clock, FRAME_KIND.nodeAnswer, callMs))[0];
  } finally {
    link.destroy();
  }
}

const connectionsMax = 1_024;
/** Refused nodes try again and again. This limits how often that is logged. */
const logEveryMs = 10_000;

interface AcceptorContext extends HandshakeContext {
  readonly logger: Logger;
  /** The reason to refuse a node that knows the key; undefined to accept it. */
  readonly judge: (hello: NodeHello, format: number) => KronError | undefined;
  readonly onLink: (link: FrameSocket, hello: NodeHello) => void;
}

class Acceptor {
  readonly #context: AcceptorContext;
  readonly #server: Server;
  readonly #links = new Set<FrameSocket>();
  readonly #unauthenticated: UnauthenticatedConnections;
  #silentUntilMs = 0;

  private constructor(context: AcceptorContext) {
    this.#context = context;
    const { tls } = context.credentials;
    const onSocket = (socket: Socket): void => void this.#accept(socket);
    this.#server = tls === undefined ? createTcpServer(onSocket) : makeTlsServer(tls, onSocket);
    this.#server.maxConnections = connectionsMax;
    this.#unauthenticated = new UnauthenticatedConnections(context.clock);
    this.#server.on("connection", (socket) => this.#unauthenticated.add(socket));
    this.#server.on("tlsClientError", (error, socket: Socket) => {
      this.#logRefusal(socket.remoteAddress, error.message);
      socket.destroy();
    });
  }

  /**
   * Listens at `address`, `host:port`. Without TLS only on the machine itself or a private network. Rejects with
   * `KRON_OPTION_INVALID`, and with `KRON_UNREACHABLE` if the address is not available.
   */
  static async listen(address: string, context: AcceptorContext): Promise<Acceptor> {
    const { host, port } = parseAddress(address, "the address of a node");
    if (context.credentials.tls === undefined && isOpenTo(host)) {
      const message = `Nodes that listen at ${address} need TLS, as other machines can connect`;
      throw new KronError("KRON_OPTION_INVALID", message, {
        hint: "Listen on a private address, or give the nodes certificates: --raft-cert, --raft-key and --raft-ca",
      });
    }
    const acceptor = new Acceptor(context);
    await new Promise<void>((resolve, reject) => {
      acceptor.#server.once("error", (cause) => {
        reject(new KronError("KRON_UNREACHABLE", `Cannot listen at ${address}: ${cause.message}`, { cause }));
      });
      acceptor.#server.listen({ host, port }, resolve);
    });
    return acceptor;
  }

  /** The port, which the system chose if 0 was asked for. */
  get port(): number {
    const address = this.#server.address();
    return address === null || typeof address === "string" ? 0 : address.port;
  }

  /** Ends all connections, and stops listening. */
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
      requireAuthorized(link);
      const hello = await welcome(link, this.#context, this.#context.judge);
      this.#unauthenticated.markAuthenticated(socket);
      this.#context.onLink(link, hello);
    } catch (error) {
      // A node that knows the key has received the reason. Others get none.
      this.#logRefusal(remoteAddress, messageOf(error));
      link.end();
      link.socket.destroySoon();
    }
  }

  #logRefusal(address: string | undefined, reason: string): void {
    const { clock, logger } = this.#context;
    const nowMs = clock.monotonicMs();
    if (nowMs < this.#silentUntilMs) return;
    this.#silentUntilMs = nowMs + logEveryMs;
    logger.warn({ address, reason }, "A connection of another node was refused");
  }
}

/** Accepts connections without a valid certificate first, so that the reason for the refusal can be sent. */
function makeTlsServer(tls: NodeTls, onSocket: (socket: Socket) => void): Server {
  let current = tls();
  const options = { requestCert: true, rejectUnauthorized: false, minVersion: "TLSv1.3" } as const;
  const server = createTlsServer({ ...current, ...options }, onSocket);
  server.prependListener("connection", () => {
    const renewed = tls();
    if (renewed !== current) server.setSecureContext({ ...renewed, minVersion: "TLSv1.3" });
    current = renewed;
  });
  return server;
}

function requireAuthorized(link: FrameSocket): void {
  const { socket } = link;
  if (!(socket instanceof TLSSocket) || socket.authorized) return;
  const why = String(socket.authorizationError);
  const error = new KronError("KRON_UNAUTHORIZED", `Expected a certificate of the nodes' authority: ${why}`, {
    hint: "All nodes need certificates from the same authority",
  });
  refuse(link, error);
  throw error;
}

const closed = new BlockList();
for (const [net, prefix] of [
  ["127.0.0.0", 8],
  ["10.0.0.0", 8],
  ["172.16.0.0", 12],
  ["192.168.0.0", 16],
  ["100.64.0.0", 10],
  ["169.254.0.0", 16],
] as const) {
  closed.addSubnet(net, prefix, "ipv4");
}
closed.addAddress("::1", "ipv6");
closed.addSubnet("fc00::", 7, "ipv6");
closed.addSubnet("fe80::", 10, "ipv6");

/** Whether `host` is public: neither this machine nor a private network (RFC 1918, 4193, 6598). */
function isOpenTo(host: string): boolean {
  if (host === "localhost") return false;
  const version = isIP(host);
  // A name may resolve to another address later.
  return version === 0 || !closed.check(host, version === 4 ? "ipv4" : "ipv6");
}
