/** For commands that print secrets. A file that the shell creates for `>` is usually readable by everyone. */

import { fchmodSync, fstatSync } from "node:fs";
import { currentUid } from "../../src/disk/ownership.ts";
import type { Output } from "./output.ts";

const stdout = 1;

/** Warns if standard output is a file that its group or other users can read. We can't tell where a pipe leads. */
export function warnIfOutputIsShared(output: Output): void {
  // Windows has no modes.
  if (currentUid() === undefined) return;

  const stats = fstatSync(stdout);
  if (!stats.isFile() || (stats.mode & 0o044) === 0) return;
  output.message("warning: other users can read the output file, which may contain secrets; run `chmod 600` on it");
}

/** Makes standard output private if it's an empty file. */
export function makeOutputPrivate(): void {
  try {
    const stats = fstatSync(stdout);
    if (stats.isFile() && stats.size === 0) fchmodSync(stdout, 0o600);
  } catch {
    // The file belongs to another user, or standard output is closed.
  }
}
