/**
 * Gives a reader a private copy of an LMDB file, in the system's temporary directory.
 *
 * Mapping the original isn't an option without the directory lock: a writer would reuse pages while we read them, and
 * LMDB would put its lock file in a directory that we must not, or can't, write to.
 */

import { constants } from "node:fs";
import { copyFile } from "node:fs/promises";
import { join } from "node:path";
import { nodeDisk } from "../../disk/node-disk.ts";
import type { Disk } from "../../ports.ts";
import { codeOf, ignoreErrors, isKronError, KronError, messageOf } from "../../primitives/errors.ts";
import { scratchDirectory } from "../../system/disk-space.ts";
import { createTempDirectory, type OwnDirectory } from "../../system/own-directory.ts";
import { readError } from "../errors.ts";
import type { Database } from "./lmdb-database.ts";
import { readHeader } from "./lmdb-header.ts";
import { openVerified, verifyLmdb } from "./lmdb-verify.ts";

/** An LMDB file that's mapped for reading. */
export interface Mapping {
  readonly database: Database;
  close(): void;
}

const maxCopyAttempts = 20;

/** Copies, verifies and maps the file at `path`. Rejects with `KRON_SNAPSHOT_CORRUPT` or `KRON_SNAPSHOT_FAILED`. */
export async function mapPrivateCopy(disk: Disk, path: string): Promise<Mapping> {
  let directory: OwnDirectory | undefined;
  const removeCopy = () => ignoreErrors(() => directory?.remove());

  try {
    directory = createTempDirectory(scratchDirectory(), "kron-read-");
    const copy = join(directory.path, "kron.snapshot");
    await copyBetweenCommits(disk, path, copy);
    await verifyLmdb(nodeDisk, copy, path);

    const database = openVerified(nodeDisk, copy);
    const close = (): void => {
      void database.close();
      // Windows can't remove a file while it's mapped.
      removeCopy();
    };
    return { database, close };
  } catch (cause) {
    if (isKronError(cause) && cause.code !== "KRON_DISK_FULL") throw cause;
    if (codeOf(cause) === "EIO") throw readError(path, cause);
    throw new KronError("KRON_SNAPSHOT_FAILED", `Cannot make a temporary copy of ${path}: ${messageOf(cause)}`, {
      cause,
      hint: "Set TMPDIR to a writable directory with enough space",
      details: { path },
    });
  } finally {
    removeCopy();
  }
}

/**
 * A transaction never overwrites pages of the one before it, so the copy is consistent as long as nothing was committed
 * meanwhile.
 */
async function copyBetweenCommits(disk: Disk, path: string, copy: string): Promise<void> {
  for (let attempt = 1; attempt <= maxCopyAttempts; attempt += 1) {
    const { pages } = readHeader(disk, path);
    await copyFile(path, copy, constants.COPYFILE_FICLONE);
    if (pages.equals(readHeader(disk, path).pages)) return;
  }

  throw new KronError("KRON_SNAPSHOT_FAILED", `${path} kept changing while it was being read`, {
    hint: "Try again",
    details: { path, keptChanging: true },
  });
}
