/** Frame decoding and encoding for sockets. */

import { type PackedBytes, packValue, unpackValue } from "../journal/format/codec.ts";
import {
  bodyChecksum,
  emptyHeader,
  FRAME_KIND,
  frameBytes,
  frameHeaderBytes,
  paddedBytes,
  readHeader,
  writeHeader,
} from "../journal/format/frame.ts";
import { KronError } from "../primitives/errors.ts";
import { CHANNEL, kindName, maxBatchBytes, protocolError } from "./protocol.ts";

// A frame's contents are only used after its checksum has been verified. Memory is only allocated for bytes that have
// actually arrived, and each frame kind has its own size limit. A frame contained in a single chunk is decoded without
// copying.

/**
 * A frame with valid checksums and a well-formed body, not yet checked against the protocol. Only valid until the next
 * frame is read.
 */
export interface IncomingFrame {
  kind: number;
  seq: number;
  epoch: number;
  channel: number;
  bodyBytes: number;
  body: readonly unknown[];
  /** Returns the encoded body, for computing proofs. Shares memory with the input. */
  packedBody(): Uint8Array;
}

/** Returns the current body size limit for a frame kind, or undefined if that kind isn't allowed. */
export type BodyCap = (kind: number) => number | undefined;

const emptyBytes = new Uint8Array(0);

/** Reassembles frames from socket chunks. */
export class FrameReader {
  readonly #capOf: BodyCap;
  readonly #header = emptyHeader();
  #isHeaderRead = false;
  // The unread bytes are `bytes[start, end)`. That's the last chunk, or our own buffer if a frame started in an earlier
  // chunk.
  #bytes: Uint8Array = emptyBytes;
  #start = 0;
  #end = 0;
  #ownsBuffer = false;
  #bodyAt = 0;
  readonly #frame: IncomingFrame = {
    kind: 0,
    seq: 0,
    epoch: 0,
    channel: 0,
    bodyBytes: 0,
    body: [],
    packedBody: () => this.#bytes.subarray(this.#bodyAt, this.#bodyAt + this.#header.bodyBytes),
  };

  constructor(capOf: BodyCap) {
    this.#capOf = capOf;
  }

  /**
   * Bytes received but not yet read. Once `next()` has returned undefined, they're the start of an incomplete frame.
   */
  get unreadBytes(): number {
    return this.#end - this.#start;
  }

  /** Adds a chunk, which must not be modified afterward. */
  push(chunk: Uint8Array): void {
    if (this.#start === this.#end) {
      this.#bytes = chunk;
      this.#start = 0;
      this.#end = chunk.length;
      this.#ownsBuffer = false;
      return;
    }

    const unread = this.#end - this.#start;
    const requiredBytes = unread + chunk.length;
    if (!this.#ownsBuffer || this.#end + chunk.length > this.#bytes.length) {
      const canReuse = this.#ownsBuffer && requiredBytes <= this.#bytes.length / 2;
      // Binary values are decoded to the same class as their frame, and applications expect a `Buffer`.
      const target = canReuse ? this.#bytes : Buffer.alloc(Math.max(1024, requiredBytes * 2));
      if (canReuse) target.copyWithin(0, this.#start, this.#end);
      else target.set(this.#bytes.subarray(this.#start, this.#end));
      this.#bytes = target;
      this.#ownsBuffer = true;
      this.#start = 0;
      this.#end = unread;
    }

    this.#bytes.set(chunk, this.#end);
    this.#end += chunk.length;
  }

  /** Returns the next complete frame, or undefined if there is none yet. Throws `KRON_IPC_PROTOCOL`. */
  next(): IncomingFrame | undefined {
    const unread = this.#end - this.#start;
    if (!this.#isHeaderRead) {
      if (unread < frameHeaderBytes) {
        this.#checkMagic(unread);
        if (unread === 0) this.#reset();
        return undefined;
      }
      this.#readHeader();
    }

    const { bodyBytes } = this.#header;
    const total = frameBytes(bodyBytes);
    if (unread < total) return undefined;

    const bodyAt = this.#start + frameHeaderBytes;
    this.#bodyAt = bodyAt;
    this.#start += total;
    this.#isHeaderRead = false;
    return this.#readBody(bodyAt, this.#start);
  }

  /** Drops the unread input. */
  discard(): void {
    this.#reset();
  }

  #reset(): void {
    this.#bytes = emptyBytes;
    this.#start = 0;
    this.#end = 0;
    this.#ownsBuffer = false;
  }

  /** Rejects other protocols by their first bytes, without waiting for a full header. */
  #checkMagic(unread: number): void {
    const isOurs =
      (unread < 1 || this.#bytes[this.#start] === 0x4b) && (unread < 2 || this.#bytes[this.#start + 1] === 0x4e);
    if (!isOurs) throw protocolError("The peer isn't speaking Kron's protocol", { fault: "magic" });
  }

  #readHeader(): void {
    const header = this.#header;
    const fault = readHeader(this.#bytes, this.#start, header, 0);
    if (fault !== undefined) throw protocolError(`Invalid frame header: ${fault}`, { fault });
    if (header.flags !== 0 || header.durable !== 0 || header.prev !== 0) {
      throw protocolError("Expected flags, durable and prev to be 0 on a socket", { fault: "reserved" });
    }

    const cap = this.#capOf(header.kind);
    if (cap === undefined) throw protocolError(`Unexpected frame: ${kindName(header.kind)}`, { fault: "kind" });
    if (header.bodyBytes > cap) {
      const message = `Expected at most ${cap} bytes in ${kindName(header.kind)}, got ${header.bodyBytes}`;
      throw protocolError(message, { fault: "length" });
    }

    this.#isHeaderRead = true;
  }

  #readBody(bodyAt: number, end: number): IncomingFrame {
    const header = this.#header;
    const bytes = this.#bytes;
    const bodyEnd = bodyAt + header.bodyBytes;

    if (bodyChecksum(bytes, bodyAt, header.bodyBytes) !== header.bodyCrc) {
      throw protocolError("Frame body checksum mismatch", { fault: "body-checksum" });
    }
    for (let at = bodyEnd; at < end; at += 1) {
      if (bytes[at] !== 0) throw protocolError("Frame padding isn't zero", { fault: "padding" });
    }

    const body = unpack(header.kind, bytes, bodyAt, bodyEnd);
    if (!Array.isArray(body)) throw protocolError("Expected the body to be a tuple", { fault: "body" });

    const frame = this.#frame;
    frame.kind = header.kind;
    frame.seq = header.seq;
    frame.epoch = header.term;
    frame.channel = header.stream;
    frame.bodyBytes = header.bodyBytes;
    frame.body = body;
    return frame;
  }
}

/** Four times the limit for a payload. This many arrays and maps take about 64 MiB once decoded. */
const maxContainers = 2 ** 20;

/**
 * Results preserve `undefined`, so a remote caller gets the same object as a local one. In all other frames it becomes
 * null.
 */
function allowsUndefined(kind: number): boolean {
  return kind === FRAME_KIND.response || kind === FRAME_KIND.items;
}

/** Applies the reader's limits, so that only this message fails. The reader would close the connection. */
function pack(kind: number, body: readonly unknown[]): PackedBytes {
  return packValue(body, allowsUndefined(kind), undefined, maxContainers);
}

function unpack(kind: number, bytes: Uint8Array, start: number, end: number): unknown {
  try {
    return unpackValue(bytes, start, end, maxContainers, allowsUndefined(kind));
  } catch (cause) {
    const message = cause instanceof KronError ? cause.message : "the decoder failed";
    throw new KronError("KRON_IPC_PROTOCOL", message, { cause, details: { fault: "body" } });
  }
}

// All frames from one event loop iteration go into one buffer, which is written as a whole while the next one fills.
// Consecutive link messages or stream items share a frame.

const bufferBytes = 64 * 1024;
const maxSpareBuffers = 8;
/** A pool of standard-size buffers, shared so that idle connections don't hold any. */
const spareBuffers: Uint8Array[] = [];

/** A three-byte array header with a 16-bit count, so the count can be filled in last. */
const batchHeadBytes = 3;
const maxBatchCount = 0xffff;

/** Encodes frames into a buffer. */
export class FrameWriter {
  readonly #header = emptyHeader();
  #bytes: Uint8Array = emptyBytes;
  #end = 0;
  #taken: Uint8Array = emptyBytes;
  #takenBytes = 0;
  /** The offset of the open batch frame, or -1. */
  #batchAt = -1;
  #batchKind = 0;
  #batchSeq = 0;
  #batchChannel = 0;
  #batchCount = 0;
  /** The epoch to stamp on subsequent frames. */
  epoch = 0;

  /** Unsent bytes, including those taken but not yet released. */
  get queuedBytes(): number {
    return this.#end + this.#takenBytes;
  }

  /** Adds a frame. Throws `KRON_PAYLOAD_INVALID` if `body` can't be encoded or exceeds `maxBytes`. */
  frame(kind: number, seq: number, channel: number, body: readonly unknown[], maxBytes: number): void {
    const { bytes, start, end } = pack(kind, body);
    const length = end - start;
    if (length > maxBytes) throw tooLarge(length, maxBytes);

    this.#closeBatch();
    this.#reserve(frameBytes(length));
    copy(bytes, start, end, this.#bytes, this.#end + frameHeaderBytes);
    this.#finish(this.#end, kind, seq, channel, length);
  }

  /** Adds a handshake frame whose body is already encoded. */
  packedFrame(kind: number, body: Uint8Array): void {
    this.#closeBatch();
    this.#reserve(frameBytes(body.length));
    this.#bytes.set(body, this.#end + frameHeaderBytes);
    this.#finish(this.#end, kind, 0, CHANNEL.call, body.length);
  }

  /** Appends an element to the open batch for this kind and request, or starts a new one. Throws like `frame`. */
  append(kind: number, seq: number, channel: number, element: unknown, maxBytes: number): void {
    // Encode it inside an array, as the reader will see it, so that the same nesting limit applies. The array header is
    // one byte.
    const { bytes, start, end } = pack(kind, [element]);
    const length = end - start - 1;
    if (length + batchHeadBytes > maxBytes) throw tooLarge(length, maxBytes - batchHeadBytes);

    if (!this.#isInBatch(kind, seq, length)) this.#openBatch(kind, seq, channel);
    this.#reserve(paddedBytes(length) + 8);
    copy(bytes, start + 1, end, this.#bytes, this.#end);
    this.#end += length;
    this.#batchCount += 1;
  }

  /** Returns the encoded bytes, or undefined if there are none. They must be sent before the next call. */
  take(): Uint8Array | undefined {
    if (this.#end === 0) return undefined;

    this.#closeBatch();
    const bytes = this.#bytes.subarray(0, this.#end);
    this.#taken = this.#bytes;
    this.#takenBytes = this.#end;
    this.#bytes = emptyBytes;
    this.#end = 0;
    return bytes;
  }

  /** Call once the taken bytes have been sent, to recycle their buffer. */
  release(): void {
    if (this.#taken.length === bufferBytes && spareBuffers.length < maxSpareBuffers) spareBuffers.push(this.#taken);
    this.#taken = emptyBytes;
    this.#takenBytes = 0;
  }

  /** Discards the bytes that haven't been taken. */
  discard(): void {
    this.#batchAt = -1;
    this.#bytes = emptyBytes;
    this.#end = 0;
  }

  #isInBatch(kind: number, seq: number, length: number): boolean {
    return (
      this.#batchAt >= 0 &&
      this.#batchSeq === seq &&
      this.#batchKind === kind &&
      this.#batchCount < maxBatchCount &&
      this.#end - this.#batchAt + length <= maxBatchBytes
    );
  }

  #openBatch(kind: number, seq: number, channel: number): void {
    this.#closeBatch();
    this.#reserve(frameHeaderBytes + batchHeadBytes);
    this.#batchAt = this.#end;
    this.#batchKind = kind;
    this.#batchSeq = seq;
    this.#batchChannel = channel;
    this.#batchCount = 0;
    this.#end += frameHeaderBytes + batchHeadBytes;
  }

  #closeBatch(): void {
    const at = this.#batchAt;
    if (at < 0) return;

    this.#batchAt = -1;
    const bodyAt = at + frameHeaderBytes;
    const length = this.#end - bodyAt;

    this.#reserve(8);
    this.#bytes[bodyAt] = 0xdc;
    this.#bytes[bodyAt + 1] = this.#batchCount >>> 8;
    this.#bytes[bodyAt + 2] = this.#batchCount & 0xff;
    this.#finish(at, this.#batchKind, this.#batchSeq, this.#batchChannel, length);
  }

  /** Writes the header and padding for the frame at `at`, whose `length`-byte body is already in place. */
  #finish(at: number, kind: number, seq: number, channel: number, length: number): void {
    const header = this.#header;
    const bytes = this.#bytes;
    const bodyAt = at + frameHeaderBytes;
    const end = bodyAt + paddedBytes(length);
    for (let pad = bodyAt + length; pad < end; pad += 1) bytes[pad] = 0;

    header.kind = kind;
    header.seq = seq;
    header.term = this.epoch;
    header.stream = channel;
    header.bodyBytes = length;
    header.bodyCrc = bodyChecksum(bytes, bodyAt, length);
    writeHeader(bytes, at, header, 0);
    this.#end = end;
  }

  #reserve(count: number): void {
    const requiredBytes = this.#end + count;
    if (requiredBytes <= this.#bytes.length) return;

    const isFirst = this.#bytes.length === 0 && requiredBytes <= bufferBytes;
    const bytes = isFirst
      ? (spareBuffers.pop() ?? Buffer.allocUnsafeSlow(bufferBytes))
      : Buffer.allocUnsafeSlow(Math.max(bufferBytes, requiredBytes, this.#bytes.length * 2));
    bytes.set(this.#bytes.subarray(0, this.#end));
    this.#bytes = bytes;
  }
}

/** Copies short bodies with a loop, which is faster than creating a view for the native copy. */
function copy(from: Uint8Array, start: number, end: number, to: Uint8Array, at: number): void {
  if (end - start > 64) to.set(from.subarray(start, end), at);
  else for (let index = start; index < end; index += 1) to[at + index - start] = from[index] as number;
}

function tooLarge(bytes: number, maxBytes: number): KronError {
  return new KronError("KRON_PAYLOAD_INVALID", `Expected at most ${maxBytes} bytes in a message, got ${bytes}`);
}
