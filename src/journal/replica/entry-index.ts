/**
 * Positions and terms of the entries in a replica's journal, so that any entry can be read for a node that lacks it.
 * There is one mark for about 64 KiB of journal, and one for each term.
 */

import { join } from "node:path";
import type { Disk, FileHandle, ReplicaEntry } from "../../ports.ts";
import { assert } from "../../primitives/assert.ts";
import { KronError } from "../../primitives/errors.ts";
import { isBlank, unpackValue } from "../format/codec.ts";
import {
  bodyChecksum,
  emptyHeader,
  FRAME_FLAG,
  FRAME_KIND,
  type FrameHeader,
  frameBytes,
  frameHeaderBytes,
  readHeader,
} from "../format/frame.ts";
import { findSalt, readSegmentHead, segmentHeadBytes } from "../format/segment-header.ts";
import { FileWindow } from "../fs/file-window.ts";
import { activeName, quietly, roundToSectors } from "../fs/files.ts";

const markEveryBytes = 64 * 1024;

/** A segment with entries. */
export interface SegmentPlace {
  /** The file name, which changes when the segment is sealed. */
  name: string;
}

interface Mark {
  readonly index: number;
  readonly place: SegmentPlace;
  readonly offset: number;
}

interface Term {
  /** The first index of the term. */
  readonly index: number;
  readonly term: number;
}

/** Consecutive entries of a segment, up to before `end`. */
export interface Span {
  readonly place: SegmentPlace;
  /** The position from which to search for the first entry. */
  readonly offset: number;
  readonly end: number;
}

/** Entries by index. */
export class EntryIndex {
  #marks: Mark[] = [];
  #terms: Term[] = [];
  #place: SegmentPlace = { name: "" };
  #memberships: number[] = [];
  #lastIndex = 0;
  #isMarkWanted = true;

  /** The index of the last entry; 0 when there has been none. */
  get lastIndex(): number {
    return this.#lastIndex;
  }

  /** The first entry that can be read if the term before it is known; `lastIndex + 1` if there is none. */
  get firstIndex(): number {
    const first = this.#marks[0]?.index ?? this.#lastIndex + 1;
    return first === 1 ? 1 : Math.max(first, (this.#terms[0]?.index ?? 0) + 1);
  }

  /** Call it after the existing entries were added, with the last entry in the snapshot. */
  connect({ index, term }: { readonly index: number; readonly term: number }): void {
    const first = this.#marks[0]?.index;
    if (first === undefined) this.#lastIndex = index;
    if (first === undefined || first === index + 1) this.#terms.unshift({ index, term });
  }

  /** Adds the next entry, which is at `offset` of `segment`. */
  add(segment: string, offset: number, header: Readonly<Pick<FrameHeader, "seq" | "term" | "kind">>): void {
    const { seq: index, term, kind } = header;
    if (kind === FRAME_KIND.membership) this.#memberships.push(index);
    if (this.#place.name !== segment) {
      this.#place = { name: segment };
      this.#isMarkWanted = true;
    }
    const last = this.#marks.at(-1);
    if (this.#isMarkWanted || last === undefined || offset - last.offset >= markEveryBytes) {
      this.#marks.push({ index, place: this.#place, offset });
      this.#isMarkWanted = false;
    }
    if (this.#terms.at(-1)?.term !== term) this.#terms.push({ index, term });
    this.#lastIndex = index;
  }

  /** Removes the entries after `lastIndex`. */
  truncate(lastIndex: number): void {
    while ((this.#marks.at(-1)?.index ?? 0) > lastIndex) this.#marks.pop();
    while ((this.#terms.at(-1)?.index ?? 0) > lastIndex) this.#terms.pop();
    while ((this.#memberships.at(-1) ?? 0) > lastIndex) this.#memberships.pop();
    this.#lastIndex = lastIndex;
    this.#isMarkWanted = true;
  }

  /** Removes all entries so far, as some of them are damaged. Other nodes then get a snapshot in their place. */
  clear(): void {
    this.truncate(0);
  }

  /** The active segment was sealed, under this name. */
  seal(name: string): void {
    if (this.#place.name === activeName) this.#place.name = name;
  }

  /** Removes the entries of a dropped segment, and those before them. */
  drop(name: string): void {
    const last = this.#marks.findLastIndex(({ place }) => place.name === name);
    if (last >= 0) this.#marks.splice(0, last + 1);
  }

  /** The indexes of changes of membership, in order. */
  get memberships(): readonly number[] {
    return this.#memberships;
  }

  /** The term of an entry, also of the one before the first. */
  term(index: number): number {
    const at = this.#findLast(this.#terms, index);
    const found = this.#terms[at];
    if (index === 0) return 0;
    assert(found !== undefined && index <= this.#lastIndex, `the term of entry ${index} is not known`);
    return found.term;
  }

  /** The position of the entry, and the end of the entries that follow it. */
  spanOf(index: number): Span {
    const at = this.#findLast(this.#marks, index);
    const mark = this.#marks[at];
    assert(mark !== undefined && index <= this.#lastIndex, `entry ${index} is not in the journal`);
    return { place: mark.place, offset: mark.offset, end: this.#marks[at + 1]?.index ?? this.#lastIndex + 1 };
  }

  /** The position of the last of the sorted `items` whose index is at most `index`; -1 if there is none. */
  #findLast(items: readonly { readonly index: number }[], index: number): number {
    let low = 0;
    let high = items.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const item = items[middle];
      if (item !== undefined && item.index <= index) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }
}

// Reads entries of a replica's journal by index, also while it is written. Consecutive reads continue at the same
// position.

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
