/** The space on a disk. */

import { accessSync, constants, statfsSync } from "node:fs";
import { codeOf } from "../primitives/errors.ts";

/** The size of a disk, in bytes. */
export interface DiskSpace {
  /** What is left for this user. */
  readonly freeBytes: number;
  readonly totalBytes: number;
}

/** Measures the disk of `directory`. Undefined if that fails, or if the file system is read-only or has no size. */
export function diskSpace(directory: string): DiskSpace | undefined {
  try {
    const { bavail, blocks, bsize } = statfsSync(directory);
    if (blocks === 0 || isReadOnly(directory)) return undefined;
    return { freeBytes: bavail * bsize, totalBytes: blocks * bsize };
  } catch {
    // Some network file systems do not say it.
    return undefined;
  }
}

function isReadOnly(directory: string): boolean {
  try {
    accessSync(directory, constants.W_OK);
    return false;
  } catch (error) {
    // Other errors are about the rights of this user.
    return codeOf(error) === "EROFS";
  }
}
