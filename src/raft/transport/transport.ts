/**
 * TCP transport between cluster nodes. Each node keeps one outgoing connection per peer for Raft messages, and opens
 * extra ones for snapshot transfers and RPCs such as joining. See docs/internals/raft-protocol.md for the wire format.
 */

import type { Socket } from "node:net";
import { formatAddress, parseAddress } from "../../core/options/option-parser.ts";
import { packCopy } from "../../journal/format/codec.ts";
import { FRAME_KIND } from "../../journal/format/frame.ts";
import type { Clock, Logger } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { memberIds } from "../core/membership.ts";
import type { Message } from "../core/message.ts";
import type { Members } from "../log/members.ts";
import { Acceptor } from "./acceptor.ts";
import { type FrameSocket, type NodeFrame, unpackFields } from "./frame-socket.ts";
import {
  decodeRejection,
  dial,
  type HandshakeContext,
  isFatalRejection,
  type NodeHello,
  nextFrame,
  outdatedError,
  replacedError,
  sendRejection,
} from "./handshake.ts";
import { decodeMessages } from "./message-codec.ts";
import { PeerLink, receiptIntervalMs } from "./peer-link.ts";
import { type SnapshotSource, serveSnapshot } from "./snapshot-transfer.ts";

export interface TransportOptions extends HandshakeContext {
  /** The `host:port` to listen on. */
  readonly listen: string;
  /** The address advertised to peers, if it differs from `listen`. */
  readonly address?: string | undefined;
  /** The configured addresses, by node name. */
  readonly peers?: Readonly<Record<string, string>> | undefined;
  /** Logs unreachable and rejected peers. */
  readonly logger: Logger;
  /** Returns the current membership. */
  readonly members: () => Members;
  /** Returns the log's format version. Nodes that can't read it are rejected. */
  readonly format: () => number;
  /** Called with messages from a peer, in order. */
  readonly onMessages: (messages: readonly Message[]) => void;
  /** Called when messages to the node `id` were dropped. */
  readonly onUnreachable: (id: number) => void;
  /** Called when the process of node `id` has exited. */
  readonly onGone: (id: number) => void;
  /** Called when a peer reports that we're no longer a member, or that our version can't read the log. */
  readonly onFatalRejection: (error: KronError) => void;
  /**
   * Handles an RPC from another node. Errors are sent back to the caller. `signal` aborts when the connection closes.
   */
  readonly onCall: (method: string, params: unknown, signal: AbortSignal) => Promise<unknown>;
  /** Returns the function that takes over an app's connection, or undefined while this node doesn't accept apps. */
  readonly appListener?: () => ((socket: Socket) => void) | undefined;
  readonly snapshots: SnapshotSource;
}

/** Timeout for an RPC to another node. */
const rpcTimeoutMs = 30_000;
/**
 * How long to wait before notifying a removed node. The notice stops it, and it may still have to respond to the
 * removal request.
 */
const removalNoticeMs = 2_000;
const emptyBody = new Uint8Array(0);

/** Manages all of a node's connections. */
export class Transport {
  readonly #options: TransportOptions;
  readonly #links = new Map<number, PeerLink>();
  /**
   * The addresses that peers gave when they connected. These let a lagging node respond to a leader that isn't in its
   * membership yet.
   */
  readonly #reportedAddresses = new Map<number, string>();
  /** The connections that peers send their Raft messages on, with each peer's ID. */
  readonly #incoming = new Map<FrameSocket, number>();
  #acceptor: Acceptor | undefined;

  private constructor(options: TransportOptions) {
    this.#options = options;
  }

  /** Starts listening. See `Acceptor.listen` for errors. */
  static async listen(options: TransportOptions): Promise<Transport> {
    const transport = new Transport(options);
    transport.#acceptor = await Acceptor.listen(options.listen, {
      ...options,
      authorize: (hello, format) => transport.#authorize(hello, format),
      onLink: (link, hello) => transport.#onLink(link, hello),
    });
    return transport;
  }

  /** The address advertised to peers. */
  get address(): string {
    const { address, listen } = this.#options;
    if (address !== undefined) return address;
    const { host } = parseAddress(listen, "a node address");
    return formatAddress({ host, port: this.#acceptor?.port ?? 0 });
  }

  /**
   * Returns a node's address. It may have moved, so we prefer the one it last gave us, then the configured one, then
   * the stored one.
   */
  addressOf(id: number): string | undefined {
    const { members, peers = {} } = this.#options;
    const member = members().nodes.get(id);
    const configured = Object.entries(peers).find(([name]) => name === member?.name)?.[1];
    return this.#reportedAddresses.get(id) ?? configured ?? member?.address;
  }

  /** Whether we have an open connection to the node. */
  isUp(id: number): boolean {
    return this.#links.get(id)?.isUp ?? false;
  }

  /**
   * The newest format that each other member can read. It's 0 for one that's disconnected, since it could come back on
   * a different version.
   */
  readableFormats(): readonly number[] {
    const { members, credentials } = this.#options;
    const others = memberIds(members().confState).filter((id) => id !== credentials.id);
    return others.map((id) => this.#links.get(id)?.format ?? 0);
  }

  /** Sends each message to its recipient, dropping any that can't be sent. */
  send(messages: readonly Message[]): void {
    const byNode = new Map<number, Message[]>();
    for (const message of messages) {
      const list = byNode.get(message.to);
      if (list === undefined) byNode.set(message.to, [message]);
      else list.push(message);
    }

    for (const [id, list] of byNode) this.#getOrCreateLink(id)?.send(list);
  }

  /** Connects to every peer, which also signals that we're up. */
  dialAll(): void {
    const { members, credentials } = this.#options;
    for (const id of memberIds(members().confState)) if (id !== credentials.id) this.#getOrCreateLink(id);
  }

  /**
   * Closes the links to nodes that have left or changed address. The leader stops replicating to a removed node, which
   * may therefore never apply its own removal. We notify it by rejecting its connections, whether they're already open
   * or it dials us later.
   */
  refresh(): void {
    const members = this.#options.members();
    for (const [link, id] of this.#incoming) {
      if (!isRemoved(members, id)) continue;
      this.#incoming.delete(link);
      this.#options.clock.wakeAfter(removalNoticeMs, () => sendRejection(link, removedError(id)), false);
    }

    for (const id of this.#reportedAddresses.keys()) if (isRemoved(members, id)) this.#reportedAddresses.delete(id);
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

  #getOrCreateLink(to: number): PeerLink | undefined {
    const existing = this.#links.get(to);
    if (existing !== undefined) return existing;

    const address = this.addressOf(to);
    if (address === undefined) return undefined;

    const { onUnreachable, onGone, onFatalRejection, members } = this.#options;
    const link = new PeerLink({
      ...this.#options,
      to,
      address,
      ownAddress: this.address,
      incarnation: () => members().nodes.get(to)?.incarnation,
      onUnreachable: () => onUnreachable(to),
      onGone: () => onGone(to),
      onRejected: onFatalRejection,
    });
    this.#links.set(to, link);
    return link;
  }

  /** Returns the error to reject an authenticated node with, or undefined to accept it. */
  #authorize({ purpose, cluster, from, incarnation, to }: NodeHello, peerFormat: number): KronError | undefined {
    const { credentials, members, format } = this.#options;
    const outdated = peerFormat < format() ? outdatedError(format()) : undefined;
    if (purpose === "call" && from === 0) return outdated;

    if (cluster !== credentials.cluster)
      return new KronError("KRON_UNAUTHORIZED", "This node belongs to a different cluster");
    if (purpose === "app") {
      const isAccepted = this.#options.appListener?.() !== undefined;
      return isAccepted ? outdated : new KronError("KRON_NOT_LEADER", "This node isn't the leader");
    }

    // This comes first, because a node that's been gone for a while may expect another node at this address.
    if (isRemoved(members(), from)) return removedError(from);
    if (to !== 0 && to !== credentials.id) {
      return new KronError("KRON_UNAUTHORIZED", `This is node ${credentials.id}, not ${to}`);
    }

    const member = members().nodes.get(from);
    if (member === undefined || member.incarnation === incarnation) return outdated;
    return replacedError(from, "has a different data directory than the one it joined with");
  }

  #onLink(link: FrameSocket, { purpose, from, address }: NodeHello): void {
    const { credentials, onMessages, snapshots, onFatalRejection, onCall, appListener } = this.#options;
    if (purpose === "fetch") serveSnapshot(link, snapshots);
    else if (purpose === "call") link.onFrame((frame) => void serveCall(link, frame, onCall));
    else if (purpose === "app") {
      const admit = appListener?.();
      if (admit === undefined) link.destroy();
      else admit(link.release());
    } else {
      this.#reportedAddresses.set(from, address);
      this.#incoming.set(link, from);
      link.socket.once("close", () => this.#incoming.delete(link));
      this.refresh();
      this.#links.get(from)?.dialNow();

      const acknowledge = createReceiptSender(link, this.#options.clock);
      link.onFrame((frame) => {
        const { kind, body } = frame;
        // The dialing node expected to find a different incarnation or a newer version here.
        if (kind === FRAME_KIND.nodeRejection) {
          const error = decodeRejection(frame);
          if (isFatalRejection(error)) onFatalRejection(error);
          return;
        }

        if (kind !== FRAME_KIND.raft)
          throw new KronError("KRON_FRAME_INVALID", `Expected a Raft frame, got frame kind ${kind}`);
        acknowledge();
        onMessages(decodeMessages(body, from, credentials.id));
      });
    }
  }
}

/** Responds to the RPC in `frame` with the result of `onCall`, or with its error. */
export async function serveCall(
  link: FrameSocket,
  frame: NodeFrame,
  onCall: TransportOptions["onCall"],
): Promise<void> {
  try {
    const [method, params] = unpackFields(frame);
    if (frame.kind !== FRAME_KIND.nodeCall || typeof method !== "string") {
      throw new KronError("KRON_FRAME_INVALID", "Expected an RPC request frame");
    }

    const disconnect = new AbortController();
    link.socket.once("close", () => disconnect.abort());
    link.send(FRAME_KIND.nodeResponse, packCopy([await onCall(method, params, disconnect.signal)], true));
  } catch (error) {
    sendRejection(link, error instanceof KronError ? error : new KronError("KRON_INTERNAL", "The request failed"));
  }
}

/**
 * Whether the node has left the cluster. An ID above `lastId` belongs to a node whose addition we haven't applied yet.
 */
function isRemoved({ confState, lastId }: Members, id: number): boolean {
  return id <= lastId && !memberIds(confState).includes(id);
}

function removedError(id: number): KronError {
  return replacedError(id, "has been removed from the cluster");
}

/**
 * Returns a function to call for each incoming frame. It sends the dialing node a receipt at most once per
 * `receiptIntervalMs`.
 */
function createReceiptSender(link: FrameSocket, clock: Clock): () => void {
  let nextMs = 0;
  return () => {
    const nowMs = clock.monotonicMs();
    if (nowMs < nextMs) return;
    nextMs = nowMs + receiptIntervalMs;
    link.send(FRAME_KIND.nodeReceipt, emptyBody);
  };
}

/**
 * Sends one RPC to the node at `address`. Rejects with that node's error, `KRON_REQUEST_TIMEOUT`, `KRON_DISCONNECTED`, or an
 * error from `dial`.
 */
export async function callNode(
  address: string,
  context: HandshakeContext,
  method: string,
  params: unknown,
  connect = dial,
): Promise<unknown> {
  const { cluster, id: from, incarnation } = context.credentials;
  const hello = { purpose: "call", cluster, from, incarnation, to: 0, address: "" } as const;
  const { link } = await connect(address, context, hello);

  try {
    link.send(FRAME_KIND.nodeCall, packCopy([method, params], true));
    return unpackFields(await nextFrame(link, context.clock, FRAME_KIND.nodeResponse, rpcTimeoutMs))[0];
  } finally {
    link.destroy();
  }
}
