import type { Location } from "../../core/state/items/payload-files.ts";
import { readFully } from "../../disk/files.ts";
import type { Disk, FileHandle } from "../../ports.ts";
import { ignoreErrors } from "../../primitives/errors.ts";
import { inMicrotask } from "../../primitives/microtask.ts";

const windowBytes = 64 * 1024;

/**
 * Serves consecutive reads from one system call, since a backlog usually starts in the order that it was written. What it
 * has read ahead is dropped in a microtask, so it can't go stale, or hide a fault for long.
 */
export class ReadAhead {
  readonly #disk: Disk;
  #buffer: Uint8Array | undefined;
  /** The latest read since that microtask. */
  #previous: Location | undefined;
  /** The part of the previous read's file that's in the buffer. */
  #start = 0;
  #end = 0;

  constructor(disk: Disk) {
    this.#disk = disk;
  }

  /**
   * Returns a value's unverified bytes, which are valid until the next call. Returns undefined if the caller has to read
   * them itself. Never throws, because a fault may be in another value.
   */
  read(descriptor: FileHandle, location: Location): Uint8Array | undefined {
    const { file, position, size } = location;
    const previous = this.#previous;
    this.#previous = location;
    if (previous === undefined) inMicrotask(this.#forget);

    const isNext = previous?.file === file && previous.position + previous.size === position;
    if (!isNext || size > windowBytes / 4) {
      this.#end = 0;
      return undefined;
    }

    if (position + size > this.#end) this.#fill(descriptor, position);
    if (position + size > this.#end) return undefined;
    return this.#buffer?.subarray(position - this.#start, position - this.#start + size);
  }

  #fill(descriptor: FileHandle, position: number): void {
    const buffer = this.#buffer ?? new Uint8Array(windowBytes);
    this.#buffer = buffer;
    this.#start = position;
    this.#end = position + (ignoreErrors(() => readFully(this.#disk, descriptor, buffer, position)) ?? 0);
  }

  readonly #forget = (): void => {
    this.#previous = undefined;
  };
}
