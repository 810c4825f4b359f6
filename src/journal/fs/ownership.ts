/**
 * Checks who can use a data directory. If other users can, for example a volume of root or a folder of the application,
 * Kron creates a private folder inside.
 */

import { chmodSync, closeSync, fstatSync, lstatSync, openSync, readdirSync, rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { activeName, lockName, quietly, sidecarName } from "./files.ts";

const innerName = "kron";
const probeName = "kron.probe";
const journalNames = [lockName, sidecarName, activeName];

/** The user of this process; undefined on Windows, which has no numbers for users and no modes. */
export const userOfProcess = (): number | undefined => process.geteuid?.();

/** Owner and mode, as `lstat` returns them. */
export interface Access {
  readonly uid: number;
  readonly mode: number;
}

/** The reason why other users than `uid` can use a file: its owner or its mode. Undefined when they cannot. */
export function exposure(found: Access, uid: number | undefined): string | undefined {
  if (uid === undefined) return undefined;
  if (found.uid !== uid) return `it belongs to user ${found.uid}, this is user ${uid}`;
  if ((found.mode & 0o077) === 0) return undefined;
  return `its mode is ${(found.mode & 0o777).toString(8).padStart(4, "0")}`;
}

/**
 * The absolute path of Kron's files for the path that the user gave; default `KRON_HOME` or `.kron`. It is the folder
 * `kron` inside if the directory is open to others and has other files, or has another owner.
 */
export function dataDirectory(given: string | undefined, uid = userOfProcess()): string {
  // An empty variable counts as not set, not as the working directory.
  const path = resolve(given ?? (process.env.KRON_HOME || ".kron"));
  const found = lstatSync(path, { throwIfNoEntry: false });
  if (found?.isDirectory() !== true || exposure(found, uid) === undefined) return path;
  // A directory that cannot be listed counts as Kron's. The error appears when it is opened.
  let names: readonly string[] = journalNames;
  quietly(() => {
    names = readdirSync(path);
  });
  return mayBecomePrivate(names, found.uid === uid) ? path : join(path, innerName);
}

/** Whether only Kron uses a directory with these files. */
export function mayBecomePrivate(names: readonly string[], isOurs: boolean): boolean {
  // A new ext4 volume has a folder `lost+found`.
  const isEmpty = names.every((name) => name === "lost+found");
  return journalNames.some((name) => names.includes(name)) || (isOurs && isEmpty);
}

/** Removes the access rights of other users to a directory and Kron's files in it, as far as the file system allows. */
export function makePrivate(directory: string, names: readonly string[]): void {
  quietly(() => chmodSync(directory, 0o700));
  for (const name of names.filter((each) => each.startsWith("kron."))) {
    quietly(() => chmodSync(join(directory, name), 0o600));
  }
}

/**
 * Whether the file system of `directory` stores owners and modes. Some do not, such as ntfs, exfat and folders shared with a container.
 * Also true if nothing can be written there.
 */
export function keepsModes(directory: string): boolean {
  const path = join(directory, `${probeName}-${process.pid}`);
  try {
    const file = openSync(path, "wx", 0o600);
    try {
      return exposure(fstatSync(file), userOfProcess()) === undefined;
    } finally {
      closeSync(file);
      rmSync(path);
    }
  } catch {
    // The caller refuses the directory, with a more useful error.
    return true;
  }
}
