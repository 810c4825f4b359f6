/**
 * The file-based archive: segments in a data directory's `history` subdirectory.
 *
 * A checkpoint syncs the files, and its snapshot records the last row's sequence number. After a crash, later rows may be torn, or may come
 * from entries that the journal lost. We truncate them, and replaying the journal recreates them.
 *
 * The constructor only lists the directory. Files are opened on first use.
 */

import { defaultRetention, type Retention } from "../core/model/history.ts";
import { quietly, readSmallFile, removeIfThere, replaceFile, synced, writeFully } from "../journal/fs/files.ts";
import type { Disk, FileHandle } from "../ports.ts";
import { codeOf } from "../primitives/errors.ts";
import { readError } from "../snapshot/errors.ts";
import { systemClock } from "../system/system.ts";
import { TimeSlice } from "../system/time-slice.ts";
import type { Archive, Passed } from "./archive.ts";
import { type Block, termsOf } from "./block.ts";
import { droppedName, historyPath, isHistoryName, listHistory, segmentName } from "./history-files.ts";
import { blocksMax, SegmentReader, type StoredBlock } from "./segment.ts";
import { type BlockFilter, type Header, joined, mayMatch, type Series, type Summary } from "./summary.ts";

/** Options for `SegmentFiles`. */
export interface SegmentFilesParts {
  readonly directory: string;
  readonly disk: Disk;
  /** The number of rows as of the snapshot. Later blocks are ignored. */
  readonly count: number;
  /** Set only by the process that holds the directory lock. Segments are kept small enough to enforce these limits. */
  readonly retention?: Retention | undefined;
}

interface Segment {
  readonly path: string;
  summary: Summary;
  /** Its trailer once it's sealed, and its list of blocks until then. */
  index: Header | StoredBlock[];
}

/** A file that's open for writing. */
interface Written {
  readonly file: FileHandle;
  /** The offset of the first unsynced byte, or undefined if everything is synced. */
  unsyncedAt: number | undefined;
  hasSyncFailed: boolean;
}

const bytesMax = 8 << 20;
/** Sealing sorts all terms in one step, which takes about 3 ms at this limit. */
const termsMax = 1 << 17;
/** A segment covers at most these fractions of `history.size` and `history.age`. */
const sizeShare = 1 / 32;
const ageShare = 1 / 8;

/** The segments in one data directory. */
export class SegmentFiles implements Archive {
  readonly #parts: SegmentFilesParts;
  readonly #names: readonly string[];
  #loading: Promise<void> | undefined;
  /** Oldest first within each series. The array is replaced on every change, because scans in progress hold on to it. */
  #segments: readonly Segment[] = [];
  readonly #written = new Map<Segment, Written>();
  #isFolderChanged = false;
  #isClosed = false;

  constructor(parts: SegmentFilesParts) {
    this.#parts = parts;
    const { directory, disk, retention } = parts;
    const names = listHistory(directory, disk);
    this.#names = names.filter((name) => name !== droppedName && isHistoryName(name));
    if (retention === undefined) return;
    for (const name of names) {
      if (/\.(fetched|new)$/.test(name)) quietly(() => disk.remove(historyPath(directory, name)));
    }
  }

  async *find(series: Series, filter: BlockFilter): AsyncGenerator<Passed, void> {
    await this.#loaded();
    for (const segment of this.#segments.toReversed()) {
      const { path, summary, index } = segment;
      if (summary.series !== series || summary.firstN >= filter.below) continue;
      const choose = (reader: SegmentReader) =>
        Array.isArray(index) ? reader.choose(index, filter) : reader.find(index, filter);
      const blocks = mayMatch(summary, filter) ? this.#read(path, choose) : [];
      // Only the lock holder drops files, so for it a missing file is damage. An empty block reports that.
      if (blocks === undefined && this.#isWriter && this.#segments.includes(segment)) {
        yield { firstN: summary.firstN, minMs: summary.minMs, bytes: Buffer.alloc(0) };
      }
      for (const { header, at } of blocks?.reverse() ?? []) {
        const bytes = this.#read(path, (reader) => reader.read(at, header.bytes));
        if (bytes !== undefined) yield { firstN: header.firstN, minMs: header.minMs, bytes };
      }
      yield { firstN: summary.firstN, minMs: summary.minMs };
    }
  }

  async append(block: Block): Promise<void> {
    await this.#loaded();
    const { header, bytes } = block;
    const last = this.#segments.findLast(({ summary }) => summary.series === header.series);
    if (last !== undefined && last.summary.lastN >= header.lastN) return;
    if (last !== undefined && Array.isArray(last.index) && !this.#fits(last.summary, last.index, header)) {
      this.#seal(last, last.index);
    }
    const terms = termsOf(bytes, header);
    if (last === undefined || !Array.isArray(last.index)) return this.#begin(block, terms);
    this.#write(last, bytes, last.summary.bytes);
    last.index.push({ header, at: last.summary.bytes, terms });
    last.summary = joined(last.summary, header);
  }

  async sync(): Promise<void> {
    await this.#loaded();
    const { directory, disk } = this.#parts;
    const results = await Promise.allSettled(
      [...this.#written].map(([segment, written]) => this.#sync(segment, written)),
    );
    for (const result of results) if (result.status === "rejected") throw result.reason;
    if (!this.#isFolderChanged) return;
    disk.syncDirectory(historyPath(directory));
    disk.syncDirectory(directory);
    this.#isFolderChanged = false;
  }

  async segments(): Promise<readonly Summary[]> {
    await this.#loaded();
    return this.#segments.map(({ summary }) => summary);
  }

  drop(summary: Summary): void {
    // If the segment has gained a block in the meantime, its summary is a different object.
    const segment = this.#segments.find((one) => one.summary === summary);
    if (segment === undefined) return;
    this.#release(segment);
    removeIfThere(this.#parts.disk, segment.path);
    this.#segments = this.#segments.filter((one) => one !== segment);
  }

  readDropped(): string | undefined {
    const { directory, disk } = this.#parts;
    return readSmallFile(disk, historyPath(directory, droppedName))?.toString();
  }

  writeDropped(text: string): void {
    const { directory, disk } = this.#parts;
    disk.makeDirectory(historyPath(directory));
    replaceFile(disk, historyPath(directory, droppedName), Buffer.from(text));
  }

  close(): void {
    this.#isClosed = true;
    for (const segment of [...this.#written.keys()]) this.#release(segment);
  }

  get #isWriter(): boolean {
    return this.#parts.retention !== undefined && !this.#isClosed;
  }

  #loaded(): Promise<void> {
    this.#loading ??= this.#load().catch((error: unknown) => {
      this.#loading = undefined;
      throw error;
    });
    return this.#loading;
  }

  async #load(): Promise<void> {
    const slices = new TimeSlice(systemClock());
    const segments: Segment[] = [];
    for (const name of this.#names) {
      const segment = this.#open(historyPath(this.#parts.directory, name));
      if (segment !== undefined) segments.push(segment);
      if (slices.isOver) await slices.next();
    }
    this.#segments = segments;
  }

  /** Loads a file's blocks up to the snapshot, and truncates the rest. Returns undefined if nothing is left. */
  #open(path: string): Segment | undefined {
    const { disk, count } = this.#parts;
    const found = this.#read(path, (reader) => {
      const trailer = reader.trailer();
      if (trailer !== undefined && trailer.lastN <= count) return { index: trailer, size: reader.size };
      return { index: reader.scan().filter(({ header }) => header.firstN <= count), size: reader.size };
    });
    if (found === undefined) return undefined;
    const { index, size } = found;
    if (!Array.isArray(index)) return { path, summary: index, index };
    const mayCut = this.#isWriter;
    const last = index.at(-1);
    if (last === undefined) {
      if (mayCut) disk.remove(path);
      this.#isFolderChanged ||= mayCut;
      return undefined;
    }
    const bytes = last.at + last.header.bytes;
    const segment = { path, summary: { ...index.map(({ header }): Summary => header).reduce(joined), bytes }, index };
    if (mayCut && bytes < size) disk.truncate(this.#writtenOf(segment, bytes), bytes);
    return segment;
  }

  /** Returns undefined if the file has been deleted. */
  #read<Result>(path: string, read: (reader: SegmentReader) => Result): Result | undefined {
    const { disk } = this.#parts;
    let file: FileHandle | undefined;
    try {
      file = disk.openRead(path);
      return read(new SegmentReader(disk, file));
    } catch (error) {
      if (codeOf(error) === "ENOENT") return undefined;
      throw readError(path, error);
    } finally {
      if (file !== undefined) disk.close(file);
    }
  }

  #fits(summary: Summary, blocks: readonly StoredBlock[], next: Header): boolean {
    const { bytes, ageMs } = this.#parts.retention ?? defaultRetention;
    return (
      blocks.length < blocksMax &&
      summary.bytes + next.bytes <= Math.min(bytesMax, bytes * sizeShare) &&
      next.maxMs - summary.minMs <= Math.min(ageMs, defaultRetention.ageMs) * ageShare &&
      blocks.reduce((sum, { header }) => sum + header.count, next.count) <= termsMax
    );
  }

  #begin({ header, bytes }: Block, terms: Int32Array): void {
    const { directory, disk } = this.#parts;
    const path = historyPath(directory, segmentName(header.series, header.firstN));
    const segment: Segment = { path, summary: header, index: [{ header, at: 0, terms }] };
    disk.makeDirectory(historyPath(directory));
    this.#isFolderChanged = true;
    try {
      this.#write(segment, bytes, 0);
    } catch (error) {
      this.#release(segment);
      throw error;
    }
    this.#segments = [...this.#segments, segment];
  }

  #seal(segment: Segment, blocks: readonly StoredBlock[]): void {
    const { disk } = this.#parts;
    const at = segment.summary.bytes;
    const file = this.#writtenOf(segment, at);
    const { index, trailer } = new SegmentReader(disk, file).seal(blocks, segment.summary);
    writeFully(disk, file, index, at);
    // An earlier failed write may have left extra bytes.
    disk.truncate(file, trailer.bytes);
    segment.summary = trailer;
    segment.index = trailer;
  }

  #write(segment: Segment, bytes: Uint8Array, at: number): void {
    writeFully(this.#parts.disk, this.#writtenOf(segment, at), bytes, at);
  }

  /** Opens a segment for writing, and marks it dirty from `at` on. */
  #writtenOf(segment: Segment, at: number): FileHandle {
    const open = (): FileHandle => this.#parts.disk.openWrite(segment.path, { create: true });
    const written = this.#written.get(segment) ?? { file: open(), unsyncedAt: at, hasSyncFailed: false };
    written.unsyncedAt ??= at;
    this.#written.set(segment, written);
    return written.file;
  }

  async #sync(segment: Segment, written: Written): Promise<void> {
    const { disk } = this.#parts;
    const { file, unsyncedAt: at } = written;
    if (at === undefined) return;
    // After a failed fsync, the kernel may mark the pages clean even though they never reached the disk, so write them again.
    if (written.hasSyncFailed) {
      writeFully(disk, file, new SegmentReader(disk, file).read(at, segment.summary.bytes - at), at);
    }
    written.unsyncedAt = undefined;
    try {
      await synced(disk, file);
    } catch (error) {
      Object.assign(written, { unsyncedAt: at, hasSyncFailed: true });
      throw error;
    }
    written.hasSyncFailed = false;
    if (written.unsyncedAt === undefined && !Array.isArray(segment.index)) this.#release(segment);
  }

  #release(segment: Segment): void {
    const written = this.#written.get(segment);
    this.#written.delete(segment);
    if (written !== undefined) quietly(() => this.#parts.disk.close(written.file));
  }
}
