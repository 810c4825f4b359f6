/**
 * A slab allocator for short byte strings. It uses 64 KiB blocks, so a million entries are only a few objects to the
 * garbage collector, and growth never copies. The exception is the first block, which starts small and doubles.
 *
 *     block     0   1 2     …                          each entry at an even offset
 *               unused      length | bytes | padding   the length takes two bytes, and 0 ends the block
 *
 *     position = block * 2^15 + offset / 2             never 0, so 0 can mean "none"; 8 GiB at most
 *
 * Dropping an entry leaves its bytes as garbage. A full block that's more than half garbage is *sparse*. Only the
 * slab's owner knows which entries are live, so it reinserts those and releases the block. Up to two sparse blocks are
 * left waiting, since their remaining entries are often dropped soon. Apart from those, garbage never exceeds live
 * data.
 */

import { assert } from "../../../primitives/assert.ts";
import { copyBytes } from "../../../primitives/bytes.ts";

const blockBytes = 2 ** 16;
const firstBlockBytes = 2 ** 10;
const maxBlocks = 2 ** 17;
const blockShift = 15;
const positionsPerBlock = 2 ** blockShift;
const firstOffset = 2;
const maxSparseBlocks = 2;
const lengthBytes = 2;
const maxEntryBytes = 1_024;

/** Stores byte strings and addresses them by position. */
export class IdSlab {
  readonly #blocks: DataView[] = [blockOf(firstBlockBytes)];
  /** The live bytes in each block. */
  readonly #live: number[] = [0];
  readonly #released: number[] = [];
  readonly #sparse: number[] = [];
  #last = 0;
  #end = firstOffset;

  get bytes(): number {
    const otherCount = this.#blocks.length - this.#released.length - 1;
    return otherCount * blockBytes + this.#blockOf(this.#last).byteLength;
  }

  /** Stores `bytes[from..to)`, which must be 1 to 1,024 bytes, and returns the entry's position. */
  put(bytes: DataView, from: number, to: number): number {
    const length = to - from;
    assert(length > 0 && length <= maxEntryBytes, "an entry has 1 to 1,024 bytes");
    const size = entryBytes(length);
    while (this.#end + size > this.#blockOf(this.#last).byteLength) this.#grow();

    const block = this.#blockOf(this.#last);
    const offset = this.#end;
    block.setUint16(offset, length, true);
    copyBytes(bytes, from, block, offset + lengthBytes, length);

    this.#end += size;
    this.#addLive(this.#last, size);
    return this.#last * positionsPerBlock + offset / 2;
  }

  /** Marks an entry as garbage. */
  drop(position: number): void {
    const block = position >>> blockShift;
    this.#addLive(block, -entryBytes(this.lengthAt(position)));
    if (block !== this.#last) this.#markIfSparse(block);
  }

  /** Returns a block that should be compacted, or -1. Each block is returned only once. */
  takeSparse(): number {
    const sparse = this.#sparse;
    const isDue = sparse.length > maxSparseBlocks || (sparse.length > 0 && this.#live[sparse[0] as number] === 0);
    return isDue ? (sparse.shift() as number) : -1;
  }

  /**
   * Calls `visit` with the position of every entry in a block, including dropped ones. Skips a block with no live
   * entries.
   */
  visit(block: number, visit: (position: number) => void): void {
    if (this.#live[block] === 0) return;
    const bytes = this.#blockOf(block);
    for (let offset = firstOffset; offset < bytes.byteLength;) {
      const length = bytes.getUint16(offset, true);
      if (length === 0) return;
      visit(block * positionsPerBlock + offset / 2);
      offset += entryBytes(length);
    }
  }

  /** Frees a block once its live entries have been reinserted. */
  release(block: number): void {
    this.#blocks[block] = blockOf(0);
    this.#live[block] = 0;
    this.#released.push(block);
  }

  /** Returns the block that contains the entry, whose data starts at `offsetAt(position)`. */
  bytesAt(position: number): DataView {
    return this.#blockOf(position >>> blockShift);
  }

  /** Returns the offset of the entry's data within `bytesAt(position)`. */
  offsetAt(position: number): number {
    return (position & (positionsPerBlock - 1)) * 2 + lengthBytes;
  }

  /** Returns the length of the entry's data, in bytes. */
  lengthAt(position: number): number {
    return this.bytesAt(position).getUint16(this.offsetAt(position) - lengthBytes, true);
  }

  #blockOf(block: number): DataView {
    return this.#blocks[block] as DataView;
  }

  #grow(): void {
    const full = this.#blockOf(this.#last);
    if (full.byteLength < blockBytes) {
      const longer = blockOf(full.byteLength * 2);
      copyBytes(full, 0, longer, 0, full.byteLength);
      this.#blocks[this.#last] = longer;
      return;
    }

    const before = this.#last;
    this.#last = this.#released.pop() ?? this.#blocks.length;
    assert(this.#last < maxBlocks, "the slab has room for another block");
    this.#blocks[this.#last] = blockOf(blockBytes);
    this.#live[this.#last] = 0;
    this.#end = firstOffset;
    this.#markIfSparse(before);
  }

  #addLive(block: number, bytes: number): void {
    this.#live[block] = (this.#live[block] as number) + bytes;
  }

  #markIfSparse(block: number): void {
    const live = this.#live[block] as number;
    if (live >= blockBytes / 2 || this.#sparse.includes(block)) return;
    this.#sparse.push(block);
  }
}

function blockOf(bytes: number): DataView {
  return new DataView(new ArrayBuffer(bytes));
}

/** The size including the length prefix, padded to an even number. */
function entryBytes(length: number): number {
  return (lengthBytes + length + 1) & ~1;
}
