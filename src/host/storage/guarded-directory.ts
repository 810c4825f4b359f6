/**
 * Checks that a data directory is still the one we locked, meaning that the lock file's path still leads to the file we
 * hold, with what we wrote to it. Once it doesn't, the directory is lost for good. Writes to its open files would still succeed, but nobody could
 * read them, and whatever is at the path now may belong to another process.
 */

import { closeSync, type FSWatcher, fstatSync, lstatSync, openSync, readFileSync, type Stats, watch } from "node:fs";
import { join } from "node:path";
import { lockName } from "../../disk/files.ts";
import { acquireLock, closeLocked, type DirectoryLock, openLocked } from "../../disk/lock.ts";
import { nodeDisk } from "../../disk/node-disk.ts";
import { overrideDisk } from "../../journal/reader.ts";
import type { Disk } from "../../ports.ts";
import { ignoreErrors, KronError } from "../../primitives/errors.ts";

export interface GuardOptions {
  /** Called once, possibly from inside a disk call. A deletion is reported even if nothing is being written. */
  readonly onLost?: ((error: KronError) => void) | undefined;
  /**
   * Whether no other process knows about the directory. If so, its lock file is only watched, since locking it requires
   * the `flock` command.
   */
  readonly isTemporary?: boolean | undefined;
}

/** A locked data directory that notices when it's deleted, moved, or replaced. */
export class GuardedDirectory {
  /** Once the directory is lost, syncs and changes to its entries fail with `KRON_DIR_LOST`. */
  readonly disk: Disk;
  readonly #directory: string;
  readonly #lockPath: string;
  readonly #options: GuardOptions;
  readonly #isRealDisk: boolean;
  /** Set while we hold the lock. */
  #lockFile: Stats | undefined;
  #lockContent: string | undefined;
  #lostError: KronError | undefined;

  constructor(directory: string, disk: Disk, options: GuardOptions = {}) {
    this.#directory = directory;
    this.#lockPath = join(directory, lockName);
    this.#options = options;
    this.#isRealDisk = disk === nodeDisk;

    const guard = <Result>(change: () => Result): Result => {
      if (this.#check() !== undefined) throw this.#lostError;
      return change();
    };
    this.disk = overrideDisk(disk, {
      openWrite: (path, openOptions) => guard(() => disk.openWrite(path, openOptions)),
      createDirectory: (path) => guard(() => disk.createDirectory(path)),
      rename: (from, to) => guard(() => disk.rename(from, to)),
      remove: (path) => guard(() => disk.remove(path)),
      syncDirectory: (path) => guard(() => disk.syncDirectory(path)),
      syncData: (file, done) => {
        disk.syncData(file, (error) => done(this.#lostError ?? error));
        this.#check();
      },
    });
  }

  /** Acquires the lock and starts watching it. Throws like `acquireLock`, or a disk error. */
  acquireLock(): DirectoryLock {
    const { isTemporary = false } = this.#options;
    let descriptor = 0;
    const open = (path: string): number | undefined => {
      const opened = isTemporary ? openSync(path, "w", 0o600) : openLocked(path);
      descriptor = opened ?? 0;
      return opened;
    };
    const lock = acquireLock(this.#directory, { open, close: isTemporary ? closeSync : closeLocked });
    this.#lockFile = fstatSync(descriptor);
    this.#lockContent = this.#readLock();

    const watcher = this.#watch();
    return {
      release: () => {
        watcher?.close();
        this.#lockFile = undefined;
        lock.release();
      },
    };
  }

  #watch(): FSWatcher | undefined {
    // Windows can't delete a directory that has open files.
    if (this.#options.onLost === undefined || !this.#isRealDisk || process.platform === "win32") return undefined;

    // This can fail if the system is out of watches. The next write then finds out.
    let watcher: FSWatcher | undefined;
    ignoreErrors(() => {
      watcher = watch(this.#lockPath, { persistent: false }, () => this.#check()).on("error", () => undefined);
    });
    return watcher;
  }

  /** Returns the error if the directory is lost. It runs during every sync, and costs one system call. */
  #check(): KronError | undefined {
    if (this.#lockFile === undefined || this.#lostError !== undefined || this.#isStillOurs(this.#lockFile))
      return this.#lostError;

    const message = `The data directory ${this.#directory} was deleted, moved or replaced while Kron was using it`;
    this.#lostError = new KronError("KRON_DIR_LOST", message, {
      hint: "Put it back or restore a backup, and restart the process. Keep it outside the directories that your deploys replace",
    });
    this.#options.onLost?.(this.#lostError);
    return this.#lostError;
  }

  #isStillOurs({ dev, ino, ctimeMs }: Stats): boolean {
    // It may be gone, or a file may have replaced one of its directories.
    const found = ignoreErrors(() => lstatSync(this.#lockPath));
    if (found?.dev !== dev || found.ino !== ino) return false;
    if (found.ctimeMs === ctimeMs || this.#lockContent === undefined) return true;

    // `cp` writes over files in place, but `chmod` changes that time too.
    this.#lockFile = found;
    return (this.#readLock() ?? this.#lockContent) === this.#lockContent;
  }

  /** Returns undefined if it can't be read, as on Windows. */
  #readLock(): string | undefined {
    return ignoreErrors(() => readFileSync(this.#lockPath, "utf8"));
  }
}
