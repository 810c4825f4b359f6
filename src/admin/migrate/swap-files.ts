/**
 * Replaces a directory's data files with converted ones. The directory may be a mount point, and has files that stay,
 * such as logs and the audit log, so it can't be replaced by one rename. Kron refuses it while the work directory exists.
 *
 *     kron.migrating/converted   the result, until its files are moved up
 *     kron.migrating/original    the old files that have been moved so far
 *     before-migration           all of them. Renaming `original` to this commits the migration
 *
 * A migration that's interrupted before that is undone, and one that's interrupted afterward is finished.
 */

import { rmSync } from "node:fs";
import { join } from "node:path";
import {
  createFile,
  migratingName,
  readSmallFile,
  removeIfExists,
  replaceFile,
  syncMarkerName,
} from "../../disk/files.ts";
import type { Disk } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";

/** The journal, snapshots, history, tokens, sync marks, and a cluster node's identity, under every name that they've had. */
const dataFilePattern =
  /^(kron\.(aof|sync|snapshot|vote|peers|joining|offer|fetched|behind|needs-snapshot|(cluster|tokens|declared)\.json)([.-].*)?|history|payloads)$/;

export class FileSwap {
  readonly workPath: string;
  readonly convertedPath: string;
  readonly originalPath: string;
  readonly #movedPath: string;
  readonly #committingPath: string;
  readonly #directory: string;
  readonly #disk: Disk;

  /** The caller must hold the directory's lock. */
  constructor(directory: string, disk: Disk) {
    this.#directory = directory;
    this.#disk = disk;
    this.workPath = join(directory, migratingName);
    this.convertedPath = join(this.workPath, "converted");
    this.#movedPath = join(this.workPath, "original");
    this.#committingPath = join(this.workPath, "committing");
    this.originalPath = join(directory, "before-migration");
  }

  /** Undoes or finishes the migration in progress, if there is one. Returns whether it finished it. */
  settle(): boolean {
    const disk = this.#disk;
    if (!disk.exists(this.workPath)) return false;

    const isCommitted = disk.exists(this.#committingPath) && !disk.exists(this.#movedPath);
    if (isCommitted) this.#moveAll(this.convertedPath, this.#directory);
    else this.#putBack();

    rmSync(this.workPath, { recursive: true, force: true });
    disk.syncDirectory(this.#directory);
    return isCommitted;
  }

  /** Moves the old files aside. `settle` then moves the converted ones in. */
  commit(): void {
    const disk = this.#disk;
    disk.createDirectory(this.#movedPath);
    disk.syncDirectory(this.workPath);
    disk.syncDirectory(this.#directory);

    // The sync marker stays until it's replaced, so that no version of Kron takes the directory for a new one.
    this.#moveAll(this.#directory, this.#movedPath, (name) => name !== syncMarkerName);
    const marker = readSmallFile(disk, join(this.#directory, syncMarkerName));
    if (marker !== undefined) replaceFile(disk, join(this.#movedPath, syncMarkerName), marker);

    createFile(disk, this.#committingPath, new Uint8Array());
    disk.syncDirectory(this.workPath);
    disk.rename(this.#movedPath, this.originalPath);
    disk.syncDirectory(this.#directory);
    disk.syncDirectory(this.workPath);
  }

  #putBack(): void {
    const disk = this.#disk;
    if (!disk.exists(this.#movedPath)) return;

    const isMoved = (name: string): boolean => !name.startsWith(syncMarkerName);
    const taken = disk.list(this.#movedPath).find((name) => isMoved(name) && disk.exists(join(this.#directory, name)));
    if (taken !== undefined) {
      const message = `A migration was interrupted, and ${taken} has since been created again in ${this.#directory}`;
      throw new KronError("KRON_DIR_UNUSABLE", message, {
        hint: `The original is in ${this.#movedPath}. Remove one of the two`,
      });
    }

    this.#moveAll(this.#movedPath, this.#directory, isMoved);
    // Without `original` beside it, this file would mean that the migration was committed.
    removeIfExists(disk, this.#committingPath);
    disk.syncDirectory(this.workPath);
  }

  #moveAll(from: string, to: string, isIncluded: (name: string) => boolean = () => true): void {
    const disk = this.#disk;
    if (!disk.exists(from)) return;

    for (const name of disk.list(from))
      if (dataFilePattern.test(name) && isIncluded(name)) disk.rename(join(from, name), join(to, name));
    disk.syncDirectory(to);
    disk.syncDirectory(from);
  }
}
