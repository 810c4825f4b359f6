/** Copies data into and out of `test/golden/releases`. */

import { chmodSync, existsSync, mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { PostgresServer } from "../../scripts/harness/postgres-server.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { copyDirectory } from "../support/copy-directory.ts";

/** Has a subdirectory for each release. */
export const releasesPath = repositoryPath("test/golden/releases");

/** Lists the releases whose data is checked in, and then this build, whose data the test writes to `thisBuildPath`. */
export function listReleases(thisBuildPath: string): { readonly version: string; readonly path: string }[] {
  const versions = existsSync(releasesPath) ? readdirSync(releasesPath) : [];
  const released = versions.map((version) => ({ version, path: join(releasesPath, version) }));
  return [...released, { version: "this build", path: thisBuildPath }];
}

export function saveDirectory(dataDir: string, target: string): void {
  copyDirectory(dataDir, target);
  // None of these holds data, and `.gitignore` would hide the rest from Git.
  for (const name of ["kron.origin", "kron.lock", "kron.token", "kron.aof.next", ".gitignore"])
    rmSync(join(target, name), { force: true });
}

export async function saveSchema(server: PostgresServer, target: string): Promise<void> {
  mkdirSync(dirname(target), { recursive: true });
  // Older versions of psql don't have `\restrict`.
  writeFileSync(target, (await server.dump("kron")).replace(/^\\(un)?restrict .*\n/gm, ""));
}

export function loadDirectory(source: string, target: string): void {
  copyDirectory(source, target);
  // Git doesn't store permissions, and `kron doctor` checks them.
  for (const name of readdirSync(target, { recursive: true, encoding: "utf8" })) {
    const path = join(target, name);
    chmodSync(path, statSync(path).isDirectory() ? 0o700 : 0o600);
  }
}
