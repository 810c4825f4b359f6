/**
 * A backup is built in a staging directory next to its destination, so that one rename finishes it. It holds that
 * directory's lock, which tells a backup in progress from what a killed process left behind.
 */

import { readdirSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { lockName } from "../../disk/files.ts";
import { acquireLock, type DirectoryLock } from "../../disk/lock.ts";
import { ignoreErrors } from "../../primitives/errors.ts";
import { createTempDirectory, isOwnDirectory } from "../../system/own-directory.ts";

const prefix = ".kron-backup-";

export interface Staging {
  readonly path: string;
  /** Never rejects, since the next backup removes whatever is left. */
  remove(): Promise<void>;
}

/** Creates and locks a staging directory in `parent`, after removing the abandoned ones. */
export async function createStaging(parent: string): Promise<Staging> {
  const others = readdirSync(parent).filter((name) => name.startsWith(prefix));
  for (const name of others) await ignoreErrors(() => lockIfAbandoned(join(parent, name)))?.remove();

  const directory = createTempDirectory(parent, prefix);
  try {
    return toStaging(directory.path, acquireLock(directory.path));
  } catch (error) {
    directory.remove();
    throw error;
  }
}

/** Throws `KRON_DIR_LOCKED` if a backup is using it. */
function lockIfAbandoned(path: string): Staging | undefined {
  // A backup only writes once it has the lock, so one that hasn't may be about to take it.
  const hasData = isOwnDirectory(path) && readdirSync(path).some((name) => !name.startsWith(lockName));
  return hasData ? toStaging(path, acquireLock(path)) : undefined;
}

function toStaging(path: string, lock: DirectoryLock): Staging {
  return {
    path,
    async remove() {
      // Windows can't delete a locked file.
      lock.release();
      if (isOwnDirectory(path)) await rm(path, { recursive: true, force: true }).catch(() => undefined);
    },
  };
}
