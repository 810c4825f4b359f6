/**
 * The common part of client and server sessions, without a socket or a clock. Bytes go in through `feed` and come out
 * through `takeOutput`; the time comes from a function. The two subclasses handle the frames. So tests can run every
 * exchange, valid or not, without waiting.
 */

import { FRAME_KIND } from "../journal/format/frame.ts";
import type { Link } from "../ports.ts";
import { isKronError, KronError } from "../primitives/errors.ts";
import { FrameReader, FrameWriter, type IncomingFrame } from "./frames.ts";
import { errorBody, type IpcLimits, kindName, protocolError, toKronError } from "./protocol.ts";

/** Receives errors for the log that belong to no request. */
export type Report = (error: unknown, what: string) => void;

/** Called when a session has ended; with `undefined` after a normal end. */
export type EndListener = (error: KronError | undefined) => void;

/** What every session needs. */
export interface SessionOptions {
  readonly limits: IpcLimits;
  /** Monotonic milliseconds. */
  readonly now: () => number;
  readonly report: Report;
}

/** One end of a connection. */
export abstract class Session {
  protected readonly limits: IpcLimits;
  protected readonly now: () => number;
  readonly report: Report;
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

  /** Set by the connection. Called when there is output, or the session has ended. */
  set onWake(wake: () => void) {
    this.#wake = wake;
  }

  /** Whether the session has ended. The remaining output should be sent before the connection closes. */
  get isEnded(): boolean {
    return this.#isEnded;
  }

  /** The error that ended it; undefined while it is open, or after a normal end. */
  get endError(): KronError | undefined {
    return this.#endError;
  }

  /** Bytes of output that the socket has not taken. */
  get queuedBytes(): number {
    return this.writer.queuedBytes;
  }

  /** Bytes that have arrived and do not form a whole frame yet. */
  get unreadBytes(): number {
    return this.#reader.unreadBytes;
  }

  /** The time by `now` at which `tick` must be called; infinite for never. */
  get wakeAtMs(): number {
    return this.#isEnded ? Number.POSITIVE_INFINITY : Math.min(this.#frameDueMs, this.deadlineMs());
  }

  /** Whether more bytes should be read from the socket. */
  get wantsInput(): boolean {
    return true;
  }

  /** Takes bytes from the socket; never throws. `bytes` must not change afterwards. */
  feed(bytes: Uint8Array): void {
    if (this.#isEnded) return;
    this.#reader.push(bytes);
    this.#read();
  }

  /** Processes input that arrived while no input was wanted. */
  resume(): void {
    if (!this.#isEnded && this.#reader.unreadBytes > 0) this.#read();
  }

  /** The bytes to send. Call `sent` before the next call. */
  takeOutput(): Uint8Array | undefined {
    return this.writer.take();
  }

  /** The socket has taken the output. */
  sent(): void {
    this.writer.release();
    if (!this.#isEnded) this.drained();
  }

  /** Checks the deadlines. */
  tick(): void {
    if (this.#isEnded) return;
    const now = this.now();
    if (now >= this.#frameDueMs) {
      this.close(protocolError(`Expected a whole frame within ${this.limits.frameMs} ms`, { fault: "slow" }));
    } else if (now >= this.deadlineMs()) this.expire(now);
  }

  /** The other side has closed its half of the connection, or the connection has failed. */
  lost(cause?: Error): void {
    if (this.#isEnded) return;
    const where = this.#reader.unreadBytes > 0 ? " in the middle of a frame" : "";
    this.end(new KronError("KRON_DISCONNECTED", `The connection was lost${where}`, { cause }), false);
  }

  /** Ends the session normally, or because of `error`, which the other side is sent. */
  close(error?: KronError): void {
    this.end(error, true);
  }

  /** Calls `listener` once, when the session has ended. */
  onClose(listener: EndListener): void {
    if (this.#isEnded) queueMicrotask(() => listener(this.#endError));
    else this.#endListeners.push(listener);
  }

  protected end(error: KronError | undefined, tellsPeer: boolean): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#endError = error;
    this.#reader.discard();
    this.onEnded(error);
    for (const listener of this.#endListeners.splice(0)) {
      try {
        listener(error);
      } catch (thrown) {
        this.report(thrown, "A listener of a connection's end failed");
      }
    }
    if (tellsPeer && error !== undefined) {
      this.writer.frame(FRAME_KIND.error, 0, 0, errorBody(error), this.limits.requestBytesMax);
    }
    this.#wake();
  }

  /** There is new output: notifies the connection, and checks the limit of unsent bytes. */
  protected wake(): void {
    if (this.writer.queuedBytes > this.limits.queuedBytesMax && !this.#isEnded) {
      const message = `Expected at most ${this.limits.queuedBytesMax} bytes to wait for the other side`;
      this.writer.discard();
      this.close(new KronError("KRON_IPC_OVERLOADED", message, { hint: "Read what was asked for, or ask for less" }));
    }
    this.#wake();
  }

  /** The size limit for the body of this kind of frame now; undefined when the kind is not allowed. */
  protected abstract bodyCap(kind: number): number | undefined;
  /** Handles a frame. An error ends the session. */
  protected abstract handle(frame: IncomingFrame): void;
  /** The time of the next deadline. */
  protected abstract deadlineMs(): number;
  /** `deadlineMs()` has passed. */
  protected abstract expire(now: number): void;
  /** The output queue is empty, or shorter than before. */
  protected abstract drained(): void;
  /** The session has ended: all waiting callers must be notified. */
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
      if (!isKronError(thrown)) this.report(thrown, "A frame could not be handled");
      this.close(error);
    }
    if (this.#isEnded || this.#reader.unreadBytes === 0 || !this.wantsInput) {
      this.#frameDueMs = Number.POSITIVE_INFINITY;
    } else if (hasRead || this.#frameDueMs === Number.POSITIVE_INFINITY) {
      this.#frameDueMs = this.now() + this.limits.frameMs;
    }
  }
}

/** The error for a frame that arrived at the wrong time. */
export function unexpected(frame: IncomingFrame): KronError {
  return protocolError(`Did not expect ${kindName(frame.kind)} for request ${frame.seq} here`, { fault: "order" });
}

// One side of a link; client and server use the same code. Sent messages are collected in the session's output,
// received ones arrive by `receive`.

/** What `SessionLink` needs from its session. */
export interface LinkCarrier {
  readonly queuedBytes: number;
  readonly report: Report;
  sendMessage(seq: number, message: readonly unknown[]): void;
  /** Informs the other side that the link has ended, and removes it. */
  closeLink(seq: number, error: KronError | undefined): void;
}

type Messages = readonly (readonly unknown[])[];

/** A `Link` over a session. */
export class SessionLink implements Link {
  readonly #carrier: LinkCarrier;
  readonly #seq: number;
  readonly #keptBytesMax: number;
  #kept: Messages[] = [];
  #keptBytes = 0;
  #listener: ((messages: Messages) => void) | undefined;
  #isClosed = false;
  #closeError: KronError | undefined;
  readonly #closeListeners: ((error: KronError | undefined) => void)[] = [];

  constructor(carrier: LinkCarrier, seq: number, keptBytesMax: number) {
    this.#carrier = carrier;
    this.#seq = seq;
    this.#keptBytesMax = keptBytesMax;
  }

  get queuedBytes(): number {
    return this.#carrier.queuedBytes;
  }

  send(message: readonly unknown[]): void {
    if (!this.#isClosed) this.#carrier.sendMessage(this.#seq, message);
  }

  onMessages(listener: (messages: Messages) => void): void {
    this.#listener = listener;
    const kept = this.#kept;
    this.#kept = [];
    this.#keptBytes = 0;
    for (const messages of kept) this.#deliver(messages);
  }

  onClose(listener: (error: KronError | undefined) => void): void {
    if (this.#isClosed) queueMicrotask(() => listener(this.#closeError));
    else this.#closeListeners.push(listener);
  }

  close(): void {
    this.fail(undefined);
  }

  /** Closes the link, and sends the reason to the other side. */
  fail(error: KronError | undefined): void {
    if (this.#isClosed) return;
    this.#carrier.closeLink(this.#seq, error);
    this.closed(error);
  }

  /** Receives messages, in a body of `bodyBytes` bytes. */
  receive(messages: Messages, bodyBytes: number): void {
    if (this.#isClosed) return;
    if (this.#listener !== undefined) {
      this.#deliver(messages);
      return;
    }
    // Small messages take more memory than their encoded bytes, so a fixed amount is added for each.
    this.#keptBytes += bodyBytes + messages.length * 64;
    if (this.#keptBytes > this.#keptBytesMax) {
      this.fail(
        new KronError("KRON_IPC_OVERLOADED", `Expected a listener before ${this.#keptBytesMax} bytes had come`),
      );
    } else this.#kept.push(messages);
  }

  /** The link has ended, and the other side knows. */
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
      if (!isKronError(thrown)) this.#carrier.report(thrown, "A listener of a link failed");
      this.fail(toKronError(thrown));
    }
  }

  #guard(call: () => void): void {
    try {
      call();
    } catch (thrown) {
      this.#carrier.report(thrown, "A listener of a link's end failed");
    }
  }
}
