/** A small tmpfs for disk-full tests. */

import { execFileSync } from "node:child_process";
import { appendFileSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

const fillerName = "filler";

/** Mounts a tmpfs until the process exits, and returns its path. Returns undefined if mounting isn't permitted. */
export function mountDisk(megabytes: number): string | undefined {
  const path = mkdtempSync(join(tmpdir(), "kron-disk-"));
  try {
    execFileSync("mount", ["-t", "tmpfs", "-o", `size=${megabytes}m`, "tmpfs", path], { stdio: "ignore" });
  } catch {
    rmSync(path, { recursive: true });
    return undefined;
  }
  process.prependListener("exit", () => {
    execFileSync("umount", ["--lazy", path]);
    rmSync(path, { recursive: true });
  });
  return path;
}

/** Uses up all free space. */
export function fillDisk(path: string): void {
  for (let bytes = 1024 * 1024; bytes >= 4096;) {
    try {
      appendFileSync(join(path, fillerName), Buffer.alloc(bytes));
    } catch {
      // Not enough space left, so try a smaller chunk.
      bytes /= 4;
    }
  }
}

/** Frees the space that `fillDisk` used. */
export function emptyDisk(path: string): void {
  rmSync(join(path, fillerName));
}
