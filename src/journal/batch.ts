/**
 * A batch: the frames that are written to disk together. It is built while the previous batch is synced.
 *
 * Frames are encoded, numbered and checksummed when their entries are proposed. Two things may change later: the last
 * frame is marked when the batch is closed, and all frames are numbered again when an earlier batch was refused or the
 * segment has changed.
 */

import type { Entry } from "../core/model/record.ts";
import { KronError } from "../primitives/errors.ts";
import { isEntry, packValue } from "./format/codec.ts";
import {
  bodyChecksum,
  emptyHeader,
  FRAME_FLAG,
  FRAME_KIND,
  frameBytes,
  frameHeaderBytes,
  paddedBytes,
  readFields,
  writeHeader,
} from "./format/frame.ts";
import { roundToSectors, sectorBytes } from "./fs/files.ts";

/** Index and checksums for the next frame. */
export interface Stamp {
  /** The index of the last frame stamped. */
  index: number;
  /** Its header checksum. */
  prev: number;
  term: number;
  /** The highest index known to be synced. */
  durable: number;
  /** The salt of the segment being written. */
  salt: number;
}

const bytesAtFirst = 64 * 1024;

/** Frames that are being built. */
export class Batch {
  /** The entries, in index order. */
  entries: Entry[] = [];
  /** The index of the first entry; meaningless while there is none. */
  firstIndex = 0;
  /** Bytes of the frames, without the padding of the batch. */
  frameBytes = 0;
  /** The header checksum of the last frame. */
  lastCrc = 0;
  /** Whether no more may be added. */
  isClosed = false;
  #bytes = Buffer.allocUnsafeSlow(bytesAtFirst);
  #lastFrameAt = 0;
  readonly #header = emptyHeader();

  /** What is to be written, whole sectors; closed batches only. */
  get bytes(): Uint8Array {
    return this.#bytes.subarray(0, this.sectorBytes);
  }

  /** Bytes on disk: the frames and the padding to whole sectors. */
  get sectorBytes(): number {
    return roundToSectors(this.frameBytes);
  }

  /** Adds a frame and returns its bytes. Throws `KRON_PAYLOAD_INVALID` and changes nothing. */
  append(entry: Entry, stamp: Stamp): number {
    if (!isEntry(entry)) {
      throw new KronError("KRON_PAYLOAD_INVALID", "Expected an entry of a whole time in ms and record tuples");
    }
    const at = this.frameBytes;
    const bodyBytes = this.#pack(entry, at + frameHeaderBytes);
    const bytes = frameBytes(bodyBytes);
    const header = this.#header;
    header.kind = FRAME_KIND.entry;
    header.bodyBytes = bodyBytes;
    header.flags = 0;
    header.seq = stamp.index + 1;
    header.term = stamp.term;
    header.durable = stamp.durable;
    header.prev = stamp.prev;
    header.bodyCrc = bodyChecksum(this.#bytes, at + frameHeaderBytes, bodyBytes);
    stamp.prev = writeHeader(this.#bytes, at, header, stamp.salt);
    stamp.index = header.seq;
    this.lastCrc = stamp.prev;

    if (this.entries.length === 0) this.firstIndex = header.seq;
    this.entries.push(entry);
    this.#lastFrameAt = at;
    this.frameBytes = at + bytes;
    return bytes;
  }

  /**
   * Marks the last frame as the end of the batch, with the newest durable index, and pads to whole sectors. Call it
   * before the next batch gets its first frame, which needs the checksum of this one's last.
   */
  close(stamp: Stamp): void {
    const header = this.#header;
    readFields(this.#bytes, this.#lastFrameAt, header);
    header.flags = FRAME_FLAG.lastOfBatch;
    header.durable = stamp.durable;
    stamp.prev = writeHeader(this.#bytes, this.#lastFrameAt, header, stamp.salt);
    this.lastCrc = stamp.prev;
    this.#bytes.fill(0, this.frameBytes, this.sectorBytes);
    this.isClosed = true;
  }

  /** Numbers all frames again, to follow `stamp`. Their bodies stay. */
  restamp(stamp: Stamp): void {
    const header = this.#header;
    this.firstIndex = stamp.index + 1;
    for (let at = 0; at < this.frameBytes; at += frameBytes(header.bodyBytes)) {
      readFields(this.#bytes, at, header);
      header.seq = stamp.index + 1;
      header.prev = stamp.prev;
      stamp.prev = writeHeader(this.#bytes, at, header, stamp.salt);
      stamp.index = header.seq;
    }
    this.lastCrc = stamp.prev;
  }

  /** Empties the batch for reuse. A buffer that a large batch has enlarged is not kept. */
  reset(bytesMax: number): void {
    this.entries = [];
    this.frameBytes = 0;
    this.isClosed = false;
    if (this.#bytes.length > bytesMax) this.#bytes = Buffer.allocUnsafeSlow(bytesAtFirst);
  }

  /** Packs a body at `at`, with its padding, and returns its bytes. */
  #pack(entry: Entry, at: number): number {
    const { bytes, start, end } = packValue(entry);
    const length = end - start;
    const paddedEnd = at + paddedBytes(length);
    this.#makeRoom(paddedEnd);
    this.#bytes.set(bytes.subarray(start, end), at);
    this.#bytes.fill(0, at + length, paddedEnd);
    return length;
  }

  #makeRoom(frameEnd: number): void {
    const needed = frameEnd + sectorBytes;
    if (needed <= this.#bytes.length) return;
    const larger = Buffer.allocUnsafeSlow(Math.max(needed, this.#bytes.length * 2));
    this.#bytes.copy(larger, 0, 0, this.frameBytes);
    this.#bytes = larger;
  }
}

// Batches that wait for the disk, oldest first. New entries join the last one.

/** Number of empty batches that are kept for reuse: one is filled while another is synced. */
const spareMax = 2;

/** The queue in front of the disk. */
export class Backlog {
  /** Index and checksums for the next frame. */
  readonly stamp: Stamp;
  readonly #queue: Batch[] = [];
  readonly #spare: Batch[] = [];
  readonly #batchBytesMax: number;

  constructor(stamp: Stamp, batchBytesMax: number) {
    this.stamp = stamp;
    this.#batchBytesMax = batchBytesMax;
  }

  get isEmpty(): boolean {
    return this.#queue.length === 0;
  }

  /** Adds an entry and returns its frame's bytes. Throws `KRON_PAYLOAD_INVALID` and changes nothing. */
  append(entry: Entry): number {
    const last = this.#queue.at(-1);
    if (last !== undefined && !last.isClosed && last.frameBytes < this.#batchBytesMax) {
      return last.append(entry, this.stamp);
    }
    // Only an entry that can be encoded may open a batch, so that none is ever empty. The previous batch must be closed
    // first, as the new frame needs the checksum of its last frame. If the entry is then refused, the previous batch is
    // only shorter than it could be.
    if (last !== undefined && !last.isClosed) last.close(this.stamp);
    const batch = this.#spare.pop() ?? new Batch();
    try {
      const bytes = batch.append(entry, this.stamp);
      this.#queue.push(batch);
      return bytes;
    } catch (error) {
      this.#spare.push(batch);
      throw error;
    }
  }

  /** The oldest batch, closed; undefined when there is none. */
  first(): Batch | undefined {
    const batch = this.#queue[0];
    if (batch !== undefined && !batch.isClosed) batch.close(this.stamp);
    return batch;
  }

  /** Removes the oldest batch. Pass it to `recycle` afterwards. */
  removeFirst(): void {
    this.#queue.shift();
  }

  /** Keeps an emptied batch for use again. */
  recycle(batch: Batch): void {
    batch.reset(2 * this.#batchBytesMax);
    if (this.#spare.length < spareMax) this.#spare.push(batch);
  }

  /** Numbers all waiting frames again, to follow the frame with this index and header checksum. */
  restamp(index: number, prev: number, salt: number): void {
    this.stamp.index = index;
    this.stamp.prev = prev;
    this.stamp.salt = salt;
    for (const batch of this.#queue) batch.restamp(this.stamp);
  }
}
