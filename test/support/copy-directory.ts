import { chmodSync, cpSync, lstatSync, readdirSync } from "node:fs";
import { join } from "node:path";

/** Copies a directory, skipping sockets, and makes the copy private. Git doesn't keep a fixture's mode. */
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
