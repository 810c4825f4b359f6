/** Installs the other queues on demand, so they don't have to be dependencies of this project. */

import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";

/** The latest versions that support Node.js 20. */
const versions = { bullmq: "6.7.12", ioredis: "6.2.0", "graphile-worker": "0.17.3", pg: "8.23.1", "pg-boss": "10.4.2" };

/** Installs the packages, unless an earlier run already did, and returns their directory. */
export function installPackages(): string {
  const names = Object.entries(versions).map(([name, version]) => `${name}@${version}`);
  const directory = join(tmpdir(), `kron-peers-${Object.values(versions).join("-")}`);
  const marker = join(directory, "installed");
  if (existsSync(marker)) return directory;
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, "package.json"), `{ "private": true }`);
  execFileSync("npm", ["install", "--no-audit", "--no-fund", "--loglevel=error", ...names], { cwd: directory });
  writeFileSync(marker, "");
  return directory;
}

/** Loads an installed package. `T` describes the subset of its API that the caller uses. */
export function load<T>(directory: string, name: string): T {
  return createRequire(join(directory, "package.json"))(name) as T;
}
