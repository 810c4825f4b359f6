/**
 * The connection to one other node. It is dialled again whenever it is lost, and carries messages in one direction.
 * Messages that cannot be sent are dropped and reported, as Raft repeats the important ones.
 */

import { doubledMs } from "../../core/model/retry.ts";
import { FRAME_KIND } from "../../journal/format/frame.ts";
import type { CancelWait, Logger } from "../../ports.ts";
import { isKronError, KronError } from "../../primitives/errors.ts";
import type { Message } from "../core/message.ts";
import type { FrameSocket } from "./frame-socket.ts";
import { dial, type HandshakeContext, isFinal, outdatedError, refusalOf, refuse, replacedError } from "./handshake.ts";
import { encodedBytes, encodeMessage } from "./message-codec.ts";

/** With more unsent bytes than this, messages are dropped: the other node is too slow, or has disconnected. */
const queuedBytesMax = 32 * 1024 * 1024;
/**
 * After this time without a receipt, messages are sent over a new connection. After a network failure, TCP retries less
 * and less often, and could leave nodes that can reach each other without a leader for minutes (RFC 6298, 5.5).
 * Messages on the other node's own connection are no receipt: the two connections may take different paths, through
 * firewalls that drop one of them.
 */
const silentMsMax = 5_000;
/** The dialled node confirms a message if the last receipt is at least this old. */
export const receiptMs = 1_000;
/** Time after the first dial in which a node may still be starting, or fetching the state after it has joined. */
const arrivalMs = 10_000;
const pauseMsMin = 50;
const pauseMsMax = 2_000;

interface PeerLinkContext extends HandshakeContext {
  readonly logger: Logger;
  readonly to: number;
  readonly address: string;
  /** The known incarnation of the other node; undefined while it is unknown. */
  readonly incarnation: () => string | undefined;
  /** The format of the log. */
  readonly format: () => number;
  readonly ownAddress: string;
  readonly onUnreachable: () => void;
  /** Called when nothing listens there any more: the process of the other node has ended. */
  readonly onGone: () => void;
  /** Called when the other node refuses this one, with the reason. */
  readonly onRefused: (error: KronError) => void;
}

/** A connection that is always dialled again. */
export class PeerLink {
  readonly address: string;
  readonly #context: PeerLinkContext;
  #link: FrameSocket | undefined;
  #cancelRetry: CancelWait | undefined;
  #failures = 0;
  #isClosed = false;
  #isReported = false;
  /** When the first and the last unconfirmed messages were sent. */
  #unanswered: { readonly sinceMs: number; readonly lastMs: number } | undefined;
  #receiptAtMs = Number.NEGATIVE_INFINITY;
  /** The connection errors that were logged. */
  readonly #logged = new Set<string>();
  /** Until then, a node that does not listen is not logged. Once it was reached, it is. */
  #expectedUntilMs: number;
  #format = 0;

  constructor(context: PeerLinkContext) {
    this.#context = context;
    this.address = context.address;
    this.#expectedUntilMs = context.clock.monotonicMs() + arrivalMs;
    void this.#connect();
  }

  /** Whether messages can be sent at once. */
  get isUp(): boolean {
    return this.#link !== undefined;
  }

  /** The latest format that the other node reads; 0 without a connection. */
  get format(): number {
    return this.isUp ? this.#format : 0;
  }

  /** Sends messages as one frame, or drops them. */
  send(messages: readonly Message[]): void {
    const link = this.#link;
    if (link === undefined || link.queuedBytes > queuedBytesMax) {
      this.#tellUnreachable();
      return;
    }
    this.#isReported = false;
    let bytes = 0;
    for (const message of messages) bytes += encodedBytes(message);
    const body = Buffer.allocUnsafe(bytes);
    let at = 0;
    for (const message of messages) at = encodeMessage(message, body, at);
    link.send(FRAME_KIND.raft, body);
    if (this.#isSilent()) link.destroy(new KronError("KRON_DEADLINE", "It does not answer"));
  }

  /** Dials at once, as the other node has just connected. */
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

  #isSilent(): boolean {
    const nowMs = this.#context.clock.monotonicMs();
    if (nowMs < this.#receiptAtMs + receiptMs) return false;
    const { sinceMs, lastMs } = this.#unanswered ?? { sinceMs: nowMs, lastMs: nowMs };
    // This process may have been frozen and have unread messages, so the time starts again after a pause.
    const fromMs = nowMs - lastMs > silentMsMax ? nowMs : sinceMs;
    this.#unanswered = { sinceMs: fromMs, lastMs: nowMs };
    return nowMs - fromMs > silentMsMax;
  }

  #noteReceipt(): void {
    this.#unanswered = undefined;
    this.#receiptAtMs = this.#context.clock.monotonicMs();
  }

  /** Reports once per loss of the connection, and not during `send`. */
  #tellUnreachable(): void {
    if (this.#isReported) return;
    this.#isReported = true;
    queueMicrotask(() => this.#context.onUnreachable());
  }

  async #connect(): Promise<void> {
    const { to, address, credentials, ownAddress } = this.#context;
    try {
      const { cluster, id: from, incarnation } = credentials;
      const hello = { purpose: "raft", cluster, from, incarnation, to, address: ownAddress } as const;
      const { link, incarnation: found, format } = await dial(address, this.#context, hello);
      const known = this.#context.incarnation();
      if (known !== undefined && found !== known) {
        const error = replacedError(to, "is on another disk than before");
        refuse(link, error);
        throw error;
      }
      if (format < this.#context.format()) {
        refuse(link, outdatedError(this.#context.format()));
        throw new KronError("KRON_CONFLICT", "Its version of Kron is too old for the format of the log");
      }
      if (this.#isClosed) {
        link.destroy();
        return;
      }
      this.#failures = 0;
      this.#expectedUntilMs = 0;
      this.#unanswered = undefined;
      this.#link = link;
      this.#format = format;
      if (this.#logged.size > 0) this.#context.logger.info({ node: to, address }, "Another node is reached again");
      this.#logged.clear();
      link.onFrame((frame) => {
        if (frame.kind === FRAME_KIND.nodeReceipt) this.#noteReceipt();
        else link.destroy(frame.kind === FRAME_KIND.nodeRefusal ? refusalOf(frame) : undefined);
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
    const isRefused = error instanceof KronError && isFinal(error);
    if (isRefused && error.details?.id !== this.#context.to) this.#context.onRefused(error);
    const pauseMs = doubledMs(pauseMsMin, this.#failures, pauseMsMax);
    this.#failures += 1;
    this.#cancelRetry = this.#context.clock.wakeAfter(pauseMs, () => this.#retry(), false);
  }

  #retry(): void {
    this.#cancelRetry = undefined;
    void this.#connect();
  }

  /** Logs each reason once, until the node is reached. */
  #log(error: Error | undefined): void {
    if (error === undefined || this.#logged.has(error.message)) return;
    const { to, address, logger, clock } = this.#context;
    if (isKronError(error, "KRON_UNREACHABLE") && clock.monotonicMs() < this.#expectedUntilMs) return;
    this.#logged.add(error.message);
    logger.warn({ node: to, address, reason: error.message }, "Another node cannot be reached");
  }
}
