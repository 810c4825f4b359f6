/**
 * A batch is a group of frames that are written to disk together. The next batch fills up while the previous one is
 * syncing.
 *
 * Frames are encoded, numbered, and checksummed as soon as their entries are proposed. Only their headers change after
 * that: closing a batch flags its last frame, and all frames are restamped if an earlier batch is rejected or the
 * segment rotates.
 */

import type { Entry } from "../core/model/record.ts";
import { roundToSectors, sectorBytes } from "../disk/files.ts";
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

/** The running values that go into the next frame's header. */
export interface Stamp {
  /** Index of the last stamped frame. */
  index: number;
  /** Header checksum of the last stamped frame. */
  prev: number;
  term: number;
  /** The highest index known to be synced. */
  durable: number;
  /** The active segment's salt. */
  salt: number;
}

const initialBufferBytes = 64 * 1024;

/** A buffer of frames that will be written together. */
export class Batch {
  /** In index order. */
  entries: Entry[] = [];
  /** Meaningless while the batch is empty. */
  firstIndex = 0;
  /** Total size of the frames, excluding the batch's padding. */
  frameBytes = 0;
  /** The header checksum of the last frame. */
  lastCrc = 0;
  /** A closed batch accepts no more entries. */
  isClosed = false;
  #bytes = Buffer.allocUnsafeSlow(initialBufferBytes);
  #lastFrameAt = 0;
  readonly #header = emptyHeader();

  /** The bytes to write, padded to a sector boundary. Valid only once the batch is closed. */
  get bytes(): Uint8Array {
    return this.#bytes.subarray(0, this.sectorBytes);
  }

  /** Size on disk, including padding. */
  get sectorBytes(): number {
    return roundToSectors(this.frameBytes);
  }

  /** Appends a frame and returns its size. Throws `KRON_PAYLOAD_INVALID` without changing anything. */
  append(entry: Entry, stamp: Stamp): number {
    if (!isEntry(entry)) {
      throw new KronError("KRON_PAYLOAD_INVALID", "Expected an entry: an integer timestamp followed by record tuples");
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
   * Flags the last frame as the end of the batch, gives it the latest durable index, and pads to a sector boundary.
   * Must be called before appending to the next batch, whose first frame chains to this checksum.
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

  /** Rewrites every frame header to follow `stamp`. Bodies are unchanged. */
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

  /** Empties the batch for reuse, releasing its buffer if it has grown past `maxBytes`. */
  reset(maxBytes: number): void {
    this.entries = [];
    this.frameBytes = 0;
    this.isClosed = false;
    if (this.#bytes.length > maxBytes) this.#bytes = Buffer.allocUnsafeSlow(initialBufferBytes);
  }

  /** Encodes a padded body at `at`, and returns its unpadded size. */
  #pack(entry: Entry, at: number): number {
    const { bytes, start, end } = packValue(entry);
    const length = end - start;
    const paddedEnd = at + paddedBytes(length);

    this.#ensureCapacity(paddedEnd);
    this.#bytes.set(bytes.subarray(start, end), at);
    this.#bytes.fill(0, at + length, paddedEnd);
    return length;
  }

  #ensureCapacity(frameEnd: number): void {
    const needed = frameEnd + sectorBytes;
    if (needed <= this.#bytes.length) return;

    const larger = Buffer.allocUnsafeSlow(Math.max(needed, this.#bytes.length * 2));
    this.#bytes.copy(larger, 0, 0, this.frameBytes);
    this.#bytes = larger;
  }
}

/** How many empty batches to pool. One fills while the other syncs. */
const maxSpareBatches = 2;

/** The queue of batches waiting to be written, oldest first. New entries join the last batch. */
export class Backlog {
  readonly stamp: Stamp;
  readonly #queue: Batch[] = [];
  readonly #spare: Batch[] = [];
  readonly #maxBatchBytes: number;

  constructor(stamp: Stamp, maxBatchBytes: number) {
    this.stamp = stamp;
    this.#maxBatchBytes = maxBatchBytes;
  }

  get isEmpty(): boolean {
    return this.#queue.length === 0;
  }

  /** Adds an entry and returns the size of its frame. Throws `KRON_PAYLOAD_INVALID` without adding anything. */
  append(entry: Entry): number {
    const last = this.#queue.at(-1);
    if (last !== undefined && !last.isClosed && last.frameBytes < this.#maxBatchBytes) {
      return last.append(entry, this.stamp);
    }

    // Queue the new batch only once its first entry has been encoded, so that no batch is ever empty. We have to close
    // the previous batch first, because the new frame chains to its last checksum. If the entry is then rejected, that
    // batch is just shorter than it could have been.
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

  /** Closes and returns the oldest batch, if any. */
  first(): Batch | undefined {
    const batch = this.#queue[0];
    if (batch !== undefined && !batch.isClosed) batch.close(this.stamp);
    return batch;
  }

  /** Dequeues the oldest batch. Pass it to `recycle` when you're done with it. */
  removeFirst(): void {
    this.#queue.shift();
  }

  /** Returns a batch to the pool. */
  recycle(batch: Batch): void {
    batch.reset(2 * this.#maxBatchBytes);
    if (this.#spare.length < maxSpareBatches) this.#spare.push(batch);
  }

  /** Restamps all queued frames to follow the frame with this index and header checksum. */
  restamp(index: number, prev: number, salt: number): void {
    this.stamp.index = index;
    this.stamp.prev = prev;
    this.stamp.salt = salt;
    for (const batch of this.#queue) batch.restamp(this.stamp);
  }
}
