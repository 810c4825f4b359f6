/**
 * Guards recursive deletes in places that other users can write to, such as `/tmp`. Whoever can write inside a directory
 * can swap a subdirectory for a link while it's being deleted, and so have any of our files deleted instead.
 *
 * Having created a directory isn't enough. Once it's gone, whether we or a temp cleaner removed it, anyone can take its
 * name.
 */

import { lstatSync, mkdtempSync, rmSync, type Stats } from "node:fs";
import { join } from "node:path";

/** A directory that this process has just created. */
export class OwnDirectory {
  readonly path: string;
  /** Not always our own user ID, since some file systems give every file the same owner. */
  readonly #uid: number;

  constructor(path: string) {
    this.path = path;
    this.#uid = lstatSync(path).uid;
  }

  /** Whether the path still names a directory of ours, rather than a link, someone else's directory, or nothing. */
  get isIntact(): boolean {
    return statDirectory(this.path)?.uid === this.#uid;
  }

  /** Deletes the directory and its contents, if it's intact. */
  remove(): void {
    if (this.isIntact) rmSync(this.path, { recursive: true, force: true });
  }
}

/** Creates a private directory in `parent`, whose name is `prefix` and a random suffix. */
export function createTempDirectory(parent: string, prefix: string): OwnDirectory {
  return new OwnDirectory(mkdtempSync(join(parent, prefix)));
}

/** Whether `path` is a directory, not a link, that only this user can write to. Windows has no owners to check. */
export function isOwnDirectory(path: string): boolean {
  const stats = statDirectory(path);
  const uid = process.geteuid?.();
  return stats !== undefined && (uid === undefined || (stats.uid === uid && (stats.mode & 0o022) === 0));
}

function statDirectory(path: string): Stats | undefined {
  const stats = lstatSync(path, { throwIfNoEntry: false });
  return stats?.isDirectory() ? stats : undefined;
}
