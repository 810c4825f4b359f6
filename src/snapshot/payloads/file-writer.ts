/** Creates, syncs, and renames the payload files of a process that has locked their directory. Readers have none. */

import { crc32 as extendCrc32 } from "node:zlib";
import type { FileRange } from "../../core/state/items/payload-files.ts";
import { syncFile, writeFully } from "../../disk/files.ts";
import type { Disk, FileHandle } from "../../ports.ts";
import { codeOf, ignoreErrors } from "../../primitives/errors.ts";
import { writeError } from "../errors.ts";
import { type FileTable, fullFileBytes, type PayloadFile } from "./file-table.ts";
import { payloadFileName, payloadsPath } from "./payload-paths.ts";

export interface FileWriterDeps {
  readonly disk: Disk;
  readonly directory: string;
  readonly table: FileTable;
  /** False if a database is going to keep the files. They then get a checksum instead of a sync. */
  readonly ownsOriginals: boolean;
  readonly createId: () => number;
  readonly onCreated: () => void;
  /** Closes any descriptor that reads the file, because Windows can't rename one that's open. */
  readonly beforeRename: (file: PayloadFile) => void;
  /** Sets `PayloadFiles.failure`, and returns it. */
  readonly fail: (file: PayloadFile, cause: unknown) => Error;
}

/** Until a file is saved, it has a name that a restart deletes. */
export function pathOfFile(directory: string, { id, phase }: Pick<PayloadFile, "id" | "phase">): string {
  return payloadsPath(directory, payloadFileName(id) + (phase === "saved" ? "" : ".next"));
}

/** Appends to one file at a time. */
export class FileWriter {
  readonly #deps: FileWriterDeps;
  readonly #disk: Disk;
  /** The descriptors that wrote what has yet to be synced. Once one is closed, the system may forget a failed write. */
  readonly #descriptors = new Map<PayloadFile, FileHandle>();
  #newest: PayloadFile | undefined;
  #flushing = Promise.resolve();
  #hasUnsyncedNames = false;

  constructor(deps: FileWriterDeps) {
    this.#deps = deps;
    this.#disk = deps.disk;
  }

  /** The file that the next value goes to, unless it's full. */
  get newest(): PayloadFile | undefined {
    return this.#newest;
  }

  /** Resolves once every finished file has been synced, or has called `fail`. Never rejects. */
  get flushed(): Promise<void> {
    return this.#flushing;
  }

  /** Returns undefined once the file has been synced. */
  descriptorOf(file: PayloadFile): FileHandle | undefined {
    return this.#descriptors.get(file);
  }

  /** Throws disk errors. */
  append(bytes: Uint8Array): FileRange {
    const file = this.#newest !== undefined && this.#newest.bytes < fullFileBytes ? this.#newest : this.#create();
    const range = { file: file.id, position: file.bytes, size: bytes.length };
    writeFully(this.#disk, this.#descriptors.get(file) as FileHandle, bytes, range.position);

    if (file.checksum !== undefined) file.checksum = extendCrc32(bytes, file.checksum);
    this.#deps.table.append(file, range.size);
    return range;
  }

  /** Stops appending to the newest file. Files are synced one at a time, which leaves the thread pool to the journal. */
  finishNewest(): void {
    const file = this.#newest;
    if (file === undefined) return;

    this.#newest = undefined;
    if (this.#deps.ownsOriginals) this.#flushing = this.#flushing.then(() => this.#flush(file));
    else this.#close(file);
  }

  /** Gives the sealed files their final names, durably. Call once they're `flushed`. Throws like `PayloadFiles.sync`. */
  saveSealed(): void {
    const { directory, table } = this.#deps;
    try {
      for (const file of table.all()) if (file.phase === "sealed") this.#save(file);
      if (!this.#hasUnsyncedNames) return;

      this.#disk.syncDirectory(payloadsPath(directory));
      this.#disk.syncDirectory(directory);
      this.#hasUnsyncedNames = false;
    } catch (error) {
      throw writeError(payloadsPath(directory), error);
    }
  }

  /** Deletes a file from the disk. The next owner finds one that stays behind. */
  remove(file: PayloadFile): void {
    if (file === this.#newest) {
      this.#newest = undefined;
      this.#close(file);
    }
    if (file.place === "local") ignoreErrors(() => this.#disk.remove(pathOfFile(this.#deps.directory, file)));
  }

  #create(): PayloadFile {
    const { directory, table, ownsOriginals, createId, onCreated } = this.#deps;
    this.finishNewest();
    if (ownsOriginals) this.#requireVolume();

    const named = { id: createId(), phase: "written" } as const;
    this.#disk.createDirectory(payloadsPath(directory));
    const descriptor = this.#disk.openWrite(pathOfFile(directory, named), { create: true, exclusive: true });

    const file = table.add({ ...named, place: "local", bytes: 0, checksum: ownsOriginals ? undefined : 0 });
    this.#descriptors.set(file, descriptor);
    this.#newest = file;
    onCreated();
    return file;
  }

  /** Throws while every file is missing. A new one would be hidden by their volume when it comes back. */
  #requireVolume(): void {
    const files = this.#deps.table.all();
    const exists = (file: PayloadFile): boolean => this.#disk.exists(pathOfFile(this.#deps.directory, file));
    if (files.some(({ liveBytes }) => liveBytes > 0) && !files.some(exists))
      throw new Error("The payload files are missing");
  }

  async #flush(file: PayloadFile): Promise<void> {
    const isNeeded = (): boolean => this.#deps.table.get(file.id) !== undefined;
    try {
      if (isNeeded()) await syncFile(this.#disk, this.#descriptors.get(file) as FileHandle);
    } catch (error) {
      // The system may have dropped the unwritten pages, so a second try would succeed without saving them.
      if (isNeeded()) this.#deps.fail(file, error);
    }
    this.#close(file);
  }

  #close(file: PayloadFile): void {
    ignoreErrors(() => this.#disk.close(this.#descriptors.get(file) as FileHandle));
    this.#descriptors.delete(file);
  }

  #save(file: PayloadFile): void {
    const { directory, ownsOriginals, beforeRename, fail } = this.#deps;
    beforeRename(file);
    try {
      this.#disk.rename(pathOfFile(directory, file), pathOfFile(directory, { id: file.id, phase: "saved" }));
    } catch (error) {
      // No later checkpoint would find it either, but the journal still has its payloads.
      throw codeOf(error) === "ENOENT" ? fail(file, error) : error;
    }

    file.phase = "saved";
    this.#hasUnsyncedNames = ownsOriginals;
  }
}
