/** Copies of data directories, private as those are: not every version of Node gives a copied directory its mode. */

import { chmodSync, cpSync, lstatSync, readdirSync } from "node:fs";
import { join } from "node:path";

/** Copies a directory to where nothing is, all but the socket of a runtime, which cannot be copied. */
export function copyDirectory(from: string, to: string): void {
  const filter = (path: string): boolean => !lstatSync(path).isSocket();
  cpSync(from, to, { recursive: true, preserveTimestamps: true, filter });
  chmodSync(to, 0o700);
}

/** The paths of all files below a directory, counted from it, and sorted. */
export function filesBelow(directory: string): string[] {
  const names = readdirSync(directory, { recursive: true, encoding: "utf8" });
  return names.filter((name) => !lstatSync(join(directory, name)).isDirectory()).sort();
}
