import { existsSync } from "node:fs";
import { homedir } from "node:os";
import { dirname, join } from "node:path";

/**
 * Returns the root of the project that `appDirectory` is in: the nearest directory with a package.json, or the working
 * directory if that's further up, as in a monorepo. It never goes up to the home or root directory.
 */
export function findProjectDirectory(appDirectory: string, workingDirectory: string): string {
  const ancestors: string[] = [];
  for (let path = appDirectory; path !== homedir() && path !== dirname(path); path = dirname(path))
    ancestors.push(path);

  const packageDirectory = ancestors.find((path) => existsSync(join(path, "package.json")));
  return ancestors.findLast((path) => path === packageDirectory || path === workingDirectory) ?? appDirectory;
}
