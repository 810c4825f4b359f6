/**
 * A sparse index of a replica's journal, so that any entry can be read back for a peer that's missing it. Stores one
 * position per 64 KiB or so, and the first index of each term.
 */

import { join } from "node:path";
import { FileWindow } from "../../disk/file-window.ts";
import { activeName, roundToSectors } from "../../disk/files.ts";
import type { Disk, FileHandle, ReplicaEntry } from "../../ports.ts";
import { assert } from "../../primitives/assert.ts";
import { ignoreErrors, KronError } from "../../primitives/errors.ts";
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
import { findSalt, segmentHeaderBytes, unpackSegmentHeader } from "../format/segment-header.ts";

const markEveryBytes = 64 * 1024;

/** A shared reference to a segment. */
export interface SegmentRef {
  /** Changes when the segment is sealed. */
  name: string;
}

interface Mark {
  readonly index: number;
  readonly segmentRef: SegmentRef;
  readonly offset: number;
}

interface TermStart {
  /** The first index of the term. */
  readonly index: number;
  readonly term: number;
}

/** A run of consecutive entries in one segment. `end` is exclusive. */
export interface Span {
  readonly segmentRef: SegmentRef;
  /** Where to start scanning for the first entry. */
  readonly offset: number;
  readonly end: number;
}

/** Maps entry indexes to their terms and approximate positions. */
export class EntryIndex {
  #marks: Mark[] = [];
  #terms: TermStart[] = [];
  #segmentRef: SegmentRef = { name: "" };
  #memberships: number[] = [];
  #lastIndex = 0;
  #needsMark = true;

  /** 0 if there has never been an entry. */
  get lastIndex(): number {
    return this.#lastIndex;
  }

  /** The first readable entry whose predecessor's term is known, or `lastIndex + 1` if there is none. */
  get firstIndex(): number {
    const first = this.#marks[0]?.index ?? this.#lastIndex + 1;
    return first === 1 ? 1 : Math.max(first, (this.#terms[0]?.index ?? 0) + 1);
  }

  /** Links the index to the snapshot's last entry. Call it after adding the existing entries. */
  linkToSnapshot({ index, term }: { readonly index: number; readonly term: number }): void {
    const first = this.#marks[0]?.index;
    if (first === undefined) this.#lastIndex = index;
    if (first === undefined || first === index + 1) this.#terms.unshift({ index, term });
  }

  /** Adds the next entry, located at `offset` in `segment`. */
  add(segment: string, offset: number, header: Readonly<Pick<FrameHeader, "seq" | "term" | "kind">>): void {
    const { seq: index, term, kind } = header;
    if (kind === FRAME_KIND.membership) this.#memberships.push(index);

    if (this.#segmentRef.name !== segment) {
      this.#segmentRef = { name: segment };
      this.#needsMark = true;
    }

    const last = this.#marks.at(-1);
    if (this.#needsMark || last === undefined || offset - last.offset >= markEveryBytes) {
      this.#marks.push({ index, segmentRef: this.#segmentRef, offset });
      this.#needsMark = false;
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
    this.#needsMark = true;
  }

  /** Removes every entry so far, because some are damaged. Peers that need them will get a snapshot instead. */
  clear(): void {
    this.truncate(0);
  }

  /** Call when the active segment is sealed and renamed to `name`. */
  seal(name: string): void {
    if (this.#segmentRef.name === activeName) this.#segmentRef.name = name;
  }

  /** Removes the entries up to and including those in a dropped segment. */
  drop(name: string): void {
    const last = this.#marks.findLastIndex(({ segmentRef }) => segmentRef.name === name);
    if (last >= 0) this.#marks.splice(0, last + 1);
  }

  /** Indexes of the membership changes, in ascending order. */
  get memberships(): readonly number[] {
    return this.#memberships;
  }

  /** Returns an entry's term. Also works for `firstIndex - 1`. */
  term(index: number): number {
    const at = this.#findLast(this.#terms, index);
    const termStart = this.#terms[at];
    if (index === 0) return 0;
    assert(termStart !== undefined && index <= this.#lastIndex, `the term of entry ${index} is unknown`);
    return termStart.term;
  }

  /** Returns the span that contains the entry. */
  spanOf(index: number): Span {
    const at = this.#findLast(this.#marks, index);
    const mark = this.#marks[at];
    assert(mark !== undefined && index <= this.#lastIndex, `entry ${index} is not in the journal`);
    return { segmentRef: mark.segmentRef, offset: mark.offset, end: this.#marks[at + 1]?.index ?? this.#lastIndex + 1 };
  }

  /** Binary search for the last item whose index is at most `index`. Returns its array position, or -1. */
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

/** Per-entry overhead that counts toward a read's size limit. */
const entryOverheadBytes = 24;

/** An open segment, and where its next entry is expected. */
interface Cursor {
  readonly segmentRef: SegmentRef;
  readonly file: FileHandle;
  readonly window: FileWindow;
  readonly salt: number;
  offset: number;
  index: number;
}

/**
 * Reads a replica's entries by index, even while the journal is being written. Sequential reads resume where the last
 * one stopped.
 */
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

  /** See `ReplicaJournal.read`. */
  read(from: number, to: number, maxBytes: number): ReplicaEntry[] {
    const entries: ReplicaEntry[] = [];
    let bytes = 0;
    for (let index = from; index < to;) {
      const span = this.#index.spanOf(index);
      const cursor = this.#seek(span, index);
      for (const end = Math.min(span.end, to); index < end; index += 1) {
        const entry = this.#next(cursor, index);
        bytes += entryOverheadBytes + entry.data.length;
        if (bytes > maxBytes && entries.length > 0) return entries;
        entries.push(entry);
      }
    }

    return entries;
  }

  /** Closes the open segment. Call this after replacing entries or dropping segments. */
  reset(): void {
    const cursor = this.#cursor;
    this.#cursor = undefined;
    if (cursor !== undefined) ignoreErrors(() => this.#disk.close(cursor.file));
  }

  #seek({ segmentRef, offset }: Span, index: number): Cursor {
    const cursor = this.#cursor;
    if (cursor?.segmentRef === segmentRef) {
      if (cursor.index > index || cursor.offset < offset) {
        cursor.offset = offset;
        cursor.index = 0;
      }
      return cursor;
    }

    this.reset();
    const path = join(this.#directory, segmentRef.name);
    const file = this.#disk.openRead(path);
    const window = new FileWindow(this.#disk, file);

    const at = window.ensure(0, segmentHeaderBytes);
    const segmentHeader = at < 0 ? "length" : unpackSegmentHeader(window.bytes, at);
    const salt = typeof segmentHeader === "string" ? (findSalt(window) ?? segmentHeader) : segmentHeader.salt;
    if (typeof salt === "string") {
      this.#disk.close(file);
      throw unreadableEntryError(path, 0, index, salt);
    }

    this.#cursor = { segmentRef, file, window, salt, offset, index: 0 };
    return this.#cursor;
  }

  /** Scans forward from the cursor to the entry at `index`. */
  #next(cursor: Cursor, index: number): ReplicaEntry {
    const { window, salt, segmentRef } = cursor;
    const header = this.#header;
    for (;;) {
      const at = this.#ensure(cursor, frameHeaderBytes);
      const fault = at < 0 ? "end of file" : readHeader(window.bytes, at, header, salt);
      if (fault !== undefined) throw unreadableEntryError(segmentRef.name, cursor.offset, index, fault);

      const bytes = frameBytes(header.bodyBytes);
      const bodyAt = this.#ensure(cursor, bytes) + frameHeaderBytes;
      if (bodyAt < frameHeaderBytes || bodyChecksum(window.bytes, bodyAt, header.bodyBytes) !== header.bodyCrc) {
        throw unreadableEntryError(segmentRef.name, cursor.offset, index, "body");
      }

      const isEntry = header.kind === FRAME_KIND.entry || header.kind === FRAME_KIND.membership;
      const isWanted = isEntry && header.seq === index;
      const entry = isWanted ? this.#entryAt(window.bytes, bodyAt) : undefined;
      cursor.offset += bytes;
      if ((header.flags & FRAME_FLAG.lastOfBatch) !== 0) cursor.offset = roundToSectors(cursor.offset);
      if (entry === undefined) continue;

      cursor.index = index + 1;
      return entry;
    }
  }

  /** The active segment grows while we read it, so reload the window if it has no data at the cursor. */
  #ensure({ window, offset }: Cursor, bytes: number): number {
    const at = window.ensure(offset, bytes);
    if (at >= 0 && window.bytes[at] !== 0) return at;

    window.invalidate();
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

function unreadableEntryError(segment: string, offset: number, index: number, fault: string): KronError {
  return new KronError(
    "KRON_JOURNAL_CORRUPT",
    `Cannot read entry ${index}: the journal is damaged at ${segment}:${offset} (${fault})`,
    {
      hint: "Remove the node from the cluster, then rejoin with an empty data directory",
      details: { segment, offset, index, fault },
    },
  );
}
