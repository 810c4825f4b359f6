/**
 * Checks that a data directory is still the one we locked, meaning that the lock file's path still leads to the file we
 * hold.
 *
 *   what's at the path                  what happens
 *   nothing, or only some files         the directory is recreated from its open files (retained-files.ts)
 *   the same, but recreating fails      writes are rejected, as on a full disk, until it succeeds
 *   nothing: it's moved or unmounted    the same, until it's back or deleted, because two copies of a journal would
 *                                       both run its timers
 *   another process's lock or files     the journal fails without touching them, and our deleted files are saved next
 *                                       to the directory
 *
 * We never create the parent directory, because `git clone` and `mv` need its name to be free. If the process exits
 * before it can recreate the directory, it also saves the files, in the temp directory if necessary.
 *
 * A directory whose files aren't held open can't be recreated, so its journal fails in all of these cases.
 */

import {
  closeSync,
  existsSync,
  type FSWatcher,
  fstatSync,
  lstatSync,
  mkdtempSync,
  openSync,
  type Stats,
  watch,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { historyPath } from "../../history/history-files.ts";
import { prepareDirectory } from "../../journal/fs/directory.ts";
import { ignoreErrors, lockName } from "../../journal/fs/files.ts";
import { acquireLock, type DirectoryLock, openLocked } from "../../journal/fs/lock.ts";
import { nodeDisk } from "../../journal/fs/node-disk.ts";
import { overrideDisk } from "../../journal/reader.ts";
import { runLogsPath } from "../../logs/run-log-paths.ts";
import type { CancelWait, Clock, Disk } from "../../ports.ts";
import { isKronError, KronError, messageOf } from "../../primitives/errors.ts";
import { isAt, RetainedFiles } from "./retained-files.ts";

/** Something that happened to a directory. `lost` is permanent. */
export type DirectoryEvent =
  { readonly kind: "recreated" } | { readonly kind: "missing" | "lost"; readonly error: KronError };

/** Options for recreating a deleted directory. */
export interface RecreateOptions {
  /** Must measure real durations. */
  readonly clock: Clock;
  /** Must not throw or use the journal. */
  readonly report: (event: DirectoryEvent) => void;
  /**
   * Whether no other process knows about the directory. If so, its lock file is only watched, since locking it requires
   * the `flock` command.
   */
  readonly isTemporary?: boolean | undefined;
}

/** The OS reports a deleted lock file immediately. Anything else is caught by a check this long after a write. */
const checkIntervalMs = 2_000;
/** The check interval when there are no writes. It's long so that an idle runtime doesn't keep waking the machine. */
const idleCheckIntervalMs = 300_000;
/**
 * A recursive delete fails if a new file appears in the directory. The periodic check therefore waits, for up to
 * `maxUnchangedMs`, until the directory has been missing for `goneMs` or what's left of it has been unchanged for
 * `unchangedMs`.
 */
const goneMs = 100;
const unchangedMs = 600;
const maxUnchangedMs = 10_000;
/**
 * How long we keep accepting writes when the directory can't be recreated, since a deploy may be about to create its
 * parent.
 */
const rejectAfterMs = 2_000;

interface HeldLock {
  readonly lock: DirectoryLock;
  readonly descriptor: number;
  readonly file: Stats;
  /** A descriptor for the directory itself, if it can be recreated. */
  readonly dir: number | undefined;
  readonly watcher: FSWatcher | undefined;
}

/** A period during which files are missing. */
interface Absence {
  readonly sinceMs: number;
  /** The directory's fingerprint at the last check, and when that last changed. */
  fingerprint: string;
  unchangedSinceMs: number;
  /** Set once writes are being rejected. */
  writeError: KronError | undefined;
}

/** A locked data directory that's monitored for deletion and replacement. */
export class GuardedDirectory {
  /** Fails with `KRON_DIR_LOST` in the cases described at the top of this file. */
  readonly disk: Disk;
  readonly #directory: string;
  readonly #lockPath: string;
  readonly #recreation: (RecreateOptions & { readonly files: RetainedFiles }) | undefined;
  #locked: HeldLock | undefined;
  #absence: Absence | undefined;
  #lostError: KronError | undefined;
  #cancelPoll: CancelWait | undefined;
  /** Whether the next check is scheduled at the idle interval. */
  #isIdle = false;

  /**
   * `recreation` only applies to the real disk, and not on Windows, which can't delete a directory that has open files.
   */
  constructor(directory: string, baseDisk: Disk, recreation?: RecreateOptions) {
    this.#directory = directory;
    this.#lockPath = join(directory, lockName);
    const canRecreate = recreation !== undefined && baseDisk === nodeDisk && process.platform !== "win32";
    this.#recreation = canRecreate ? { ...recreation, files: new RetainedFiles(directory) } : undefined;
    const disk = this.#recreation?.files.disk ?? baseDisk;

    this.disk = overrideDisk(disk, {
      openWrite: (path, options) => {
        this.#ensureIntact();
        return disk.openWrite(path, options);
      },
      createDirectory: (path) => {
        this.#ensureIntact();
        disk.createDirectory(path);
      },
      rename: (from, to) => {
        this.#ensureIntact();
        disk.rename(from, to);
      },
      remove: (path) => {
        // Remove a retained file even while the directory is missing, so that it isn't restored later.
        if (this.#check() !== undefined) throw this.#lostError;
        disk.remove(path);
      },
      syncDirectory: (path) => {
        if (path === directory) this.#ensureIntact();
        disk.syncDirectory(path);
      },
      write: (file, from, position) => {
        if (this.#absence?.writeError !== undefined) throw this.#absence.writeError;
        return disk.write(file, from, position);
      },
      syncData: (file, done) => {
        const error = this.#check();
        if (this.#isIdle) this.#schedulePoll(checkIntervalMs);
        disk.syncData(file, error === undefined ? done : () => done(error));
      },
    });
  }

  /** Acquires the lock and starts monitoring. Throws like `acquireLock`, or a disk error. */
  acquireLock(): DirectoryLock {
    this.#lock();
    try {
      this.#recreation?.files.retainAll();
    } catch (error) {
      this.#recreation?.files.close();
      this.#unlock();
      throw error;
    }

    this.#schedulePoll(checkIntervalMs);
    return {
      release: () => {
        const isMissing = this.#check() === undefined && !this.#isIntact() && this.#recreate() !== undefined;
        if (isMissing && this.#lostError === undefined) this.#markLost();
        this.#cancelPoll?.();
        this.#recreation?.files.close();
        this.#unlock();
      },
    };
  }

  #lock(): void {
    let descriptor = 0;
    const lock = acquireLock(this.#directory, (path) => {
      const opened = this.#recreation?.isTemporary === true ? openSync(path, "w", 0o600) : openLocked(path);
      descriptor = opened ?? 0;
      return opened;
    });
    this.#unlock();

    let dir: number | undefined;
    let watcher: FSWatcher | undefined;
    if (this.#recreation !== undefined) {
      // This can fail if the system is out of watches. The periodic checks are enough.
      ignoreErrors(() => {
        dir = openSync(this.#directory, "r");
        watcher = watch(this.#lockPath, { persistent: false }, () => this.#check()).on("error", () => undefined);
      });
    }

    this.#locked = { lock, descriptor, file: fstatSync(descriptor), dir, watcher };
  }

  #unlock(): void {
    const locked = this.#locked;
    this.#locked = undefined;
    locked?.watcher?.close();
    if (locked?.dir !== undefined) closeSync(locked.dir);
    locked?.lock.release();
  }

  /**
   * Returns the error if the directory is permanently lost. It runs before every sync, so it normally costs just one
   * system call.
   */
  #check(): KronError | undefined {
    if (this.#locked === undefined || this.#lostError !== undefined || this.#hasLock(this.#locked))
      return this.#lostError;

    if (this.#recreation === undefined) this.#lostError = lostError(this.#directory);
    // Timers and watchers call this, so it must not throw. `#recreate` checks again before it writes anything.
    else if (existsSync(this.#lockPath) && !this.#hasLock(this.#locked)) this.#markLost();
    else this.#markAbsent();
    return this.#lostError;
  }

  #hasLock({ file }: HeldLock): boolean {
    try {
      return isAt(this.#lockPath, file);
    } catch {
      // The path can't be resolved, for example because a file has replaced one of its directories.
      return false;
    }
  }

  /** Recreates any missing files immediately, for a caller that can't wait. Throws `KRON_DIR_LOST`. */
  #ensureIntact(): void {
    if (this.#check() !== undefined) throw this.#lostError;
    if (this.#isIntact()) return;
    const error = this.#recreate();
    if (error !== undefined) throw error;
  }

  #isIntact(): boolean {
    if (this.#locked === undefined || this.#recreation === undefined) return true;
    try {
      return this.#hasLock(this.#locked) && this.#recreation.files.isComplete();
    } catch {
      // See `#hasLock`.
      return false;
    }
  }

  #markAbsent(): Absence {
    if (this.#absence !== undefined) return this.#absence;

    const sinceMs = this.#recreation?.clock.monotonicMs() ?? 0;
    this.#absence = { sinceMs, fingerprint: this.#fingerprint(), unchangedSinceMs: sinceMs, writeError: undefined };
    this.#schedulePoll(goneMs);
    return this.#absence;
  }

  #schedulePoll(ms: number): void {
    this.#isIdle = ms === idleCheckIntervalMs;
    this.#cancelPoll?.();
    this.#cancelPoll = this.#recreation?.clock.wakeAfter(ms, () => this.#poll(), false);
  }

  #poll(): void {
    if (this.#recreation === undefined || this.#check() !== undefined) return;

    const { clock, files } = this.#recreation;
    if (this.#isIntact()) {
      // It may have been moved back.
      this.#absence = undefined;
      ignoreErrors(() => files.retainOptional());
      this.#schedulePoll(this.#locked?.watcher === undefined ? checkIntervalMs : idleCheckIntervalMs);
      return;
    }

    const absence = this.#markAbsent();
    const nowMs = clock.monotonicMs();
    const fingerprint = this.#fingerprint();
    if (fingerprint !== absence.fingerprint) {
      absence.fingerprint = fingerprint;
      absence.unchangedSinceMs = nowMs;
    }

    const isSettled = nowMs - absence.unchangedSinceMs >= (fingerprint === "" ? goneMs : unchangedMs);
    this.#schedulePoll(absence.writeError === undefined ? goneMs : checkIntervalMs / 2);
    if (files.isBusy || (!isSettled && nowMs - absence.sinceMs < maxUnchangedMs)) return;

    const error = this.#recreate();
    if (error !== undefined && error !== this.#lostError && nowMs - absence.sinceMs >= rejectAfterMs) {
      if (absence.writeError === undefined) this.#recreation.report({ kind: "missing", error });
      absence.writeError = error;
    }
  }

  /** Returns a fingerprint that changes as files are deleted, or "" if the directory is gone. */
  #fingerprint(): string {
    const changedMs = (path: string): number | undefined => {
      try {
        return lstatSync(path).mtimeMs;
      } catch {
        // It doesn't exist.
        return undefined;
      }
    };
    return [this.#directory, historyPath(this.#directory), runLogsPath(this.#directory)]
      .flatMap((path) => changedMs(path) ?? [])
      .join();
  }

  /** Recreates the directory. Returns the error if it can't. */
  #recreate(): KronError | undefined {
    const directory = this.#directory;
    const locked = this.#locked;
    const recreation = this.#recreation;
    if (locked === undefined || recreation === undefined) return undefined;

    this.#markAbsent();
    try {
      if (recreation.files.hasForeignFiles()) return this.#markLost();
      if (this.#wasMoved(locked))
        return missingDirectoryError(directory, "it was moved, or its disk isn't mounted", "Put it back");
      if (!nodeDisk.exists(dirname(directory))) {
        return missingDirectoryError(directory, "its parent directory is gone", `Create ${dirname(directory)}`);
      }
      if (recreation.files.isBusy)
        return missingDirectoryError(directory, "a snapshot is being written", "Wait a moment");

      prepareDirectory(directory, nodeDisk);
      if (!this.#hasLock(locked)) this.#lock();
      // Another process may have created a journal before we acquired the lock.
      if (recreation.files.hasForeignFiles()) return this.#markLost();
      recreation.files.restore();
    } catch (error) {
      if (isKronError(error, "KRON_DIR_LOCKED")) return this.#markLost();
      return missingDirectoryError(directory, messageOf(error), "Check the disk and its permissions");
    }

    this.#absence = undefined;
    recreation.report({ kind: "recreated" });
    return undefined;
  }

  /** Whether the directory still exists under a different path. */
  #wasMoved({ descriptor, dir }: HeldLock): boolean {
    // A backup may hold a hard link to the lock file, but can't hold one to a directory.
    const isLinked = fstatSync(descriptor).nlink > 0;
    if (dir === undefined || !isLinked) return isLinked;
    const stats = fstatSync(dir);
    return stats.nlink > 0 && !isAt(this.#directory, stats);
  }

  /** Gives up on the path, and saves the files if they've been deleted. */
  #markLost(): KronError {
    const locked = this.#locked;
    const recreation = this.#recreation;
    let savedIn: string | undefined;
    for (const dir of [dirname(this.#directory), tmpdir()]) {
      // Failures are fine here, because the error says whether the files were saved.
      ignoreErrors(() => {
        if (locked === undefined || recreation === undefined || savedIn !== undefined || this.#wasMoved(locked)) return;
        if (recreation.files.isComplete()) return;
        const copy = mkdtempSync(join(dir, `${basename(this.#directory)}-saved-`));
        prepareDirectory(copy, nodeDisk);
        recreation.files.copyTo(copy);
        savedIn = copy;
      });
    }

    this.#lostError = lostError(this.#directory, savedIn);
    this.#absence = undefined;
    this.#cancelPoll?.();
    recreation?.report({ kind: "lost", error: this.#lostError });
    return this.#lostError;
  }
}

function missingDirectoryError(directory: string, reason: string, remedy: string): KronError {
  return new KronError("KRON_DIR_LOST", `The data directory ${directory} is gone and can't be recreated: ${reason}`, {
    hint: `${remedy}, and timers will resume automatically`,
  });
}

function lostError(directory: string, savedIn?: string): KronError {
  const saved = savedIn === undefined ? "" : `. Its timers were saved in ${savedIn}`;
  const message = `The data directory ${directory} was deleted, moved or replaced while Kron was using it${saved}`;
  return new KronError("KRON_DIR_LOST", message, {
    hint: "Put the right directory back and restart the process. Keep it outside the directories that your deploys replace",
    ...(savedIn !== undefined && { details: { savedIn } }),
  });
}
