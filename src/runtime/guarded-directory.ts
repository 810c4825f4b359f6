/**
 * Prevents a process from writing to a directory that was deleted, moved or replaced, and that another process may use
 * now.
 *
 * Open files are safe, so only paths need a check: the directory is the same while the path of the lock file leads to
 * the file that was locked.
 */

import { lstatSync } from "node:fs";
import { join } from "node:path";
import { KronError } from "../core/errors.ts";
import type { Disk } from "../ports.ts";
import { changedDisk } from "./counted-disk.ts";
import { lockName } from "./files.ts";
import { type AcquireLock, acquireLock } from "./lock.ts";

interface GuardedDirectory {
  readonly disk: Disk;
  readonly acquireLock: AcquireLock;
}

/**
 * `disk`, with a check of the directory before each sync and each use of a path, once the lock is taken. If the
 * directory is lost, syncs and other calls fail with `KRON_DIR_LOST`, which ends the journal.
 */
export function guardDirectory(directory: string, disk: Disk): GuardedDirectory {
  const path = join(directory, lockName);
  let held: ReturnType<typeof fileAt>;
  const lost = (): KronError | undefined => {
    if (held === undefined) return undefined;
    const found = fileAt(path);
    return found?.ino === held.ino && found.dev === held.dev ? undefined : lostError(directory);
  };
  const check = (): void => {
    const error = lost();
    if (error !== undefined) throw error;
  };
  return {
    acquireLock: (wanted) => {
      const lock = acquireLock(wanted);
      held = fileAt(path);
      return lock;
    },
    disk: changedDisk(disk, {
      openWrite: (name, options) => {
        check();
        return disk.openWrite(name, options);
      },
      rename: (from, to) => {
        check();
        disk.rename(from, to);
      },
      remove: (name) => {
        check();
        disk.remove(name);
      },
      syncData: (file, done) => {
        const error = lost();
        disk.syncData(file, error === undefined ? done : () => done(error));
      },
    }),
  };
}

function fileAt(path: string): { readonly dev: number; readonly ino: number } | undefined {
  return lstatSync(path, { throwIfNoEntry: false });
}

function lostError(directory: string): KronError {
  return new KronError(
    "KRON_DIR_LOST",
    `The data directory ${directory} was deleted, moved or replaced while the runtime used it`,
    {
      hint: "Start the process again, and next time stop it before you move its directory",
    },
  );
}
