/** Copies data into and out of `test/golden/releases`. */

import { chmodSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { PostgresServer } from "../../scripts/harness/postgres-server.ts";
import { copyDirectory } from "../support/copy-directory.ts";

export function saveDirectory(dataDir: string, target: string): void {
  copyDirectory(dataDir, target);
  // None of these holds data, and `.gitignore` would hide the rest from Git.
  for (const name of ["kron.origin", "kron.lock", "kron.token", "kron.aof.next", ".gitignore"])
    rmSync(join(target, name), { force: true });
}

export async function saveSchema(server: PostgresServer, target: string): Promise<void> {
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
