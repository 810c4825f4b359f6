/**
 * Tells whether a tool has written a data directory's files since Kron last did, as a copy or a restore does, even in
 * the same place. Any of these is a sign:
 *
 * - `kron.stamp` contains its own inode number, which a new file doesn't usually get.
 * - A tool that preserves modification times, such as `tar`, can't preserve change times. Kron's own writes to the sync
 *   marker leave the two equal.
 * - One that doesn't, such as `cp -r`, replaces the fixed modification time that Kron gives `kron.stamp`.
 *
 * `chown -R` and `chmod -R` look like `tar`, so this must never decide anything that's silent or final.
 */

import { lstatSync, readFileSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ignoreErrors } from "../primitives/errors.ts";
import { isUnwritten, stampName, syncMarkerName } from "./files.ts";

/** Any time would do, as long as every file system and archive format can store it. */
const stampSeconds = 1_000_000_000;

export function looksCopied(directory: string): boolean {
  const marker = ignoreErrors(() => lstatSync(join(directory, syncMarkerName), { bigint: true }));
  return marker?.ctimeNs !== marker?.mtimeNs || stampOf(directory) === "replaced";
}

/** Marks the files as Kron's own, once it has accepted them. A directory without the stamp counts as an original. */
export function stampDirectory(directory: string): void {
  if (stampOf(directory) === "intact") return;

  const path = join(directory, stampName);
  try {
    writeFileSync(path, "", { mode: 0o600 });
    writeFileSync(path, inodeOf(path));
    utimesSync(path, stampSeconds, stampSeconds);
  } catch {
    ignoreErrors(() => rmSync(path));
  }
}

/** Returns when a file was last written, according to the file system or the tool that copied it. */
export function modifiedAtMs(path: string): number {
  return ignoreErrors(() => Math.floor(lstatSync(path).mtimeMs)) ?? Number.POSITIVE_INFINITY;
}

function stampOf(directory: string): "missing" | "intact" | "replaced" {
  const path = join(directory, stampName);
  const content = ignoreErrors(() => readFileSync(path));
  // A power loss can leave it unwritten.
  if (content === undefined || isUnwritten(content)) return "missing";
  return content.toString() === inodeOf(path) && modifiedAtMs(path) === 1_000 * stampSeconds ? "intact" : "replaced";
}

function inodeOf(path: string): string {
  return `${lstatSync(path, { bigint: true }).ino}\n`;
}
