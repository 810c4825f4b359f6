/**
 * Reads entries of a replica's journal by index, also while it is written. Consecutive reads continue at the same
 * position.
 */

import { join } from "node:path";
import { KronError } from "../core/errors.ts";
import type { Disk, FileHandle, ReplicaEntry } from "../ports.ts";
import { unpackValue } from "./codec.ts";
import type { EntryIndex, SegmentPlace, Span } from "./entry-index.ts";
import { FileWindow } from "./file-window.ts";
import { quietly, roundToSectors } from "./files.ts";
import {
  bodyChecksum,
  emptyHeader,
  FRAME_FLAG,
  FRAME_KIND,
  frameBytes,
  frameHeaderBytes,
  readHeader,
} from "./frame.ts";
import { isBlank } from "./hard-state.ts";
import { findSalt, readSegmentHead, segmentHeadBytes } from "./segment-head.ts";

/** Counted for each entry in addition to its data. */
const headerWeight = 24;

/** A segment that is open for reading, and where the next entry is expected. */
interface Cursor {
  readonly place: SegmentPlace;
  readonly file: FileHandle;
  readonly window: FileWindow;
  readonly salt: number;
  offset: number;
  index: number;
}

/** One reader of one journal. */
export class EntryReader {
  readonly #directory: string;
  readonly #disk: Disk;
  readonly #index: EntryIndex;
  readonly #header = emptyHeader();
  #cursor: Cursor | undefined;

  constructor(directory: string, disk: Disk, index: EntryIndex) {
    this.#directory = directory;
    this.#disk = disk;
    this.#index = index;
  }

  /** As `ReplicaJournal.read`. */
  read(from: number, to: number, bytesMax: number): ReplicaEntry[] {
    const entries: ReplicaEntry[] = [];
    let bytes = 0;
    for (let index = from; index < to; ) {
      const span = this.#index.spanOf(index);
      const cursor = this.#seek(span, index);
      for (const end = Math.min(span.end, to); index < end; index += 1) {
        const entry = this.#next(cursor, index);
        bytes += headerWeight + entry.data.length;
        if (bytes > bytesMax && entries.length > 0) return entries;
        entries.push(entry);
      }
    }
    return entries;
  }

  /** Closes the segment, as entries were replaced or segments removed. */
  reset(): void {
    const cursor = this.#cursor;
    this.#cursor = undefined;
    if (cursor !== undefined) quietly(() => this.#disk.close(cursor.file));
  }

  #seek({ place, offset }: Span, index: number): Cursor {
    const cursor = this.#cursor;
    if (cursor?.place === place) {
      if (cursor.index > index || cursor.offset < offset) {
        cursor.offset = offset;
        cursor.index = 0;
      }
      return cursor;
    }
    this.reset();
    const path = join(this.#directory, place.name);
    const file = this.#disk.openRead(path);
    const window = new FileWindow(this.#disk, file);
    const at = window.ensure(0, segmentHeadBytes);
    const head = at < 0 ? "length" : readSegmentHead(window.bytes, at);
    const salt = typeof head === "string" ? (findSalt(window) ?? head) : head.salt;
    if (typeof salt === "string") {
      this.#disk.close(file);
      throw unreadable(path, 0, index, salt);
    }
    this.#cursor = { place, file, window, salt, offset, index: 0 };
    return this.#cursor;
  }

  /** The entry `index`, at the cursor or after it. */
  #next(cursor: Cursor, index: number): ReplicaEntry {
    const { window, salt, place } = cursor;
    const header = this.#header;
    for (;;) {
      const at = this.#ensure(cursor, frameHeaderBytes);
      const fault = at < 0 ? "the end" : readHeader(window.bytes, at, header, salt);
      if (fault !== undefined) throw unreadable(place.name, cursor.offset, index, fault);
      const bytes = frameBytes(header.bodyBytes);
      const bodyAt = this.#ensure(cursor, bytes) + frameHeaderBytes;
      if (bodyAt < frameHeaderBytes || bodyChecksum(window.bytes, bodyAt, header.bodyBytes) !== header.bodyCrc) {
        throw unreadable(place.name, cursor.offset, index, "body");
      }
      const isEntry = header.kind === FRAME_KIND.entry || header.kind === FRAME_KIND.membership;
      const isWanted = isEntry && header.seq === index;
      // The entry may exceed the caller's limit. It is then requested again.
      const entry = isWanted ? this.#entryAt(window.bytes, bodyAt) : undefined;
      cursor.offset += bytes;
      if ((header.flags & FRAME_FLAG.lastOfBatch) !== 0) cursor.offset = roundToSectors(cursor.offset);
      if (entry === undefined) continue;
      cursor.index = index + 1;
      return entry;
    }
  }

  /** The active segment grows while it is read, so the window is read again. */
  #ensure({ window, offset }: Cursor, bytes: number): number {
    const at = window.ensure(offset, bytes);
    if (at >= 0 && window.bytes[at] !== 0) return at;
    window.forget();
    return window.ensure(offset, bytes);
  }

  #entryAt(bytes: Uint8Array, bodyAt: number): ReplicaEntry {
    const { seq: index, term, kind, bodyBytes } = this.#header;
    const end = bodyAt + bodyBytes;
    if (kind === FRAME_KIND.membership) {
      return { index, term, type: "EntryConfChange", data: unpackValue(bytes, bodyAt, end) as Uint8Array };
    }
    const data = isBlank(bytes, bodyAt, end) ? new Uint8Array(0) : Uint8Array.prototype.slice.call(bytes, bodyAt, end);
    return { index, term, type: "EntryNormal", data };
  }
}

function unreadable(segment: string, offset: number, index: number, fault: string): KronError {
  return new KronError(
    "KRON_JOURNAL_CORRUPT",
    `Expected entry ${index} at ${segment}:${offset}, found bad bytes (${fault})`,
    {
      hint: "Remove the node from the cluster, and join again with an empty directory",
      details: { segment, offset, index, fault },
    },
  );
}
