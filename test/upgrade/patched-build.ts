import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cpSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { freshDirectory } from "../support/runtimes.ts";

export type Patch = readonly [find: RegExp, replacement: string];

/** Installs a patched copy of the bundle, and returns the temporary directory that has its `index.js` and `kron.js`. */
export function createPatchedBuild(patches: readonly Patch[]): string {
  const root = freshDirectory();
  for (const path of ["dist/lib", "package.json"]) cpSync(repositoryPath(path), join(root, path), { recursive: true });
  symlinkSync(repositoryPath("node_modules"), join(root, "node_modules"));
  const directory = join(root, "dist/lib");
  const paths = readdirSync(directory).flatMap((name) => (name.endsWith(".js") ? join(directory, name) : []));
  for (const [find, replacement] of patches) {
    const [path, ...others] = paths.filter((path) => find.test(readFileSync(path, "utf8")));
    assert.ok(path !== undefined && others.length === 0, `${find} must match exactly one file in the bundle`);
    writeFileSync(path, readFileSync(path, "utf8").replace(find, replacement));
  }
  return directory;
}

/** Runs a patched build's CLI, and resolves to its output. Rejects unless it exits with 0. */
export async function runPatchedCli(build: string, ...args: readonly string[]): Promise<string> {
  const { stdout } = await promisify(execFile)(process.execPath, [join(build, "kron.js"), ...args], {
    maxBuffer: 1 << 28,
  });
  return stdout;
}
