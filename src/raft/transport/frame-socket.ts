/**
 * Frames over a socket between two nodes. Headers are checked before memory is allocated. `queuedBytes` shows what the
 * other side has not taken, so that the caller can drop messages.
 */

import type { Socket } from "node:net";
import { unpackValue } from "../../journal/format/codec.ts";
import {
  bodyBytesMax,
  bodyChecksum,
  emptyHeader,
  frameBytes,
  frameHeaderBytes,
  readHeader,
  writeFrame,
} from "../../journal/format/frame.ts";
import { KronError } from "../../primitives/errors.ts";

/** The largest body before the handshake is complete. */
const handshakeBytesMax = 4 * 1024;

/** A frame with valid checksums. */
export interface NodeFrame {
  readonly kind: number;
  readonly body: Uint8Array;
}

/** One end of a connection between two nodes. */
export class FrameSocket {
  readonly socket: Socket;
  /** Sets the largest body. */
  bytesMax = handshakeBytesMax;
  #onFrame: (frame: NodeFrame) => void = () => undefined;
  #onClose: (error: Error | undefined) => void = () => undefined;
  #chunks: Buffer[] = [];
  #bytes = 0;
  #error: Error | undefined;
  #isClosed = false;

  constructor(socket: Socket) {
    this.socket = socket;
    socket.setNoDelay(true);
    socket.setKeepAlive(true, 10_000);
    socket.on("data", (chunk: Buffer) => this.#read(chunk));
    socket.on("error", (error) => {
      this.#error ??= error;
    });
    socket.on("close", () => {
      this.#isClosed = true;
      this.#onClose(this.#error);
    });
  }

  /** Bytes that the other side has not taken. */
  get queuedBytes(): number {
    return this.socket.writableLength;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Sets the listener for frames. There is one at a time. */
  onFrame(listener: (frame: NodeFrame) => void): void {
    this.#onFrame = listener;
  }

  /** Sets the listener that is called once, when the connection has ended. */
  onClose(listener: (error: Error | undefined) => void): void {
    this.#onClose = listener;
  }

  /** Sends a frame; false when the other side is behind, see `socket`'s event `drain`. */
  send(kind: number, body: Uint8Array): boolean {
    const bytes = Buffer.allocUnsafe(frameBytes(body.length));
    const header = emptyHeader();
    header.kind = kind;
    writeFrame(bytes, 0, header, body);
    return this.#isClosed ? false : this.socket.write(bytes);
  }

  /** Ends the connection after what was sent. */
  end(): void {
    this.socket.end();
  }

  /** Ends the connection at once. `onClose` gets `cause`. */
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
    const first = this.#join(frameHeaderBytes);
    const header = emptyHeader();
    const fault = readHeader(first, 0, header, 0);
    if (fault !== undefined) throw invalid(fault);
    if (header.bodyBytes > this.bytesMax) throw invalid(`${header.bodyBytes} bytes where ${this.bytesMax} may come`);
    const total = frameBytes(header.bodyBytes);
    if (this.#bytes < total) return undefined;
    const whole = this.#join(total);
    if (bodyChecksum(whole, frameHeaderBytes, header.bodyBytes) !== header.bodyCrc) throw invalid("body-checksum");
    const body = new Uint8Array(header.bodyBytes);
    body.set(whole.subarray(frameHeaderBytes, frameHeaderBytes + header.bodyBytes));
    this.#bytes -= total;
    if (whole.length === total) this.#chunks.shift();
    else this.#chunks[0] = whole.subarray(total);
    return { kind: header.kind, body };
  }

  /** The first chunk, with at least `count` bytes, which have arrived. */
  #join(count: number): Buffer {
    const first = this.#chunks[0];
    if (first !== undefined && first.length >= count) return first;
    const joined = Buffer.concat(this.#chunks);
    this.#chunks = [joined];
    return joined;
  }
}

/** The limit of bodies after the handshake: that of any frame. */
export const openBytesMax = bodyBytesMax;

/** Decodes a body that is a msgpack array. Throws `KRON_FRAME_INVALID`. */
export function fieldsOf({ body }: NodeFrame): readonly unknown[] {
  const value = unpackValue(body, 0, body.length);
  if (Array.isArray(value)) return value;
  throw invalid("a body that is no list");
}

function invalid(what: string): KronError {
  return new KronError("KRON_FRAME_INVALID", `Expected a frame of a node, got ${what}`);
}
