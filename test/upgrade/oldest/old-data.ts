/** Loads what the releases before format 3 wrote. Never regenerate that data to fix a test. */

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { repositoryPath } from "../../../scripts/harness/repository-path.ts";
import { kronAsync } from "../../bin/kron-process.ts";
import { freshDirectory } from "../../support/runtimes.ts";
import { loadDirectory } from "../frozen-files.ts";

/** Written by 719b5c0, 8f1f3232, 89179898, 277c5a1d, and 725eac4e5. */
export const releases = ["unnumbered-1", "unnumbered-2", "format-1-early", "format-1", "format-2"];

export function pathOf(release: string, name: string): string {
  return repositoryPath(`test/golden/used/${release}/${name}`);
}

export function load(release: string, name = "directory"): string {
  const dataDir = freshDirectory();
  loadDirectory(pathOf(release, name), dataDir);
  return dataDir;
}

/** Hashes each file by name, except those that merely opening a directory creates. */
export function hashFiles(directory: string): Record<string, string> {
  const hashes = readdirSync(directory, { recursive: true, encoding: "utf8" })
    .filter((name) => !/\.lock$|\.gitignore$/.test(name) && statSync(join(directory, name)).isFile())
    .map((name) => [
      name,
      createHash("sha256")
        .update(readFileSync(join(directory, name)))
        .digest("hex"),
    ]);
  return Object.fromEntries(hashes);
}

/** Runs `kron`, asserts that it fails with this error code, and returns the message and hint. */
export async function refusalOf(code: string, ...args: readonly string[]): Promise<string> {
  const { exitCode, stdout, stderr } = await kronAsync([...args, "--json"]);
  assert.notEqual(exitCode, 0, stdout);

  const { error } = JSON.parse(stdout || stderr) as { error: { code: string; message: string; hint?: string } };
  assert.equal(error.code, code, error.message);
  return `${error.message}\n${error.hint}`;
}

export function assertIncludes(text: string, part: string): void {
  assert.ok(text.includes(part), `Expected "${part}" in: ${text}`);
}
