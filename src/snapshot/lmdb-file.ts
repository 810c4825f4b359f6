/**
 * Reads an LMDB file with plain reads, without the LMDB library. There is no memory map that a damaged file could crash, no reader that
 * keeps pages from being reused, no lock, and no binary.
 *
 * Reads see the state of the newest transaction at the last `refresh`. The pages of that state do not change until the second transaction
 * after it begins, so the one process that writes never changes pages that it still reads. Another process may see pages of later
 * transactions, and recognises them by their numbers.
 */

import { viewOf } from "../core/bytes.ts";
import type { Disk, FileHandle } from "../ports.ts";
import {
  type BigValue,
  type LmdbMeta,
  metaBytes,
  type NodePage,
  overflowFlag,
  pageHeaderBytes,
  parseNodePage,
  pickMeta,
  readMeta,
  readU64,
} from "./lmdb-format.ts";
import { corruptError } from "./problems.ts";
import { openToRead, ReadWindow, readUpTo } from "./read-window.ts";

const cachedPagesMax = 128;

/** An open LMDB file and its newest meta page. */
export class LmdbFile {
  readonly path: string;
  readonly #disk: Disk;
  readonly #file: FileHandle;
  readonly #cache = new Map<number, NodePage>();
  #meta: LmdbMeta;

  /** Opens the file at `path` and reads its meta pages. Throws `KRON_SNAPSHOT_CORRUPT`, or `KRON_SNAPSHOT_FAILED`. */
  constructor(disk: Disk, path: string) {
    this.path = path;
    this.#disk = disk;
    this.#file = openToRead(disk, path);
    try {
      this.#meta = this.readMeta();
    } catch (error) {
      disk.close(this.#file);
      throw error;
    }
  }

  get meta(): LmdbMeta {
    return this.#meta;
  }

  get bytes(): number {
    return this.#disk.size(this.#file);
  }

  /** Continues with the newest transaction. */
  refresh(): void {
    this.#cache.clear();
    this.#meta = this.readMeta();
  }

  /** The newest meta page, as it is on the disk now. */
  readMeta(): LmdbMeta {
    const first = this.#metaAt(0, 0);
    const second = this.#metaAt(first.pageBytes, 1);
    const picked = pickMeta(first, second);
    if (typeof picked === "string") throw this.fault(`Expected two meta pages that agree, got ${picked}`);
    return picked;
  }

  /** The branch or leaf page with this number. It stays valid. Throws `KRON_SNAPSHOT_CORRUPT`. */
  nodePage(number: number, isLeaf: boolean): NodePage {
    const cached = this.#cache.get(number);
    if (cached !== undefined && cached.isLeaf === isLeaf) return cached;
    const bytes = new Uint8Array(this.#meta.pageBytes);
    const got = readUpTo(this.#disk, this.path, this.#file, bytes, number * bytes.length);
    const page = this.#parse(got === bytes.length ? bytes : undefined, number, isLeaf);
    if (this.#cache.size >= cachedPagesMax) this.#cache.clear();
    this.#cache.set(number, page);
    return page;
  }

  /** Reads many pages and values, mostly in the order of the file. */
  walk(): LmdbWalk {
    const read = (into: Uint8Array, position: number): number =>
      readUpTo(this.#disk, this.path, this.#file, into, position);
    const [leaves, values] = [new ReadWindow(read), new ReadWindow(read)];
    return {
      page: (number, isLeaf) => {
        if (!isLeaf) return this.nodePage(number, false);
        const { pageBytes } = this.#meta;
        return this.#parse(leaves.bytes(number * pageBytes, pageBytes), number, true);
      },
      value: (page, index, bytesMax = Number.POSITIVE_INFINITY) => {
        const big = page.bigValue(index);
        if (big === undefined) return page.inlineValue(index);
        const bytes = page.valueBytes(index);
        this.requireBigValue(big, bytes);
        return this.#bigBytes(values, big, Math.min(bytes, bytesMax)).subarray(pageHeaderBytes);
      },
    };
  }

  /** Throws unless `big` can hold a value of `bytes` bytes. */
  requireBigValue(big: BigValue, bytes: number): void {
    const { firstPage, txn, pages } = big;
    const { lastPage, pageBytes, txn: newest } = this.#meta;
    const fits = pages >= 1 && pages * pageBytes - pageHeaderBytes >= bytes;
    if (fits && firstPage > 1 && firstPage + pages - 1 <= lastPage && txn >= 0 && txn <= newest) return;
    throw this.fault(`Expected a value of ${bytes} bytes on pages of the file, got ${pages} from page ${firstPage} on`);
  }

  /** Fills `into` from `position` on. Throws `KRON_SNAPSHOT_CORRUPT` when the file ends before that. */
  read(into: Uint8Array, position: number): void {
    const got = readUpTo(this.#disk, this.path, this.#file, into, position);
    if (got < into.length) throw this.fault(`Expected ${into.length} bytes at ${position}, got ${got}`);
  }

  fault(what: string): Error {
    return corruptError(this.path, what);
  }

  close(): void {
    this.#disk.close(this.#file);
  }

  #parse(bytes: Uint8Array | undefined, number: number, isLeaf: boolean): NodePage {
    if (bytes === undefined) throw this.fault(`Expected page ${number}, got the end of the file`);
    const page = parseNodePage(bytes, { number, isLeaf, txn: this.#meta.txn });
    if (typeof page === "string") throw this.fault(`Page ${number}: ${page}`);
    return page;
  }

  #metaAt(position: number, number: number): LmdbMeta {
    const bytes = new Uint8Array(metaBytes);
    this.read(bytes, position);
    const meta = readMeta(new DataView(bytes.buffer), number);
    if (typeof meta === "string") throw this.fault(`Expected a meta page, got ${meta}`);
    return meta;
  }

  /** The header of the first page of a big value and `count` bytes of it. */
  #bigBytes(values: ReadWindow, big: BigValue, count: number): Uint8Array {
    const bytes = values.bytes(big.firstPage * this.#meta.pageBytes, pageHeaderBytes + count);
    if (bytes === undefined) throw this.fault(`Expected a value on page ${big.firstPage}, got the end of the file`);
    const view = viewOf(bytes);
    const isRight =
      readU64(view, 0) === big.firstPage &&
      readU64(view, 8) === big.txn &&
      view.getUint16(18, true) === overflowFlag &&
      view.getUint32(20, true) === big.pages;
    if (isRight) return bytes;
    throw this.fault(`Expected a value on page ${big.firstPage}, got another page`);
  }
}

/** Reads for one walk through a file. */
export interface LmdbWalk {
  /** As `nodePage`, but a leaf is valid only until the next call. */
  page(number: number, isLeaf: boolean): NodePage;
  /**
   * The value of node `index` of a leaf, valid until the next call. Of a value on pages of its own, `bytesMax` bytes are enough. Throws
   * `KRON_SNAPSHOT_CORRUPT`.
   */
  value(page: NodePage, index: number, bytesMax?: number): Uint8Array;
}
