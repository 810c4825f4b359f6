/**
 * Checks who can access a data directory. If it's shared, like a root-owned volume or the app's own directory, Kron
 * uses a private subdirectory instead.
 */

import { chmodSync, closeSync, fstatSync, lstatSync, openSync, readdirSync, rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { parseDataDir } from "../core/options/option-parser.ts";
import { ignoreErrors } from "../primitives/errors.ts";
import { activeName, lockName, syncMarkerName } from "./files.ts";

const subdirectoryName = "kron";
const probeName = "kron.probe";
const journalNames = [lockName, syncMarkerName, activeName];

/** Returns the effective user ID, or undefined on Windows, which has no UIDs or modes. */
export const currentUid = (): number | undefined => process.geteuid?.();

/** A file's owner and mode, as returned by `lstat`. */
export interface Access {
  readonly uid: number;
  readonly mode: number;
}

/**
 * Describes why users other than `uid` can access a file (its owner or its mode), or returns undefined if they can't.
 */
export function checkPrivate(stats: Access, uid: number | undefined): string | undefined {
  if (uid === undefined) return undefined;
  if (stats.uid !== uid) return `it's owned by user ${stats.uid}, but this process is running as user ${uid}`;
  if ((stats.mode & 0o077) === 0) return undefined;
  return `its mode is ${(stats.mode & 0o777).toString(8).padStart(4, "0")}`;
}

/**
 * Resolves the configured data directory (default: `KRON_HOME`, then `.kron`) to an absolute path. Uses a `kron`
 * subdirectory if the directory has no journal yet and either has another owner, or is accessible to others and not
 * empty.
 */
export function dataDirectory(configuredPath: string | undefined, uid = currentUid()): string {
  // Treat an empty KRON_HOME as unset, not as the working directory.
  const requested = configuredPath ?? (process.env.KRON_HOME || ".kron");
  parseDataDir(requested, configuredPath === undefined ? "KRON_HOME" : "the data directory");

  const path = resolve(requested);
  try {
    const stats = lstatSync(path);
    if (!stats.isDirectory() || checkPrivate(stats, uid) === undefined) return path;
    return canRestrictAccess(readdirSync(path), stats.uid === uid) ? path : join(path, subdirectoryName);
  } catch {
    // Opening the directory will create it, or report the error.
    return path;
  }
}

/**
 * Whether Kron may restrict the permissions of a directory containing `names`: it already has a journal, or it's ours
 * and empty.
 */
export function canRestrictAccess(names: readonly string[], isOurs: boolean): boolean {
  // A fresh ext4 volume contains `lost+found`.
  const isEmpty = names.every((name) => name === "lost+found");
  return journalNames.some((name) => names.includes(name)) || (isOurs && isEmpty);
}

/** Makes a best effort to revoke other users' access to a directory and to Kron's files in it. */
export function restrictAccess(directory: string, names: readonly string[]): void {
  ignoreErrors(() => chmodSync(directory, 0o700));
  for (const name of names.filter((fileName) => fileName.startsWith("kron."))) {
    ignoreErrors(() => chmodSync(join(directory, name), 0o600));
  }
}

/**
 * Whether the file system containing `directory` supports owners and modes. NTFS, exFAT, and some container mounts
 * don't. Also returns true if the directory isn't writable. To find out, it creates an empty file and deletes it, even for
 * a command that only reads.
 */
export function supportsModes(directory: string): boolean {
  const path = join(directory, `${probeName}-${process.pid}`);
  try {
    const file = openSync(path, "wx", 0o600);
    try {
      return checkPrivate(fstatSync(file), currentUid()) === undefined;
    } finally {
      closeSync(file);
      rmSync(path);
    }
  } catch {
    // The caller will reject the directory with a more useful error.
    return true;
  }
}
