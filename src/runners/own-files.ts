/** Kron's own entry files for threads and processes. */

import { KronError } from "../core/errors.ts";
import { ownFile } from "../system/own-file.ts";

/** The path of `module-thread-entry.cts`, built. Throws `KRON_MODULE_UNUSABLE` when a bundler did not include the file. */
export function threadEntry(): string {
  return pathOf("./module-thread-entry.cjs");
}

/**
 * Returns a function for the path of `module-host-main.ts`, built. That throws `KRON_MODULE_UNUSABLE` when a bundler did not include the
 * file. While a deployment has deleted it, the path is the first one: the host then fails at its start, and is started again.
 */
export function findHostEntry(): () => string {
  const name = "./module-host-main.js";
  const first = ownFile(name, () => import.meta.url);
  return () => pathOf(name, first);
}

function pathOf(name: string, otherwise?: string): string {
  const path = ownFile(name, () => import.meta.url) ?? otherwise;
  if (path !== undefined) return path;
  throw new KronError("KRON_MODULE_UNUSABLE", "Modules cannot be executed: this application was bundled with Kron", {
    hint: "Leave kron-scheduler out of the bundle, for instance by esbuild --external:kron-scheduler",
  });
}
