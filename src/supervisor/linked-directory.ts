/**
 * Deployments often keep each release in a folder of its own, with a link `current` to the latest. A process that starts in `current` is in
 * the folder of one release, and the system forgets the link. The next process of an app must follow the link again.
 */

import { realpathSync } from "node:fs";
import { dirname, isAbsolute, join, relative, resolve, sep } from "node:path";

/**
 * The working directory `cwd` by the name that the user has used: a folder in the path of `script`, or `pwd`, which shells set. systemd
 * sets none; then a link `current` beside `cwd` or beside its parent counts.
 */
export function linkedDirectory(script: string, cwd = process.cwd(), pwd = process.env.PWD): string {
  const names: string[] = [];
  for (let path = script; isAbsolute(path) && path !== dirname(path); path = dirname(path)) names.push(dirname(path));
  if (pwd !== undefined && isAbsolute(pwd)) names.push(pwd);
  names.push(join(cwd, "..", "current"), join(cwd, "..", "..", "current"));
  return resolve(names.find((name) => realPathOf(name) === cwd) ?? cwd);
}

/** The absolute form of `path`. If it is in the working directory, it begins with `directory`, the linked name of that. */
export function resolveLinked(directory: string, path: string): string {
  const way = relative(".", path);
  return way.split(sep)[0] === ".." ? resolve(path) : join(directory, way);
}

function realPathOf(path: string): string | undefined {
  try {
    return realpathSync(path);
  } catch {
    // There is nothing of this name.
    return undefined;
  }
}
