/**
 * A sliding window over a file, so a segment of any size can be read through one buffer. Each `ensure` may overwrite
 * the bytes from the previous call.
 */

import type { Disk, FileHandle } from "../ports.ts";
import { readFully } from "./files.ts";

const windowBytes = 1024 * 1024;

/** Buffers part of an open file. */
export class FileWindow {
  /** Index into this with the position returned by `ensure`. */
  bytes: Buffer;
  /** The file's size as of construction or the last `invalidate`. */
  size: number;
  readonly #disk: Disk;
  readonly #file: FileHandle;
  #start = 0;
  #end = 0;

  constructor(disk: Disk, file: FileHandle) {
    this.#disk = disk;
    this.#file = file;
    this.size = disk.size(file);
    this.bytes = Buffer.allocUnsafeSlow(Math.max(64, Math.min(windowBytes, this.size)));
  }

  /**
   * Loads `count` bytes starting at file offset `position`. Returns where they are in `bytes`, or -1 if the file is too
   * short.
   */
  ensure(position: number, count: number): number {
    if (position >= this.#start && position + count <= this.#end) return position - this.#start;
    if (position + count > this.size) return -1;

    if (count > this.bytes.length) this.bytes = Buffer.allocUnsafeSlow(count);
    this.#start = position;
    this.#end = position + readFully(this.#disk, this.#file, this.bytes, position);
    return position + count <= this.#end ? 0 : -1;
  }

  /**
   * Returns how many bytes are buffered from `position` on, loading more if there are none. Returns 0 at the end of the
   * file.
   */
  available(position: number): number {
    if (position >= this.size) return 0;
    if (position < this.#start || position >= this.#end) this.ensure(position, 1);
    return Math.max(0, this.#end - position);
  }

  /** Discards the buffered bytes and refreshes `size`. */
  invalidate(): void {
    this.size = this.#disk.size(this.#file);
    this.#start = 0;
    this.#end = 0;
  }
}

/** Returns the offset of the first nonzero byte at or after `position`, or -1. */
export function findNonZero(window: FileWindow, position: number): number {
  let at = position;
  for (let count = window.available(at); count > 0; count = window.available(at)) {
    const start = window.ensure(at, 1);
    const found = firstNonZero(window.bytes, start, start + count);
    if (found >= 0) return at + (found - start);
    at += count;
  }
  return -1;
}

/** Returns the offset just past the last nonzero byte, or `position` if there are only zeros from there on. */
export function endOfData(window: FileWindow, position: number): number {
  let end = position;
  let at = position;
  for (let count = window.available(at); count > 0; count = window.available(at)) {
    const start = window.ensure(at, 1);
    for (let index = start + count - 1; index >= start; index -= 1) {
      if (window.bytes[index] !== 0) {
        end = at + (index - start) + 1;
        break;
      }
    }
    at += count;
  }

  return end;
}

const zeros = Buffer.alloc(64 * 1024);

function firstNonZero(bytes: Buffer, start: number, end: number): number {
  for (let at = start; at < end; at += zeros.length) {
    const stop = Math.min(end, at + zeros.length);
    // A native compare is much faster than a loop, and the range is usually all zeros.
    if (bytes.compare(zeros, 0, stop - at, at, stop) === 0) continue;

    let found = at;
    while (bytes[found] === 0) found += 1;
    return found;
  }
  return -1;
}
