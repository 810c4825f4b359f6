/**
 * Sends and receives frames over a socket between two nodes. A frame's header is validated before any memory is
 * allocated for its body. `queuedBytes` exposes backpressure, so the caller can drop messages.
 */

import type { Socket } from "node:net";
import { unpackValue } from "../../journal/format/codec.ts";
import {
  bodyChecksum,
  emptyHeader,
  FRAME_KIND,
  frameBytes,
  frameHeaderBytes,
  maxBodyBytes,
  readHeader,
  writeFrame,
} from "../../journal/format/frame.ts";
import { KronError } from "../../primitives/errors.ts";

/** Maximum body size until the handshake completes. */
const maxHandshakeBytes = 4 * 1024;

/** A received frame whose checksums have been verified. */
export interface NodeFrame {
  readonly kind: number;
  readonly body: Uint8Array;
}

/** One end of a connection between two nodes. */
export class FrameSocket {
  readonly socket: Socket;
  /** Maximum size of an incoming body. */
  maxBodyBytes = maxHandshakeBytes;
  #onFrame: (frame: NodeFrame) => void = () => undefined;
  #onClose: (error: Error | undefined) => void = () => undefined;
  #chunks: Buffer[] = [];
  #bytes = 0;
  #error: Error | undefined;
  #isClosed = false;
  readonly #onData = (chunk: Buffer): void => this.#read(chunk);

  constructor(socket: Socket) {
    this.socket = socket;
    socket.setNoDelay(true);
    socket.setKeepAlive(true, 10_000);
    socket.on("data", this.#onData);
    socket.on("error", (error) => {
      this.#error ??= error;
    });
    socket.on("close", () => {
      this.#isClosed = true;
      this.#onClose(this.#error);
    });
  }

  /** Bytes waiting to be written to the socket. */
  get queuedBytes(): number {
    return this.socket.writableLength;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Sets the frame listener, replacing the previous one. */
  onFrame(listener: (frame: NodeFrame) => void): void {
    this.#onFrame = listener;
  }

  /** Sets the listener that's called once when the connection closes. */
  onClose(listener: (error: Error | undefined) => void): void {
    this.#onClose = listener;
  }

  /** Sends a frame. Returns false if the caller should wait for the socket's `drain` event. */
  send(kind: number, body: Uint8Array): boolean {
    const bytes = Buffer.allocUnsafe(frameBytes(body.length));
    const header = emptyHeader();
    header.kind = kind;
    writeFrame(bytes, 0, header, body);
    return this.#isClosed ? false : this.socket.write(bytes);
  }

  /**
   * Stops reading frames, and returns the socket for use with another protocol. The peer must not be sending anything
   * yet.
   */
  release(): Socket {
    return this.socket.off("data", this.#onData);
  }

  /** Closes the connection after flushing what has been sent. */
  end(): void {
    this.socket.end();
  }

  /** Closes the connection immediately. `cause` is passed to the `onClose` listener. */
  destroy(cause?: Error): void {
    this.#error ??= cause;
    this.#onFrame = () => undefined;
    this.socket.destroy();
  }

  #read(chunk: Buffer): void {
    this.#chunks.push(chunk);
    this.#bytes += chunk.length;
    try {
      for (let frame = this.#next(); frame !== undefined; frame = this.#next()) this.#onFrame(frame);
    } catch (error) {
      this.destroy(error as Error);
    }
  }

  #next(): NodeFrame | undefined {
    if (this.#bytes < frameHeaderBytes) return undefined;

    const first = this.#coalesce(frameHeaderBytes);
    const header = emptyHeader();
    const fault = readHeader(first, 0, header, 0);
    if (fault !== undefined) throw invalidFrameError(fault);
    if (header.bodyBytes > this.maxBodyBytes)
      throw invalidFrameError(`the body is ${header.bodyBytes} bytes, over the limit of ${this.maxBodyBytes}`);

    const total = frameBytes(header.bodyBytes);
    if (this.#bytes < total) return undefined;

    const buffer = this.#coalesce(total);
    if (bodyChecksum(buffer, frameHeaderBytes, header.bodyBytes) !== header.bodyCrc)
      throw invalidFrameError("body-checksum");

    const body = Buffer.alloc(header.bodyBytes);
    body.set(buffer.subarray(frameHeaderBytes, frameHeaderBytes + header.bodyBytes));
    this.#bytes -= total;
    if (buffer.length === total) this.#chunks.shift();
    else this.#chunks[0] = buffer.subarray(total);
    return { kind: header.kind, body };
  }

  /** Returns a contiguous buffer that starts with the next `count` bytes, which must already have arrived. */
  #coalesce(count: number): Buffer {
    const first = this.#chunks[0];
    if (first !== undefined && first.length >= count) return first;
    const joined = Buffer.concat(this.#chunks);
    this.#chunks = [joined];
    return joined;
  }
}

/** Maximum body size after the handshake. */
export const maxAuthenticatedBodyBytes = maxBodyBytes;

/** Decodes a body that is a msgpack array. Throws `KRON_FRAME_INVALID`. */
export function unpackFields({ kind, body }: NodeFrame): readonly unknown[] {
  // RPCs carry API inputs and results, in which a missing value differs from null.
  const allowUndefined = kind === FRAME_KIND.nodeCall || kind === FRAME_KIND.nodeResponse;
  const value = unpackValue(body, 0, body.length, undefined, allowUndefined);
  if (Array.isArray(value)) return value;
  throw invalidFrameError("the body isn't an array");
}

function invalidFrameError(what: string): KronError {
  return new KronError("KRON_FRAME_INVALID", `Invalid frame from another node: ${what}`);
}
