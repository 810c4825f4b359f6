/**
 * The base class for client and server sessions. It has no socket or clock: bytes go in through `feed` and come out
 * through `takeOutput`, and time comes from a function. That lets tests run any exchange, valid or not, without
 * waiting. The subclasses handle the frames.
 */

import { FRAME_KIND } from "../journal/format/frame.ts";
import type { Link } from "../ports.ts";
import { isKronError, KronError } from "../primitives/errors.ts";
import { inMicrotask } from "../primitives/microtask.ts";
import { FrameReader, FrameWriter, type IncomingFrame } from "./frames.ts";
import { CHANNEL, errorBody, type IpcLimits, kindName, protocolError, toKronError } from "./protocol.ts";

export type ErrorReporter = (error: unknown, message: string) => void;

/** Called when a session ends, with `undefined` if this side closed it without an error. */
export type EndListener = (error: KronError | undefined) => void;

/** Options common to both kinds of session. */
export interface SessionOptions {
  readonly limits: IpcLimits;
  /** Monotonic milliseconds. */
  readonly now: () => number;
  readonly report: ErrorReporter;
}

/** One end of a connection. */
export abstract class Session {
  protected readonly limits: IpcLimits;
  protected readonly now: () => number;
  readonly report: ErrorReporter;
  readonly #reader: FrameReader;
  protected readonly writer = new FrameWriter();
  #frameDueMs = Number.POSITIVE_INFINITY;
  #isEnded = false;
  #endError: KronError | undefined;
  #wake: () => void = () => undefined;
  readonly #endListeners: EndListener[] = [];

  constructor({ limits, now, report }: SessionOptions) {
    this.limits = limits;
    this.now = now;
    this.report = report;
    this.#reader = new FrameReader((kind) => this.bodyCap(kind));
  }

  /** Set by the connection. Called when there's new output or the session has ended. */
  set onWake(wake: () => void) {
    this.#wake = wake;
  }

  /** Whether the session has ended. Any remaining output should be sent before closing the connection. */
  get isEnded(): boolean {
    return this.#isEnded;
  }

  /** The error that ended the session. Undefined while it's open, or if this side closed it without one. */
  get endError(): KronError | undefined {
    return this.#endError;
  }

  /** Bytes not yet written to the socket. */
  get queuedBytes(): number {
    return this.writer.queuedBytes;
  }

  /** Bytes received that don't form a complete frame yet. */
  get unreadBytes(): number {
    return this.#reader.unreadBytes;
  }

  /** When `tick` must next be called, on the `now` clock. Infinity means never. */
  get wakeAtMs(): number {
    return this.#isEnded ? Number.POSITIVE_INFINITY : Math.min(this.#frameDueMs, this.deadlineMs());
  }

  /** Whether more bytes should be read from the socket. */
  get wantsInput(): boolean {
    return true;
  }

  /** Processes bytes from the socket. Never throws. `bytes` must not be modified afterward. */
  feed(bytes: Uint8Array): void {
    if (this.#isEnded) return;
    this.#reader.push(bytes);
    this.#read();
  }

  /** Processes input that was buffered while `wantsInput` was false. */
  resume(): void {
    if (!this.#isEnded && this.#reader.unreadBytes > 0) this.#read();
  }

  /** Returns the bytes to send. Call `sent` before calling this again. */
  takeOutput(): Uint8Array | undefined {
    return this.writer.take();
  }

  /** Call once the output has been written to the socket. */
  sent(): void {
    this.writer.release();
    if (!this.#isEnded) this.drained();
  }

  /** Checks the deadlines. */
  tick(): void {
    if (this.#isEnded) return;

    const now = this.now();
    if (now >= this.#frameDueMs) {
      this.close(
        protocolError(`Timed out after ${this.limits.frameTimeoutMs} ms waiting for the rest of a frame`, {
          fault: "slow",
        }),
      );
    } else if (now >= this.deadlineMs()) this.expire(now);
  }

  /** Call when the peer has closed its side of the connection, or the connection has failed. */
  lost(cause?: Error): void {
    if (this.#isEnded) return;
    const where = this.#reader.unreadBytes > 0 ? " in the middle of a frame" : "";
    this.end(new KronError("KRON_DISCONNECTED", `The connection was lost${where}`, { cause }), { notifyPeer: false });
  }

  /** Ends the session, sending `error` to the peer if given. */
  close(error?: KronError): void {
    this.end(error, { notifyPeer: true });
  }

  /** Calls `listener` once, when the session has ended. */
  onClose(listener: EndListener): void {
    if (this.#isEnded) inMicrotask(() => listener(this.#endError));
    else this.#endListeners.push(listener);
  }

  protected end(error: KronError | undefined, { notifyPeer }: { readonly notifyPeer: boolean }): void {
    if (this.#isEnded) return;

    this.#isEnded = true;
    this.#endError = error;
    this.#reader.discard();

    this.onEnded(error);
    for (const listener of this.#endListeners.splice(0)) {
      try {
        listener(error);
      } catch (thrown) {
        this.report(thrown, "A connection's close listener threw an error");
      }
    }

    if (notifyPeer && error !== undefined) {
      this.writer.frame(FRAME_KIND.error, 0, CHANNEL.call, errorBody(error), this.limits.maxRequestBytes);
    }
    this.#wake();
  }

  /** Call after adding output. Enforces the unsent bytes limit and notifies the connection. */
  protected wake(): void {
    if (this.writer.queuedBytes > this.limits.maxQueuedBytes && !this.#isEnded) {
      const message = `Too much unsent output (limit: ${this.limits.maxQueuedBytes} bytes)`;
      this.writer.discard();
      this.close(
        new KronError("KRON_IPC_OVERLOADED", message, { hint: "Read responses faster, or request less data" }),
      );
    }
    this.#wake();
  }

  /** Returns the current body size limit for a frame kind, or undefined if that kind isn't allowed. */
  protected abstract bodyCap(kind: number): number | undefined;
  /** Handles a frame. Throwing ends the session. */
  protected abstract handle(frame: IncomingFrame): void;
  /** The time of the next deadline. */
  protected abstract deadlineMs(): number;
  /** Called when `deadlineMs()` has passed. */
  protected abstract expire(now: number): void;
  /** Called when the output queue has shrunk. */
  protected abstract drained(): void;
  /** Called when the session ends. Must notify all waiting callers. */
  protected abstract onEnded(error: KronError | undefined): void;

  #read(): void {
    let hasRead = false;
    try {
      while (!this.#isEnded && this.wantsInput) {
        const frame = this.#reader.next();
        if (frame === undefined) break;
        hasRead = true;
        this.handle(frame);
      }
    } catch (thrown) {
      const error = toKronError(thrown);
      if (!isKronError(thrown)) this.report(thrown, "Failed to handle a frame");
      this.close(error);
    }

    if (this.#isEnded || this.#reader.unreadBytes === 0 || !this.wantsInput) {
      this.#frameDueMs = Number.POSITIVE_INFINITY;
    } else if (hasRead || this.#frameDueMs === Number.POSITIVE_INFINITY) {
      this.#frameDueMs = this.now() + this.limits.frameTimeoutMs;
    }
  }
}

/** Creates the error for an out-of-order frame. */
export function unexpectedFrameError(frame: IncomingFrame): KronError {
  return protocolError(`Unexpected frame for request ${frame.seq}: ${kindName(frame.kind)}`, { fault: "order" });
}

export interface LinkCarrier {
  readonly queuedBytes: number;
  readonly report: ErrorReporter;
  sendMessage(seq: number, message: readonly unknown[]): void;
  /** Tells the peer that the link has closed, and removes it. */
  closeLink(seq: number, error: KronError | undefined): void;
}

type Messages = readonly (readonly unknown[])[];

/**
 * Either side of a `Link`. Outgoing messages are batched in the session's output, and incoming ones arrive through
 * `receive`.
 */
export class SessionLink implements Link {
  readonly #carrier: LinkCarrier;
  readonly #seq: number;
  readonly #maxBufferedBytes: number;
  #buffered: Messages[] = [];
  #bufferedBytes = 0;
  #listener: ((messages: Messages) => void) | undefined;
  #isClosed = false;
  #closeError: KronError | undefined;
  readonly #closeListeners: ((error: KronError | undefined) => void)[] = [];

  constructor(carrier: LinkCarrier, seq: number, maxBufferedBytes: number) {
    this.#carrier = carrier;
    this.#seq = seq;
    this.#maxBufferedBytes = maxBufferedBytes;
  }

  get queuedBytes(): number {
    return this.#carrier.queuedBytes;
  }

  send(message: readonly unknown[]): void {
    if (!this.#isClosed) this.#carrier.sendMessage(this.#seq, message);
  }

  onMessages(listener: (messages: Messages) => void): void {
    this.#listener = listener;
    const buffered = this.#buffered;
    this.#buffered = [];
    this.#bufferedBytes = 0;
    for (const messages of buffered) this.#deliver(messages);
  }

  onClose(listener: (error: KronError | undefined) => void): void {
    if (this.#isClosed) inMicrotask(() => listener(this.#closeError));
    else this.#closeListeners.push(listener);
  }

  close(): void {
    this.fail(undefined);
  }

  /** Closes the link and sends the reason to the peer. */
  fail(error: KronError | undefined): void {
    if (this.#isClosed) return;
    this.#carrier.closeLink(this.#seq, error);
    this.closed(error);
  }

  /** Receives the messages from a frame body of `bodyBytes` bytes. */
  receive(messages: Messages, bodyBytes: number): void {
    if (this.#isClosed) return;
    if (this.#listener !== undefined) {
      this.#deliver(messages);
      return;
    }

    // Small messages take more memory than their encoded size, so add a fixed overhead for each.
    this.#bufferedBytes += bodyBytes + messages.length * 64;
    if (this.#bufferedBytes > this.#maxBufferedBytes) {
      this.fail(
        new KronError(
          "KRON_IPC_OVERLOADED",
          `The link buffered more than ${this.#maxBufferedBytes} bytes before it had a listener`,
        ),
      );
    } else this.#buffered.push(messages);
  }

  /** Call when the link has closed and the peer already knows. */
  closed(error: KronError | undefined): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#closeError = error;
    for (const listener of this.#closeListeners.splice(0)) this.#guard(() => listener(error));
  }

  #deliver(messages: Messages): void {
    try {
      this.#listener?.(messages);
    } catch (thrown) {
      if (!isKronError(thrown)) this.#carrier.report(thrown, "A link's message listener threw an error");
      this.fail(toKronError(thrown));
    }
  }

  #guard(call: () => void): void {
    try {
      call();
    } catch (thrown) {
      this.#carrier.report(thrown, "A link's close listener threw an error");
    }
  }
}
