/** Reads snapshot files. A file has many small values, and a read of its own for each would take most of the time. */

import { readFully } from "../journal/files.ts";
import type { Disk, FileHandle } from "../ports.ts";
import { readError } from "./problems.ts";

const windowBytes = 2 ** 15;
/** In an LMDB file, large values begin on new pages, so there are gaps of up to a page between them. */
const gapBytesMax = 2 ** 12;

/** Reads parts of a file. Consecutive parts are read many at a time, others one by one. All use the same buffer, to avoid garbage. */
export class ReadWindow {
  readonly #read: (into: Uint8Array, position: number) => number;
  #buffer = new Uint8Array(0);
  /** The part of the buffer that was filled last, and its position in the file. */
  #filled = this.#buffer;
  #from = 0;
  /** Where the last requested part ends; NaN if there was none. */
  #end = Number.NaN;

  /** `read` fills `into` from `position` on, and returns how many bytes there were. */
  constructor(read: (into: Uint8Array, position: number) => number) {
    this.#read = read;
  }

  /** `count` bytes from `position` on, valid until the next call; undefined if the file ends before. Throws errors of `read`. */
  bytes(position: number, count: number): Uint8Array | undefined {
    if (!this.#holds(position, count)) this.#fill(position, count);
    this.#end = position + count;
    if (!this.#holds(position, count)) return undefined;
    const at = position - this.#from;
    return this.#filled.subarray(at, at + count);
  }

  #fill(position: number, count: number): void {
    const isNext = position >= this.#end && position - this.#end < gapBytesMax;
    if (isNext && count < windowBytes) {
      try {
        this.#load(position, windowBytes);
        return;
      } catch {
        // The disk may be damaged behind the requested part.
      }
    }
    this.#load(position, count);
  }

  #load(position: number, count: number): void {
    if (this.#buffer.length < count) this.#buffer = new Uint8Array(count);
    const got = this.#read(this.#buffer.subarray(0, count), position);
    this.#filled = this.#buffer.subarray(0, got);
    this.#from = position;
  }

  #holds(position: number, count: number): boolean {
    return position >= this.#from && position + count <= this.#from + this.#filled.length;
  }
}

/** Fills `into` from `position` on, and returns how many bytes there were. Throws a `readError`. */
export function readUpTo(disk: Disk, path: string, file: FileHandle, into: Uint8Array, position: number): number {
  try {
    return readFully(disk, file, into, position);
  } catch (error) {
    throw readError(path, error);
  }
}

/** Opens a snapshot file for reading. Throws a `readError`. */
export function openToRead(disk: Disk, path: string): FileHandle {
  try {
    return disk.openRead(path);
  } catch (error) {
    throw readError(path, error);
  }
}
