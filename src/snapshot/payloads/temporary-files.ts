/**
 * Holds values that no snapshot will refer to. Each file is unlinked as soon as it's open, so it disappears with the
 * process, and is closed once it's empty.
 */

import { join } from "node:path";
import type { FileRange } from "../../core/state/items/payload-files.ts";
import { writeFully } from "../../disk/files.ts";
import type { Disk, FileHandle } from "../../ports.ts";
import { ignoreErrors } from "../../primitives/errors.ts";
import { fullFileBytes } from "./file-table.ts";
import { payloadFileName } from "./payload-paths.ts";

export interface TemporaryFilesDeps {
  readonly disk: Disk;
  readonly findDirectory: () => string;
  readonly createId: () => number;
  readonly onCreated: (directory: string) => void;
}

interface TemporaryFile {
  readonly id: number;
  readonly descriptor: FileHandle;
  bytes: number;
  liveBytes: number;
}

/** A file has to stay open, so they grow with their total size. Positions are 32-bit. */
const fullFraction = 1 / 16;
const maxFileBytes = 2 ** 31;

/** Creates nothing until the first write. */
export class TemporaryFiles {
  /** The files' total size. */
  bytes = 0;
  /** How much of that no value uses any more. */
  gapBytes = 0;
  readonly #deps: TemporaryFilesDeps;
  readonly #files = new Map<number, TemporaryFile>();
  #newest: TemporaryFile | undefined;

  constructor(deps: TemporaryFilesDeps) {
    this.#deps = deps;
  }

  /** Returns undefined unless the file is one of these. */
  descriptorOf(id: number): FileHandle | undefined {
    return this.#files.get(id)?.descriptor;
  }

  /** Throws disk errors. */
  append(bytes: Uint8Array): FileRange {
    const fullBytes = Math.min(Math.max(fullFileBytes, fullFraction * this.bytes), maxFileBytes);
    if (this.#newest === undefined || this.#newest.bytes >= fullBytes) this.#newest = this.#create();

    const file = this.#newest;
    const range = { file: file.id, position: file.bytes, size: bytes.length };
    writeFully(this.#deps.disk, file.descriptor, bytes, range.position);
    file.bytes += range.size;
    file.liveBytes += range.size;
    this.bytes += range.size;
    return range;
  }

  /** Ignores a range of any other file. */
  free({ file: id, size }: FileRange): void {
    const file = this.#files.get(id);
    if (file === undefined) return;

    file.liveBytes -= size;
    this.gapBytes += size;
    if (file.liveBytes === 0) this.#remove(file);
  }

  close(): void {
    for (const file of this.#files.values()) this.#remove(file);
  }

  #create(): TemporaryFile {
    const { disk, findDirectory, createId, onCreated } = this.#deps;
    const [directory, id] = [findDirectory(), createId()];
    const path = join(directory, `kron.temporary-${payloadFileName(id)}`);

    const descriptor = disk.openWrite(path, { create: true, exclusive: true });
    try {
      disk.remove(path);
    } catch (error) {
      disk.close(descriptor);
      throw error;
    }

    const file = { id, descriptor, bytes: 0, liveBytes: 0 };
    this.#files.set(id, file);
    onCreated(directory);
    return file;
  }

  #remove(file: TemporaryFile): void {
    ignoreErrors(() => this.#deps.disk.close(file.descriptor));
    this.#files.delete(file.id);
    this.bytes -= file.bytes;
    this.gapBytes -= file.bytes - file.liveBytes;
    if (file === this.#newest) this.#newest = undefined;
  }
}
