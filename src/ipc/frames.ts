/** Reads frames from a socket, and encodes frames for one. */

import { packValue, unpackValue } from "../journal/format/codec.ts";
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
import { batchBytesMax, CHANNEL, kindName, protocolError } from "./protocol.ts";

// The content of a frame is used only after its checksum was verified. Memory is allocated
// only for bytes that have arrived, and each kind of frame has its own size limit. A frame that lies in one chunk is
// decoded without a copy.

/** A frame with valid checksums and a valid body. Its meaning was not checked yet. Valid until the next one. */
export interface IncomingFrame {
  kind: number;
  seq: number;
  epoch: number;
  channel: number;
  bodyBytes: number;
  body: readonly unknown[];
  /** The encoded body, for proofs over it; shares memory with the input. */
  packedBody(): Uint8Array;
}

/** The size limit for the body of this kind of frame now; undefined when the kind is not allowed. */
export type BodyCap = (kind: number) => number | undefined;

const nothing = new Uint8Array(0);

/** Collects chunks and returns frames. */
export class FrameReader {
  readonly #capOf: BodyCap;
  readonly #header = emptyHeader();
  #isHeaderRead = false;
  // The unread bytes are bytes[start, end): the last chunk, or an own buffer if a frame began in an earlier chunk.
  #bytes: Uint8Array = nothing;
  #start = 0;
  #end = 0;
  #isOwn = false;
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
   * Bytes that have arrived and were not read. After `next()` returned undefined, they are the beginning of a frame.
   */
  get unreadBytes(): number {
    return this.#end - this.#start;
  }

  /** Adds a chunk. It must not change afterwards. */
  push(chunk: Uint8Array): void {
    if (this.#start === this.#end) {
      this.#bytes = chunk;
      this.#start = 0;
      this.#end = chunk.length;
      this.#isOwn = false;
      return;
    }
    const unread = this.#end - this.#start;
    const wanted = unread + chunk.length;
    if (!this.#isOwn || this.#end + chunk.length > this.#bytes.length) {
      const isRoomy = this.#isOwn && wanted <= this.#bytes.length / 2;
      const target = isRoomy ? this.#bytes : new Uint8Array(Math.max(1024, wanted * 2));
      if (isRoomy) target.copyWithin(0, this.#start, this.#end);
      else target.set(this.#bytes.subarray(this.#start, this.#end));
      this.#bytes = target;
      this.#isOwn = true;
      this.#start = 0;
      this.#end = unread;
    }
    this.#bytes.set(chunk, this.#end);
    this.#end += chunk.length;
  }

  /** The next complete frame, or undefined while there is none. Throws `KRON_IPC_PROTOCOL`. */
  next(): IncomingFrame | undefined {
    const unread = this.#end - this.#start;
    if (!this.#isHeaderRead) {
      if (unread < frameHeaderBytes) {
        this.#refuseStranger(unread);
        if (unread === 0) this.#forget();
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
    this.#forget();
  }

  #forget(): void {
    this.#bytes = nothing;
    this.#start = 0;
    this.#end = 0;
    this.#isOwn = false;
  }

  /** Refuses other protocols by their first bytes, before a whole header has arrived. */
  #refuseStranger(unread: number): void {
    const isOurs =
      (unread < 1 || this.#bytes[this.#start] === 0x4b) && (unread < 2 || this.#bytes[this.#start + 1] === 0x4e);
    if (!isOurs) throw protocolError("Expected a frame of Kron", { fault: "magic" });
  }

  #readHeader(): void {
    const header = this.#header;
    const fault = readHeader(this.#bytes, this.#start, header, 0);
    if (fault !== undefined) throw protocolError(`Expected a good frame header, but: ${fault}`, { fault });
    if (header.flags !== 0 || header.durable !== 0 || header.prev !== 0) {
      throw protocolError("Expected flags, durable and prev to be 0 on a socket", { fault: "reserved" });
    }
    const cap = this.#capOf(header.kind);
    if (cap === undefined) throw protocolError(`Did not expect ${kindName(header.kind)} here`, { fault: "kind" });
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
      throw protocolError("Expected a good body, but its checksum is wrong", { fault: "body-checksum" });
    }
    for (let at = bodyEnd; at < end; at += 1) {
      if (bytes[at] !== 0) throw protocolError("Expected zeros behind the body", { fault: "padding" });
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

/** Four times the maximum of a payload. Decoded, they take about 64 MiB. */
const containersMax = 2 ** 20;

/** Results preserve `undefined`, so a remote caller gets the same object as a local one. In all other frames it becomes null. */
function allowsUndefined(kind: number): boolean {
  return kind === FRAME_KIND.response || kind === FRAME_KIND.items;
}

function unpack(kind: number, bytes: Uint8Array, start: number, end: number): unknown {
  try {
    return unpackValue(bytes, start, end, containersMax, allowsUndefined(kind));
  } catch (cause) {
    const why = cause instanceof KronError ? cause.message : "the decoder failed";
    throw new KronError("KRON_IPC_PROTOCOL", why, { cause, details: { fault: "body" } });
  }
}

// Encodes frames for a socket. All frames of a turn go into one buffer, which is sent as a whole while the next one
// fills. Consecutive messages of a link, and items of a stream, share a frame.

const bufferBytes = 64 * 1024;
const spareBuffersMax = 8;
/** Unused buffers of the usual size. They are shared, so that idle connections hold none. */
const spareBuffers: Uint8Array[] = [];

/** An array header of three bytes with a 16-bit count, so that the count can be written last. */
const batchHeadBytes = 3;
const batchCountMax = 0xffff;

/** Builds frames into a buffer. */
export class FrameWriter {
  readonly #header = emptyHeader();
  #bytes: Uint8Array = nothing;
  #end = 0;
  #taken: Uint8Array = nothing;
  #takenBytes = 0;
  /** Offset of the frame that can take more messages, or -1. */
  #batchAt = -1;
  #batchKind = 0;
  #batchSeq = 0;
  #batchChannel = 0;
  #batchCount = 0;
  /** The epoch of all further frames. */
  epoch = 0;

  /** Unsent bytes: in the buffer, or taken and not released. */
  get queuedBytes(): number {
    return this.#end + this.#takenBytes;
  }

  /** Adds a frame. Throws `KRON_PAYLOAD_INVALID` when `body` cannot be encoded or is larger than `bytesMax`. */
  frame(kind: number, seq: number, channel: number, body: readonly unknown[], bytesMax: number): void {
    const { bytes, start, end } = packValue(body, allowsUndefined(kind));
    const length = end - start;
    if (length > bytesMax) throw tooLarge(length, bytesMax);
    this.#closeBatch();
    this.#reserve(frameBytes(length));
    copy(bytes, start, end, this.#bytes, this.#end + frameHeaderBytes);
    this.#finish(this.#end, kind, seq, channel, length);
  }

  /** Adds a frame of the handshake, with an encoded body. */
  packedFrame(kind: number, body: Uint8Array): void {
    this.#closeBatch();
    this.#reserve(frameBytes(body.length));
    this.#bytes.set(body, this.#end + frameHeaderBytes);
    this.#finish(this.#end, kind, 0, CHANNEL.call, body.length);
  }

  /** Adds one element to the open frame of this kind and request, or to a new one. Throws as `frame` does. */
  append(kind: number, seq: number, channel: number, element: unknown, bytesMax: number): void {
    // Encoded within an array, as the reader will find it, so that the nesting limit is the same. The array's header is
    // one byte.
    const { bytes, start, end } = packValue([element], allowsUndefined(kind));
    const length = end - start - 1;
    if (length + batchHeadBytes > bytesMax) throw tooLarge(length, bytesMax - batchHeadBytes);
    if (!this.#isInBatch(kind, seq, length)) this.#openBatch(kind, seq, channel);
    this.#reserve(paddedBytes(length) + 8);
    copy(bytes, start + 1, end, this.#bytes, this.#end);
    this.#end += length;
    this.#batchCount += 1;
  }

  /** Returns the finished bytes, which must be sent before the next call; undefined when there are none. */
  take(): Uint8Array | undefined {
    if (this.#end === 0) return undefined;
    this.#closeBatch();
    const bytes = this.#bytes.subarray(0, this.#end);
    this.#taken = this.#bytes;
    this.#takenBytes = this.#end;
    this.#bytes = nothing;
    this.#end = 0;
    return bytes;
  }

  /** The taken bytes were sent: reuses their memory. */
  release(): void {
    if (this.#taken.length === bufferBytes && spareBuffers.length < spareBuffersMax) spareBuffers.push(this.#taken);
    this.#taken = nothing;
    this.#takenBytes = 0;
  }

  /** Drops the bytes that were not taken. */
  discard(): void {
    this.#batchAt = -1;
    this.#bytes = nothing;
    this.#end = 0;
  }

  #isInBatch(kind: number, seq: number, length: number): boolean {
    return (
      this.#batchAt >= 0 &&
      this.#batchSeq === seq &&
      this.#batchKind === kind &&
      this.#batchCount < batchCountMax &&
      this.#end - this.#batchAt + length <= batchBytesMax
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

  /** Adds padding and header to the frame at `at`, whose body of `length` bytes is in its place. */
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
    const wanted = this.#end + count;
    if (wanted <= this.#bytes.length) return;
    const isFirst = this.#bytes.length === 0 && wanted <= bufferBytes;
    const bytes = isFirst
      ? (spareBuffers.pop() ?? Buffer.allocUnsafeSlow(bufferBytes))
      : Buffer.allocUnsafeSlow(Math.max(bufferBytes, wanted, this.#bytes.length * 2));
    bytes.set(this.#bytes.subarray(0, this.#end));
    this.#bytes = bytes;
  }
}

/** Copies short bodies in a loop: creating a view for the native copy takes longer. */
function copy(from: Uint8Array, start: number, end: number, to: Uint8Array, at: number): void {
  if (end - start > 64) to.set(from.subarray(start, end), at);
  else for (let index = start; index < end; index += 1) to[at + index - start] = from[index] as number;
}

function tooLarge(bytes: number, bytesMax: number): KronError {
  return new KronError("KRON_PAYLOAD_INVALID", `Expected at most ${bytesMax} bytes in a message, got ${bytes}`);
}
