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
import { compareKeys, isSealOf, sealBytes } from "./keys.ts";
import {
  type BigValue,
  type LmdbMeta,
  type LmdbTree,
  metaBytes,
  type NodePage,
  noPage,
  overflowFlag,
  pageHeaderBytes,
  parseNodePage,
  pickMeta,
  readMeta,
  readU64,
} from "./lmdb-format.ts";
import { corruptError } from "./problems.ts";
import { openToRead, ReadWindow, readUpTo } from "./snapshot-files.ts";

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

// Checks an LMDB file before LMDB may map it. LMDB trusts the file: a wrong page number or size ends the process with a segmentation fault,
// and a page that is listed as free while it is in use is overwritten. So everything is read here with plain reads first: the meta pages,
// each branch and leaf page of both trees, the list of free pages, and the first page of each big value. The content of values has its own
// checksums.

/** Checks the LMDB file at `path`. Throws `KRON_SNAPSHOT_CORRUPT` for any fault. */
export function checkLmdbFile(disk: Disk, path: string): void {
  const file = new LmdbFile(disk, path);
  try {
    checkOpenFile(file);
  } finally {
    file.close();
  }
}

type VisitEntry = (page: NodePage, index: number, walk: LmdbWalk) => void;

/** The same for an open file. Calls `visit` with each entry of the main tree, in order. */
export function checkOpenFile(file: LmdbFile, visit: VisitEntry = () => undefined): void {
  const { pageBytes, lastPage, main, free } = file.meta;
  const pagesOfFile = Math.floor(file.bytes / pageBytes);
  const seen = new PageSet(file, Math.max(pagesOfFile, 2), lastPage);
  checkTree(file, seen, main, compareKeys, (page, index, walk) => {
    const key = page.key(index);
    if (!isSealOf(key, walk.value(page, index, sealBytes))) throw file.fault("Expected a value sealed with its key");
    visit(page, index, walk);
  });
  checkTree(file, seen, free, compareNumbers, (page, index, walk) => {
    checkFreeList(file, seen, page.key(index), walk.value(page, index));
  });
  seen.requireTail();
}

/** The pages that are in use or free. Each may be listed once. */
class PageSet {
  readonly #file: LmdbFile;
  readonly #bits: Uint8Array;
  readonly #pagesOfFile: number;
  readonly #lastPage: number;
  #beyond = 0;

  constructor(file: LmdbFile, pagesOfFile: number, lastPage: number) {
    this.#file = file;
    this.#bits = new Uint8Array((pagesOfFile >>> 3) + 1);
    this.#pagesOfFile = pagesOfFile;
    this.#lastPage = lastPage;
  }

  /** Adds `count` used pages from `first` on. They must be in the file. */
  use(first: number, count: number): void {
    const end = first + count;
    if (!(first > 1 && end <= this.#pagesOfFile && end - 1 <= this.#lastPage)) {
      throw this.#file.fault(`Expected pages of the file, got ${count} from page ${first} on`);
    }
    for (let page = first; page < end; page += 1) this.#take(page);
  }

  /** Adds free pages. They may lie behind the end of the file. */
  release(first: number, count: number): void {
    const end = first + count;
    if (!(first > 1 && end - 1 <= this.#lastPage)) {
      throw this.#file.fault(`Expected free pages of the file, got ${count} from page ${first} on`);
    }
    for (let page = first; page < Math.min(end, this.#pagesOfFile); page += 1) this.#take(page);
    this.#beyond += Math.max(0, end - Math.max(first, this.#pagesOfFile));
  }

  /** Throws if the file is shorter than its pages, apart from free ones at the end. */
  requireTail(): void {
    if (this.#beyond === Math.max(0, this.#lastPage + 1 - this.#pagesOfFile)) return;
    throw this.#file.fault(`Expected ${this.#lastPage + 1} pages, got ${this.#pagesOfFile}`);
  }

  #take(page: number): void {
    const bit = 1 << (page & 7);
    const byte = this.#bits[page >>> 3] as number;
    if ((byte & bit) !== 0) throw this.#file.fault(`Expected page ${page} in one place, got it in two`);
    this.#bits[page >>> 3] = byte | bit;
  }
}

type CompareKeys = (one: Uint8Array, other: Uint8Array) => number;

/** Checks all pages of a tree. Its keys must be in the order of `compare`. Calls `checkEntry` with each entry. */
function checkTree(file: LmdbFile, seen: PageSet, tree: LmdbTree, compare: CompareKeys, checkEntry: VisitEntry): void {
  const counts = { branchPages: 0, leafPages: 0, overflowPages: 0, entries: 0 };
  const walk = file.walk();
  const visitLeaf = (page: NodePage): void => {
    counts.leafPages += 1;
    counts.entries += page.count;
    for (let index = 0; index < page.count; index += 1) {
      const big = page.bigValue(index);
      if (big !== undefined) {
        file.requireBigValue(big, page.valueBytes(index));
        seen.use(big.firstPage, big.pages);
        counts.overflowPages += big.pages;
      }
      checkEntry(page, index, walk);
    }
  };
  /** Checks a page and all below it. Their keys must be from `from` on and below `to`. */
  const visit = (number: number, depth: number, from?: Uint8Array, to?: Uint8Array): void => {
    seen.use(number, 1);
    const page = walk.page(number, depth === 1);
    requireOrder(file, page, compare, from, to);
    if (depth === 1) {
      visitLeaf(page);
      return;
    }
    counts.branchPages += 1;
    for (let index = 0; index < page.count; index += 1) {
      const low = index === 0 ? from : page.key(index);
      const high = index + 1 === page.count ? to : page.key(index + 1);
      visit(page.child(index), depth - 1, low, high);
    }
  };
  if (tree.root === noPage) return;
  visit(tree.root, tree.depth);
  for (const [name, count] of Object.entries(counts)) {
    const expected = tree[name as keyof typeof counts];
    if (count !== expected) throw file.fault(`Expected ${expected} ${name}, got ${count}`);
  }
}

function requireOrder(file: LmdbFile, page: NodePage, compare: CompareKeys, from?: Uint8Array, to?: Uint8Array): void {
  let before = from;
  // LMDB does not use the first key of a branch page.
  for (let index = page.isLeaf ? 0 : 1; index < page.count; index += 1) {
    const key = page.key(index);
    if (key.length === 0) throw file.fault("Expected keys, got one of no bytes");
    const order = before === undefined ? -1 : compare(before, key);
    // A leaf may begin with the same key that leads to it.
    if (order > 0 || (order === 0 && !(index === 0 && before === from))) throw file.fault("Expected keys in order");
    before = key;
  }
  if (before !== undefined && to !== undefined && compare(before, to) >= 0) {
    throw file.fault("Expected keys in order from page to page");
  }
}

/** One list of free pages: `[count, word …]`, see lmdb-format.ts. */
function checkFreeList(file: LmdbFile, seen: PageSet, key: Uint8Array, bytes: Uint8Array): void {
  const txn = key.length === 8 ? readU64(viewOf(key), 0) : 0;
  if (!(txn >= 1 && txn <= file.meta.txn)) throw file.fault("Expected the number of a transaction");
  const words = viewOf(bytes);
  const count = bytes.length >= 8 && bytes.length % 8 === 0 ? readU64(words, 0) : Number.NaN;
  if (!(count >= 0 && (count + 1) * 8 <= bytes.length)) throw file.fault("Expected a list of free pages");
  for (let at = 1; at <= count; at += 1) {
    const word = readI64(words, at * 8);
    if (word === 0) continue;
    if (word > 0) seen.release(word, 1);
    else if (word < 0 && at < count) {
      at += 1;
      seen.release(readI64(words, at * 8), -word);
    } else throw file.fault("Expected numbers of free pages");
  }
}

/** Compares keys of the free tree, which are numbers. Wrong lengths count as equal, which is a fault. */
function compareNumbers(one: Uint8Array, other: Uint8Array): number {
  if (one.length !== 8 || other.length !== 8) return 0;
  return readU64(viewOf(one), 0) - readU64(viewOf(other), 0);
}

/** A signed number of 8 bytes; NaN if it is no safe integer. */
function readI64(view: DataView, at: number): number {
  const high = view.getInt32(at + 4, true);
  const value = high * 0x1_0000_0000 + view.getUint32(at, true);
  return Number.isSafeInteger(value) ? value : Number.NaN;
}
