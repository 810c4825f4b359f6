/** Free disk space. */

import { accessSync, constants, statfsSync } from "node:fs";
import { codeOf } from "../primitives/errors.ts";

/** A file system's capacity, in bytes. */
export interface DiskSpace {
  /** The space available to this user. */
  readonly freeBytes: number;
  readonly totalBytes: number;
}

/** Measures the file system that holds `directory`. Returns undefined on failure, or if it's read-only or reports no size. */
export function diskSpace(directory: string): DiskSpace | undefined {
  try {
    const { bavail, blocks, bsize } = statfsSync(directory);
    if (blocks === 0 || isReadOnly(directory)) return undefined;
    return { freeBytes: bavail * bsize, totalBytes: blocks * bsize };
  } catch {
    // Some network file systems don't support this.
    return undefined;
  }
}

function isReadOnly(directory: string): boolean {
  try {
    accessSync(directory, constants.W_OK);
    return false;
  } catch (error) {
    // Any other error is about this user's permissions.
    return codeOf(error) === "EROFS";
  }
}
