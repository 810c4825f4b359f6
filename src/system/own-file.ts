/**
 * Kron's own files that are needed after the start: code that is loaded on first use, and entry points of threads and processes. A
 * deployment may delete or replace them while a supervisor or a runtime goes on.
 */

import { existsSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const loaders = new Set<() => Promise<unknown>>();
/** Where the latest release of the application has Kron's files. */
let latestFolder: string | undefined;

/** The path of `name`, relative to the module at `here()`; undefined if a bundler has left that file out, or it was deleted. */
export function ownFile(name: string, here: () => string): string | undefined {
  try {
    const path = fileURLToPath(new URL(name, here()));
    return [path, latestFolder && join(latestFolder, name)].find((one) => one !== undefined && existsSync(one));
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
  latestFolder = join(appFolder, "node_modules", "kron-scheduler", "dist", "lib");
  // The first use tries again, and reports the error.
  for (const loader of loaders) await loader().catch(() => undefined);
}
