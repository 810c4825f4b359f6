/** Keeps a few files open for reading, and can still open one after the app has run out of descriptors. */

import type { Disk, FileHandle } from "../../ports.ts";
import { codeOf, ignoreErrors } from "../../primitives/errors.ts";

const maxOpenFiles = 8;

/** Descriptors by file. A file that can't be reopened stays open until `close`, and doesn't count toward the limit. */
export class DescriptorCache<File> {
  readonly #disk: Disk;
  readonly #canReopen: (file: File) => boolean;
  /** Oldest first. */
  readonly #descriptors = new Map<File, FileHandle>();
  #spare: FileHandle | undefined;

  constructor(disk: Disk, canReopen: (file: File) => boolean) {
    this.#disk = disk;
    this.#canReopen = canReopen;
  }

  get(file: File): FileHandle | undefined {
    return this.#descriptors.get(file);
  }

  /** Takes over a descriptor that's already open. */
  set(file: File, descriptor: FileHandle): void {
    this.#descriptors.set(file, descriptor);
  }

  /** If the process has run out of descriptors, gives up another of its own. Throws disk errors. */
  open(file: File, path: string): FileHandle {
    let descriptor: FileHandle;
    this.#closeOldest(maxOpenFiles);
    try {
      descriptor = this.#disk.openRead(path);
    } catch (error) {
      if (codeOf(error) !== "EMFILE" && codeOf(error) !== "ENFILE") throw error;
      if (!this.#closeOldest(1)) this.closeSpare();
      descriptor = this.#disk.openRead(path);
    }

    this.set(file, descriptor);
    return descriptor;
  }

  close(file: File): void {
    const descriptor = this.#descriptors.get(file);
    this.#descriptors.delete(file);
    if (descriptor !== undefined) ignoreErrors(() => this.#disk.close(descriptor));
  }

  /** Holds `path` open, only so that `open` has a descriptor to give up. */
  keepSpare(path: string): void {
    this.#spare ??= ignoreErrors(() => this.#disk.openRead(path));
  }

  closeSpare(): void {
    const spare = this.#spare;
    this.#spare = undefined;
    if (spare !== undefined) ignoreErrors(() => this.#disk.close(spare));
  }

  /** Closes a file that can be reopened, if at least `count` of those are open. Returns whether it did. */
  #closeOldest(count: number): boolean {
    const closable = [...this.#descriptors.keys()].filter(this.#canReopen);
    if (closable.length >= count) this.close(closable[0] as File);
    return closable.length >= count;
  }
}
