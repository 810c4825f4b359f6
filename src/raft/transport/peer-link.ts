/**
 * The outgoing connection to one peer. It carries Raft messages in one direction, and reconnects whenever it's lost.
 * Messages that can't be sent are dropped and reported, since Raft retries the ones that matter.
 */

import { doubledMs } from "../../core/model/items/retry.ts";
import { FRAME_KIND } from "../../journal/format/frame.ts";
import type { CancelWait, Logger } from "../../ports.ts";
import { isKronError, KronError } from "../../primitives/errors.ts";
import { inMicrotask } from "../../primitives/microtask.ts";
import type { Message } from "../core/message.ts";
import { type FrameSocket, maxAuthenticatedBodyBytes } from "./frame-socket.ts";
import {
  decodeRejection,
  dial,
  type HandshakeContext,
  isFatalRejection,
  outdatedError,
  replacedError,
  sendRejection,
} from "./handshake.ts";
import { encodedBytes, encodeMessage } from "./message-codec.ts";

/** Messages are dropped once this many bytes are queued, because the peer is too slow or is gone. */
const maxQueuedBytes = 32 * 1024 * 1024;
/**
 * We reconnect after this long without a receipt. After a network failure, TCP backs off exponentially (RFC 6298, 5.5),
 * which could leave nodes without a leader for minutes after they can reach each other again.
 *
 * Messages on the peer's own outgoing connection don't count as receipts. The two connections can take different paths,
 * and a firewall may drop just one of them.
 */
const receiptTimeoutMs = 5_000;
/** The receiving node sends a receipt for a message if its previous receipt is at least this old. */
export const receiptIntervalMs = 1_000;
/**
 * Grace period after the first dial, during which a peer may still be starting up or downloading a snapshot after
 * joining.
 */
const startupGraceMs = 10_000;
const minReconnectDelayMs = 50;
const maxReconnectDelayMs = 2_000;

interface PeerLinkContext extends HandshakeContext {
  readonly logger: Logger;
  readonly to: number;
  readonly address: string;
  /** Returns the peer's expected incarnation, if it's known. */
  readonly incarnation: () => string | undefined;
  /** Returns the log's format version. */
  readonly format: () => number;
  readonly ownAddress: string;
  readonly onUnreachable: () => void;
  /** Called when nothing is listening at the address, which means the peer's process has exited. */
  readonly onGone: () => void;
  /** Called when the peer permanently rejects this node. */
  readonly onRejected: (error: KronError) => void;
}

/** An automatically reconnecting link to one peer. */
export class PeerLink {
  readonly address: string;
  readonly #context: PeerLinkContext;
  #link: FrameSocket | undefined;
  #cancelRetry: CancelWait | undefined;
  #failures = 0;
  #isClosed = false;
  #isUnreachableReported = false;
  /** When the first and last unacknowledged messages were sent. */
  #unacknowledged: { readonly sinceMs: number; readonly lastMs: number } | undefined;
  #receiptAtMs = Number.NEGATIVE_INFINITY;
  /** The connection errors logged since we were last connected. */
  readonly #loggedErrors = new Set<string>();
  /** Until this time, we don't log that the peer is unreachable. Cleared on the first successful connection. */
  #graceUntilMs: number;
  #format = 0;

  constructor(context: PeerLinkContext) {
    this.#context = context;
    this.address = context.address;
    this.#graceUntilMs = context.clock.monotonicMs() + startupGraceMs;
    void this.#connect();
  }

  /** Whether the link is currently connected. */
  get isUp(): boolean {
    return this.#link !== undefined;
  }

  /** The newest format the peer can read, or 0 while disconnected. */
  get format(): number {
    return this.isUp ? this.#format : 0;
  }

  /** Sends the messages as one frame if they fit, or drops them if the link is down or congested. */
  send(messages: readonly Message[]): void {
    const link = this.#link;
    if (link === undefined || link.queuedBytes > maxQueuedBytes) {
      this.#reportUnreachable();
      return;
    }

    this.#isUnreachableReported = false;
    let bytes = 0;
    for (const message of messages) bytes += encodedBytes(message);
    if (bytes > maxAuthenticatedBodyBytes && messages.length > 1) {
      for (const message of messages) this.send([message]);
      return;
    }

    const body = Buffer.allocUnsafe(bytes);
    let at = 0;
    for (const message of messages) at = encodeMessage(message, body, at);
    link.send(FRAME_KIND.raft, body);

    if (this.#isUnresponsive()) link.destroy(new KronError("KRON_REQUEST_TIMEOUT", "The node isn't responding"));
  }

  /** Skips the reconnect backoff. Call this when the peer has just connected to us. */
  dialNow(): void {
    if (this.#cancelRetry === undefined) return;
    this.#cancelRetry();
    this.#retry();
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelRetry?.();
    this.#link?.destroy();
    this.#link = undefined;
  }

  #isUnresponsive(): boolean {
    const nowMs = this.#context.clock.monotonicMs();
    if (nowMs < this.#receiptAtMs + receiptIntervalMs) return false;

    const { sinceMs, lastMs } = this.#unacknowledged ?? { sinceMs: nowMs, lastMs: nowMs };
    // After a gap in sending, restart the timer. We may have been suspended, with receipts still unread.
    const fromMs = nowMs - lastMs > receiptTimeoutMs ? nowMs : sinceMs;
    this.#unacknowledged = { sinceMs: fromMs, lastMs: nowMs };
    return nowMs - fromMs > receiptTimeoutMs;
  }

  #recordReceipt(): void {
    this.#unacknowledged = undefined;
    this.#receiptAtMs = this.#context.clock.monotonicMs();
  }

  /** Reports once per outage, and asynchronously so that `send` never calls back into its caller. */
  #reportUnreachable(): void {
    if (this.#isUnreachableReported) return;
    this.#isUnreachableReported = true;
    inMicrotask(() => this.#context.onUnreachable());
  }

  async #connect(): Promise<void> {
    const { to, address, credentials, ownAddress } = this.#context;
    try {
      const { cluster, id: from, incarnation } = credentials;
      const hello = { purpose: "raft", cluster, from, incarnation, to, address: ownAddress } as const;
      const { link, incarnation: peerIncarnation, format } = await dial(address, this.#context, hello);

      const expectedIncarnation = this.#context.incarnation();
      if (expectedIncarnation !== undefined && peerIncarnation !== expectedIncarnation) {
        const error = replacedError(to, "has a different data directory than the one it joined with");
        sendRejection(link, error);
        throw error;
      }
      if (format < this.#context.format()) {
        sendRejection(link, outdatedError(this.#context.format()));
        throw new KronError("KRON_CONFLICT", "The node's version of Kron is too old to read the cluster's log");
      }

      if (this.#isClosed) {
        link.destroy();
        return;
      }

      this.#failures = 0;
      this.#graceUntilMs = 0;
      this.#unacknowledged = undefined;
      this.#link = link;
      this.#format = format;

      if (this.#loggedErrors.size > 0) this.#context.logger.info({ node: to, address }, "Reconnected to another node");
      this.#loggedErrors.clear();

      link.onFrame((frame) => {
        if (frame.kind === FRAME_KIND.nodeReceipt) this.#recordReceipt();
        else link.destroy(frame.kind === FRAME_KIND.nodeRejection ? decodeRejection(frame) : undefined);
      });
      link.onClose((error) => this.#onLost(error));
      if (link.isClosed) this.#onLost(undefined);
    } catch (error) {
      this.#onLost(error as Error);
    }
  }

  #onLost(error: Error | undefined): void {
    this.#link = undefined;
    if (this.#isClosed) return;

    this.#log(error);
    if (error instanceof KronError && (error.cause as NodeJS.ErrnoException)?.code === "ECONNREFUSED")
      this.#context.onGone();
    const isRejected = error instanceof KronError && isFatalRejection(error);
    if (isRejected && error.details?.id !== this.#context.to) this.#context.onRejected(error);

    const delayMs = doubledMs(minReconnectDelayMs, this.#failures, maxReconnectDelayMs);
    this.#failures += 1;
    this.#cancelRetry = this.#context.clock.wakeAfter(delayMs, () => this.#retry(), false);
  }

  #retry(): void {
    this.#cancelRetry = undefined;
    void this.#connect();
  }

  /** Logs each distinct error once per outage. */
  #log(error: Error | undefined): void {
    if (error === undefined || this.#loggedErrors.has(error.message)) return;
    const { to, address, logger, clock } = this.#context;
    if (isKronError(error, "KRON_UNREACHABLE") && clock.monotonicMs() < this.#graceUntilMs) return;

    this.#loggedErrors.add(error.message);
    logger.warn({ node: to, address, reason: error.message }, "Cannot reach another node");
  }
}
