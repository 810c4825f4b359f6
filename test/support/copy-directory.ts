/** Copies data directories and keeps them private. Some Node.js versions don't preserve a copied directory's mode. */

import { chmodSync, cpSync, lstatSync, readdirSync } from "node:fs";
import { join } from "node:path";

/** Copies a directory to a new path, skipping sockets, which can't be copied. */
export function copyDirectory(from: string, to: string): void {
  const filter = (path: string): boolean => !lstatSync(path).isSocket();
  cpSync(from, to, { recursive: true, preserveTimestamps: true, filter });
  chmodSync(to, 0o700);
}

/** Returns the sorted relative paths of all files under a directory. */
export function filesUnder(directory: string): string[] {
  const names = readdirSync(directory, { recursive: true, encoding: "utf8" });
  return names.filter((name) => !lstatSync(join(directory, name)).isDirectory()).sort();
}
