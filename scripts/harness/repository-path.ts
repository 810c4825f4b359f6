import { join } from "node:path";
import { fileURLToPath } from "node:url";

/** Relative to dist/scripts/harness/. */
const repositoryRoot = fileURLToPath(new URL("../../../", import.meta.url));

/** Resolves `path` against the repository root. */
export function repositoryPath(path: string): string {
  return join(repositoryRoot, path);
}
