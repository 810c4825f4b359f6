/**
 * Detects a copied or restored data directory. `kron.origin` contains its own inode number, which a copy doesn't
 * preserve but a rename or a different mount point does. A directory without the file counts as an original.
 */

import { readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { isUnwritten } from "../../disk/files.ts";
import type { DataOrigin } from "../../engine/alerts/inherited-hooks.ts";
import { codeOf, ignoreErrors, KronError, messageOf } from "../../primitives/errors.ts";

const originName = "kron.origin";

/** Marks a directory that was built from a backup. */
export function markAsCopy(directory: string): void {
  writeFileSync(join(directory, originName), "restored\n", { mode: 0o600, flush: true });
}

/**
 * `isReplica` returns whether other nodes share the log. If so, the cluster is the original, even if this node's files
 * were moved. Throws `KRON_DIR_UNUSABLE` if `kron.origin` exists but can't be read.
 */
export function directoryOrigin(directory: string, isReplica: () => boolean): DataOrigin {
  const path = join(directory, originName);
  const inode = (): string => `${statSync(path, { bigint: true }).ino}\n`;

  let state: "unmarked" | "copy" | "original" = "unmarked";
  try {
    const content = readFileSync(path);
    // A crash while claiming leaves the file unwritten.
    if (!isUnwritten(content)) state = content.toString() === inode() ? "original" : "copy";
  } catch (cause) {
    // Guessing would either call the original's hooks from a copy, or remove them from the original.
    if (codeOf(cause) !== "ENOENT") {
      const hint = "Check the disk and the file's permissions. If this directory isn't a copy, you can delete the file";
      throw new KronError("KRON_DIR_UNUSABLE", `Cannot read ${path}: ${messageOf(cause)}`, { cause, hint });
    }
  }

  return {
    isCopy: () => state === "copy" && !isReplica(),
    claim() {
      if (state === "original") return;
      state = "original";
      ignoreErrors(() => {
        writeFileSync(path, "", { mode: 0o600 });
        writeFileSync(path, inode(), { flush: true });
      });
    },
  };
}
