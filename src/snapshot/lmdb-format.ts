/**
 * The bytes of an LMDB file as lmdb 3.x writes them on machines with 64-bit words: data version 2 of LMDB, which
 * puts a transaction number into each page header. All numbers are little-endian, all offsets in bytes.
 *
 * A file is an array of pages. Pages 0 and 1 are meta pages: transaction N writes page N mod 2, and the one with
 * the higher N counts. A page that a meta page leads to is never changed; a later transaction writes new ones.
 *
 *     page   0         8        16    18      20      22      24
 *            ├─────────┼────────┼─────┼───────┼───────┼───────┼─── … ─┤
 *            │ number  │ txn    │ pad │ flags │ lower │ upper │       │
 *            └─────────┴────────┴─────┴───────┴───────┴───────┴─── … ─┘
 *     node pages (branch, leaf): offsets of nodes (2 bytes each, from byte 24), free space, nodes up to the end;
 *                                lower and upper are the bounds of the free space; all three count from byte 24
 *     overflow pages:            a u32 page count in place of lower and upper, then the value
 *     node                       u32 size of the value, u16 flags, u16 key size, key, value; in a branch page
 *                                u48 page number of the child, u16 key size, key
 *     big value in a node        page number, txn, page count, 8 bytes each
 *     meta                       from byte 24: u32 magic, u32 version, address, map size, tree of free pages,
 *                                main tree, last page, txn, boot id
 *     tree                       u32 (page size in the first tree), u16 flags, u16 depth, branch pages, leaf pages,
 *                                overflow pages, entries, root
 *
 * Free pages stand in a tree of their own: under a transaction's number (8 bytes), a list of 8-byte words: how
 * many words follow, then words of 0 (nothing), a page, or -n and a page for n pages in a row.
 */

/** Bytes of a page header. */
export const pageHeaderBytes = 24;
/** Bytes of a node before its key. */
const nodeHeaderBytes = 8;
/** The size of a reference to a big value in a node. */
const bigValueBytes = 24;
/** The used bytes of a meta page. */
export const metaBytes = pageHeaderBytes + 144;

/** Page flags. */
const branchFlag = 1;
/** Page flags. */
const leafFlag = 2;
/** Page flags. */
export const overflowFlag = 4;
/** Node flag: the value is on overflow pages. */
const bigFlag = 1;

const metaFlag = 8;
const magic = 0xbeef_c0de;
const dataVersion = 2;
const pageBytesMin = 512;
const pageBytesMax = 65_536;
/** Flags of the tree of free pages: its keys are integers, and the path is that of a file. */
const integerKeyFlag = 8;
const noSubdirFlag = 0x4000;
/** The limit of LMDB's cursors. */
const depthMax = 32;

/** The root of a tree without entries. */
export const noPage = -1;

/** A B-tree of the file. */
export interface LmdbTree {
  readonly depth: number;
  readonly branchPages: number;
  readonly leafPages: number;
  readonly overflowPages: number;
  readonly entries: number;
  /** `noPage` when the tree is empty. */
  readonly root: number;
}

/** The content of a meta page. */
export interface LmdbMeta {
  readonly pageBytes: number;
  readonly free: LmdbTree;
  readonly main: LmdbTree;
  readonly lastPage: number;
  readonly txn: number;
}

/** A number of 8 bytes; `noPage` for all ones, NaN if it is no safe integer. */
export function readU64(view: DataView, at: number): number {
  const low = view.getUint32(at, true);
  const high = view.getUint32(at + 4, true);
  if (low === 0xffff_ffff && high === 0xffff_ffff) return noPage;
  return high < 0x20_0000 ? high * 0x1_0000_0000 + low : Number.NaN;
}

/** The meta page whose first `metaBytes` bytes are in `view`, as page `number`; or its fault. */
export function readMeta(view: DataView, number: number): LmdbMeta | string {
  if (view.byteLength < metaBytes) return "a meta page is cut short";
  if (view.getUint32(24, true) !== magic) return "no magic number of LMDB";
  if (view.getUint32(28, true) !== dataVersion) return `data version ${view.getUint32(28, true)} of LMDB`;
  if (readU64(view, 0) !== number || view.getUint16(18, true) !== metaFlag) return "a bad header of a meta page";
  const pageBytes = view.getUint32(48, true);
  if (pageBytes < pageBytesMin || pageBytes > pageBytesMax || (pageBytes & (pageBytes - 1)) !== 0) {
    return `pages of ${pageBytes} bytes`;
  }
  if ((view.getUint16(52, true) & ~noSubdirFlag) !== integerKeyFlag) return "bad flags of the free tree";
  if (view.getUint16(100, true) !== 0 || view.getUint32(96, true) !== 0) return "bad flags of the main tree";
  const free = readTree(view, 48);
  const main = readTree(view, 96);
  const lastPage = readU64(view, 144);
  const txn = readU64(view, 152);
  if (free === undefined || main === undefined || !(lastPage >= 1) || !(txn >= 0)) return "bad numbers in a meta page";
  return { pageBytes, free, main, lastPage, txn };
}

function readTree(view: DataView, at: number): LmdbTree | undefined {
  const tree = {
    depth: view.getUint16(at + 6, true),
    branchPages: readU64(view, at + 8),
    leafPages: readU64(view, at + 16),
    overflowPages: readU64(view, at + 24),
    entries: readU64(view, at + 32),
    root: readU64(view, at + 40),
  };
  const { depth, root, ...counts } = tree;
  if (!Object.values(counts).every((count) => count >= 0)) return undefined;
  if (root === noPage) return depth === 0 && Object.values(counts).every((count) => count === 0) ? tree : undefined;
  return root > 1 && depth >= 1 && depth <= depthMax ? tree : undefined;
}

/** The valid meta page: the newer one. Transaction N writes page N mod 2, so their numbers differ by one. */
export function pickMeta(first: LmdbMeta, second: LmdbMeta): LmdbMeta | string {
  if (first.pageBytes !== second.pageBytes) return "two page sizes";
  const isNew = first.txn === 0 && second.txn <= 1;
  const isPair = Math.abs(first.txn - second.txn) === 1 && first.txn % 2 === 0;
  if (!isNew && !isPair) return `meta pages of transactions ${first.txn} and ${second.txn}`;
  return first.txn >= second.txn ? first : second;
}

/** An empty file with pages of `pageBytes`: two meta pages of transaction 0. */
export function packEmptyFile(pageBytes: number): Uint8Array {
  const bytes = new Uint8Array(2 * pageBytes);
  const view = new DataView(bytes.buffer);
  for (const number of [0, 1]) {
    const at = number * pageBytes;
    view.setUint32(at, number, true);
    view.setUint16(at + 18, metaFlag, true);
    view.setUint32(at + 24, magic, true);
    view.setUint32(at + 28, dataVersion, true);
    view.setUint32(at + 40, bytes.length, true);
    view.setUint32(at + 48, pageBytes, true);
    view.setUint16(at + 52, integerKeyFlag | noSubdirFlag, true);
    bytes.fill(0xff, at + 88, at + 96);
    bytes.fill(0xff, at + 136, at + 144);
    view.setUint32(at + 144, 1, true);
  }
  return bytes;
}

interface ExpectedPage {
  readonly number: number;
  readonly isLeaf: boolean;
  /** The transaction of the meta page. No page may be newer. */
  readonly txn: number;
}

/** The place of a big value. */
export interface BigValue {
  readonly firstPage: number;
  readonly txn: number;
  readonly pages: number;
}

/** A page with valid offsets and sizes. */
export class NodePage {
  readonly count: number;
  readonly isLeaf: boolean;
  readonly #bytes: Uint8Array;
  readonly #view: DataView;

  /** Called by `parseNodePage`, which has checked `bytes`. */
  constructor(bytes: Uint8Array, view: DataView, count: number, isLeaf: boolean) {
    this.#bytes = bytes;
    this.#view = view;
    this.count = count;
    this.isLeaf = isLeaf;
  }

  /** The key of node `index`; empty for the first node of a branch page. */
  key(index: number): Uint8Array {
    const at = this.#nodeAt(index);
    const keyAt = at + nodeHeaderBytes;
    return this.#bytes.subarray(keyAt, keyAt + this.#view.getUint16(at + 6, true));
  }

  /** Compares the key of node `index` with `key`, like `compareKeys` but without creating an array. */
  compareKey(index: number, key: Uint8Array): number {
    const at = this.#nodeAt(index);
    const keyAt = at + nodeHeaderBytes;
    const length = this.#view.getUint16(at + 6, true);
    const common = Math.min(length, key.length);
    for (let i = 0; i < common; i += 1) {
      const difference = (this.#bytes[keyAt + i] as number) - (key[i] as number);
      if (difference !== 0) return difference;
    }
    return length - key.length;
  }

  /** The page that node `index` of a branch page leads to. */
  child(index: number): number {
    const at = this.#nodeAt(index);
    return this.#view.getUint16(at + 4, true) * 0x1_0000_0000 + this.#view.getUint32(at, true);
  }

  /** The size in bytes of the value of node `index` of a leaf page. */
  valueBytes(index: number): number {
    return this.#view.getUint32(this.#nodeAt(index), true);
  }

  /** The place of a value that is not in the page; undefined if it is. */
  bigValue(index: number): BigValue | undefined {
    const at = this.#nodeAt(index);
    if (this.#view.getUint16(at + 4, true) !== bigFlag) return undefined;
    const data = at + nodeHeaderBytes + this.#view.getUint16(at + 6, true);
    return {
      firstPage: readU64(this.#view, data),
      txn: readU64(this.#view, data + 8),
      pages: readU64(this.#view, data + 16),
    };
  }

  /** A view of a value that is in the page. */
  inlineValue(index: number): Uint8Array {
    const at = this.#nodeAt(index);
    const data = at + nodeHeaderBytes + this.#view.getUint16(at + 6, true);
    return this.#bytes.subarray(data, data + this.#view.getUint32(at, true));
  }

  #nodeAt(index: number): number {
    return pageHeaderBytes + this.#view.getUint16(pageHeaderBytes + 2 * index, true);
  }
}

/** The page in `bytes`, which must not change any more; or its fault. */
export function parseNodePage(bytes: Uint8Array, expected: ExpectedPage): NodePage | string {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  if (readU64(view, 0) !== expected.number) return `another page stands where page ${expected.number} should be`;
  if (view.getUint16(18, true) !== (expected.isLeaf ? leafFlag : branchFlag)) return "a page of another kind";
  const txn = readU64(view, 8);
  if (!(txn >= 0 && txn <= expected.txn)) return "a page of a later transaction";
  const lower = view.getUint16(20, true);
  const upper = view.getUint16(22, true);
  const space = bytes.length - pageHeaderBytes;
  if (lower % 2 !== 0 || lower > upper || upper > space) return "bad bounds of the nodes";
  const count = lower / 2;
  // LMDB itself never writes an empty page.
  if (count === 0) return "a page without nodes";
  return findBadNode(view, count, upper, space, expected.isLeaf) ?? new NodePage(bytes, view, count, expected.isLeaf);
}

/** Nodes have no gaps and overlaps between `upper` and the end. Each is rounded up to 2 bytes. */
function findBadNode(view: DataView, count: number, upper: number, space: number, isLeaf: boolean): string | undefined {
  const starts = new Uint32Array(count);
  let used = 0;
  for (let index = 0; index < count; index += 1) {
    const start = view.getUint16(pageHeaderBytes + 2 * index, true);
    if (start < upper || start % 2 !== 0 || start + nodeHeaderBytes > space) return "a node outside its page";
    const bytes = nodeBytes(view, pageHeaderBytes + start, isLeaf);
    if (bytes === undefined) return "bad flags of a node";
    if (start + bytes > space) return "a node that is too large";
    starts[index] = start * 0x1_0000 + bytes;
    used += bytes;
  }
  if (used !== space - upper) return "gaps between nodes";
  starts.sort();
  let at = upper;
  for (const packed of starts) {
    if (packed >>> 16 !== at) return "overlapping nodes";
    at += packed & 0xffff;
  }
  return undefined;
}

function nodeBytes(view: DataView, at: number, isLeaf: boolean): number | undefined {
  const keyBytes = view.getUint16(at + 6, true);
  const bare = nodeHeaderBytes + keyBytes;
  if (!isLeaf) return bare + (bare % 2);
  const flags = view.getUint16(at + 4, true);
  if (flags !== 0 && flags !== bigFlag) return undefined;
  const bytes = bare + (flags === bigFlag ? bigValueBytes : view.getUint32(at, true));
  return bytes + (bytes % 2);
}
