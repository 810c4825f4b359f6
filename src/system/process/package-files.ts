/**
 * Kron's own files that are needed after the start: code that is loaded on first use, and entry points of threads and processes. A
 * deployment may delete or replace them while a supervisor or a runtime goes on.
 */

import { existsSync, realpathSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { loadCronParser } from "../../core/time/load-cron-parser.cts";

const installedPath = "node_modules/kron-scheduler/dist/lib";
const loaders = new Set<() => Promise<unknown>>([async () => loadCronParser()]);
/** The folder of the application. Its path may have a link to the latest release. */
let latestFolder: string | undefined;

/** The path of `name`, relative to the module at `here()`; undefined if a bundler has left that file out, or it was deleted. */
export function ownFile(name: string, here: () => string): string | undefined {
  try {
    const path = fileURLToPath(new URL(name, here()));
    return [path, latestFolder && join(latestFolder, installedPath, name)].find(
      (one) => one !== undefined && existsSync(one),
    );
  } catch {
    // A bundle of CommonJS has no `import.meta.url`.
    return undefined;
  }
}

/** Calls `load` on first use, and keeps the module: a second `import()` would look for the file again. */
export function lazily<Module>(load: () => Promise<Module>): () => Promise<Module> {
  let loaded: Module | undefined;
  const loader = async (): Promise<Module> => {
    loaded ??= await load();
    return loaded;
  };
  loaders.add(loader);
  return loader;
}

/**
 * For a process that outlives deployments: loads all that is loaded `lazily`. If Kron's folder is deleted later, threads and processes
 * begin with the Kron that is installed in `appFolder`. Never rejects.
 */
export async function outliveOwnFiles(appFolder: string): Promise<void> {
  latestFolder = appFolder;
  // The first use tries again, and reports the error.
  for (const loader of loaders) await loader().catch(() => undefined);
}

/** A thread cannot start in a working directory that was deleted. After `outliveOwnFiles`, this moves the process to the latest release. */
export function leaveDeletedFolder(): void {
  if (latestFolder === undefined) return;
  try {
    // `process.cwd()` does not ask the system again.
    realpathSync.native(".");
  } catch {
    process.chdir(existsSync(latestFolder) ? latestFolder : "/");
  }
}
