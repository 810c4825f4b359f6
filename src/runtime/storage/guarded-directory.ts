/**
 * Watches that a data directory is still the one that was locked. It is, while the path of the lock file leads to the locked file.
 *
 *     found at the path                      what follows
 *     nothing, or only some of the files     the directory is written anew from its open files (open-files.ts)
 *     the same, but that is not possible     writes are refused, as on a full disk, until it is possible
 *     nothing, as it was moved or unmounted  the same, until it is back or deleted: two copies of a journal would both run its timers
 *     a lock or files of another process     the journal fails, and changes nothing there; deleted files are saved beside it
 *
 * The folder above is never created: `git clone` and `mv` must find its name free. If the process ends before it can write the directory,
 * it saves the files too, if need be in the folder for temporary files.
 *
 * A directory without kept files cannot be written anew, and its journal fails in all these cases.
 */

import { closeSync, type FSWatcher, fstatSync, lstatSync, mkdtempSync, openSync, type Stats, watch } from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { historyPath } from "../../history/history-files.ts";
import { prepareDirectory } from "../../journal/fs/directory.ts";
import { lockName, quietly } from "../../journal/fs/files.ts";
import { acquireLock, type DirectoryLock, openLocked } from "../../journal/fs/lock.ts";
import { nodeDisk } from "../../journal/fs/node-disk.ts";
import { changedDisk } from "../../journal/reader.ts";
import { runLogsPath } from "../../logs/run-log-paths.ts";
import type { CancelWait, Clock, Disk } from "../../ports.ts";
import { isKronError, KronError, messageOf } from "../../primitives/errors.ts";
import { isAt, KeptFiles } from "./open-files.ts";

/** What has happened to a directory. `lost` is final. */
export type DirectoryNews =
  | { readonly kind: "written-anew" }
  | { readonly kind: "away" | "lost"; readonly error: KronError };

/** What a directory needs to be written anew. */
export interface Renewal {
  /** With real durations. */
  readonly clock: Clock;
  /** Must not throw, and must not use the journal. */
  readonly report: (news: DirectoryNews) => void;
  /** Whether no other process knows the directory. Its lock file is then only watched, as a lock needs the command `flock`. */
  readonly isTemporary?: boolean | undefined;
}

/** The system reports a deleted lock at once. All else is found by a look this long after a write. */
const lookMs = 2_000;
/** The interval of looks without writes. It is long, as an idle runtime should not wake its machine. */
const idleLookMs = 300_000;
/**
 * A program that deletes a folder fails if a file appears in it. So nothing is written until the directory has been missing for `goneMs`, or
 * what is left of it has not changed for `unchangedMs`.
 */
const goneMs = 100;
const unchangedMs = 600;
const unchangedMsMax = 10_000;
/** Writes are still accepted for this time if the directory cannot be written, as a deployment may be making its folder. */
const refuseAfterMs = 2_000;

interface Locked {
  readonly lock: DirectoryLock;
  readonly descriptor: number;
  readonly file: Stats;
  /** The directory itself, if it can be written anew. */
  readonly folder: number | undefined;
  readonly watcher: FSWatcher | undefined;
}

/** The time since files are missing. */
interface Absence {
  readonly sinceMs: number;
  /** What was left at the last look, and since when. */
  remains: string;
  remainsSinceMs: number;
  /** Set once writes are refused. */
  refusal: KronError | undefined;
}

/** A data directory with its lock. */
export class GuardedDirectory {
  /** Fails with `KRON_DIR_LOST` where the table says so. */
  readonly disk: Disk;
  readonly #directory: string;
  readonly #lockPath: string;
  readonly #renewal: (Renewal & { readonly files: KeptFiles }) | undefined;
  #locked: Locked | undefined;
  #absence: Absence | undefined;
  #lost: KronError | undefined;
  #cancelLook: CancelWait | undefined;
  /** Whether the next look is far away. */
  #isIdle = false;

  /** `renewal` counts only on the real disk. Windows does not delete a directory with open files. */
  constructor(directory: string, given: Disk, renewal?: Renewal) {
    this.#directory = directory;
    this.#lockPath = join(directory, lockName);
    const isKept = renewal !== undefined && given === nodeDisk && process.platform !== "win32";
    this.#renewal = isKept ? { ...renewal, files: new KeptFiles(directory) } : undefined;
    const disk = this.#renewal?.files.disk ?? given;
    this.disk = changedDisk(disk, {
      openWrite: (path, options) => {
        this.#require();
        return disk.openWrite(path, options);
      },
      makeDirectory: (path) => {
        this.#require();
        disk.makeDirectory(path);
      },
      rename: (from, to) => {
        this.#require();
        disk.rename(from, to);
      },
      remove: (path) => {
        // A kept file is removed also while the directory is away, so that it does not come back.
        if (this.#check() !== undefined) throw this.#lost;
        disk.remove(path);
      },
      syncDirectory: (path) => {
        if (path === directory) this.#require();
        disk.syncDirectory(path);
      },
      write: (file, from, position) => {
        if (this.#absence?.refusal !== undefined) throw this.#absence.refusal;
        return disk.write(file, from, position);
      },
      syncData: (file, done) => {
        const error = this.#check();
        if (this.#isIdle) this.#lookAfter(lookMs);
        disk.syncData(file, error === undefined ? done : () => done(error));
      },
    });
  }

  /** Takes the lock, and begins to watch. Throws as `acquireLock` does. */
  acquireLock(): DirectoryLock {
    this.#lock();
    this.#renewal?.files.keepAll();
    this.#lookAfter(lookMs);
    return {
      release: () => {
        const isAway = this.#check() === undefined && !this.#isWhole() && this.#writeAnew() !== undefined;
        if (isAway && this.#lost === undefined) this.#lose();
        this.#cancelLook?.();
        this.#renewal?.files.close();
        this.#unlock();
      },
    };
  }

  #lock(): void {
    let descriptor = 0;
    const lock = acquireLock(this.#directory, (path) => {
      const opened = this.#renewal?.isTemporary === true ? openSync(path, "w", 0o600) : openLocked(path);
      descriptor = opened ?? 0;
      return opened;
    });
    this.#unlock();
    let folder: number | undefined;
    let watcher: FSWatcher | undefined;
    if (this.#renewal !== undefined) {
      // The number of watches is limited. The looks are enough.
      quietly(() => {
        folder = openSync(this.#directory, "r");
        watcher = watch(this.#lockPath, { persistent: false }, () => this.#check()).on("error", () => undefined);
      });
    }
    this.#locked = { lock, descriptor, file: fstatSync(descriptor), folder, watcher };
  }

  #unlock(): void {
    const locked = this.#locked;
    this.#locked = undefined;
    locked?.watcher?.close();
    if (locked?.folder !== undefined) closeSync(locked.folder);
    locked?.lock.release();
  }

  /** The error if the directory is lost for good. It costs one system call, as it comes before each sync. */
  #check(): KronError | undefined {
    if (this.#locked === undefined || this.#lost !== undefined || this.#hasLock(this.#locked)) return this.#lost;
    if (this.#renewal === undefined) this.#lost = lostError(this.#directory);
    else if (nodeDisk.exists(this.#lockPath) && !this.#hasLock(this.#locked)) this.#lose();
    else this.#noteAbsence();
    return this.#lost;
  }

  #hasLock({ file }: Locked): boolean {
    try {
      return isAt(this.#lockPath, file);
    } catch {
      // The path cannot be searched, for example because a file stands in place of a folder.
      return false;
    }
  }

  /** Makes sure that paths lead to the files, as the caller cannot wait. Throws `KRON_DIR_LOST`. */
  #require(): void {
    if (this.#check() !== undefined) throw this.#lost;
    if (this.#isWhole()) return;
    const error = this.#writeAnew();
    if (error !== undefined) throw error;
  }

  #isWhole(): boolean {
    if (this.#locked === undefined || this.#renewal === undefined) return true;
    try {
      return this.#hasLock(this.#locked) && this.#renewal.files.isComplete();
    } catch {
      // As in `#hasLock`.
      return false;
    }
  }

  #noteAbsence(): Absence {
    if (this.#absence !== undefined) return this.#absence;
    const sinceMs = this.#renewal?.clock.monotonicMs() ?? 0;
    this.#absence = { sinceMs, remains: this.#remains(), remainsSinceMs: sinceMs, refusal: undefined };
    this.#lookAfter(goneMs);
    return this.#absence;
  }

  #lookAfter(ms: number): void {
    this.#isIdle = ms === idleLookMs;
    this.#cancelLook?.();
    this.#cancelLook = this.#renewal?.clock.wakeAfter(ms, () => this.#look(), false);
  }

  #look(): void {
    if (this.#renewal === undefined || this.#check() !== undefined) return;
    const { clock, files } = this.#renewal;
    if (this.#isWhole()) {
      // It may have been moved back.
      this.#absence = undefined;
      quietly(() => files.keepSpares());
      this.#lookAfter(this.#locked?.watcher === undefined ? lookMs : idleLookMs);
      return;
    }
    const absence = this.#noteAbsence();
    const nowMs = clock.monotonicMs();
    const remains = this.#remains();
    if (remains !== absence.remains) [absence.remains, absence.remainsSinceMs] = [remains, nowMs];
    const isSettled = nowMs - absence.remainsSinceMs >= (remains === "" ? goneMs : unchangedMs);
    this.#lookAfter(absence.refusal === undefined ? goneMs : lookMs / 2);
    if (files.isBusy || (!isSettled && nowMs - absence.sinceMs < unchangedMsMax)) return;
    const error = this.#writeAnew();
    if (error !== undefined && error !== this.#lost && nowMs - absence.sinceMs >= refuseAfterMs) {
      if (absence.refusal === undefined) this.#renewal.report({ kind: "away", error });
      absence.refusal = error;
    }
  }

  /** A text that changes while files are deleted; empty without a directory. */
  #remains(): string {
    const changedMs = (path: string): number | undefined => {
      try {
        return lstatSync(path).mtimeMs;
      } catch {
        // It is not there.
        return undefined;
      }
    };
    return [this.#directory, historyPath(this.#directory), runLogsPath(this.#directory)]
      .flatMap((path) => changedMs(path) ?? [])
      .join();
  }

  /** Returns the error if that is not possible. */
  #writeAnew(): KronError | undefined {
    const [directory, locked, renewal] = [this.#directory, this.#locked, this.#renewal];
    if (locked === undefined || renewal === undefined) return undefined;
    this.#noteAbsence();
    try {
      if (renewal.files.hasForeign()) return this.#lose();
      if (this.#isElsewhere(locked))
        return awayError(directory, "it was moved, or its disk is not mounted", "Put it back");
      if (!nodeDisk.exists(dirname(directory))) {
        return awayError(directory, "the folder above it is gone", `Create ${dirname(directory)}`);
      }
      if (renewal.files.isBusy) return awayError(directory, "a snapshot is being written", "Wait");
      prepareDirectory(directory, nodeDisk);
      if (!this.#hasLock(locked)) this.#lock();
      // Another process may have made a journal before the lock was taken.
      if (renewal.files.hasForeign()) return this.#lose();
      renewal.files.putBack();
    } catch (error) {
      if (isKronError(error, "KRON_DIR_LOCKED")) return this.#lose();
      return awayError(directory, messageOf(error), "Check the disk and the rights");
    }
    this.#absence = undefined;
    renewal.report({ kind: "written-anew" });
    return undefined;
  }

  /** Whether the directory still exists, but not at its path. */
  #isElsewhere({ descriptor, folder }: Locked): boolean {
    // A backup may have another link to the lock file, but not to a directory.
    const isLinked = fstatSync(descriptor).nlink > 0;
    if (folder === undefined || !isLinked) return isLinked;
    const found = fstatSync(folder);
    return found.nlink > 0 && !isAt(this.#directory, found);
  }

  /** Gives the path up, and saves the files if they have no other name. */
  #lose(): KronError {
    const [locked, renewal] = [this.#locked, this.#renewal];
    let savedIn: string | undefined;
    for (const folder of [dirname(this.#directory), tmpdir()]) {
      // The error says whether they were saved.
      quietly(() => {
        if (locked === undefined || renewal === undefined || savedIn !== undefined || this.#isElsewhere(locked)) return;
        if (renewal.files.isComplete()) return;
        const copy = mkdtempSync(join(folder, `${basename(this.#directory)}-saved-`));
        prepareDirectory(copy, nodeDisk);
        renewal.files.copyTo(copy);
        savedIn = copy;
      });
    }
    this.#lost = lostError(this.#directory, savedIn);
    this.#absence = undefined;
    this.#cancelLook?.();
    renewal?.report({ kind: "lost", error: this.#lost });
    return this.#lost;
  }
}

function awayError(directory: string, why: string, remedy: string): KronError {
  return new KronError("KRON_DIR_LOST", `The data directory ${directory} is gone and cannot be written anew: ${why}`, {
    hint: `${remedy}; timers then continue by themselves`,
  });
}

function lostError(directory: string, savedIn?: string): KronError {
  const saved = savedIn === undefined ? "" : `; its timers were saved in ${savedIn}`;
  return new KronError(
    "KRON_DIR_LOST",
    `The data directory ${directory} was deleted, moved or replaced while the runtime used it${saved}`,
    {
      hint: "Put the right directory in its place and start the process again. Keep it outside the folders that deployments change",
      ...(savedIn !== undefined && { details: { savedIn } }),
    },
  );
}
